"""DUMP and RESTORE: values in Redis' serialization format, for moving them between servers."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.keys.data_types import DATA_TYPES, type_of
from balsadb.kv.commands.options import each_option
from balsadb.kv.documents.document import Document
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.rdb.content import Content, Entries, JsonText
from balsadb.kv.rdb.dumping import dump
from balsadb.kv.rdb.loading import load_payload
from balsadb.kv.rdb.reader import BadPayloadError
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import Collection
from balsadb.kv.store.records import VALUE
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed, invalid_expire_time
from balsadb.protocol.numbers import INTEGER_MAX
from balsadb.protocol.reply import OK, ErrorReply, Reply

_generic = Family("generic")

_BUSY: Final = ErrorReply(b"BUSYKEY Target key name already exists.")
_BAD_TTL: Final = ErrorReply(b"ERR Invalid TTL value, must be >= 0")
_BAD_IDLE_TIME: Final = ErrorReply(b"ERR Invalid IDLETIME value, must be >= 0")
_BAD_FREQUENCY: Final = ErrorReply(b"ERR Invalid FREQ value, must be >= 0 and <= 255")
_BAD_FORMAT: Final = ErrorReply(b"ERR Bad data format")
_FREQUENCY_MAX: Final = 255


@_generic.command("DUMP", 2, "2.6.0", "readonly", "1:RO access", "key", tips="nondeterministic_output")
def dump_(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return a key's value serialized in Redis' format, for RESTORE."""
    record = space.get(argv[1])
    if record is None:
        return None
    value = record[VALUE]
    if not isinstance(value, Collection):
        assert isinstance(value, bytes)
        return dump(value, space.meter)
    space.check_items(value.count, b"DUMP", b"the commands of its type")
    data_type = DATA_TYPES[value.kind]
    content = data_type.content(space, value)
    payload = dump(content, space.meter)
    data_type.release(space.meter, content)
    return payload


@_generic.command(
    "RESTORE",
    -4,
    "2.6.0",
    "write denyoom",
    "1:OW update",
    "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
    categories="dangerous",
)
def restore(space: Keyspace, argv: list[bytes]) -> Reply:
    """Create a key from a DUMP payload of BalsaDB or Redis."""
    options = _options(argv)
    key, payload = argv[1], argv[3]
    if b"REPLACE" not in options and space.header(key) is not None:
        return _BUSY
    ttl = take_integer(argv[2])
    if ttl < 0:
        return _BAD_TTL
    try:
        content = load_payload(payload, space.features.level, space.limits, space.meter)
    except BadPayloadError:
        return _BAD_FORMAT
    if isinstance(content, JsonText):
        space.check_room(key, 0)
        document = Document(space, b"null")
        document.put(document.root, document.parse(content.text))
        content = JsonText(document.encoded())
    deadline = 0
    if ttl:
        deadline = max(1, ttl + (space.state.ahead_ms if b"ABSTTL" in options else space.log_time_ms))
        if deadline > INTEGER_MAX:
            return invalid_expire_time(b"restore")
    existed = space.header(key) is not None
    store(space, key, content, deadline)
    if not isinstance(content, bytes):
        type_of(content).release(space.meter, content)
    if not space.is_due(deadline):
        space.notify(events.GENERIC, b"restore", key, new=True)
    elif existed:
        space.notify(events.GENERIC, b"del", key)
    return OK


def _options(argv: list[bytes]) -> set[bytes]:
    found: set[bytes] = set()
    for option, values in each_option(argv[4:], {b"REPLACE": 0, b"ABSTTL": 0, b"IDLETIME": 1, b"FREQ": 1}):
        found.add(option)
        if {b"IDLETIME", b"FREQ"} <= found:
            raise CommandFailed(SYNTAX_ERROR)
        if option == b"IDLETIME" and take_integer(values[0]) < 0:
            raise CommandFailed(_BAD_IDLE_TIME)
        if option == b"FREQ" and not 0 <= take_integer(values[0]) <= _FREQUENCY_MAX:
            raise CommandFailed(_BAD_FREQUENCY)
    return found


# -------------------------------------------------------------------- storing


def store(space: Keyspace, key: bytes, content: Content, deadline: int) -> None:
    """Store a deserialized value under a key. `deadline` is its expiry time, or 0 for no expiry.

    The elements of `content` may be reordered or removed.
    """
    if isinstance(content, bytes) or space.is_due(deadline):
        value = content if isinstance(content, bytes) else b""
        refusal = space.replace(key, value, deadline, space.header(key))
        if refusal is not None:
            raise CommandFailed(refusal)
        return
    data_type = type_of(content)
    size = 2 * len(key) + data_type.size(space.meter, content)
    if isinstance(content, Entries) and space.features.bounded_memory:  # a payload has each name only once
        size += sum(
            [2 * len(one.name) * len(one.pending) for group in content.groups for one in group.consumers]
        )
    space.spend(size)
    space.drop(key)
    data_type.store(space, key, content)
    if deadline:
        record = space.get(key)
        assert record is not None
        space.replace(key, record[VALUE], deadline, record)


COMMANDS: Final = _generic.commands
