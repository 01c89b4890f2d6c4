"""The interface of every place in which a request can wait."""

from __future__ import annotations

from collections.abc import Callable

from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.raft.types import NO_NODE, NodeId
from balsadb.replica.requests.request import Request

type Answers = list[tuple[Request, Reply]]
"""Requests to answer. An error goes to all of a request's remaining commands."""


class Ending:
    """A reason to answer waiting requests before their time."""

    def __init__(
        self,
        refusal: ErrorReply,
        unknown: ErrorReply,
        chosen: Callable[[Request], bool] | None = None,
        removed: NodeId = NO_NODE,
    ) -> None:
        self.refusal = refusal
        """The error for a request that has not run and never will."""
        self.unknown = unknown
        """The error for a request that may yet run."""
        self._chosen = chosen
        self.is_final = chosen is None
        """True if the node stops or was removed. Otherwise only requests that wait for other nodes end."""
        self.removed = removed
        """This node's id, if it was removed."""

    def affects(self, request: Request) -> bool:
        """Tell whether a request is unanswered, and among the chosen."""
        return request.replies is None and (self._chosen is None or self._chosen(request))

    def refuse(self, requests: list[Request]) -> Answers:
        """Pair the affected ones of requests that have not run with their error."""
        return [(request, self.refusal) for request in requests if self.affects(request)]


class RequestQueue:
    """Holds requests until they can go on. `Replica` has one list of all queues."""

    def is_idle(self) -> bool:
        """Tell whether no request waits here. Blocked commands, which may wait forever, don't count."""
        raise NotImplementedError

    def tick(self, now_ms: int, late_ms: int, has_leader: bool) -> Answers:
        """Run the queue's timers, and return the requests whose deadline is at or before `late_ms`.

        `late_ms` is `now_ms` minus the time that does not count towards deadlines: time spent with a
        suspended command or waiting for checkpoints.
        """
        raise NotImplementedError

    def end(self, ending: Ending) -> Answers:
        """Give up the requests that an ending affects."""
        raise NotImplementedError
