"""Whether batches of several nodes enter the leader's log together.

Clients of all nodes write. Each node makes a batch of what its own clients have sent, and the leader gets
them one after the other. If it appends each as it comes, every one is a write, a sync and a round of messages
of its own, which costs all nodes more than the batch itself. Clients that were answered together send their
next commands together, so the leader lets a batch wait a moment for those of other nodes that have been
coming regularly.

Any stall of one node parts them, and then each comes while another one's batch is under way. Nothing would
bring them together again but a longer wait, once: until that batch has run, and its clients are back.

This helps only where nodes are close together. Where each message takes half a millisecond, a batch would
mostly wait for messages.

It is a guess, and a wait in vain costs time. So a node that kept the others waiting has to come more often
than before until it is expected again.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol.batch import count_commands
from balsadb.raft.messages import Propose
from balsadb.raft.node import Node, Role
from balsadb.raft.types import Index, NodeId
from balsadb.replica.limits import ReplicaOptions

REGULAR: Final = 3
"""A node that came this many times lately is expected the next time."""
REGULAR_MAX: Final = 255
"""The same for nodes that were waited for in vain again and again."""
LATELY: Final = 4
"""The count of a node starts again at 0 when this many groups entered the log without it."""
NEAR_US_MAX: Final = 400
"""With a longer round trip a node neither waits nor is waited for: clients would lose by that."""
MANY: Final = 4
"""A node that came with fewer commands is not waited for: its clients don't send all at once."""
HELD_MAX: Final = 16
"""Proposals of other nodes that may wait; one more ends the wait."""


class _Attendance:
    """How regularly a node has come."""

    __slots__ = ("commands", "index", "missed", "needed", "times")

    def __init__(self) -> None:
        self.times = 0
        """How often it has come, but for pauses of up to `LATELY` groups."""
        self.needed = REGULAR
        """So often it must have come to be expected."""
        self.missed = 0
        """How many groups have entered the log since."""
        self.commands = 0
        """How many it came with the last time."""
        self.index: Index = 0
        """They are in the log up to here."""

    @property
    def expected(self) -> bool:
        """Tell whether others wait for it."""
        return self.times >= self.needed and self.commands >= MANY


class NodeBatching:
    """The group of batches that has come to this node, the leader, and the nodes that are still expected."""

    def __init__(self, node: Node, options: ReplicaOptions) -> None:
        self._node = node
        self._options = options
        self._known: dict[NodeId, _Attendance] = {}
        self._here: dict[NodeId, int] = {}
        """The nodes that have come, each with its number of commands."""
        self._far: set[NodeId] = set()
        self._held: list[Propose] = []
        """What the others sent, in the order of its arrival."""
        self._began_ms = self._since_ms = 0
        """When the first one came, and when the last one came or was answered."""
        self._away = 0
        """How many of the expected had a batch under way at the last look."""

    @property
    def waiting(self) -> bool:
        """Tell whether proposals of other nodes wait here."""
        return bool(self._held)

    def place(self, node: NodeId, distance_us: int) -> None:
        """Note how far away a node is."""
        (self._far.add if distance_us > NEAR_US_MAX else self._far.discard)(node)

    def hold(self, message: Propose, wall_ms: int, now_ms: int) -> None:
        """Take what another node proposes."""
        if len(self._held) == HELD_MAX:
            self._enter(wall_ms, now_ms)
        self._come(message.source, sum(map(count_commands, message.payloads)), now_ms)
        self._held.append(message)

    def join(self, commands: int, now_ms: int) -> bool:
        """Note the number of the leader's own commands, and tell whether they may leave now."""
        self._come(self._node.id, commands, now_ms)
        return self._complete(now_ms)

    def flush(self, wall_ms: int, now_ms: int) -> None:
        """Let what the others sent into the log, behind what the leader has, unless it should wait."""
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
            if known.expected:  # all that was here has waited for it, in vain
                known.times, known.needed = 0, min(2 * known.needed, REGULAR_MAX)
            elif known.missed > LATELY:
                known.times = 0
        self._here.clear()
