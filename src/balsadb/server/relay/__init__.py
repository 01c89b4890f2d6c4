"""Pub/Sub between the shards of a spread database (docs/architecture/shards.md)."""
