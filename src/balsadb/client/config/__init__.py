"""What a user tells a client: server addresses, credentials and TLS settings."""
