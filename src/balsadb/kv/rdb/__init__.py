"""Values in the format of Redis' RDB files, as DUMP writes and RESTORE reads them.

In this package a *payload* is what DUMP returns: an encoded value, a 2-byte RDB version and an 8-byte
checksum. `dump` writes the plain encodings, not the compact ones, with the RDB version of Redis 7.0 (7.4 for
a hash with expiring fields). `load` parses whatever Redis up to 8.10 and Valkey up to 9.2 write. Neither
handles keys: `commands/dump.py` does that.
"""

from __future__ import annotations
