"""Imports from a running Redis or Valkey.

login.py          its address, password and TLS
server.py         one source server; detects restarts and stale replicas
source.py         a standalone server, or the masters of a Redis Cluster
sentinels.py      asks Sentinel whether the source is still the master
standstill.py     tells from a server's count of changes whether its data has stood still
following.py      tracks changed keys through keyspace notifications, which make the copy quick
key_set.py        a set of keys whose memory is bounded
copying.py        compares and copies a batch of keys
functions.py      copies the function libraries
pool.py           the threads that work on the batches
importer.py       the copy and compare passes over all keys
verdict.py        decides whether both sides are equal
importing.py      the order of the steps, and the summary
"""
