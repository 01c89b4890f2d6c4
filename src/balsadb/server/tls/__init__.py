"""TLS of the listening ports: certificates, their reloading, and handshakes."""
