"""What the entries of a turn have done to keys, for clients that keep copies of what they have read."""

from __future__ import annotations

from bisect import bisect_right
from itertools import accumulate

from balsadb.kv.state.side_effects import Changes
from balsadb.kv.store.key_encoding import key_of
from balsadb.raft.types import Index
from balsadb.replica.proposals import Payload
from balsadb.replica.request import ConnectionOrder, Request


class Touched:
    """A key that was changed or taken away."""

    __slots__ = ("index", "key", "writer")

    def __init__(self, key: bytes | None, index: Index, writer: ConnectionOrder | None) -> None:
        self.key = key
        """None for all keys."""
        self.index = index
        """Of the entry. A client that read the key after this entry was applied knows the change."""
        self.writer = writer
        """The connection of this node that alone has changed it, if it was one."""


def touched_by(changes: Changes, index: Index, payload: Payload | None) -> list[Touched]:
    """Return the keys that an entry has changed; `payload` is this node's own one that was in it, if any."""
    requests, ends = _places(payload)
    found: list[Touched] = []
    for name, (first, last) in changes.items():
        place = bisect_right(ends, first) if first >= 0 else len(ends)
        alone = place < len(ends) and last < ends[place]
        found.append(Touched(key_of(name), index, requests[place].order if alone else None))
    return found


def note_reads(reads: list[tuple[int, bytes]], payload: Payload) -> None:
    """Tell the requests of a payload what their scripts have read."""
    requests, ends = _places(payload)
    for position, key in reads:
        request = requests[bisect_right(ends, position)]
        request.seen_keys = [*request.seen_keys, key]


def _places(payload: Payload | None) -> tuple[list[Request], list[int]]:
    """Return the requests of a payload, and before which position the commands of each end."""
    requests = [] if payload is None else payload.requests
    return requests, list(accumulate([len(request.commands) for request in requests]))
