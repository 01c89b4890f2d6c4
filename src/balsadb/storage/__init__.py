"""What a node keeps on disk: its identity in `META`, its write-ahead Raft log, and the state.

    backup/     backup files, their destinations, and restore
    repair/     offline inspection, and recovery from a lost majority
    directory/  the lock, `META`, and opening log and state together
    state/      the state in RocksDB, and snapshots
    wal/        the write-ahead log
    io/         file system access

Each package imports only those listed below it.

docs/architecture/disk-format.md specifies the file formats; docs/architecture/storage.md explains the design.
"""
