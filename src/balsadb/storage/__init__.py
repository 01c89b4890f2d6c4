"""What a node keeps on disk: its identity in `META`, the write-ahead log of its Raft peer, and a state.

    backup/     backup files, their destinations, and restore
    repair/     offline inspection, and recovery from a lost majority
    directory/  the lock, `META`, and opening log and state together
    state/      the state in RocksDB, and snapshots
    wal/        the write-ahead log
    io/         the only access to the file system

Each imports only those below it.

docs/disk-format.md has every byte; docs/architecture/storage.md has the story and the reasons.
"""
