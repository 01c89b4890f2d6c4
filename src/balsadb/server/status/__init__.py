"""Collects what a node reports in /status, /metrics and the dashboard."""
