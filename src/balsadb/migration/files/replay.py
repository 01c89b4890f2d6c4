"""Replays an append-only file in a scratch keyspace, so that only the final state is imported.

If a command can't be run, its keys are set to a *marker* value that holds the reason. A marker is renamed,
flushed and overwritten like any value, and propagates to keys computed from it. So at the end exactly the
keys with an unknown value hold a marker.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from hashlib import sha1
from typing import Final

from balsadb.errors import UsageError
from balsadb.kv.commands.table import lookup
from balsadb.kv.rdb.content import Content, Entries
from balsadb.kv.rdb.dumping import dump
from balsadb.kv.rdb.loading import load_whole
from balsadb.kv.rdb.payload import relabel, seal, version_of
from balsadb.kv.rdb.reader import BadPayloadError
from balsadb.kv.store.databases import DATABASES
from balsadb.kv.store.pages import STREAM, Collection
from balsadb.kv.store.records import VALUE
from balsadb.kv.types.streams import FIRST, LAST, Stream
from balsadb.migration.failures import Failures
from balsadb.migration.files.rdb_reading import RdbFile, Unsupported
from balsadb.migration.files.scratch import Scratch
from balsadb.migration.files.translations import TRANSLATIONS
from balsadb.migration.target import KEY_TOO_LONG, Stored
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.limits import KEY_BYTES_MAX

_VALUE_AGNOSTIC: Final = frozenset(
    b"SET SETEX PSETEX SETNX MSET MSETNX MSETEX RESTORE DEL UNLINK RENAME RENAMENX COPY MOVE "
    b"EXPIRE PEXPIRE EXPIREAT PEXPIREAT PERSIST".split()
)
"""Commands that never read the values of their keys, and so can run on keys that hold a failure marker."""
_ON_ONE_KEY: Final = frozenset(
    b"ARDEL ARDELRANGE ARINSERT ARMSET ARRING ARSEEK ARSET VADD VREM VSETATTR".split()
)
"""Redis commands for arrays and vector sets, which BalsaDB lacks. Each changes only its first key."""
_SCRIPTS: Final = (b"EVAL", b"EVALSHA", b"FCALL")
_NAME_BYTES_SHOWN: Final = 40


class Replay:
    """Replays AOF commands in a scratch keyspace. Errors not tied to one key are added to `failures`."""

    def __init__(self, scratch: Scratch, failures: Failures) -> None:
        self._scratch = scratch
        self._failures = failures
        self._scratch_dbs: dict[int, int] = {}
        """Maps the file's database numbers, which may exceed 15, to those of the scratch keyspace."""
        self._database = 0
        self._scripts: dict[bytes, bytes] = {}
        self._secret = os.urandom(16)
        """A random field name that tells failure markers, which are stored as streams, from real streams."""
        self._has_markers = False
        self._reported: set[str] = set()

    def load(self, rdb: RdbFile) -> None:
        """Load the keys, functions and scripts of an RDB file."""
        for one in rdb.read():
            self._select(one.database)
            if isinstance(one, Unsupported):
                self._mark(one.key, one.reason, one.date_ms)
            else:
                self._restore(one.key, one.payload, one.date_ms)
            self._scratch.step()
        if rdb.unknown:
            raise UsageError(
                f"the base file has {rdb.unknown}, and this BalsaDB can't read past it. Later commands would "
                "change keys that are missing, so nothing was imported. Import from the running server"
            )
        for code in rdb.libraries:
            self.run([b"FUNCTION", b"LOAD", b"REPLACE", code])
        for code in rdb.scripts:
            self.run([b"SCRIPT", b"LOAD", code])

    def begin_commands(self) -> None:
        """Select database 0, as Redis does at the start of each file."""
        self._database = 0
        self._scratch.space.select(self._scratch_dbs.get(0, 0))

    def run(self, argv: list[bytes]) -> None:
        """Replay one AOF command in the scratch keyspace. `argv[0]` must already be in upper case."""
        if argv[0] != b"SELECT" and self._database not in self._scratch_dbs:
            self._select(self._database)
        try:
            if reason := self._inherited_reason(argv):
                self._fail(argv, reason)
            else:
                self._run(argv)
        except CommandFailed as refused:
            self._fail(argv, f"{_name(argv)} in the file can't be run: {_text(refused)}")
        except IndexError, ValueError:
            self._fail(argv, f"{_name(argv)} in the file has arguments that BalsaDB does not know")
        self._scratch.step()

    def counts(self) -> dict[int, int]:
        """Return the key count of each non-empty database."""
        found: dict[int, int] = {}
        for database in sorted(self._scratch_dbs):
            self._select(database)
            found[database] = len(self._scratch.space)
        return {database: count for database, count in found.items() if count}

    def keys(self, database: int) -> Iterator[Stored | Unsupported]:
        """Yield the keys of a database."""
        self._select(database)
        for key, content, date_ms in self._scratch.items():
            if (
                isinstance(content, Entries)
                and content.entries
                and (reason := self._reason(content.entries[0][1]))
            ):
                yield Unsupported(database, key, date_ms, reason)
            else:
                yield Stored(database, key, date_ms, dump(content))

    @property
    def libraries(self) -> list[bytes]:
        """The source code of the function libraries."""
        return [kept.source for kept in self._scratch.space.state.libraries.kept]

    # ----------------------------------------------------------------- commands

    def _run(self, argv: list[bytes]) -> None:
        scratch, name = self._scratch, argv[0]
        if name.startswith(b"X"):
            scratch.use_real_time()
        if name in TRANSLATIONS:
            TRANSLATIONS[name](scratch, argv)
        elif name.startswith(b"FT.") and not _deletes_documents(argv):
            pass  # an import has no search indexes, so a command that deletes their documents fails
        elif name == b"SELECT":
            self._select(int(argv[1]))
        elif name in (b"SWAPDB", b"MOVE", b"COPY"):
            scratch.run(self._with_scratch_dbs(argv))
        elif name in (b"RESTORE", b"RESTORE-ASKING"):
            self._restore(argv[1], relabel(_with_checksum(argv[3])), 0)
            if int(argv[2]):
                is_absolute = b"ABSTTL" in map(bytes.upper, argv[4:])
                scratch.run([b"PEXPIREAT" if is_absolute else b"PEXPIRE", argv[1], argv[2]])
        elif name == b"SCRIPT":
            if argv[1].upper() == b"LOAD":
                self._cache_script(argv[2])
        elif name == b"EVALSHA" and argv[1].lower() in self._scripts:
            scratch.run([b"EVAL", self._scripts[argv[1].lower()], *argv[2:]])
        else:
            if name == b"EVAL":
                self._cache_script(argv[1])
            scratch.run(argv)

    def _cache_script(self, script: bytes) -> None:
        """Keep a script for later EVALSHA commands; the scratch keyspace caches fewer scripts than Redis."""
        self._scripts[sha1(script, usedforsecurity=False).hexdigest().encode()] = script

    def _restore(self, key: bytes, payload: bytes, date_ms: int) -> None:
        try:
            self._scratch.put(key, load_whole(payload), date_ms)
        except BadPayloadError as error:
            self._mark(key, f"its value can't be read: {error}", date_ms)
        except CommandFailed as refused:
            self._mark(key, _text(refused), date_ms)

    def _select(self, database: int) -> None:
        self._scratch.space.select(self._scratch_db(database))
        self._database = database

    def _scratch_db(self, database: int) -> int:
        if database not in self._scratch_dbs:
            free = set(range(DATABASES)) - set(self._scratch_dbs.values())
            if not free:
                raise UsageError(
                    f"the append-only file uses more than {DATABASES} databases. Have the server SAVE, and "
                    "import one database of its dump.rdb at a time with --from-db N --to-db N"
                )
            self._scratch_dbs[database] = database if database in free else max(free)
        return self._scratch_dbs[database]

    def _with_scratch_dbs(self, argv: list[bytes]) -> list[bytes]:
        places = {b"SWAPDB": [1, 2], b"MOVE": [2]}.get(argv[0])
        if places is None:
            places = [at + 1 for at in range(3, len(argv)) if argv[at].upper() == b"DB"]
        return [b"%d" % self._scratch_db(int(word)) if at in places else word for at, word in enumerate(argv)]

    # ------------------------------------------------------------------ markers

    def _fail(self, argv: list[bytes], reason: str) -> None:
        """Put a failure marker in each key that a failed command writes.

        If the command may have changed other keys too, also add the command to the import's `Failures`.
        """
        keys = _keys(argv, without=b"RO")
        for key in keys:
            self._mark(key, reason, 0)
        is_known = argv[0] in TRANSLATIONS or argv[0] in _ON_ONE_KEY or lookup(argv[0]) is not None
        may_affect_others = not keys or not is_known or argv[0] in (*_SCRIPTS, b"MSETEX", b"MOVE", b"COPY")
        if may_affect_others and _name(argv) not in self._reported:
            self._reported.add(_name(argv))
            self._failures.add_other(f"what {_name(argv)} has changed", reason)

    def _mark(self, key: bytes, reason: str, date_ms: int) -> None:
        if len(key) > KEY_BYTES_MAX:
            self._failures.add(self._database, {key: KEY_TOO_LONG})
            return
        marker: Content = Entries([(LAST, [self._secret, reason.encode()])], LAST, FIRST, 1)
        self._scratch.put(key, marker, date_ms)
        self._has_markers = True

    def _inherited_reason(self, argv: list[bytes]) -> str:
        """Return the reason stored in a failure marker that the command would read; "" if it reads none."""
        if not self._has_markers or argv[0] in _VALUE_AGNOSTIC:
            return ""
        space = self._scratch.space
        for key in _keys(argv, without=b"OW"):
            record = space.get(key)
            if record is not None and isinstance(record[VALUE], Collection) and record[VALUE].kind == STREAM:
                fields = Stream(space, record[VALUE]).entries.get(LAST)
                if isinstance(fields, list) and (reason := self._reason(fields)):
                    return reason
        return ""

    def _reason(self, fields: list[bytes]) -> str:
        return fields[1].decode() if fields[0] == self._secret else ""


def _keys(argv: list[bytes], without: bytes) -> list[bytes]:
    """Return a command's keys, except those whose key spec has the flag given in `without` (RO or OW)."""
    command = lookup(argv[0])
    if command is None:
        return argv[2:3] if argv[0] == b"MSETEX" else argv[1:2]
    if argv[0] == b"XGROUP":
        return argv[2:3]
    specs = [spec for spec in command.specs if without not in spec.access]
    return [argv[at] for spec in specs for at in spec.places(argv) if at < len(argv)]


def _deletes_documents(argv: list[bytes]) -> bool:
    options = [word[:8].upper() for word in argv[2:]]
    return b"DROP" in argv[0] and (b"DD" in options if b"INDEX" in argv[0] else b"KEEPDOCS" not in options)


def _with_checksum(payload: bytes) -> bytes:
    """Complete a payload whose checksum is 0. Redis 8.10 logs HIMPORT as a RESTORE of such a payload."""
    return seal(payload[:-10], version_of(payload)) if payload.endswith(bytes(8)) else payload


def _name(argv: list[bytes]) -> str:
    return argv[0][:_NAME_BYTES_SHOWN].decode(errors="backslashreplace")


def _text(refused: CommandFailed) -> str:
    return refused.refusal.text.decode(errors="backslashreplace").partition(", with args beginning")[0]
