"""Values in the format of Redis' RDB files, as DUMP writes and RESTORE reads them.

A payload is a value, then the number of the format's version in 2 bytes and a checksum in 8. `dump` writes
plain forms, with the number of the oldest version that reads them. `load` parses whatever Redis up to 8.8 and
Valkey up to 9.1 write. Both know nothing of keys; `commands/dump.py` does.
"""

from __future__ import annotations
