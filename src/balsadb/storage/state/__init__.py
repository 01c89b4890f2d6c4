"""The state on disk, in RocksDB, and snapshots of it."""
