"""The keys that a turn's entries changed, for client-side caching (CLIENT TRACKING)."""

from __future__ import annotations

from bisect import bisect_right

from balsadb.kv.state.observations import Changes
from balsadb.kv.store.key_encoding import key_of
from balsadb.raft.types import Index
from balsadb.replica.requests.request import ConnectionOrder, Request
from balsadb.replica.writes.proposals import Payload


class Touched:
    """A key that was changed or deleted."""

    __slots__ = ("index", "key", "name", "writer")

    def __init__(
        self, key: bytes | None, index: Index, writer: ConnectionOrder | None, name: bytes = b""
    ) -> None:
        self.key = key
        """The key, or None if all keys are invalidated."""
        self.name = name
        """Its storage key, which tells its database."""
        self.index = index
        """Index of the entry that changed the key. A read at this index or later has seen the change."""
        self.writer = writer
        """The local connection that changed the key; None unless it was the only writer in that entry."""


def touched_by(changes: Changes, index: Index, payload: Payload | None) -> list[Touched]:
    """Return the keys that an entry changed. `payload` is the entry's payload if this node proposed it."""
    requests, ends = _request_ends(payload)
    found: list[Touched] = []
    for name, (first, last) in changes.items():
        place = bisect_right(ends, first) if first >= 0 else len(ends)
        alone = place < len(ends) and last < ends[place]
        found.append(Touched(key_of(name), index, requests[place].order if alone else None, name))
    return found


def note_reads(reads: list[tuple[int, bytes]], payload: Payload) -> None:
    """Record in each request of `payload` the keys that its scripts read."""
    ends, read_ends = payload.ends(), payload.read_ends()
    keys: dict[int, list[bytes]] = {}
    for position, key in reads:
        place = bisect_right(ends, position) if position >= 0 else bisect_right(read_ends, -1 - position)
        keys.setdefault(place, []).append(key)
    for place, some in keys.items():
        request = payload.requests[place]
        request.seen_keys = [*request.seen_keys, *some]


def _request_ends(payload: Payload | None) -> tuple[list[Request], list[int]]:
    """Return the requests of a payload, and the exclusive end position of each one's commands."""
    return ([], []) if payload is None else (payload.requests, payload.ends())
