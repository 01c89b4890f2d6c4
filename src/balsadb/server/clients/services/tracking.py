"""CLIENT TRACKING: sends invalidations to clients that cache what they have read.

The rule: a reply is a copy of each key that it has read, as of one log index. The first change of that key
after that index, or a flush, is announced *behind* the reply. To keep it, the table follows the log: each
turn's reads and changes are taken in the order of their indexes, a read enters its keys, and a change removes
its key and tells the readers. A read that is answered only after later changes were taken, as a long one is,
looks its keys up in `Changed`, and is at once told of those that it has missed. A key that the node has no
room to remember counts as changed. No other key is announced, except with BCAST, which needs no table.
`ReplyQueue.push` puts each message behind the replies that have missed its change.
"""

from __future__ import annotations

from collections import Counter, OrderedDict
from collections.abc import Callable, Sequence
from typing import Final

from balsadb.kv.commands.spec import Kind
from balsadb.kv.commands.table import lookup
from balsadb.protocol.key_specs import key_places
from balsadb.protocol.reply import Push, Reply
from balsadb.protocol.wrappers import unwrap_run_as, unwrap_transactions
from balsadb.raft.types import Index
from balsadb.replica.applying.touched import Touched
from balsadb.replica.requests.request import Request, RequestKind
from balsadb.resp.encode import encode_reply
from balsadb.server.clients.context.client_state import ClientState, TrackingState
from balsadb.server.clients.context.settings import TRACKED_KEYS

KEYS_BYTES_MAX: Final = 64 * 1024 * 1024
"""Memory limit of the tracking table; beyond it the oldest keys are invalidated."""
KEY_BYTES: Final = 256
"""Memory overhead of a tracked key, on top of its name."""
READER_BYTES: Final = 48
"""Memory for each client that has read a tracked key."""
CHANGED_BYTES_MAX: Final = 16 * 1024 * 1024
"""Memory limit of `Changed`, in which a key counts as in the table."""
CHANNEL: Final = b"__redis__:invalidate"
_NOBODY: Final = 0
"""No client has this ID."""

type Changes = tuple[Index, Index]
"""The log indexes of the first and the last change that an invalidation is for."""
type _Writers = dict[tuple[bytes, bytes], int]
"""The `_writer` of each changed key, by the key and its storage key."""


class Changed:
    """The keys that have changed lately, for the reads that began earlier and are not answered yet."""

    def __init__(self) -> None:
        self._keys: OrderedDict[bytes, tuple[Index, int, Index]] = OrderedDict()
        """For each key: the index of its last change, the `_writer` of that change, and the index of the last
        change by anyone else. Oldest first."""
        self._bytes = 0
        self._horizon = 0
        """Up to this index, any key may have changed."""

    def note(self, key: bytes, index: Index, writer: int) -> None:
        """Remember a change, and forget the oldest ones beyond the limit."""
        former = self._keys.pop(key, None)
        if former is None:
            self._bytes += KEY_BYTES + len(key)
            self._keys[key] = index, writer, 0
        else:
            self._keys[key] = index, writer, former[2] if former[1] == writer else former[0]
        while self._bytes > CHANGED_BYTES_MAX:
            oldest, last = self._keys.popitem(last=False)
            self._bytes -= KEY_BYTES + len(oldest)
            self._horizon = last[0]

    def forget(self, index: Index) -> None:
        """Count every key as changed at an index."""
        self._keys.clear()
        self._bytes = 0
        self._horizon = index

    def is_newer(self, key: bytes, index: Index, tracker: TrackingState) -> bool:
        """Tell whether a key may have had a change after an index that a client wants to hear of."""
        if index < self._horizon:
            return True
        last = self._keys.get(key)
        return last is not None and index < (last[2] if _is_own(tracker, last[1]) else last[0])


class Invalidations:
    """Some invalidation messages, which are encoded once for all the clients that get them."""

    def __init__(self, contents: list[Reply]) -> None:
        self._contents = contents
        """For each message its list of keys, or None for all keys."""
        self._encoded: dict[bool, bytes] = {}

    def encoded(self, resp3: bool) -> bytes:
        """Return the messages as pushes, or for RESP2 as messages of `CHANNEL`."""
        data = self._encoded.get(resp3)
        if data is None:
            words: list[Reply] = [b"invalidate"] if resp3 else [b"message", CHANNEL]
            data = b"".join([encode_reply(Push([*words, content]), resp3) for content in self._contents])
            self._encoded[resp3] = data
        return data


class Tracking:
    """The tracking table of one node."""

    def __init__(
        self,
        deliver: Callable[[ClientState, bytes, Changes | None], None],
        find: Callable[[int], ClientState | None],
        may_see: Callable[[ClientState, bytes, bytes], bool],
        switch: Callable[[bool], None],
    ) -> None:
        """`deliver` sends a client a message about some changes, and `find` returns a client by its ID.

        `may_see` checks the ACL permission of a client's user for a key and its storage key. `switch` tells
        the replica whether to report changed keys.
        """
        self._deliver, self._find, self._may_see, self._switch = deliver, find, may_see, switch
        self._trackers: dict[TrackingState, None] = {}
        self._readers: OrderedDict[bytes, dict[TrackingState, None]] = OrderedDict()
        """For each key, the clients that have a copy of it. Those that have stopped tracking stay listed
        until the key changes. A plain `dict` would search for its oldest key among all evicted ones."""
        self._bytes = 0
        """Memory of `_readers`."""
        self._index = 0
        """The log index of the latest read or change that was taken."""
        self._awaited: dict[TrackingState, int] = {}
        """How many unanswered requests each client has. Only while there are any is `_changed` kept."""
        self._changed = Changed()
        self._prefixes: dict[bytes, dict[TrackingState, None]] = {}
        self._prefix_lengths: Counter[int] = Counter()
        """How many of `_prefixes` have each length."""
        self._due: dict[TrackingState, list[bytes]] = {}
        """The keys that the current log entry has invalidated so far, for each of their readers."""
        self.keys_max = TRACKED_KEYS.default
        """`tracking-table-max-keys`; with 0 only `KEYS_BYTES_MAX` applies."""

    @property
    def clients(self) -> int:
        """How many clients track keys."""
        return len(self._trackers)

    @property
    def keys(self) -> int:
        """How many keys are tracked."""
        return len(self._readers)

    @property
    def items(self) -> int:
        """The number of (key, client) pairs in the table."""
        return sum(map(len, self._readers.values()))

    @property
    def prefixes(self) -> int:
        """The number of distinct BCAST prefixes of all clients."""
        return len(self._prefixes)

    def begin(self, tracker: TrackingState, prefixes: Sequence[bytes]) -> None:
        """Start tracking for a client: the keys that it reads, or all keys with one of `prefixes`."""
        if not self._trackers:
            self._switch(True)
        self._trackers[tracker] = None
        for prefix in prefixes:
            tracker.prefixes[prefix] = None
            if prefix not in self._prefixes:
                self._prefix_lengths[len(prefix)] += 1
            self._prefixes.setdefault(prefix, {})[tracker] = None

    def end(self, client: ClientState) -> None:
        """Stop tracking for a client."""
        tracker, client.tracking = client.tracking, None
        if tracker is None:
            return
        tracker.ended = True
        del self._trackers[tracker]
        self._stop_awaiting(tracker)
        for prefix in tracker.prefixes:
            del self._prefixes[prefix][tracker]
            if not self._prefixes[prefix]:
                del self._prefixes[prefix]
                self._prefix_lengths[len(prefix)] -= 1
                if not self._prefix_lengths[len(prefix)]:
                    del self._prefix_lengths[len(prefix)]
        if not self._trackers:
            self._switch(False)
            self._forget_keys()

    def _forget_keys(self) -> None:
        self._readers.clear()
        self._bytes = 0

    def limit(self, keys_max: int) -> None:
        """Set the limit on tracked keys."""
        self.keys_max = keys_max
        self._trim_after(self._index)

    # ------------------------------------------------------------------ reads

    def expect(self, tracker: TrackingState) -> None:
        """Note that a request with this `tracker` is submitted."""
        if not tracker.ended:
            self._awaited[tracker] = self._awaited.get(tracker, 0) + 1

    def _stop_awaiting(self, tracker: TrackingState) -> None:
        if self._awaited.pop(tracker, 0) and not self._awaited:
            self._changed.forget(self._index)

    def remember(self, requests: Sequence[Request]) -> None:
        """Take the reads of answered requests, unless `tell` has taken them."""
        for request in requests:
            if request.tracker is not None:
                self._take_request(request)

    def _take_request(self, request: Request) -> None:
        tracker: TrackingState = request.tracker
        request.tracker = None
        if tracker.ended:
            return
        self._take_read(tracker, keys_read(request), request.oldest_index)
        self._trim_after(request.seen_index)
        if self._awaited.get(tracker, 0) > 1:  # a message may have closed the client
            self._awaited[tracker] -= 1
        else:
            self._stop_awaiting(tracker)

    def remember_read(self, tracker: TrackingState, argv: list[bytes], index: Index) -> None:
        """Take a read that was answered without a request, at a log index."""
        self._take_read(tracker, _keys_of(argv), index)
        self._trim_after(index)

    def _take_read(self, tracker: TrackingState, keys: list[bytes], index: Index) -> None:
        is_late = index < self._index
        missed: dict[bytes, None] = {}
        for key in keys:
            if is_late and self._changed.is_newer(key, index, tracker):
                missed[key] = None
                continue
            readers = self._readers.get(key)
            if readers is None:
                readers = self._readers[key] = {}
                self._bytes += KEY_BYTES + len(key)
            if tracker not in readers:
                readers[tracker] = None
                self._bytes += READER_BYTES
        if missed:
            self._send(tracker, Invalidations([list(missed)]), (index + 1, index + 1))

    def _trim_after(self, index: Index) -> None:
        """Evict the oldest keys while the table is over its limits, as if the next entry changed them."""
        self._index = max(self._index, index)
        while self._bytes > KEYS_BYTES_MAX or len(self._readers) > self.keys_max > 0:
            self._invalidate(next(iter(self._readers)), _NOBODY)
        if self._due:
            self._send_due(self._index + 1)

    # ---------------------------------------------------------------- changes

    def tell(self, touched: Sequence[Touched], answered: Sequence[Request] = ()) -> None:
        """Take a turn's changes, and between them the reads of the requests that it has answered."""
        if self._prefixes:
            self._broadcast(touched)
        reads = [request for request in answered if request.tracker is not None]
        reads.sort(key=_place)
        taken = 0
        for place, change in enumerate(touched):
            while taken < len(reads) and _place(reads[taken]) < change.index:
                self._take_request(reads[taken])
                taken += 1
            self._take_change(change)
            if self._due and (place + 1 == len(touched) or touched[place + 1].index != change.index):
                self._send_due(change.index)
        self.remember(reads)

    def _take_change(self, change: Touched) -> None:
        key, index = change.key, change.index
        self._index = max(self._index, index)
        if key is None:
            self._send_due(index)
            self._forget_keys()
            self._changed.forget(index)
            flush = Invalidations([None])
            for tracker in list(self._trackers):
                self._send(tracker, flush, (index, index))
            return
        if self._awaited:
            self._changed.note(key, index, _writer(change))
        if key in self._readers:
            self._invalidate(key, _writer(change))

    def _invalidate(self, key: bytes, writer: int) -> None:
        readers = self._readers.pop(key)
        self._bytes -= KEY_BYTES + len(key) + READER_BYTES * len(readers)
        for tracker in readers:
            if not (tracker.ended or _is_own(tracker, writer)):
                self._due.setdefault(tracker, []).append(key)

    def _send_due(self, index: Index) -> None:
        """Send each reader a message for each of its keys, all in one piece."""
        due, self._due = self._due, {}
        shared: dict[tuple[bytes, ...], Invalidations] = {}
        for tracker, keys in due.items():
            messages = shared.get(tuple(keys))
            if messages is None:
                messages = shared[tuple(keys)] = Invalidations([[key] for key in keys])
            self._send(tracker, messages, (index, index))

    def _broadcast(self, touched: Sequence[Touched]) -> None:
        """Send the invalidations of BCAST clients, in one message per prefix."""
        writers: _Writers = {}
        for one in touched:
            if one.key is not None:
                writer, names = _writer(one), (one.key, one.name)
                writers[names] = writer if writers.get(names, writer) == writer else _NOBODY
        matches: dict[bytes, _Writers] = {}
        for length in self._prefix_lengths:
            for names, writer in writers.items():
                key = names[0]
                if len(key) >= length and key[:length] in self._prefixes:
                    matches.setdefault(key[:length], {})[names] = writer
        for prefix, keys in matches.items():
            self._broadcast_prefix(prefix, keys, (touched[0].index, touched[-1].index))

    def _broadcast_prefix(self, prefix: bytes, writers: _Writers, changes: Changes) -> None:
        """Send the changed keys of a prefix. The clients of one user share a message, but for NOLOOP."""
        ids = set(writers.values())
        shared: dict[tuple[object, ...], Invalidations | None] = {}
        for tracker in list(self._prefixes.get(prefix, ())):
            client = tracker.client
            view = client.user, client.born, client.id if tracker.no_loop and client.id in ids else _NOBODY
            if view not in shared:
                keys = [names for names, writer in writers.items() if not _is_own(tracker, writer)]
                seen: list[Reply] = [*{key: None for key, name in keys if self._may_see(client, key, name)}]
                shared[view] = Invalidations([seen]) if seen else None
            if (message := shared[view]) is not None:
                self._send(tracker, message, changes)

    def _send(self, tracker: TrackingState, messages: Invalidations, changes: Changes) -> None:
        target: ClientState | None = tracker.client
        if tracker.redirect:
            target = self._find(tracker.redirect)
        if target is None:
            tracker.broken = True
            if tracker.client.resp3:
                broken = Push([b"tracking-redir-broken", tracker.redirect])
                self._deliver(tracker.client, encode_reply(broken, True), None)
            return
        if target.resp3:
            self._deliver(target, messages.encoded(True), changes)
        elif tracker.redirect and any(target.subscribed.values()):
            self._deliver(target, messages.encoded(False), None)


def _writer(change: Touched) -> int:
    """Return the ID of the client that changed a key; `_NOBODY` unless a single client of this node did."""
    if change.writer is None:
        return _NOBODY
    state: ClientState | None = getattr(change.writer.owner, "state", None)
    return _NOBODY if state is None else state.id


def _is_own(tracker: TrackingState, writer: int) -> bool:
    """Tell whether NOLOOP keeps a change from a client."""
    return tracker.no_loop and writer == tracker.client.id


def _place(request: Request) -> Index:
    """Return the index after whose changes a request is taken. A write's reads may follow its own changes."""
    return request.seen_index + (1 if request.kind is RequestKind.WRITE else 0)


def keys_read(request: Request) -> list[bytes]:
    """Return the keys that a request's commands have read without changing them."""
    keys: list[bytes] = []
    for argv in unwrap_transactions([*request.commands, *[argv for _, argv in request.reads]]):
        keys += _keys_of(argv)
    keys += request.seen_keys
    return keys


def _keys_of(argv: list[bytes]) -> list[bytes]:
    words = unwrap_run_as(argv)
    command = lookup(words[0])
    if command is None or command.kind is not Kind.READ or command.group == b"scripting":
        return []  # a script's declared keys are skipped: it may not have read them
    return [] if command.is_internal else [words[place] for place in key_places(command.specs, words)]
