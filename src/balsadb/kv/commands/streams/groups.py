"""Consumer groups of streams: administration, pending entries, and claiming."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.arguments import take_count, take_integer
from balsadb.kv.commands.define import Family, sub
from balsadb.kv.commands.options import each_option
from balsadb.kv.commands.spec import Kind
from balsadb.kv.commands.streams.entries import find, own, take_id, take_ids, take_interval
from balsadb.kv.commands.streams.reading import no_group, pending_bytes, see_consumer
from balsadb.kv.commands.subcommands import help_of, subcommand_of
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import weight
from balsadb.kv.types.btree import ABSENT
from balsadb.kv.types.long_lists import SLICE_ITEMS, derive, release, total_length
from balsadb.kv.types.streams import (
    FIRST,
    LAST,
    Group,
    Stream,
    next_id,
    parse_id,
    show_id,
)
from balsadb.protocol.errors import SYNTAX_ERROR, shown
from balsadb.protocol.reply import OK, ErrorReply, NullArray, Reply

_stream = Family("stream")

_NO_KEY: Final = ErrorReply(
    b"ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the "
    b"MKSTREAM option to create an empty stream automatically."
)
_BUSY: Final = ErrorReply(b"BUSYGROUP Consumer Group name already exists")
_BAD_COUNT: Final = ErrorReply(b"ERR COUNT must be > 0")
_CLAIM_OPTIONS: Final = {b"FORCE": 0, b"JUSTID": 0, b"IDLE": 1, b"TIME": 1, b"RETRYCOUNT": 1, b"LASTID": 1}

_SLOW: Final = "stream slow"
_CHANGE: Final = "write stream slow"
XGROUP: Final = (
    sub(
        "CREATE",
        -5,
        "write denyoom",
        "Make a group that reads from an id on",
        _CHANGE,
        syntax="key group id | $ [MKSTREAM] [ENTRIESREAD entries-read]",
    ),
    sub("CREATECONSUMER", 5, "write denyoom", "Make a consumer", _CHANGE, syntax="key group consumer"),
    sub(
        "DELCONSUMER",
        5,
        "write",
        "Delete a consumer and what is pending with it",
        _CHANGE,
        syntax="key group consumer",
    ),
    sub("DESTROY", 4, "write", "Delete a group", _CHANGE, syntax="key group"),
    sub("HELP", 2, "loading stale", "Print the subcommands", _SLOW),
    sub(
        "SETID",
        -5,
        "write",
        "Let a group read from another id on",
        _CHANGE,
        syntax="key group id | $ [ENTRIESREAD entries-read]",
    ),
)


def xgroup(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `XGROUP CREATE | SETID | DESTROY | CREATECONSUMER | DELCONSUMER key group ...`."""
    name = subcommand_of(argv, XGROUP)
    if name == b"HELP":
        return help_of(argv, XGROUP)
    key, wanted = argv[2], argv[3]
    make, read = False, -1
    if name in (b"CREATE", b"SETID"):
        counts = {b"ENTRIESREAD": 1, b"MKSTREAM": 0} if name == b"CREATE" else {b"ENTRIESREAD": 1}
        text = b"ERR unknown subcommand or wrong number of arguments for '%b'. Try XGROUP HELP."
        unknown = ErrorReply(text % shown(argv[1]))
        for option, values in each_option(argv[5:], counts, lambda _: unknown):
            if option == b"MKSTREAM":
                make = True
            else:
                read = take_integer(values[0])
                if read < -1:
                    return ErrorReply(b"ERR value for ENTRIESREAD must be positive or -1")
    former = find(space, key)
    if former is None and not make:
        return _NO_KEY
    group = None if former is None else former.find_group(wanted)
    if name == b"CREATE":
        id = _group_id(former, argv[4])
        if group is not None:
            return _BUSY
        space.spend(total_length(space.meter, argv))
        own(space, key).make_group(wanted, id, read)
        space.notify(events.STREAM, b"xgroup-create", key, former is None)
        return OK
    if group is None:
        if name == b"DESTROY":
            return 0
        return ErrorReply(b"NOGROUP No such consumer group '%b' for key name '%b'" % (wanted, key))
    id = FIRST
    if name == b"CREATECONSUMER":
        pending_bytes(space, argv[4])  # refuses a long name
    if name == b"SETID":
        id = {b"-": FIRST, b"+": LAST}.get(argv[4]) or _group_id(former, argv[4])
    space.spend(total_length(space.meter, argv))
    stream = own(space, key)
    group = stream.find_group(wanted)
    assert group is not None
    match name:
        case b"SETID":
            group.delivered, group.entries_read = id, read
            space.notify(events.STREAM, b"xgroup-setid", key)
            return OK
        case b"DESTROY":
            stream.drop_group(group)
            space.notify(events.STREAM, b"xgroup-destroy", key)
            return 1
        case b"CREATECONSUMER":
            if group.find_consumer(argv[4]) is not None:
                return 0
            see_consumer(space, key, group, argv[4])
            return 1
    known = group.consumer_count
    pending = group.drop_consumer(argv[4])
    if group.consumer_count < known:
        space.notify(events.STREAM, b"xgroup-delconsumer", key)
    return pending


def _group_id(stream: Stream | None, word: bytes) -> bytes:
    if word == b"$":
        return FIRST if stream is None else stream.last
    return take_id(word)


def _own_group(space: Keyspace, key: bytes, name: bytes) -> tuple[Stream, Group] | None:
    stream = find(space, key)
    if stream is None or stream.find_group(name) is None:
        return None
    stream = own(space, key)
    group = stream.find_group(name)
    assert group is not None
    return stream, group


@_stream.command("XACK", -4, "5.0.0", "write fast", "1:RW update", "key group id [id ...]")
def xack(space: Keyspace, argv: list[bytes]) -> Reply:
    """Acknowledge entries, and return how many of them were pending."""
    stream = find(space, argv[1])
    if stream is None or stream.find_group(argv[2]) is None:
        return 0
    ids = derive(space.meter, argv[3:], take_ids)
    space.spend(total_length(space.meter, argv))
    found = _own_group(space, argv[1], argv[2])
    count = 0 if found is None else sum([found[1].acknowledge(id) for id in ids])
    release(space.meter, ids)
    return count


@_stream.command(
    "XPENDING",
    -3,
    "5.0.0",
    "readonly",
    "1:RO access",
    "key group [[IDLE min-idle-time] start end count [consumer]]",
    tips="nondeterministic_output",
)
def xpending(space: Keyspace, argv: list[bytes]) -> Reply:
    """Describe the entries that were delivered to a group and not acknowledged."""
    words, idle_ms = argv[3:], 0
    if words and not 3 <= len(words) <= 6:
        return SYNTAX_ERROR
    if words and words[0].upper() == b"IDLE":
        idle_ms = take_integer(words[1])
        words = words[2:]
        if len(words) < 3:
            return SYNTAX_ERROR
    count = max(0, take_integer(words[2])) if words else 0
    bounds = take_interval(words[0], words[1]) if words else None
    stream = find(space, argv[1])
    group = None if stream is None else stream.find_group(argv[2])
    if group is None:
        return no_group(argv[1], argv[2])
    pending = group.pending
    if not words:
        if not len(pending):
            return [0, None, None, NullArray()]
        consumers: list[Reply] = [
            [consumer.name, b"%d" % consumer.pending_count] for consumer in group.busy_consumers
        ]
        ends = show_id(pending.at(0)[0]), show_id(pending.at(len(pending) - 1)[0])
        return [len(pending), *ends, sorted(consumers)]  # type: ignore[type-var]
    if bounds is None:
        return []
    replies: list[Reply] = []
    first, last = bounds
    left = space.limits.items
    while left:
        # Below feature level 4, read all ids at once, as older versions do, so that a script's step count is
        # the same on all replicas.
        step = (
            left
            if not space.features.logical_steps
            else min(left, SLICE_ITEMS, SLICE_ITEMS if idle_ms else count)
        )
        ids = _pending_ids(group, words[3] if len(words) > 3 else None, first, last, step)
        for id in ids:
            if len(replies) == count:
                break
            who, delivered_ms, times = pending.get(id)
            if space.now_ms - delivered_ms >= idle_ms:
                space.meter.add(2)
                replies.append([show_id(id), who, max(0, space.now_ms - delivered_ms), times])
        if len(replies) == count or len(ids) < step or ids[-1] == last:
            break
        first, left = next_id(ids[-1]) or LAST, left - step
    return replies


def _pending_ids(group: Group, consumer: bytes | None, first: bytes, last: bytes, count: int) -> list[bytes]:
    """Return up to `count` pending ids of a group or of one consumer, from `first` to `last` inclusive."""
    if consumer is not None:
        return group.of_consumer(consumer, first, last, count)
    return group.pending_between(first, last, count)


# ------------------------------------------------------------------- claiming


@_stream.command(
    "XCLAIM",
    -6,
    "5.0.0",
    "write fast",
    "1:RW update",
    "key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-milliseconds] "
    "[RETRYCOUNT count] [FORCE] [JUSTID] [LASTID lastid]",
    tips="nondeterministic_output",
)
def xclaim(space: Keyspace, argv: list[bytes]) -> Reply:
    """Transfer idle pending entries to another consumer, and return them."""
    stream = find(space, argv[1])
    if stream is None or stream.find_group(argv[2]) is None:
        return no_group(argv[1], argv[2])
    idle_ms = max(0, take_integer(argv[4], ErrorReply(b"ERR Invalid min-idle-time argument for XCLAIM")))
    at = 5
    ids: list[bytes] = []
    while at < len(argv) and (id := parse_id(argv[at], 0)) is not None:
        ids.append(id)
        space.meter.add(1)
        at += 1
    now_ms = space.log_time_ms
    delivered_ms, times, force, just_id, last = now_ms, -1, False, False, FIRST
    for option, values in each_option(argv[at:], _CLAIM_OPTIONS, _unknown_claim_option):
        invalid = ErrorReply(b"ERR Invalid %b option argument for XCLAIM" % option)
        if option == b"FORCE":
            force = True
        elif option == b"JUSTID":
            just_id = True
        elif option == b"IDLE":
            delivered_ms = now_ms - take_integer(values[0], invalid)
        elif option == b"TIME":
            delivered_ms = space.state.ahead_ms + take_integer(values[0], invalid)
        elif option == b"RETRYCOUNT":
            times = take_count(values[0], invalid)
        else:
            last = take_id(values[0])
    if not just_id:
        _check_claimed(space, argv[1], ids)
    space.spend(total_length(space.meter, argv) + len(ids) * pending_bytes(space, argv[3]))
    found = _own_group(space, argv[1], argv[2])
    if found is None:
        return no_group(argv[1], argv[2])
    stream, group = found
    group.delivered = max(group.delivered, last)
    consumer = see_consumer(space, argv[1], group, argv[3])
    replies: list[Reply] = []
    for id in ids:
        former = group.find_pending(id)
        fields = stream.entries.get(id)
        if fields is ABSENT:
            group.acknowledge(id)  # the entry was deleted from the stream, so drop it from the pending list
            continue
        if former is None and not force:
            continue
        if former is not None and idle_ms and now_ms - former.delivered_ms < idle_ms:
            continue
        before = 0 if former is None else former.times
        count = times if times >= 0 else before + (not just_id)
        group.deliver(id, argv[3], min(delivered_ms, now_ms), count)
        consumer.active_ms = now_ms
        replies.append(show_id(id) if just_id else [show_id(id), list(fields)])
    release(space.meter, ids)
    return replies


def _unknown_claim_option(option: bytes) -> ErrorReply:
    return ErrorReply(b"ERR Unrecognized XCLAIM option '%b'" % option[:128])


def _check_claimed(space: Keyspace, key: bytes, ids: list[bytes]) -> None:
    """Raise if the claimed entries would exceed the reply limit, before anything changes."""
    stream, size = find(space, key), 0
    if stream is not None:
        for id in ids:
            size += weight(stream.entries.get(id))
            space.check_reply(size)


@_stream.command(
    "XAUTOCLAIM",
    -6,
    "6.2.0",
    "write fast",
    "1:RW delete",
    "key group consumer min-idle-time start [COUNT count] [JUSTID]",
    tips="nondeterministic_output",
)
def xautoclaim(space: Keyspace, argv: list[bytes]) -> Reply:
    """Scan for idle pending entries, transfer them to a consumer, and return them with a cursor."""
    idle_ms = max(0, take_integer(argv[4], ErrorReply(b"ERR Invalid min-idle-time argument for XAUTOCLAIM")))
    bounds = take_interval(argv[5], b"+")
    count, just_id = 100, False
    for option, values in each_option(argv[6:], {b"COUNT": 1, b"JUSTID": 0}):
        if option == b"JUSTID":
            just_id = True
        else:
            count = take_integer(values[0], _BAD_COUNT)
            if not 0 < count <= space.limits.items:
                return _BAD_COUNT
    each_bytes = pending_bytes(space, argv[3])
    space.spend(total_length(space.meter, argv))
    found = _own_group(space, argv[1], argv[2])
    if found is None:
        return no_group(argv[1], argv[2])
    stream, group = found
    now_ms = space.log_time_ms
    consumer = see_consumer(space, argv[1], group, argv[3])
    claimed: list[Reply] = []
    deleted: list[Reply] = []
    start = group.pending.rank(LAST if bounds is None else bounds[0])
    looked = group.pending.all_keys(start, 10 * count + 1)
    then = looked.pop() if len(looked) > 10 * count else b""
    size = 0
    for id in looked:
        if len(claimed) + len(deleted) == count:
            then = id
            break
        _, delivered_ms, times = group.pending.get(id)
        if idle_ms and now_ms - delivered_ms < idle_ms:
            continue
        fields = stream.entries.get(id)
        if fields is ABSENT:
            group.acknowledge(id)
            deleted.append(show_id(id))
            continue
        size += each_bytes if just_id else each_bytes + weight(fields)
        if size > space.limits.reply_bytes and claimed:
            then = id
            break
        group.deliver(id, argv[3], now_ms, times + (not just_id))
        consumer.active_ms = now_ms
        claimed.append(show_id(id) if just_id else [show_id(id), list(fields)])
    release(space.meter, looked)
    space.spent += len(claimed) * each_bytes
    return [show_id(then or FIRST), claimed, deleted]


_stream.command(
    "XGROUP",
    -2,
    "5.0.0",
    "",
    "2:RW insert",
    summary="Manage a stream's consumer groups",
    handler=xgroup,
    kind=Kind.WRITE,
    subcommands=XGROUP,
)

COMMANDS: Final = _stream.commands
