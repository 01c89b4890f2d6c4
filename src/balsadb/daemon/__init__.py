"""What a node and the proxy both need as processes: the event log, systemd, sockets and reloaded files."""
