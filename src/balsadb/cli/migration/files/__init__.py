"""The files of Redis and Valkey, without a server of theirs.

importing.py      `balsadb import FILE`
parts.py          which files a name stands for: one, or those that a manifest lists
input.py          their bytes as a stream, decompressed
rdb_reading.py    the keys and functions of an RDB file
aof_reading.py    the commands of an append-only file
scratch.py        a keyspace in a temporary directory, in which nothing expires
replay.py         runs those commands there
translations.py   the ones that BalsaDB lacks, or runs otherwise
exporting.py      `balsadb export`
destinations.py   what each version of Redis and Valkey loads
rdb_writing.py    an RDB file that appears whole or not at all
"""

from balsadb.cli.migration.files.exporting import export
from balsadb.cli.migration.files.importing import import_file

__all__ = ["export", "import_file"]
