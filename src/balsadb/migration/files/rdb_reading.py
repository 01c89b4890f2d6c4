"""Reads the keys and functions of an RDB file.

A value has the same encoding in the file as in a DUMP payload, so it is copied without decoding. Its type
determines how to find its end. So a file of a later version can be read up to its first unknown type.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from balsadb.errors import UsageError
from balsadb.kv.rdb import dumping, modules
from balsadb.kv.rdb.loading import VALKEY_HASH, skip_producers
from balsadb.kv.rdb.payload import VALKEY_VERSION, VALKEY_VERSION_MAX, VERSION_MAX, accepted_version, seal
from balsadb.kv.rdb.reader import BadPayloadError, Reader
from balsadb.migration.failures import NAME_BYTES_SHOWN
from balsadb.migration.files import hash_templates
from balsadb.migration.files.input import Input
from balsadb.migration.target import Stored

HEADER_BYTES: Final = 9
END, DATABASE, MILLISECONDS, FUNCTION = 0xFF, 0xFE, 0xFC, 0xF5
_SECONDS, _SIZES, _AUX, _FREQUENCY, _IDLE, _MODULE_AUX = 0xFD, 0xFB, 0xFA, 0xF9, 0xF8, 0xF7
_EARLY_FUNCTION, _SLOT, _SLOT_IMPORT = 0xF6, 0xF4, 0xF3
_TEMPLATE: Final = 0xF2
"""Redis' opcode for a hash template. A Valkey replica's file may have a command under the same number."""
_FIRST_WITH_TEMPLATES: Final = 15
_TYPES_END: Final = 0x80
"""Types are numbered upwards from 0, and opcodes downwards from 255."""
_LAST_USE: Final = 107
"""An opcode that Redis Enterprise writes before each key of a database on flash storage."""
_EARLY_MODULE, _MODULE, _PATH_HASH, _ARRAY = 6, 7, 23, 28
_DOCUMENT_HEADS: Final = modules.JSON_HEAD, modules.CBOR_HEAD
_HEADER: Final = re.compile(rb"REDIS(\d{4})|VALKEY(\d{3})")
TRAILER: Final = re.compile(rb"([0-9a-f]{40})?\s*")
"""Allowed after an RDB file: the EOF marker of diskless replication, or trailing whitespace."""
TRAILER_BYTES: Final = 64
_FIRST_WITH_CHECKSUM: Final = 5
_LAYOUTS: Final = {
    **dict.fromkeys((0, 9, 10, 11, 12, 13, 16, 17, 20), "s"),
    **dict.fromkeys((1, 2, 14), "*s"),
    3: "*so",
    4: "*ss",
    5: "*sd",
    18: "*ls",
}
"""The layout of a value, by RDB type.

s is a string, l a length, d 8 bytes, and o a double in the old text format. * is a count that says how often
the rest of the layout repeats.
"""
_REDIS_LAYOUTS: Final = {**_LAYOUTS, 22: "*lss", 23: "s", 24: "d*lss", 25: "ds"}
_VALKEY_LAYOUTS: Final = {**_LAYOUTS, VALKEY_HASH: "*ssd"}
_STREAMS: Final = {15: 1, 19: 2, 21: 3, 26: 4, 27: 5}
_SHARED_TYPES: Final = frozenset({*_LAYOUTS, _EARLY_MODULE, _MODULE, 15, 19, 21})
_REDIS_TYPES: Final = frozenset({*_SHARED_TYPES, *_REDIS_LAYOUTS, *_STREAMS, _ARRAY, *hash_templates.TYPES})
_VALKEY_TYPES: Final = frozenset({*_SHARED_TYPES, VALKEY_HASH, _PATH_HASH})
_RC_HASH_PREFIXES: Final = {22: b"\x18\x01" + bytes(7), 23: b"\x19" + bytes(8)}
"""Replacements for the type byte of hashes written by the Redis 7.4 release candidates.

Each is the type byte of the final 7.4 format, followed by a base time for field expiry.
"""
_SHARD: Final = "The file is one shard of a cluster. Import those of the others with --continue."


class Unsupported(NamedTuple):
    """A key whose value BalsaDB can't store."""

    database: int
    key: bytes
    date_ms: int
    reason: str


def is_rdb(source: Input) -> bool:
    """Return whether the next bytes of the input are an RDB header, possibly a truncated one."""
    head = source.peek(HEADER_BYTES)
    return bool(head) and any(magic.startswith(head[: len(magic)]) for magic in (b"REDIS", b"VALKEY"))


class RdbFile:
    """Reads one RDB file, once. Raises DataError and UsageError.

    `check` or `read` fills in the attributes that describe the file, such as its key counts and libraries.
    """

    def __init__(self, source: Input) -> None:
        self.counts: dict[int, int] = {}
        """The number of keys in each database."""
        self.libraries: list[bytes] = []
        self.scripts: list[bytes] = []
        self.notes: dict[str, None] = {}
        """Messages about skipped data that is neither a key nor a function."""
        self.missing: dict[str, str] = {}
        """Functions and unread parts of the file that can't be imported, with the reason."""
        self.unknown = ""
        """The type or opcode of a later version at which reading has stopped; empty if all was read."""
        self.is_preamble = False
        """True if the file's aux fields say that it is the RDB preamble of an AOF."""
        self.is_base = False
        """True if the file's aux fields say that it is the base file of a multi-part AOF."""
        self._source = source
        self._version = _read_header(source)
        self._is_valkey = self._version >= VALKEY_VERSION
        self._is_later = self._version > (VALKEY_VERSION_MAX if self._is_valkey else VERSION_MAX)
        self._layouts = _VALKEY_LAYOUTS if self._is_valkey else _REDIS_LAYOUTS
        self._types = _VALKEY_TYPES if self._is_valkey else _REDIS_TYPES
        self._templates = hash_templates.HashTemplates(source)

    def check(self) -> None:
        """Validate the whole file without keeping keys or values in memory."""
        for _ in self._read(False):
            pass

    def read(self) -> Iterator[Stored | Unsupported]:
        """Yield the keys. The checksum is verified only after the last one."""
        return self._read(True)

    def _read(self, yields_keys: bool) -> Iterator[Stored | Unsupported]:
        source = self._source
        database = date_ms = 0
        try:
            while (code := source.number(1)) != END:
                if code == DATABASE:
                    database = source.length()
                elif code in (_SECONDS, MILLISECONDS):
                    date_ms = _read_expiry(source, code)
                elif code >= _SLOT_IMPORT or code == _LAST_USE:
                    self._read_opcode(code)
                elif code == _TEMPLATE and _FIRST_WITH_TEMPLATES <= self._version < VALKEY_VERSION:
                    self._templates.read_template()
                elif code not in self._types:
                    self._stop_at(code, database)
                    return
                else:
                    self.counts[database] = self.counts.get(database, 0) + 1
                    if yields_keys:
                        yield self._read_key(code, database, date_ms)
                    else:
                        source.skip_string()
                        self._skip_value(code)
                    date_ms = 0
            expected = source.checksum
            # A server with `rdbchecksum no` writes 0 as the checksum.
            if self._version >= _FIRST_WITH_CHECKSUM and source.number(8) not in (0, expected):
                raise BadPayloadError("its checksum is wrong")
        except BadPayloadError as error:
            raise source.damaged(error) from None
        if self._is_later:
            self.notes[
                f"RDB version {self._version} is new to this BalsaDB, but all its types were known."
            ] = None

    def _stop_at(self, code: int, database: int) -> None:
        """Name the rest of the file as missing, since nothing says where an unknown record ends."""
        source = self._source
        if not self._is_later and (code, self._version) != (_TEMPLATE, VALKEY_VERSION_MAX):
            raise BadPayloadError(f"there is no type {code} in RDB version {self._version}")
        what = f"all of {source.name} from offset {source.offset - 1} on"
        if code < _TYPES_END:
            with suppress(BadPayloadError):
                key = Reader(source.peek(4 * NAME_BYTES_SHOWN)).string()[:NAME_BYTES_SHOWN]
                what += (
                    f", beginning with the key {key.decode(errors='backslashreplace')} (database {database})"
                )
        self.unknown = f"{'type' if code < _TYPES_END else 'opcode'} {code} of RDB version {self._version}"
        self.missing[what] = (
            f"this BalsaDB can't read past {self.unknown}. Upgrade it, or import from the running server"
        )
        if not _ends_soundly(source):
            raise BadPayloadError(f"it has {self.unknown}, which is unknown, and its checksum is wrong")

    def _read_opcode(self, code: int) -> None:
        source = self._source
        if code == _AUX:
            self._read_aux(source.string())
        elif code == FUNCTION:
            self.libraries.append(source.string())
        elif code == _EARLY_FUNCTION:
            name = source.string().decode(errors="backslashreplace")
            _skip(source, "s*s")
            source.skip_string()
            self.missing[f"the function {name}"] = "it has the form of a release candidate of Redis 7.0"
        elif code == _MODULE_AUX:
            self.notes[f"Skipped a record of the module type {modules.skip_record(source)}."] = None
        elif code == _SLOT_IMPORT and self._is_valkey:
            _skip(source, "s*ll")
            self.notes["Slots were moving to this shard. Import the shard that owned them after it."] = None
        elif code == modules.KEY_METADATA:
            for name in modules.skip_key_metadata(source):
                self.notes[f"Skipped the metadata {name} that a module has attached to keys."] = None
        elif code == _SLOT:
            _skip(source, "lll")
            self.notes[_SHARD] = None
        elif code == _FREQUENCY:
            source.skip(1)
        else:
            _skip(source, {_SIZES: "ll", _IDLE: "l", _LAST_USE: "l"}[code])

    def _read_aux(self, name: bytes) -> None:
        value = self._source.string()
        if name == b"aof-preamble":
            self.is_preamble = value == b"1"
        elif name == b"aof-base":
            self.is_preamble = self.is_base = value == b"1"
        elif name == b"lua":
            self.scripts.append(value)
        elif name == b"slot-info":
            self.notes[_SHARD] = None

    def _read_key(self, kind: int, database: int, date_ms: int) -> Stored | Unsupported:
        source = self._source
        key = source.string()
        is_json = kind == _MODULE and source.peek(len(modules.JSON_HEAD)) in _DOCUMENT_HEADS
        if (kind in (_MODULE, _ARRAY) and not is_json) or (kind == _PATH_HASH and self._is_valkey):
            return Unsupported(database, key, date_ms, self._skip_value(kind))
        if kind in hash_templates.TYPES:
            return Stored(database, key, date_ms, dumping.dump(self._templates.read_hash(kind)))
        source.capture()
        self._skip_value(kind)
        head = bytes([kind]) if self._is_valkey else _RC_HASH_PREFIXES.get(kind, bytes([kind]))
        return Stored(database, key, date_ms, seal(head + source.captured(), accepted_version(self._version)))

    def _skip_value(self, kind: int) -> str:
        """Skip a value; return why BalsaDB can't store it, or "" if it can."""
        source = self._source
        if kind in self._layouts:
            _skip(source, self._layouts[kind])
        elif kind in _STREAMS:
            _skip_stream(source, _STREAMS[kind])
        elif kind == _MODULE:
            return f"it has the module type {modules.skip_record(source)}"
        elif kind == _ARRAY:
            _skip_array(source)
            return "BalsaDB has no type array"
        elif kind == _PATH_HASH:
            for _ in range(source.length()):
                _skip(source, "s*ss")  # a path and its fields
            return "BalsaDB has no type path hash"
        elif kind in hash_templates.TYPES:
            self._templates.read_hash(kind)
        else:
            assert kind == _EARLY_MODULE
            raise UsageError(
                f"{source.name} has a key that a module wrote in a release candidate of Redis 4.0. "
                "Only that module can tell where it ends; have a later Redis save the file"
            )
        return ""


def _read_header(source: Input) -> int:
    match = _HEADER.fullmatch(source.peek(HEADER_BYTES))
    version = int(match[1] or match[2]) if match else 0
    if match is None or (version >= VALKEY_VERSION) != bool(match[2]):
        raise source.damaged("it has no version")
    source.skip(HEADER_BYTES)
    return version


def _ends_soundly(source: Input) -> bool:
    """Skip to the end of an RDB file without parsing it; tell whether it has a correct checksum, or none."""
    source.skip_to_last(1 + 8 + TRAILER_BYTES)
    while len(rest := source.peek(1 + 8 + TRAILER_BYTES)) > 8:
        is_end = source.number(1) == END and TRAILER.fullmatch(rest[9:])
        if is_end and int.from_bytes(rest[1:9], "little") in (0, source.checksum):
            source.skip(8)
            return True
    return False


def _read_expiry(source: Input, code: int) -> int:
    if code == _SECONDS:
        return max(1, source.number(4) * 1000)
    date_ms = int.from_bytes(source.take(8), "little", signed=True)
    return 0 if date_ms == -1 else max(1, date_ms)


def _skip(source: Input, layout: str) -> None:
    before, star, repeated = layout.partition("*")
    for part in before:
        _PARTS[part](source)
    for _ in range(source.length() if star else 0):
        for part in repeated:
            _PARTS[part](source)


def _skip_old_double(source: Input) -> None:
    size = source.number(1)
    source.skip(0 if size >= 253 else size)


_PARTS: Final[dict[str, Callable[[Input], object]]] = {
    "s": Input.skip_string,
    "l": Input.length,
    "d": lambda source: source.skip(8),
    "o": _skip_old_double,
}


def _skip_stream(source: Input, version: int) -> None:
    _skip(source, "*ss")
    _skip(source, "lll" if version == 1 else "llllllll")
    for _ in range(source.length()):
        _skip(source, "sll*dddl" if version == 1 else "slll*dddl")  # a consumer group and its pending entries
        for _ in range(source.length()):
            _skip(source, "sd*dd" if version < 3 else "sdd*dd")  # skip one consumer of the group
        if version > 4:
            _skip(source, "*dd")  # skip the group's list of entries that XNACK released
    if version > 3:
        skip_producers(source)


def _skip_array(source: Input) -> None:
    count = source.length()
    _skip(source, "*l")  # the array's insert position for ARINSERT, if it has one
    for _ in range(count):
        source.length()  # the element's index in the array
        # Skip the element's value: 8 bytes for an integer or a double, otherwise a string.
        _skip(source, "d" if source.length() in (1, 2) else "s")
