"""Tracks what is durable on this node, and holds back the messages that depend on it (rule W1).

One write is in flight at a time. A message that depends on durable state, such as a granted vote or a
candidate's vote request, is *held* until the write that covers it is done, so no driver can send it early.
Append acknowledgements are not held but built when due, from the durable index at that moment, so entries
that were overwritten in the meantime are never acknowledged.
"""

from __future__ import annotations

from balsadb.errors import InvariantError
from balsadb.raft.log import Log
from balsadb.raft.messages import Message
from balsadb.raft.ready import LogStart, WriteBatch
from balsadb.raft.types import HardState, Index, NodeId, Term


class Durability:
    """Tracks this node's WAL writes, and holds back messages until the write they depend on is done."""

    __slots__ = (
        "_hard_state",
        "_held",
        "_inflight_held",
        "_inflight_last",
        "_inflight_state",
        "_log",
        "_number",
        "_start",
        "inflight",
        "restarting",
        "term",
        "vote",
    )

    def __init__(self, log: Log, hard_state: HardState) -> None:
        """Start with the recovered log and hard state, all of which is durable."""
        self._log = log
        self._number = 0
        self.inflight = 0
        """Number of the write in flight; 0 for none."""
        self._inflight_last: Index = 0
        self._inflight_state = hard_state
        self._hard_state = hard_state
        """The hard state of the last write handed to the driver."""
        self.term: Term = hard_state.term
        """The latest term that is on disk. The node acknowledges nothing in a later term."""
        self.vote: NodeId = hard_state.vote
        self._held: list[Message] = []
        self._inflight_held: list[Message] = []
        self._start: LogStart | None = None
        """A new log start, after compaction or a snapshot install, that awaits the next write."""
        self.restarting = False
        """True from a snapshot install that discarded the log until the new log start is durable."""

    def start_at(self, start: LogStart) -> None:
        """Schedule a new log start, after compaction or a snapshot install, for the next write."""
        if self._start is not None and not self._start.keep and start.keep:
            raise InvariantError(f"{start} is wished for before {self._start} is on disk")
        self._start = start
        if not start.keep:
            self.restarting = True
            self.truncated()

    def has_write(self, term: Term, vote: NodeId) -> bool:
        """Tell whether `next_write` would return a write once none is in flight."""
        return self._start is not None or self.dirty(term, vote)

    def dirty(self, term: Term, vote: NodeId) -> bool:
        """Tell whether entries, the term or the vote need writing. A new commit index alone does not."""
        state = self._hard_state
        return self._log.last_index > self._log.written_index or state.term != term or state.vote != vote

    def hold(self, message: Message, term: Term, vote: NodeId) -> bool:
        """Hold a message until the term, vote and log are durable. Return False if they already are."""
        if self.dirty(term, vote):
            self._held.append(message)
        elif self.inflight:
            self._inflight_held.append(message)
        else:
            return False
        return True

    def next_write(self, term: Term, vote: NodeId) -> WriteBatch | None:
        """Return the next WAL write; None if a write is in flight or there is nothing to write."""
        if self.inflight or (self._start is None and not self.dirty(term, vote)):
            return None
        log = self._log
        if self._start is not None:
            return self._next_start(term, vote, self._start)
        first = log.written_index + 1
        entries = tuple(log.entries[first - log.cache_first :]) if first <= log.last_index else ()
        state: HardState | None = None
        before = self._hard_state
        # The commit index is stored only with other changes, and never causes a write itself (rule P7).
        commit = self._commit(log.last_index)
        if before.term != term or before.vote != vote or before.commit != commit:
            state = self._hard_state = HardState(term, vote, commit)
        self._number += 1
        self.inflight = self._number
        self._inflight_last = log.written_index = log.last_index
        self._inflight_state = self._hard_state
        self._inflight_held, self._held = self._held, []
        return WriteBatch(self._number, entries, state)

    def _next_start(self, term: Term, vote: NodeId, start: LogStart) -> WriteBatch:
        """Return a write that only moves the start of the log. Unwritten entries follow in a later write.

        While entries are unwritten, this write releases no held messages, which may depend on those entries.
        """
        if self._log.last_index == self._log.written_index:
            self._inflight_held, self._held = self._held, []
        # A stored commit index implies that all entries up to it are on disk, and lets a restart replay them.
        # An unwritten entry may be a verdict that the replay must see. So while any entry is unwritten, don't
        # raise the stored commit index above the new log start.
        whole = self._log.last_index == self._log.written_index
        commit = self._commit(self._log.written_index if whole else start.index)
        state = self._hard_state = HardState(term, vote, commit)
        self._start = None
        self._number += 1
        self.inflight = self._number
        self._inflight_last = self._log.written_index
        self._inflight_state = state
        return WriteBatch(self._number, (), state, start)

    def _commit(self, last: Index) -> Index:
        """Return the commit index to store in the hard state, raising it no higher than `last`.

        The result covers only applied entries: a restart replays the log up to the stored commit index
        without waiting for a verdict on any entry (rule S9).
        """
        return max(self._hard_state.commit, min(self._log.applied_index, last))

    def truncated(self) -> None:
        """Record a log truncation, so that the write in flight marks no removed index durable (rule W1)."""
        self._inflight_last = min(self._inflight_last, self._log.last_index)

    def persisted(self, number: int) -> list[Message]:
        """Note the end of a write and return the messages that waited for it."""
        if number != self.inflight:
            raise InvariantError(f"write {number} reported done while write {self.inflight} is in flight")
        self.inflight = 0
        # If the finished write began before the new log start was scheduled, that start is still not durable.
        self.restarting = self.restarting and self._start is not None
        log = self._log
        # Rule W1: a truncation during this write has lowered `_inflight_last`, the last index that the write
        # covers. So truncated entries don't count as durable, even if the same index and term were appended
        # again.
        log.durable_index = max(log.durable_index, self._inflight_last)
        self.term = self._inflight_state.term
        self.vote = self._inflight_state.vote
        released, self._inflight_held = self._inflight_held, []
        return released
