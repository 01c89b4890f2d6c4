"""Connections: accepting them, flow control, limits and timeouts."""
