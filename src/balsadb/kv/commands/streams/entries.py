"""Commands for the entries of streams."""

from __future__ import annotations

from typing import Any, Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.needs import Summary
from balsadb.kv.commands.options import OPTIONS_MAX, each_option
from balsadb.kv.commands.range_replies import array, check_range, range_reply
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.protocol.features import Features
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.shallow_reads import count_items
from balsadb.kv.store.pages import STREAM, Collection
from balsadb.kv.types.long_lists import derive, release, total_length
from balsadb.kv.types.stream_producers import DEFAULT_SECONDS, DEFAULT_SIZE, find_message, remember, token_of
from balsadb.kv.types.stream_references import ACKED, DELREF, POLICIES, acknowledged, forget_oldest
from balsadb.kv.types.streams import (
    FIRST,
    LAST,
    NODE_ENTRIES,
    PART_MAX,
    Entry,
    Stream,
    begin,
    make_id,
    next_id,
    parse_id,
    previous_id,
    show_id,
    split_id,
)
from balsadb.protocol.errors import NO_SUCH_KEY, SYNTAX_ERROR, CommandFailed, wrong_arity
from balsadb.protocol.reply import OK, ErrorReply, NullArray, Reply

_stream = Family("stream")

BAD_ID: Final = ErrorReply(b"ERR Invalid stream ID specified as stream command argument")
_NOT_GREATER: Final = ErrorReply(
    b"ERR The ID specified in XADD is equal or smaller than the target stream top item"
)
_ZERO_ID: Final = ErrorReply(b"ERR The ID specified in XADD must be greater than 0-0")
_EXHAUSTED: Final = ErrorReply(b"ERR The stream has exhausted the last possible ID, unable to add more items")
_NO_LIMIT: Final = ErrorReply(b"ERR syntax error, LIMIT cannot be used without the special ~ option")
_LIMIT_OF_NOTHING: Final = ErrorReply(
    b"ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
)
_NOTHING_TO_TRIM: Final = ErrorReply(b"ERR syntax error, XTRIM must be called with a trimming strategy")
_BOTH_STRATEGIES: Final = ErrorReply(
    b"ERR syntax error, MAXLEN and MINID options at the same time are not compatible"
)
_TWO_PRODUCERS: Final = ErrorReply(b"ERR syntax error, IDMP/IDMPAUTO specified multiple times")
_NO_MESSAGE: Final = ErrorReply(b"ERR syntax error, IDMP requires a non-empty idempotent ID")
_NOT_AUTOMATIC: Final = ErrorReply(
    b"ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs"
)
_IDEMPOTENT: Final = {b"IDMPAUTO": 1, b"IDMP": 2}
"""XADD's options for idempotent producers, with their numbers of values."""
_SETTINGS_MAX: Final = {b"IDMP-DURATION": 86_400, b"IDMP-MAXSIZE": 10_000}
"""The settings of XCFGSET, with their highest values."""
_LIMIT: Final = 100 * NODE_ENTRIES
"""The default LIMIT of an approximate (`~`) trim: the most entries that it removes."""
_BAD_START: Final = ErrorReply(b"ERR invalid start ID for the interval")
_BAD_END: Final = ErrorReply(b"ERR invalid end ID for the interval")
_DELETED_GREATER: Final = ErrorReply(
    b"ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id"
)
_BELOW_DELETED: Final = ErrorReply(
    b"ERR The ID specified in XSETID is smaller than current max_deleted_entry_id"
)
_TOP_SMALLER: Final = ErrorReply(b"ERR The ID specified in XSETID is smaller than the target stream top item")


def find(space: Keyspace, key: bytes) -> Stream | None:
    """Return a key's stream for reading, or None."""
    collection = space.collection(key, STREAM)
    return None if collection is None else Stream(space, collection)


def own(space: Keyspace, key: bytes) -> Stream:
    """Return a key's stream for writing, creating it if needed."""
    is_new = space.collection(key, STREAM) is None
    collection: Collection = space.own(key, STREAM)
    if is_new:
        begin(collection)
    return Stream(space, collection)


def take_id(word: bytes, missing: int = 0) -> bytes:
    """Parse a stream id. An id without a sequence number gets `missing` as its sequence number."""
    id = parse_id(word, missing)
    if id is None:
        raise CommandFailed(BAD_ID)
    return id


def take_ids(words: list[bytes]) -> list[bytes]:
    """Parse stream ids."""
    return [take_id(word) for word in words]


def show_entries(found: list[Entry]) -> list[Reply]:
    """Format entries for a reply."""
    return [[show_id(id), list(fields)] for id, fields in found]


def show_stored(ids: list[bytes], fields: list[Any]) -> list[Reply]:
    """Format stream entries for a reply, given their ids and their lists of fields and values."""
    return [[show_id(id), list(fields[at])] for at, id in enumerate(ids)]


class _Options:
    """The parsed trimming options of XTRIM, or the options of XADD before the id."""

    __slots__ = (
        "_about",
        "_limit",
        "_max_length",
        "_min_id",
        "_policy",
        "makes",
        "message",
        "next",
        "producer",
    )

    def __init__(self, argv: list[bytes], adds: bool, features: Features) -> None:
        self._max_length, self._min_id, self._limit, self._about = -1, b"", -1, False
        self._policy = self.producer = self.message = b""
        """`producer` and `message` are the arguments of IDMP. IDMPAUTO sets only `producer`."""
        self.makes = True
        """Whether XADD creates a missing stream; False with NOMKSTREAM."""
        at = 2
        while at < len(argv):
            if at > OPTIONS_MAX:
                raise CommandFailed(SYNTAX_ERROR)
            option, more = argv[at].upper(), at + 1 < len(argv)
            if option in (b"MAXLEN", b"MINID") and more:
                at = self._take_threshold(option, argv, at + 1)
            elif option == b"LIMIT" and more:
                self._limit = take_integer(argv[at + 1])
                if self._limit < 0:
                    raise CommandFailed(ErrorReply(b"ERR The LIMIT argument must be >= 0."))
                at += 2
            elif option == b"NOMKSTREAM" and adds:
                self.makes = False
                at += 1
            elif option in POLICIES and not self._policy and features.newer_options:
                self._policy = option
                at += 1
            elif adds and features.newer_options and at + _IDEMPOTENT.get(option, len(argv)) < len(argv):
                at = self._take_producer(option, argv, at + 1)
            elif adds:
                break
            else:
                raise CommandFailed(SYNTAX_ERROR)
        self.next = at
        if not self.trims and (self._limit > 0 or not adds):
            raise CommandFailed(_LIMIT_OF_NOTHING if self._limit > 0 else _NOTHING_TO_TRIM)
        if self._limit >= 0 and not self._about:
            raise CommandFailed(_NO_LIMIT)

    def _take_producer(self, option: bytes, argv: list[bytes], at: int) -> int:
        if self.producer:
            raise CommandFailed(_TWO_PRODUCERS)
        if not argv[at]:
            raise CommandFailed(ErrorReply(b"ERR syntax error, %b requires a non-empty producer ID" % option))
        self.producer = argv[at]
        if option == b"IDMP":
            self.message = argv[at + 1]
            if not self.message:
                raise CommandFailed(_NO_MESSAGE)
        return at + _IDEMPOTENT[option]

    def _take_threshold(self, option: bytes, argv: list[bytes], at: int) -> int:
        if self.trims:
            raise CommandFailed(_BOTH_STRATEGIES)
        if at + 1 < len(argv) and argv[at] in (b"~", b"="):
            self._about = argv[at] == b"~"
            at += 1
        if option == b"MINID":
            self._min_id = take_id(argv[at])
        else:
            self._max_length = take_integer(argv[at])
            if self._max_length < 0:
                raise CommandFailed(ErrorReply(b"ERR The MAXLEN argument must be >= 0."))
        return at + 1

    @property
    def trims(self) -> bool:
        """Tell whether MAXLEN or MINID was given."""
        return self._max_length >= 0 or bool(self._min_id)

    def count(self, stream: Stream, id: bytes = b"") -> int:
        """Return how many entries to trim. `id` is the id of the entry that XADD is about to add, if any."""
        more = int(bool(id))
        if self._max_length >= 0:
            count = max(0, len(stream) + more - self._max_length)
        else:
            count = stream.entries.rank(self._min_id) + (more and id < self._min_id)
        if not self._about:
            return count
        limit = _LIMIT if self._limit < 0 else self._limit or count
        return stream.whole_nodes(min(count, limit), more)

    def trim(self, space: Keyspace, key: bytes, stream: Stream, is_owned: bool) -> int:
        """Trim a stream and return how many entries were deleted. With `is_owned`, this can't fail."""
        count = self.count(stream)
        ids: list[bytes] = []
        if count and self._policy == ACKED:
            ids = acknowledged(stream, count, count if self._min_id else len(stream))
            count = len(ids)
        if not count:
            return 0
        if not is_owned:
            space.check_removal(count // 16, b"XTRIM", b"smaller steps")
            space.spend(len(key))
            stream = own(space, key)
        if self._policy == DELREF:
            forget_oldest(stream, count)
        if ids and stream.entries.at(count - 1)[0] != ids[-1]:  # some older entries stay
            for id in ids:
                stream.entries.pop(id)
        else:
            stream.trim(count)
        release(space.meter, ids)
        space.notify(events.STREAM, b"xtrim", key)
        return count


@_stream.command(
    "XADD",
    -5,
    "5.0.0",
    "write denyoom fast",
    "1:RW update",
    "key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO producer | IDMP producer message] "
    "[MAXLEN | MINID [= | ~] threshold [LIMIT count]] * | id field value [field value ...]",
    notes="UPDATE instead of INSERT because of the optional trimming feature",
    tips="nondeterministic_output",
)
def xadd(space: Keyspace, argv: list[bytes]) -> Reply:
    """Append an entry and return its id; automatic ids come from log time."""
    options = _Options(argv, True, space.features)
    at = options.next
    fields = argv[at + 1 :]
    wanted = None if at == len(argv) or argv[at] == b"*" else _wanted_id(argv[at])
    if options.producer and wanted is not None:
        return _NOT_AUTOMATIC
    if not fields or len(fields) % 2:
        return wrong_arity(b"xadd")
    if wanted == (0, 0):
        return _ZERO_ID
    former = find(space, argv[1])
    if former is None and not options.makes:
        return None
    token = token_of(space.meter, options.producer, options.message, fields) if options.producer else b""
    if token and former is not None and (known := find_message(former, token, space.date_ms)) is not None:
        return show_id(known)
    id = _choose_id(space, FIRST if former is None else former.last, wanted)
    if former is not None and options.trims:
        space.check_removal(options.count(former, id), b"XADD", b"XTRIM in smaller steps")
    space.spend(total_length(space.meter, argv))
    stream = own(space, argv[1])
    stream.add(id, fields)
    space.elements += len(fields) // 2
    if token:
        remember(stream, token, id, space.date_ms)
    space.notify(events.STREAM, b"xadd", argv[1], former is None)
    if options.trims:
        options.trim(space, argv[1], stream, True)
    return show_id(id)


def _wanted_id(word: bytes) -> tuple[int, int]:
    """Parse an explicit XADD id into milliseconds and sequence number, which is -1 for `<ms>-*`."""
    if word.endswith(b"-*"):
        return split_id(take_id(word[:-2]))[0], -1
    return split_id(take_id(word))


def _choose_id(space: Keyspace, last: bytes, wanted: tuple[int, int] | None) -> bytes:
    millis, number = split_id(last)
    if last == LAST:
        raise CommandFailed(_EXHAUSTED)
    if wanted is None:
        if space.date_ms > millis:
            return make_id(space.date_ms, 0)
        following = next_id(last)
        assert following is not None
        return following
    if wanted[1] < 0:
        if wanted[0] < millis or (wanted[0] == millis and number == PART_MAX):
            raise CommandFailed(_NOT_GREATER)
        return make_id(wanted[0], number + 1 if wanted[0] == millis else int(wanted[0] == 0))
    id = make_id(*wanted)
    if id <= last:
        raise CommandFailed(_NOT_GREATER)
    return id


@_stream.command(
    "XTRIM",
    -4,
    "5.0.0",
    "write",
    "1:RW delete",
    "key MAXLEN | MINID [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]",
    tips="nondeterministic_output",
)
def xtrim(space: Keyspace, argv: list[bytes]) -> Reply:
    """Delete the oldest entries of a stream, and return how many were deleted."""
    options = _Options(argv, False, space.features)
    stream = find(space, argv[1])
    return 0 if stream is None else options.trim(space, argv[1], stream, False)


@_stream.command("XLEN", 2, "5.0.0", "readonly fast", "1:RO", "key", prefetch=Summary())
def xlen(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the number of entries."""
    return count_items(space, argv[1], STREAM)


@_stream.command("XDEL", -3, "5.0.0", "write fast", "1:RW delete", "key id [id ...]")
def xdel(space: Keyspace, argv: list[bytes]) -> Reply:
    """Delete entries and return how many of them were present."""
    if find(space, argv[1]) is None:
        return 0
    ids = derive(space.meter, argv[2:], take_ids)
    space.spend(total_length(space.meter, argv))
    stream = own(space, argv[1])
    deleted = sum([stream.delete(id) for id in ids])
    release(space.meter, ids)
    if deleted:
        space.notify(events.STREAM, b"xdel", argv[1])
    return deleted


def take_interval(first: bytes, last: bytes) -> tuple[bytes, bytes] | None:
    """Parse an id range into inclusive bounds; None if it is empty."""
    start = FIRST if first == b"-" else LAST if first == b"+" else take_id(first.removeprefix(b"("), 0)
    end = LAST if last == b"+" else FIRST if last == b"-" else take_id(last.removeprefix(b"("), PART_MAX)
    if first[:1] == b"(":
        start = next_id(start) or b""
        if not start:
            raise CommandFailed(_BAD_START)
    if last[:1] == b"(":
        end = previous_id(end) or b""
        if not end:
            raise CommandFailed(_BAD_END)
    return (start, end) if start <= end else None


def _range(space: Keyspace, argv: list[bytes], first: bytes, last: bytes, backwards: bool) -> Reply:
    bounds = take_interval(first, last)
    count = -1
    for _, values in each_option(argv[4:], {b"COUNT": 1}):
        count = max(0, take_integer(values[0]))
    stream = find(space, argv[1])
    if stream is None:
        return []
    if not count:
        return NullArray()
    if bounds is None:
        return []
    start, size = stream.positions(*bounds)
    count = size if count < 0 else min(count, size)
    if count > space.limits.items and not space.features.logical_steps and space.in_transaction:
        # Older versions read one stream entry more than `Limits.items` before they return the error. Do the
        # same, so that a script's step count is the same on all replicas.
        count = space.limits.items + 1
        stream.entries.key_range(start + size - count if backwards else start, count)
    check_range(space, count, argv[0], b"COUNT")
    start += size - count if backwards else 0
    return range_reply(stream.entries, start, count, show_stored, array, backwards)


@_stream.command("XRANGE", -4, "5.0.0", "readonly", "1:RO access", "key start end [COUNT count]")
def xrange(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the entries between two ids, both included."""
    return _range(space, argv, argv[2], argv[3], False)


@_stream.command("XREVRANGE", -4, "5.0.0", "readonly", "1:RO access", "key end start [COUNT count]")
def xrevrange(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the entries between two ids, the newest first."""
    return _range(space, argv, argv[3], argv[2], True)


@_stream.command(
    "XSETID",
    -3,
    "5.0.0",
    "write denyoom fast",
    "1:RW update",
    "key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]",
)
def xsetid(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set the last generated id of a stream."""
    id, added, deleted = take_id(argv[2]), -1, FIRST
    for option, values in each_option(argv[3:], {b"ENTRIESADDED": 1, b"MAXDELETEDID": 1}):
        if option == b"ENTRIESADDED":
            added = take_integer(values[0])
            if added < 0:
                return ErrorReply(b"ERR entries_added must be positive")
        else:
            deleted = take_id(values[0])
            if id < deleted:
                return _DELETED_GREATER
    stream = find(space, argv[1])
    if stream is None:
        return NO_SUCH_KEY
    if id < stream.deleted:
        return _BELOW_DELETED
    if len(stream) and id < stream.entries.at(len(stream) - 1)[0]:
        return _TOP_SMALLER
    if 0 <= added < len(stream):
        return ErrorReply(
            b"ERR The entries_added specified in XSETID is smaller than the target stream length"
        )
    space.spend(total_length(space.meter, argv))
    stream = own(space, argv[1])
    stream.last = id
    stream.added = added if added >= 0 else stream.added
    stream.deleted = deleted if deleted != FIRST else stream.deleted
    space.notify(events.STREAM, b"xsetid", argv[1])
    return OK


@_stream.command(
    "XCFGSET",
    -2,
    "8.6.0",
    "write fast",
    "1:RW update",
    "key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]",
    level=4,
)
def xcfgset(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set for how long, and how many for each producer, a stream remembers the messages of XADD IDMP."""
    stream = find(space, argv[1])
    if stream is None:
        return NO_SUCH_KEY
    given: dict[bytes, int] = {}
    for option, values in each_option(argv[2:], dict.fromkeys(_SETTINGS_MAX, 1)):
        if option in given:
            return ErrorReply(b"ERR %b specified multiple times" % option)
        given[option] = take_integer(values[0])
        if not 1 <= given[option] <= _SETTINGS_MAX[option]:
            unit = b"seconds" if option == b"IDMP-DURATION" else b"entries"
            return ErrorReply(b"ERR %b must be between 1 and %d %b" % (option, _SETTINGS_MAX[option], unit))
    if not given:
        return ErrorReply(b"ERR At least one parameter must be specified")
    former = stream.idempotence or (DEFAULT_SECONDS, DEFAULT_SIZE)
    seconds, size = given.get(b"IDMP-DURATION", former[0]), given.get(b"IDMP-MAXSIZE", former[1])
    if (seconds, size) != former:
        space.spend(total_length(space.meter, argv))
        own(space, argv[1]).reset_idempotence(seconds, size)
    return OK


COMMANDS: Final = _stream.commands
