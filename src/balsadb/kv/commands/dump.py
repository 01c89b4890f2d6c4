"""DUMP and RESTORE: values in Redis' serialization format, for moving them between servers."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.options import each_option
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.protocol.errors import SYNTAX_ERROR, CommandFailed, invalid_expire_time
from balsadb.kv.protocol.numbers import INTEGER_MAX
from balsadb.kv.protocol.reply import OK, ErrorReply, Reply
from balsadb.kv.rdb.content import UNTOLD, Consumer, Content, Elements, Entries, Fields, ReadingGroup, Scores
from balsadb.kv.rdb.dumping import dump
from balsadb.kv.rdb.loading import load_payload
from balsadb.kv.rdb.reader import BadPayloadError
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import HASH, LIST, SET, SORTED_SET, STREAM, Collection, Value
from balsadb.kv.store.records import VALUE
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.btree import Tree
from balsadb.kv.types.hashes import Hash
from balsadb.kv.types.long_lists import derive, release, sort, total_length
from balsadb.kv.types.sorted_sets import BY_MEMBER, TREES, SortedSet
from balsadb.kv.types.streams import (
    FIRST,
    LAST,
    Stream,
    begin,
)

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
    content = _content(space, record[VALUE])
    payload = dump(content, space.meter)
    _release(space.meter, content)
    return payload


def _release(meter: WorkMeter, content: Content) -> None:
    """Free a value's elements a few at a time, so that a large value does not stall the node (rule B4)."""
    if isinstance(content, Elements):
        release(meter, content.elements)
    elif isinstance(content, (Scores, Fields)):
        release(meter, content.pairs)
    elif isinstance(content, Entries):
        release(meter, content.entries)
        for group in content.groups:
            _empty(meter, group.pending)
            for consumer in group.consumers:
                release(meter, consumer.pending)
    if isinstance(content, Fields):
        _empty(meter, content.deadlines)


def _empty(meter: WorkMeter, items: dict[bytes, Any]) -> None:
    while items:
        items.popitem()
        meter.add(1)


def _content(space: Keyspace, value: Value) -> Content:
    if isinstance(value, bytes):
        return value
    assert isinstance(value, Collection)
    space.check_items(value.count, b"DUMP", b"the commands of its type")
    tree = Tree(space, value)
    if value.kind == LIST:
        return Elements(LIST, tree.value_range())
    if value.kind == SET:
        return Elements(SET, tree.key_range())
    if value.kind == SORTED_SET:
        return Scores(tree.item_range())
    if value.kind == HASH:
        found = Hash(space, value)
        pairs = found.items()
        if not found.expires:
            return Fields(pairs, {})
        return Fields(
            pairs, {field: at - space.state.ahead_ms for field, _ in pairs if (at := found.deadline(field))}
        )
    return stream_content(space, Stream(space, value), _few_items)


def _few_items(tree: Tree) -> list[tuple[bytes, Any]]:
    # The error suggests XACK because only a consumer group's pending list can exceed the item limit here: the
    # stream's length has already been checked.
    tree.space.check_items(len(tree), b"DUMP", b"XACK first")
    return tree.item_range()


def stream_content(
    space: Keyspace, stream: Stream, items: Callable[[Tree], list[tuple[bytes, Any]]]
) -> Entries:
    """Return a stream's entries and consumer groups; `items` is a function that reads a whole B+-tree."""
    content = Entries(items(stream.entries), stream.last, stream.deleted, stream.added)
    for name in stream.group_names:
        group = stream.find_group(name)
        assert group is not None
        found = ReadingGroup(group.name, group.delivered, group.entries_read)
        pending = items(group.pending)
        for id, (_, delivered_ms, times) in pending:
            found.pending[id] = delivered_ms - space.state.ahead_ms, times
            space.meter.add(1)
        release(space.meter, pending)
        for consumer in group.consumers:
            ids = group.of_consumer(consumer.name, FIRST, LAST, consumer.pending_count)
            seen_ms = consumer.seen_ms - space.state.ahead_ms
            found.consumers.append(Consumer(consumer.name, seen_ms, -1, ids))
        content.groups.append(found)
    return content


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
    deadline = 0
    if ttl:
        deadline = max(1, ttl + (space.state.ahead_ms if b"ABSTTL" in options else space.log_time_ms))
        if deadline > INTEGER_MAX:
            return invalid_expire_time(b"restore")
    existed = space.header(key) is not None
    store(space, key, content, deadline)
    _release(space.meter, content)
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
    space.spend(2 * len(key) + _size(space.meter, content))
    space.drop(key)
    if isinstance(content, Elements):
        _store_elements(space, key, content)
    elif isinstance(content, Scores):
        SortedSet(space, space.own(key, SORTED_SET, TREES)).fill(content.pairs)
    elif isinstance(content, Fields):
        _store_hash(space, key, content)
    else:
        _store_stream(space, key, content)
    if deadline:
        record = space.get(key)
        assert record is not None
        space.replace(key, record[VALUE], deadline, record)


def _size(meter: WorkMeter, content: Content) -> int:
    """Return the bytes that storing a collection charges to the write budget."""
    if isinstance(content, Elements):
        return total_length(meter, content.elements)
    if isinstance(content, Scores):
        return 2 * total_length(meter, content.pairs, 0)
    if isinstance(content, Fields):
        return total_length(meter, content.pairs, 0) + total_length(meter, content.pairs, 1)
    assert isinstance(content, Entries)
    size = 0
    for _, words in content.entries:
        size += total_length(meter, words)
        meter.add(1)
    return size


def _store_elements(space: Keyspace, key: bytes, content: Elements) -> None:
    tree = Tree(space, space.own(key, content.kind))
    if content.kind == LIST:
        tree.extend([], content.elements)
    elif space.features.bulk_changes:
        content.elements = sort(space.meter, content.elements)
        tree.extend(content.elements, [])
    else:
        # Insert the members unsorted, as older versions do, so that all replicas build the same pages.
        for element in content.elements:
            tree.add(element)


def _store_hash(space: Keyspace, key: bytes, content: Fields) -> None:
    found = Hash(space, space.own(key, HASH))
    if space.features.bulk_changes and not content.deadlines:
        content.pairs = sort(space.meter, content.pairs, BY_MEMBER)
        found.tree.fill(content.pairs)
        return
    for field, value in content.pairs:
        date_ms = content.deadlines.get(field)
        found.put(field, value, 0 if date_ms is None else max(1, date_ms + space.state.ahead_ms))
    space.schedule_field_expiry(key, found.next_deadline)


def _store_stream(space: Keyspace, key: bytes, content: Entries) -> None:
    collection = space.own(key, STREAM)
    begin(collection)
    stream, ahead_ms = Stream(space, collection), space.state.ahead_ms
    stream.entries.fill(content.entries)
    stream.last, stream.deleted, stream.added = content.last, content.deleted, content.added
    for found in content.groups:
        read = stream.count_up_to(found.delivered) if found.read == UNTOLD else found.read
        stream.make_group(found.name, found.delivered, read)
        group = stream.find_group(found.name)
        assert group is not None
        for consumer in found.consumers:
            active_ms = -1 if consumer.active_ms < 0 else consumer.active_ms + ahead_ms
            times = derive(space.meter, consumer.pending, partial(_deliveries, found, ahead_ms))
            group.restore_consumer(consumer.name, consumer.seen_ms + ahead_ms, active_ms, times)
            release(space.meter, times)
            space.meter.add(1)
    collection.measure()


def _deliveries(group: ReadingGroup, ahead_ms: int, ids: list[bytes]) -> list[tuple[bytes, int, int]]:
    return [(id, group.pending[id][0] + ahead_ms, group.pending[id][1]) for id in ids]


COMMANDS: Final = _generic.commands
