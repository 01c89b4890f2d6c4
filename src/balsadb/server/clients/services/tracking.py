"""CLIENT TRACKING: sends invalidations to clients that cache what they have read.

The node that served a read remembers the keys that were read, and sends an invalidation when it applies a
change to one of them. The node also remembers the log index at which the read was served, and invalidates
only for changes after that index. A client gets one invalidation per key; the key is then untracked until it
is read again. With BCAST a client gets invalidations for all keys with its prefixes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final, TypeAlias

from balsadb.kv.commands.spec import Kind
from balsadb.kv.commands.table import lookup
from balsadb.kv.protocol.key_specs import key_places
from balsadb.kv.protocol.reply import Push, Reply
from balsadb.kv.protocol.wrappers import unwrap_run_as, unwrap_transactions
from balsadb.raft.types import Index
from balsadb.replica.applying.touched import Touched
from balsadb.replica.requests.request import Request
from balsadb.resp.encode import encode_reply
from balsadb.server.clients.context.client_state import ClientState, TrackingState
from balsadb.server.clients.context.settings import TRACKED_KEYS

KEYS_BYTES_MAX: Final = 64 * 1024 * 1024
"""Memory limit of the tracking table; beyond it the oldest keys are invalidated."""
KEY_BYTES: Final = 256
"""Memory overhead of a tracked key, on top of its name."""
READER_BYTES: Final = 48
"""Memory for each client that has read a tracked key."""
CHANNEL: Final = b"__redis__:invalidate"

Changes: TypeAlias = tuple[Index, Index]
"""The log indexes of the first and the last change that an invalidation is for."""


class Tracking:
    """The tracking table of one node."""

    def __init__(
        self,
        deliver: Callable[[ClientState, bytes], None],
        find: Callable[[int], ClientState | None],
        may_see: Callable[[ClientState, bytes], bool],
        switch: Callable[[bool], None],
        deliver_early: Callable[[ClientState, bytes, Changes], None] | None = None,
    ) -> None:
        """`deliver` sends bytes to a client, and `find` returns a client by its ID.

        `may_see` checks a client's ACL permission for a key. `switch` tells the replica whether to report
        changed keys. `deliver_early` sends an invalidation ahead of the replies that reflect its changes.
        """
        self._deliver_early = deliver_early
        self._deliver, self._find, self._may_see, self._switch = deliver, find, may_see, switch
        self._trackers: dict[TrackingState, None] = {}
        self._readers: dict[bytes, dict[TrackingState, Index]] = {}
        """For each key, the clients that have read it and the log index at which each read was served.
        Clients that have stopped tracking stay listed until the key changes."""
        self._bytes = 0
        """Memory of `_readers`."""
        self._prefixes: dict[bytes, dict[TrackingState, None]] = {}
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
            self._prefixes.setdefault(prefix, {})[tracker] = None

    def end(self, client: ClientState) -> None:
        """Stop tracking for a client."""
        tracker, client.tracking = client.tracking, None
        if tracker is None:
            return
        tracker.ended = True
        del self._trackers[tracker]
        for prefix in tracker.prefixes:
            del self._prefixes[prefix][tracker]
            if not self._prefixes[prefix]:
                del self._prefixes[prefix]
        if not self._trackers:
            self._switch(False)
            self._forget_keys()

    def _forget_keys(self) -> None:
        self._readers.clear()
        self._bytes = 0

    def limit(self, keys_max: int) -> None:
        """Set the limit on tracked keys."""
        self.keys_max = keys_max
        self._trim()

    # ------------------------------------------------------------------ reads

    def remember(self, requests: Sequence[Request]) -> None:
        """Track the keys that requests have read. Call this before `tell` sends the turn's invalidations."""
        for request in requests:
            tracker: TrackingState | None = request.tracker
            if tracker is None or tracker.ended:
                continue
            if request.progress is not None:
                # The request ran over several turns or log entries, so a key may have changed since it was
                # read. Invalidate its keys at once instead of tracking them.
                for key in keys_read(request):
                    self._send(tracker, [key])
                continue
            for key in keys_read(request):
                self._add(tracker, key, request.seen_index)
        self._trim()

    def remember_read(self, tracker: TrackingState, argv: list[bytes], index: Index) -> None:
        """Track the keys of a read that was answered without a request, at a log index."""
        for key in _keys_of(argv):
            self._add(tracker, key, index)
        self._trim()

    def _add(self, tracker: TrackingState, key: bytes, index: Index) -> None:
        readers = self._readers.get(key)
        if readers is None:
            readers = self._readers[key] = {}
            self._bytes += KEY_BYTES + len(key)
        if tracker not in readers:
            self._bytes += READER_BYTES
        readers[tracker] = index

    def _trim(self) -> None:
        """Evict the oldest keys while the table is over its limits, and send invalidations for them."""
        while self._bytes > KEYS_BYTES_MAX or len(self._readers) > self.keys_max > 0:
            key = next(iter(self._readers))
            for tracker in self._forget(key):
                self._send(tracker, [key])

    def _forget(self, key: bytes) -> list[TrackingState]:
        self._bytes -= KEY_BYTES + len(key) + READER_BYTES * len(self._readers[key])
        return [tracker for tracker in self._readers.pop(key) if not tracker.ended]

    # ---------------------------------------------------------------- changes

    def tell(self, touched: Sequence[Touched]) -> None:
        """Send the invalidations for changed keys."""
        if self._prefixes:
            self._broadcast(touched)
        for one in touched:
            if one.key is None:
                self._forget_keys()
                for tracker in list(self._trackers):
                    self._send(tracker, None, (one.index, one.index))
            elif one.key in self._readers:
                self._invalidate(one.key, one)

    def _invalidate(self, key: bytes, change: Touched) -> None:
        readers = self._readers[key]
        for tracker, seen in list(readers.items()):
            if seen >= change.index and not tracker.ended:
                continue  # the client's read already included this change
            del readers[tracker]
            self._bytes -= READER_BYTES
            if not (tracker.ended or (tracker.no_loop and _writer(change) is tracker.client)):
                self._send(tracker, [key], (change.index, change.index))
        if not readers:
            self._forget(key)

    def _broadcast(self, touched: Sequence[Touched]) -> None:
        """Send the invalidations of BCAST clients, in one message per prefix."""
        writers: dict[bytes, ClientState | None] = {}
        for one in touched:
            if one.key is not None:
                writer = _writer(one)
                writers[one.key] = writer if writers.get(one.key, writer) is writer else None
        for prefix, trackers in list(self._prefixes.items()):
            keys = [key for key in writers if key.startswith(prefix)]
            for tracker in list(trackers):
                client = tracker.client
                own = [key for key in keys if not (tracker.no_loop and writers[key] is client)]
                if seen := [key for key in own if self._may_see(client, key)]:
                    self._send(tracker, seen, (touched[0].index, touched[-1].index))

    def _send(
        self, tracker: TrackingState, keys: Sequence[bytes] | None, changes: Changes | None = None
    ) -> None:
        """Send a client an invalidation of `keys`; None means all keys."""
        target: ClientState | None = tracker.client
        if tracker.redirect:
            target = self._find(tracker.redirect)
        if target is None:
            tracker.broken = True
            if tracker.client.resp3:
                broken = Push([b"tracking-redir-broken", tracker.redirect])
                self._deliver(tracker.client, encode_reply(broken, True))
            return
        content: Reply = None if keys is None else list(keys)
        if target.resp3:
            data = encode_reply(Push([b"invalidate", content]), True)
            if changes is None or self._deliver_early is None:
                self._deliver(target, data)
            else:
                self._deliver_early(target, data, changes)
        elif tracker.redirect and any(target.subscribed.values()):
            self._deliver(target, encode_reply(Push([b"message", CHANNEL, content]), False))


def _writer(change: Touched) -> ClientState | None:
    """Return the client that changed a key, for NOLOOP; None unless a single client of this node did."""
    if change.writer is None or change.writer.owner is None:
        return None
    state: ClientState | None = getattr(change.writer.owner, "state", None)
    return state


def keys_read(request: Request) -> Iterator[bytes]:
    """Yield the keys that a request's commands have read without changing them."""
    for argv in unwrap_transactions([*request.commands, *[argv for _, argv in request.reads]]):
        yield from _keys_of(argv)
    yield from request.seen_keys


def _keys_of(argv: list[bytes]) -> list[bytes]:
    words = unwrap_run_as(argv)
    command = lookup(words[0])
    if command is None or command.kind is not Kind.READ or command.group == b"scripting":
        return []  # a script's declared keys are skipped: it may not have read them
    return [] if command.is_internal else [words[place] for place in key_places(command.specs, words)]
