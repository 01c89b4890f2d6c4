"""The HTTP port: health checks, metrics, backups and the dashboard."""
