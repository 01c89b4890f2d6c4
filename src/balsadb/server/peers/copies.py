"""Noticing that a node runs twice, from a copy of its data directory (rule W5).

Two processes with one identity could both vote in a term, and each would forget what the other has
acknowledged. Each process has a random id, and the genuine one is the one that answers at the node's address.
Another process that connects under the same node id is a duplicate if

    its boot counter is not greater than that of the genuine process; or
    its boot counter is greater, but the genuine process still answers when it is dialled again

A process that is found to be a duplicate is refused and exits. A restarted node is admitted promptly, even
before the exit of its previous process has been noticed.
"""

from __future__ import annotations

from enum import Enum
from typing import Final

import msgspec

from balsadb.raft.types import Millis, NodeId
from balsadb.wire.handshake import Hello, Welcome

REMEMBERED_MS: Final = 600_000
"""How long a node is reported as running twice after a duplicate was refused."""


class Identification(Enum):
    """Whether a connecting process is the node itself or a duplicate."""

    NODE = 1
    UNSURE = 2
    """The process may be a restart or a duplicate. Dialling the node's address again will tell."""
    COPY = 3


class _Process(msgspec.Struct):
    """The process that answered at a node's address."""

    boot: int
    name: bytes
    connected: bool = True
    doubted: bytes = b""
    """Id of another process that has connected as this node, and is suspected to be a duplicate."""


class Copies:
    """Tracks the process id and boot counter of every other node, to detect duplicate processes."""

    def __init__(self) -> None:
        self._reached: dict[NodeId, _Process] = {}
        self._found: dict[NodeId, Millis] = {}
        """When a duplicate of each node was last refused."""

    def reached(self, node: NodeId, welcome: Welcome) -> None:
        """Record the process that answers at a node's address."""
        before = self._reached.get(node)
        same = before is not None and before.name == welcome.process
        doubted = before.doubted if before is not None and same else b""
        self._reached[node] = _Process(welcome.boot, welcome.process, True, doubted)

    def left(self, node: NodeId) -> None:
        """Note that the connection to a node is gone."""
        if node in self._reached:
            self._reached[node].connected = False

    def judge(self, hello: Hello, now_ms: Millis) -> Identification:
        """Decide whether the sender of a hello is the node itself or a duplicate."""
        process = self._reached.get(hello.node_id)
        if process is None or hello.process == process.name:
            return Identification.NODE
        if hello.boot > process.boot:
            if not process.connected:
                return Identification.NODE
            if process.doubted != hello.process:
                process.doubted = hello.process
                return Identification.UNSURE
        self._found[hello.node_id] = now_ms
        return Identification.COPY

    def boot_of(self, node: NodeId) -> int:
        """Return the boot counter of the process last reached at a node's address."""
        return self._reached[node].boot if node in self._reached else 0

    def found(self, now_ms: Millis) -> tuple[NodeId, ...]:
        """Return the ids of the nodes for which a duplicate process was recently detected."""
        return tuple(sorted(n for n, at_ms in self._found.items() if now_ms - at_ms < REMEMBERED_MS))
