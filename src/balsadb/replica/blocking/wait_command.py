"""WAIT and WAITAOF: counts the nodes on which a connection's writes are durable.

Every acknowledged write is durable on a majority. The leader knows each member's durable index and shares it
in heartbeats, so any node can count the replicas, slightly later than the leader.
"""

from __future__ import annotations

from collections.abc import Iterator

from balsadb.kv.commands.node.wait import Copies
from balsadb.protocol.reply import Reply
from balsadb.raft.node import Node
from balsadb.raft.types import Index
from balsadb.replica.requests.interface import Answers, Ending, RequestQueue
from balsadb.replica.requests.request import Command, Request


class WaitCommands(RequestQueue):
    """The WAIT and WAITAOF commands that are blocked until more replicas have their writes."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self.waiting: dict[Request, tuple[Copies, int]] = {}
        """For each request, its arguments and its deadline (0 for none)."""

    def __len__(self) -> int:
        """Return the number of blocked commands."""
        return len(self.waiting)

    def has(self, request: Request) -> bool:
        """Tell whether a request is blocked here."""
        return request in self.waiting

    def add(self, request: Request, now_ms: int) -> Reply:
        """Return the reply to `request` if it is already satisfied; otherwise block it and return None."""
        wanted = Copies(request.commands[0])
        reply = self._reply_if_satisfied(wanted, request.order.written)
        if reply is None:
            self.waiting[request] = wanted, now_ms + wanted.timeout_ms if wanted.timeout_ms else 0
        return reply

    def copies(self, index: Index) -> tuple[int, int]:
        """Count the nodes whose log is durable up to `index`, as (this node, other nodes)."""
        return int(self._node.durable_index >= index), self._node.others_with(index)

    def count(self, argv: Command, index: Index) -> Reply:
        """Return the WAIT or WAITAOF reply for log index `index` without blocking, as in a transaction."""
        return self._reply(Copies(argv), *self.copies(index))

    def _reply_if_satisfied(self, wanted: Copies, index: Index) -> Reply:
        local, others = self.copies(index)
        return (
            self._reply(wanted, local, others) if local >= wanted.local and others >= wanted.others else None
        )

    def _reply(self, wanted: Copies, local: int, others: int) -> Reply:
        return [local, others] if wanted.files else others

    def poll(self, now_ms: int) -> Iterator[tuple[Request, Reply]]:
        """Remove and yield the requests that are satisfied or have timed out, with their replies."""
        for request, (wanted, until_ms) in list(self.waiting.items()):
            reply = self._reply_if_satisfied(wanted, request.order.written)
            if reply is None and until_ms and until_ms <= now_ms:
                reply = self.count(request.commands[0], request.order.written)
            if reply is not None:
                del self.waiting[request]
                yield request, reply

    def forget(self, request: Request) -> Reply:
        """Remove a blocked WAIT or WAITAOF and return its timeout reply; None if `request` is not blocked."""
        if self.waiting.pop(request, None) is None:
            return None
        return self.count(request.commands[0], request.order.written)

    def is_idle(self) -> bool:
        """Return True: these commands are blocked."""
        return True

    def tick(self, now_ms: int, late_ms: int, has_leader: bool) -> Answers:
        """Return nothing: `poll` finds the timeouts."""
        return []

    def end(self, ending: Ending) -> Answers:
        """Remove the affected commands. If the ending is final, each gets the count that it has reached."""
        ended = [(request, self.forget(request)) for request in list(self.waiting) if ending.affects(request)]
        return ended if ending.is_final else ending.refuse([request for request, _ in ended])
