"""WAIT and WAITAOF: on how many nodes' disks the writes of a connection are.

Every answered write is on those of a majority. The leader knows how far the disk of each member is, and says
so in its heartbeats. So every node can tell, a moment later than the leader, when the others have it, too.
"""

from __future__ import annotations

from collections.abc import Iterator

from balsadb.kv.commands.wait import Copies
from balsadb.kv.protocol.reply import Reply
from balsadb.raft.node import Node
from balsadb.raft.types import Index
from balsadb.replica.request import Command, Request


class WaitCommands:
    """The connections that wait for more copies."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._waiting: dict[Request, tuple[Copies, int]] = {}
        """Each with when its time is over; 0 for never."""

    def __len__(self) -> int:
        """Return how many wait."""
        return len(self._waiting)

    def add(self, request: Request, now_ms: int) -> Reply:
        """Take a request; return its answer if that is known, or None."""
        wanted = Copies(request.commands[0])
        reply = self._look(wanted, request.order.written)
        if reply is None:
            self._waiting[request] = wanted, now_ms + wanted.timeout_ms if wanted.timeout_ms else 0
        return reply

    def copies(self, index: Index) -> tuple[int, int]:
        """Return on how many disks the log is up to an index: this node's, and those of others."""
        return int(self._node.durable_index >= index), self._node.others_with(index)

    def count(self, argv: Command, index: Index) -> Reply:
        """Answer at once, as within a transaction."""
        return self._tell(Copies(argv), *self.copies(index))

    def _look(self, wanted: Copies, index: Index) -> Reply:
        local, others = self.copies(index)
        return (
            self._tell(wanted, local, others) if local >= wanted.local and others >= wanted.others else None
        )

    def _tell(self, wanted: Copies, local: int, others: int) -> Reply:
        return [local, others] if wanted.files else others

    def go_on(self, now_ms: int) -> Iterator[tuple[Request, Reply]]:
        """Take out those that have what they want, or no more time, with their answers."""
        for request, (wanted, until_ms) in list(self._waiting.items()):
            reply = self._look(wanted, request.order.written)
            if reply is None and until_ms and until_ms <= now_ms:
                reply = self.count(request.commands[0], request.order.written)
            if reply is not None:
                del self._waiting[request]
                yield request, reply

    def forget(self, request: Request) -> Reply:
        """Take out a request; return what it would hear if its time were over, or None if it is not here."""
        if self._waiting.pop(request, None) is None:
            return None
        return self.count(request.commands[0], request.order.written)

    def everything(self) -> list[tuple[Request, Reply]]:
        """Take out all, with what is true now."""
        return [(request, self.forget(request)) for request in list(self._waiting)]
