"""A node's data directory: its lock and identity, and opening log and state together."""
