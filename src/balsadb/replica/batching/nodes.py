"""Decides when the batches of several nodes are appended to the leader's log together.

Each node batches its own clients' writes, and the leader receives the batches one after another. Appending
each on arrival costs a write, an fsync and a round of messages per batch, which is more than the batch
itself. Clients that were answered together send again together, so the leader briefly holds a batch for those
of other nodes that have been arriving regularly.

A stall of one node puts the nodes out of phase, so that each batch arrives while another is in flight. Only
one longer wait realigns them: until that batch has run and its clients have sent again.

This helps only where nodes are close together. Where each message takes half a millisecond, a batch would
mostly wait for messages.

A wrong guess adds latency. So a node that kept the others waiting must arrive regularly for longer before it
is expected again.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol.batch import count_commands
from balsadb.raft.messages import Propose
from balsadb.raft.node import Node, Role
from balsadb.raft.types import Index, NodeId
from balsadb.replica.limits import ReplicaOptions

REGULAR: Final = 3
"""A node whose batches joined this many recent groups is expected in the next one."""
REGULAR_MAX: Final = 255
"""The limit to which that threshold doubles for a node that repeatedly fails to arrive."""
LATELY: Final = 4
"""A node's count is reset when it has missed more than this many consecutive groups."""
NEAR_US_MAX: Final = 400
"""With a longer round trip a node neither waits nor is waited for: clients would lose by that."""
MANY: Final = 4
"""A node whose last batch had fewer commands is not waited for: its clients don't send in lockstep."""
HELD_MAX: Final = 16
"""Proposals of other nodes that may wait; one more ends the wait."""


class _Attendance:
    """How regularly a node's batches have arrived."""

    __slots__ = ("commands", "index", "missed", "needed", "times")

    def __init__(self) -> None:
        self.times = 0
        """Number of groups that the node has joined, tolerating gaps of up to `LATELY` groups."""
        self.needed = REGULAR
        """Value of `times` from which the node is expected."""
        self.missed = 0
        """Consecutive groups that the node has missed."""
        self.commands = 0
        """Number of commands in the node's last batch."""
        self.index: Index = 0
        """Last log index of the group that held the node's last batch."""

    @property
    def expected(self) -> bool:
        """Tell whether other nodes' batches wait for this node's."""
        return self.times >= self.needed and self.commands >= MANY


class NodeBatching:
    """The leader's current group of held batches, and the nodes that it still expects."""

    def __init__(self, node: Node, options: ReplicaOptions) -> None:
        self._node = node
        self._options = options
        self._known: dict[NodeId, _Attendance] = {}
        self._here: dict[NodeId, int] = {}
        """The nodes in the current group, each with its number of commands."""
        self._far: set[NodeId] = set()
        self._held: list[Propose] = []
        """The held proposals of other nodes, in arrival order."""
        self._began_ms = self._since_ms = 0
        """When the group began, and when a node last arrived or had its previous batch committed."""
        self._away = 0
        """Number of expected nodes that had a batch in flight at the last poll."""

    @property
    def waiting(self) -> bool:
        """Tell whether proposals of other nodes wait here."""
        return bool(self._held)

    def place(self, node: NodeId, distance_us: int) -> None:
        """Record the round-trip time to a node."""
        (self._far.add if distance_us > NEAR_US_MAX else self._far.discard)(node)

    def hold(self, message: Propose, wall_ms: int, now_ms: int) -> None:
        """Hold a proposal of another node for the current group."""
        if len(self._held) == HELD_MAX:
            self._enter(wall_ms, now_ms)
        self._come(message.source, sum(map(count_commands, message.payloads)), now_ms)
        self._held.append(message)

    def join(self, commands: int, now_ms: int) -> bool:
        """Note the number of the leader's own commands, and tell whether they may leave now."""
        self._come(self._node.id, commands, now_ms)
        return self._complete(now_ms)

    def flush(self, wall_ms: int, now_ms: int) -> None:
        """Append the held proposals after the leader's own, unless the group should keep waiting."""
        if self._here and (self._node.role is not Role.LEADER or self._complete(now_ms)):
            self._enter(wall_ms, now_ms)

    def _enter(self, wall_ms: int, now_ms: int) -> None:
        held, self._held = self._held, []
        for message in held:
            self._node.step(message, wall_ms, now_ms)
        self._end(self._node.last_index)

    def _come(self, node: NodeId, commands: int, now_ms: int) -> None:
        if not self._here:
            self._began_ms, self._away = now_ms, 0
        if node not in self._here:
            self._since_ms = now_ms
        self._here[node] = commands

    def _complete(self, now_ms: int) -> bool:
        """Tell whether no other node is expected, or the others have waited long enough."""
        if self._far and not self._far.isdisjoint(self._here):
            return True
        # A batch that is large enough does not wait for late nodes; its write pays for itself.
        enough = self._options.collect_commands_min
        full = any(commands >= enough for commands in self._here.values())
        missing = away = 0
        for node, known in self._known.items():
            if node in self._here or node in self._far or not known.expected or (full and known.missed):
                continue
            missing += 1
            away += known.index > self._node.commit_index
        if not missing:
            return True
        if away < self._away:
            self._since_ms = now_ms
        self._away = away
        if away and not full:
            return now_ms - self._began_ms >= self._options.collect_ms_max
        return now_ms - self._since_ms >= self._options.return_ms_max

    def _end(self, last: Index) -> None:
        every = self._known
        for node, commands in self._here.items():
            known = every.setdefault(node, _Attendance())
            if known.expected:
                known.needed = max(REGULAR, known.needed // 2)
            known.times, known.missed, known.commands, known.index = known.times + 1, 0, commands, last
        for node, known in every.items():
            if node in self._here:
                continue
            known.missed += 1
            if known.expected:  # the whole group waited for it in vain
                known.times, known.needed = 0, min(2 * known.needed, REGULAR_MAX)
            elif known.missed > LATELY:
                known.times = 0
        self._here.clear()
