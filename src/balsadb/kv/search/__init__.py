"""Secondary indexes on hashes and JSON documents (docs/architecture/search.md)."""
