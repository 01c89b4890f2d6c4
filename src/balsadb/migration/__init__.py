"""Import from Redis and Valkey, and export to them.

live/             import from a running server
files/            import from RDB and append-only files, and export
selection.py      which databases are imported, and their target databases
target.py         the BalsaDB cluster
failures.py       what could not be copied
slices.py         values that are too large for DUMP and RESTORE
stream_groups.py  the consumer groups of streams that are copied in slices
lapsing.py        what is left of a value at a given time
batches.py        batching by size
progress.py       progress bars
"""
