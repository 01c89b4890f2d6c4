"""Reads RDB and append-only files and writes RDB files, without a Redis or Valkey server.

importing.py      `balsadb import FILE`
parts.py          resolves a path to one file, or to the files of a manifest
input.py          their bytes as a stream, decompressed
rdb_reading.py    the keys and functions of an RDB file
aof_reading.py    the commands of an append-only file
scratch.py        a keyspace in a temporary directory, in which nothing expires
replay.py         replays an append-only file in that keyspace
translations.py   logged commands that BalsaDB lacks or runs differently
stored_keys.py    reads whole keys from that keyspace, or from a snapshot
exporting.py      `balsadb export`
snapshots.py      the data of a cluster at one moment
destinations.py   what each version of Redis and Valkey loads
rdb_writing.py    writes an RDB file atomically
"""

from balsadb.migration.files.exporting import export
from balsadb.migration.files.importing import import_file

__all__ = ["export", "import_file"]
