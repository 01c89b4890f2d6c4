"""Takes backups of a running node, on request and on a schedule."""
