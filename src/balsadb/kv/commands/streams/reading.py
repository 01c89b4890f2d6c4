"""XREAD and XREADGROUP, which can block until an entry arrives."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.arguments import take_integer, take_timeout_ms
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.streams.entries import find, own, show_entries, take_id
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import weight
from balsadb.kv.types.btree import ABSENT
from balsadb.kv.types.long_lists import convert, release
from balsadb.kv.types.streams import (
    FIRST,
    LAST,
    Consumer,
    Entry,
    Group,
    Stream,
    next_id,
    previous_id,
    show_id,
)
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed, too_large
from balsadb.protocol.limits import CONSUMER_BYTES_MAX
from balsadb.protocol.numbers import INTEGER_MAX
from balsadb.protocol.reply import ErrorReply, KeyedReply, NullArray, Reply

_stream = Family("stream")

_NO_GROUP: Final = ErrorReply(b"ERR Missing GROUP option for XREADGROUP")
_BAD_IDLE: Final = ErrorReply(b"ERR min-idle-time is not an integer or out of range")
_NEGATIVE_IDLE: Final = ErrorReply(b"ERR min-idle-time must be a positive integer")
_NOT_IN_XREAD: Final = ErrorReply(
    b"ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option."
)


_PENDING_BYTES: Final = 512
"""The memory of a pending entry besides its consumer's name, with that of its reply."""


def no_group(key: bytes, group: bytes, more: bytes = b"") -> ErrorReply:
    """Return the error reply for a missing key or consumer group."""
    return ErrorReply(b"NOGROUP No such key '%b' or consumer group '%b'%b" % (key, group, more))


def pending_bytes(space: Keyspace, consumer: bytes) -> int:
    """Return what each pending entry of a consumer is charged. Raises CommandFailed for a long name."""
    if not space.features.bounded_memory:
        return 0
    if len(consumer) > CONSUMER_BYTES_MAX:
        raise CommandFailed(too_large(b"a consumer's name", CONSUMER_BYTES_MAX, b"bytes"))
    return _PENDING_BYTES + 2 * len(consumer)


def see_consumer(space: Keyspace, key: bytes, group: Group, name: bytes) -> Consumer:
    """Return a consumer, creating it if needed, and update its seen time. `group` must be writable."""
    known = group.consumer_count
    consumer = group.take_consumer(name, space.log_time_ms)
    consumer.seen_ms = space.log_time_ms
    if group.consumer_count > known:
        space.notify(events.STREAM, b"xgroup-createconsumer", key)
    return consumer


def _unbalanced(grouped: bool) -> ErrorReply:
    name, sign = (b"xreadgroup", b">") if grouped else (b"xread", b"$")
    return ErrorReply(
        b"ERR Unbalanced '%b' list of streams: for each stream key an ID or '%b' must be specified."
        % (name, sign)
    )


def _meaningless(id: bytes) -> ErrorReply:
    return ErrorReply(
        b"ERR The %b ID is meaningless in the context of XREADGROUP: you want to read the history of this "
        b"consumer by specifying a proper ID, or use the > ID to get new messages. The %b ID would just "
        b"return an empty result set." % (id, id)
    )


class _Reading:
    """The parsed arguments of XREAD or XREADGROUP."""

    __slots__ = (
        "block_ms",
        "charged",
        "consumer",
        "count",
        "group",
        "idle_ms",
        "ids",
        "keys",
        "no_ack",
        "pending_bytes",
        "retry_ms",
        "room",
    )

    def __init__(self, space: Keyspace, argv: list[bytes], grouped: bool) -> None:
        self.count, self.block_ms, self.no_ack = space.limits.items, -1, False
        self.idle_ms = -1
        """The argument of CLAIM: how long a pending entry must be idle to be claimed. -1 without CLAIM."""
        self.retry_ms = 0
        """With CLAIM, the time until the next pending entry can be claimed; 0 if there is none."""
        self.group: bytes | None = None
        self.consumer = b""
        self.room = space.limits.reply_bytes
        """Bytes that the reply may still grow before it is too long, over all streams of the command."""
        self.keys: list[bytes] = []
        self.ids: list[bytes] = []
        at = 1
        while not self.keys:
            at = self._take_option(space, argv, at, grouped)
        self._check(space, argv[0], grouped)
        self.pending_bytes = pending_bytes(space, self.consumer) if grouped else 0
        self.charged = 0
        """What the pending entries add to the write budget. They count against `room` too."""

    def deliver(self, space: Keyspace, group: Group, id: bytes, times: int) -> None:
        """Make an entry pending for the consumer."""
        group.deliver(id, self.consumer, space.log_time_ms, times)
        self.charged += self.pending_bytes

    def next_entries(self, stream: Stream, start: bytes, taken: int = 0) -> list[Entry]:
        """Return up to COUNT minus `taken` entries from `start` on, as many as fit into the reply."""
        entries = stream.between(start, LAST, self.count - taken, partly=True) if self.room > 0 else []
        for place, entry in enumerate(entries):
            stream.entries.space.meter.add(1 + len(entry[1]) // 32)
            self.room -= weight(entry[1]) + self.pending_bytes
            if self.room < 0:
                return entries[:place]
        return entries

    def _check(self, space: Keyspace, name: bytes, grouped: bool) -> None:
        # Check for a missing GROUP option here: in `__init__`, mypyc would infer that `self.group` is always
        # None.
        if grouped and self.group is None:
            raise CommandFailed(_NO_GROUP)
        if self.block_ms >= 0 and space.scripting:
            text = b"ERR %b command is not allowed with BLOCK option from scripts"
            raise CommandFailed(ErrorReply(text % name))

    def _take_option(self, space: Keyspace, argv: list[bytes], at: int, grouped: bool) -> int:
        """Parse the option at `argv[at]`; return the index of the next. STREAMS takes all the rest."""
        option, more = argv[at].upper() if at < len(argv) else b"", len(argv) - at - 1
        claims = option == b"CLAIM" and more > 0 and space.features.newer_options
        if (claims or option in (b"GROUP", b"NOACK")) and not grouped:
            raise CommandFailed(
                ErrorReply(
                    b"ERR The %b option is only supported by XREADGROUP. You called XREAD instead." % option
                )
            )
        if option == b"GROUP" and more >= 2:
            self.group, self.consumer = argv[at + 1], argv[at + 2]
            return at + 3
        if option == b"NOACK":
            self.no_ack = True
            return at + 1
        if option == b"STREAMS" and more:
            if more % 2:
                raise CommandFailed(_unbalanced(grouped))
            self.keys, self.ids = argv[at + 1 : at + 1 + more // 2], argv[at + 1 + more // 2 :]
        elif option == b"COUNT" and more:
            self.count = min(space.limits.items, max(0, take_integer(argv[at + 1])) or space.limits.items)
        elif option == b"BLOCK" and more:
            self.block_ms = take_timeout_ms(argv[at + 1])
        elif claims:
            self.idle_ms = take_integer(argv[at + 1], _BAD_IDLE)
            if self.idle_ms < 0:
                raise CommandFailed(_NEGATIVE_IDLE)
        else:
            raise CommandFailed(SYNTAX_ERROR)
        return at + 2


def group_options(argv: list[bytes]) -> tuple[bytes, int, int]:
    """Return the group, COUNT (0 without one) and CLAIM (-1 without one) of a valid XREADGROUP."""
    values = {b"COUNT": b"0", b"CLAIM": b"-1"}
    at = 1
    while (option := argv[at].upper()) != b"STREAMS":
        values[option] = argv[at + 1]
        at += 3 if option == b"GROUP" else 1 if option == b"NOACK" else 2
    return values[b"GROUP"], max(0, take_integer(values[b"COUNT"])), take_integer(values[b"CLAIM"])


@_stream.command(
    "XREAD",
    -4,
    "5.0.0",
    "readonly blocking movablekeys",
    "STREAMS@1/2:RO access",
    "[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]",
)
def xread(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the entries of streams after the given ids; with BLOCK, wait until there is one."""
    asked = _Reading(space, argv, False)
    found: list[tuple[Reply, Reply]] = []
    ids: list[bytes] = []
    for key, word in zip(asked.keys, asked.ids, strict=True):
        if word == b">":
            return _NOT_IN_XREAD
        space.meter.add(1)
        stream = find(space, key)
        after = _special_id(stream, word) if word in (b"$", b"+") else take_id(word)
        ids.append(show_id(after))
        start = next_id(after)
        if stream is None or start is None:
            continue
        entries = asked.next_entries(stream, start)
        if entries:
            found.append((key, convert(space.meter, entries, show_entries)))
    if found:
        return KeyedReply(found)
    if asked.block_ms < 0:
        return NullArray()
    return space.block(asked.block_ms, NullArray(), ids)


def _special_id(stream: Stream | None, word: bytes) -> bytes:
    """Return the id after which to read for `$` (only new entries) or `+` (the last existing entry)."""
    if stream is None:
        return FIRST
    if word == b"+" and len(stream):
        return previous_id(stream.entries.at(len(stream) - 1)[0]) or FIRST
    return stream.last


@_stream.command(
    "XREADGROUP",
    -7,
    "5.0.0",
    "write blocking movablekeys",
    "STREAMS@4/2:RO access",
    "GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] "
    "STREAMS key [key ...] id [id ...]",
)
def xreadgroup(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return new or pending entries for a consumer of a group; with BLOCK, wait until there is one."""
    asked = _Reading(space, argv, True)
    assert asked.group is not None
    for key, word in zip(asked.keys, asked.ids, strict=True):
        stream = find(space, key)
        if stream is None or stream.find_group(asked.group) is None:
            return no_group(key, asked.group, b" in XREADGROUP with GROUP option")
        if word in (b"$", b"+"):
            return _meaningless(word)
        if word != b">":
            take_id(word)
    found: list[tuple[Reply, Reply]] = []
    space.spend(sum(len(word) for word in argv))
    for key, word in zip(asked.keys, asked.ids, strict=True):
        entries = (
            _read_new(space, key, asked) if word == b">" else _read_pending(space, key, asked, take_id(word))
        )
        if entries is not None:
            found.append((key, entries))
    space.spent += asked.charged
    if found:
        return KeyedReply(found)
    if asked.block_ms < 0:
        return NullArray()
    return space.block(asked.block_ms, NullArray(), None, asked.retry_ms)


def _own_group(space: Keyspace, key: bytes, name: bytes | None, changes: bool) -> tuple[Stream, Group]:
    """Return a stream and its existing consumer group for writing.

    If `changes` is False, the write does not count as a change for WATCH and blocked clients.
    """
    stream = own(space, key) if changes else Stream(space, space.own_unseen(key))
    assert name is not None
    group = stream.find_group(name)
    assert group is not None
    return stream, group


def _read_new(space: Keyspace, key: bytes, asked: _Reading) -> list[Reply] | None:
    """Deliver new entries, after any claimed ones. If there are none, only update the consumer's seen time
    and return None."""
    stream, group = _own_group(space, key, asked.group, False)
    see_consumer(space, key, group, asked.consumer)
    claimed = _claim(space, key, asked, stream, group) if asked.idle_ms >= 0 else []
    start = next_id(group.delivered)
    entries = [] if start is None else asked.next_entries(stream, start, len(claimed))
    if not entries:
        return claimed or None
    stream, group = _own_group(space, key, asked.group, True)
    group.advance(stream, entries)
    if not asked.no_ack:
        group.take_consumer(asked.consumer, space.log_time_ms).active_ms = space.log_time_ms
        for id, _ in entries:
            asked.deliver(space, group, id, 1)
    if asked.idle_ms < 0:
        return show_entries(entries)
    for id, fields in entries:
        claimed.append([show_id(id), list(fields), 0, 0])
        space.meter.add(1)
    return claimed


def _claim(space: Keyspace, key: bytes, asked: _Reading, stream: Stream, group: Group) -> list[Reply]:
    """Transfer idle pending entries to the consumer; return each with its idle time and delivery count."""
    now_ms = space.log_time_ms
    ids, next_ms = group.longest_idle(stream, now_ms - asked.idle_ms, asked.count)
    if next_ms >= 0:
        left_ms = next_ms + asked.idle_ms - now_ms
        asked.retry_ms = min(asked.retry_ms or left_ms, left_ms)
    replies: list[Reply] = []
    for id in ids:
        fields = stream.entries.get(id)
        asked.room -= weight(fields) + asked.pending_bytes
        if asked.room < 0:
            break
        if not replies:
            stream, group = _own_group(space, key, asked.group, True)
            group.take_consumer(asked.consumer, now_ms).active_ms = now_ms
        _, delivered_ms, times = group.pending.get(id)
        replies.append([show_id(id), list(fields), now_ms - delivered_ms, times])
        asked.deliver(space, group, id, min(times + 1, INTEGER_MAX))
    release(space.meter, ids)
    return replies


def _read_pending(space: Keyspace, key: bytes, asked: _Reading, after: bytes) -> list[Reply] | None:
    """Return a consumer's pending entries after an id; None if not even one fits into the reply."""
    stream, group = _own_group(space, key, asked.group, False)
    see_consumer(space, key, group, asked.consumer)
    replies: list[Reply] = []
    start = next_id(after)
    for id in [] if start is None else group.of_consumer(asked.consumer, start, LAST, asked.count):
        fields = stream.entries.get(id)
        asked.room -= weight(fields) + asked.pending_bytes
        if asked.room < 0:
            return replies or None
        replies.append([show_id(id), NullArray() if fields is ABSENT else list(fields)])
        _, _, times = group.pending.get(id)
        asked.deliver(space, group, id, times + 1)
    return replies


COMMANDS: Final = _stream.commands
