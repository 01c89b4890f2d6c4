"""Import from Redis and Valkey, and export to them.

command.py        the flags of `balsadb import`
selection.py      which databases are imported, and their target databases
target.py         the BalsaDB cluster
failures.py       what could not be copied
slices.py         values that are too large for DUMP and RESTORE
stream_groups.py  the consumer groups of streams that are copied in slices
batches.py        batching by size
progress.py       progress bars

From a running source:

login.py          its address, password and TLS
server.py         one source server; detects restarts and stale replicas
source.py         a standalone server, or the masters of a Redis Cluster
following.py      tracks changed keys through keyspace notifications
copying.py        compares and copies a batch of keys
importer.py       the copy and compare passes over all keys
importing.py      the order of the passes, and the result

`files/` has `balsadb import FILE` and `balsadb export`.
"""
