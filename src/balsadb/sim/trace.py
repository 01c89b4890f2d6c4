"""The events of a run, and the selection of those that explain a failure."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import islice
from typing import Any, NamedTuple

from balsadb.raft.messages import (
    Append,
    AppendResponse,
    CommitAdvance,
    Heartbeat,
    Propose,
    ProposeRejected,
    ReadIndexRequest,
    ReadIndexResponse,
    RoundAck,
    VoteRequest,
    VoteResponse,
)
from balsadb.raft.types import Index, NodeId
from balsadb.replica.messages import ApplyReport, KeyUses, PeerMessage
from balsadb.sim.failures import SafetyViolation
from balsadb.util import crc32c

TOLD_MAX = 40
"""Maximum number of events in a failure report. The most recent ones are shown."""


class Event(NamedTuple):
    """One event in the trace."""

    at_us: int
    """When the event happened, in simulated microseconds since the start of the run."""
    what: str
    servers: tuple[NodeId, ...]
    """The servers involved; empty means all."""
    first: Index
    """The first log index involved; `first` and `last` are 0 if the event involves no entries."""
    last: Index
    routine: bool
    """True for frequent events that rarely explain a failure, such as heartbeats."""

    def __str__(self) -> str:
        return f"{self.at_us} {self.what}"


def extend_hash(trace_hash: int, now_us: int, what: str) -> int:
    """Add an event to the hash of a trace, which must be the same in every run of a seed."""
    assert " object at 0x" not in what, f"an address differs between runs: {what}"
    extended: int = crc32c.value(f"{now_us} {what}".encode(), trace_hash)
    return extended


def explaining(events: Sequence[Event], failure: Exception) -> list[str]:
    """Return the most recent events that are relevant to a failure, as lines of text."""
    if not isinstance(failure, SafetyViolation):
        # Return the last events unfiltered: a hang or a crash names no servers or entries to filter by.
        return [str(event) for event in events[-TOLD_MAX:]]
    concerned = (event for event in reversed(events) if _concerns(event, failure))
    return [str(event) for event in islice(concerned, TOLD_MAX)][::-1]


def _concerns(event: Event, failure: SafetyViolation) -> bool:
    if failure.history:
        return event.at_us <= max(operation.returned or 0 for operation in failure.history) * 1e6
    if event.routine or (failure.servers and event.servers and not {*failure.servers} & {*event.servers}):
        return False
    return not (failure.index and event.first) or event.first <= failure.index <= event.last


def message_event(now_us: int, message: PeerMessage) -> Event:
    """Describe the arrival of a message."""
    kind = type(message)
    about = _ABOUT.get(kind)
    words, first, last = about(message) if about is not None else ("", 0, 0)
    what = f"{message.source}->{message.target} {kind.__name__} term {message.term}{words}"
    return Event(now_us, what, (message.source, message.target), first, last, kind in _ROUTINE)


_ROUTINE = frozenset(
    {
        ApplyReport,
        Heartbeat,
        KeyUses,
        RoundAck,
        ReadIndexRequest,
        ReadIndexResponse,
        CommitAdvance,
        Propose,
        ProposeRejected,
    }
)

_About = tuple[str, Index, Index]


def _append(message: Append) -> _About:
    first, last = message.prev_index + 1, message.prev_index + len(message.entries)
    return f" entries {first}..{last} commit {message.commit}", first, last


def _append_response(message: AppendResponse) -> _About:
    if message.rejected:
        return (
            f" rejected {message.prev_index}, hint {message.hint_index}",
            message.prev_index,
            message.prev_index,
        )
    return f" match {message.match}", message.match, message.match


def _vote_request(message: VoteRequest) -> _About:
    return f"{' pre' if message.pre else ''} log ends at {message.last_index} of {message.last_term}", 0, 0


def _vote_response(message: VoteResponse) -> _About:
    return f"{' pre' if message.pre else ''} {'granted' if message.granted else 'refused'}", 0, 0


_ABOUT: Mapping[type, Callable[[Any], _About]] = {
    Append: _append,
    AppendResponse: _append_response,
    VoteRequest: _vote_request,
    VoteResponse: _vote_response,
}
"""For each message type, a function that returns a message's trace text and its first and last log index."""
