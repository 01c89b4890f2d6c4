"""The latest Pub/Sub messages of the log, for subscribers that come from another node (rule M6).

Each node keeps them in memory. They are not part of the replicated state.
"""

from __future__ import annotations

from bisect import bisect_right
from operator import attrgetter
from typing import Final

from balsadb.protocol.reply import Publication
from balsadb.raft.types import Index
from balsadb.replica.recovery.gate import ApplyGate

HISTORY_BYTES_MAX: Final = 16 * 1024 * 1024
MESSAGE_BYTES: Final = 256
"""Memory overhead of a message, on top of its channel and content."""
_INDEX: Final = attrgetter("index")
_TIME: Final = attrgetter("time_ms")


class MessageHistory:
    """Has every message of the entries after `oldest` that this node has applied."""

    def __init__(self, gate: ApplyGate) -> None:
        self.bytes_max = HISTORY_BYTES_MAX
        self.oldest = gate.reached
        self.missed = False
        """True until this node's subscribers are told that it has missed messages."""
        self._gate = gate
        self._messages: list[Publication] = []
        self._bytes = 0

    @property
    def newest(self) -> Index:
        """Between two turns, subscribers have been given the messages of all entries up to this one."""
        return 0 if self.missed else self._gate.reached

    def skip(self) -> None:
        """Begin anew, because entries were passed over, as for a snapshot."""
        self.missed = True
        self.oldest = self._gate.reached
        self._messages = []
        self._bytes = 0

    def add(self, message: Publication) -> None:
        """Record a message of the entry that was just applied."""
        self._messages.append(message)
        self._bytes += _size(message)
        if self._bytes > self.bytes_max:
            self._evict()

    def _evict(self) -> None:
        """Remove the oldest messages, a sixteenth at a time, so that the list is seldom moved."""
        count = 0
        while self._bytes > self.bytes_max - self.bytes_max // 16:
            self._bytes -= _size(self._messages[count])
            count += 1
        self.oldest = self._messages[count - 1].index
        del self._messages[:count]

    def after(self, index: Index) -> list[Publication]:
        """Return the messages of the entries after `index`, which must be `oldest` or later."""
        return self._messages[bisect_right(self._messages, index, key=_INDEX) :]

    def index_at(self, time_ms: int) -> Index:
        """Return an index after which the history has exactly the messages that follow a log time."""
        count = bisect_right(self._messages, time_ms, key=_TIME)
        return self._messages[count - 1].index if count else self.oldest


def _size(message: Publication) -> int:
    return MESSAGE_BYTES + len(message.channel) + len(message.content)
