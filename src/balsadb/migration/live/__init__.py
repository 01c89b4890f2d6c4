"""Imports from a running Redis or Valkey.

login.py          its address, password and TLS
server.py         one source server; detects restarts and stale replicas
source.py         a standalone server, or the masters of a Redis Cluster
sentinels.py      detects Sentinels, and a failover that the source does not know of
following.py      tracks changed keys through keyspace notifications
copying.py        compares and copies a batch of keys
pool.py           the threads that work on the batches
importer.py       the copy and compare passes over all keys
importing.py      the order of the passes, and the result
"""
