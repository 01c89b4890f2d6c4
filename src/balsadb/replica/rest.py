"""Decides when a replica is at rest, and until when (rule B6).

What `Replica.tick` does depends on the state and on the time. So once a tick and its turn have changed
nothing, later ticks do nothing either, until the state changes or a deadline passes. Meanwhile only Raft's
timers have to run. A rest ends with the next `ApplyReport` at the latest, so a condition that is missing here
can delay work by `REPORT_TICKS`, but can't lose it.
"""

from __future__ import annotations

from balsadb.raft.node import Node
from balsadb.raft.quiet import quiet_ticks
from balsadb.raft.types import NO_NODE
from balsadb.replica.applying.checkpoints import Checkpoints
from balsadb.replica.applying.phase import MachineStatus
from balsadb.replica.blocking.waiting_clients import WaitingClients
from balsadb.replica.cluster.contact import Contact
from balsadb.replica.recovery.repair import Repair
from balsadb.replica.requests.deadlines import Deadlines
from balsadb.replica.requests.queues import Queues
from balsadb.replica.space.eviction import Evictor
from balsadb.replica.writes.own_entries import OwnEntries


class Rest:
    """Call `mark` before `Replica.tick`, and `begin` after the turn that follows it."""

    def __init__(
        self,
        node: Node,
        status: MachineStatus,
        deadlines: Deadlines,
        queues: Queues,
        own_entries: OwnEntries,
        evictor: Evictor,
        checkpoints: Checkpoints,
        contact: Contact,
        repair: Repair,
        waiting_clients: WaitingClients,
    ) -> None:
        self.is_on = False
        self._node = node
        self._status = status
        self._deadlines = deadlines
        self._queues = queues
        self._own_entries = own_entries
        self._evictor = evictor
        self._checkpoints = checkpoints
        self._contact = contact
        self._repair = repair
        self._waiting_clients = waiting_clients
        self._role = node.core.state
        self._index = 0
        self._requests = 0
        """The number of open requests at the last `mark`. `_role` and `_index` are Raft's state and the
        applied index then."""
        self._until_ms = 0
        self._until_tick = 0

    @property
    def has_new_entries(self) -> bool:
        """Tell whether the log has entries that were not applied at the last `mark`."""
        return self._node.log.last_index != self._index

    def mark(self) -> bool:
        """End the rest, and note the state that a tick is about to see. Tell whether a rest may follow."""
        requests = self._queues.requests
        self.is_on = False
        self._role = self._node.core.state
        self._index = self._node.applied_index
        self._requests = requests.count
        return requests.last_answered is None and not self.has_new_entries and self._status.is_usable

    def begin(self) -> None:
        """Begin a rest, if nothing is in progress. Only `lasts` tells whether the tick changed anything."""
        queues = self._queues
        if (
            not (self._status.is_usable and queues.are_idle())
            or queues.proposals.is_paused
            or queues.proposals.admission.is_yielding
            or len(queues.waits)
        ):
            return
        own_ms = self._own_entries.due_ms(self._deadlines.now_ms)
        self._until_ms = min(min(queues.reads.due_ms, queues.blocked.due_ms), own_ms)
        self._until_tick = min(self._repair.reports.due_tick, self._checkpoints.due_tick)
        self.is_on = True

    def lasts(self) -> bool:
        """End the rest if the state has changed or the next tick has work; tell whether it goes on."""
        self.is_on = self.is_on and self._is_unchanged() and self._is_calm()
        return self.is_on

    def _is_unchanged(self) -> bool:
        core = self._node.core
        requests = self._queues.requests
        return (
            requests.count == self._requests
            and requests.last_answered is None
            and core.state is self._role
            and not self.has_new_entries
            and core.log.durable_index == self._index
            and core.clients_wait == self._waiting_clients.exist
        )

    def _is_calm(self) -> bool:
        return (
            self._deadlines.now_ms < self._until_ms
            and self._node.core.now + 1 < self._until_tick
            and self._role.leader != NO_NODE
            and not self._node.removed
            and self._status.is_usable
            and self._contact.is_close
            and self._repair.is_calm
            and self._evictor.is_calm
            and self._own_entries.is_calm
        )

    def quiet_ticks(self, since_ms: int, tick_ms: int) -> int:
        """Return how many of the next ticks only count. The last one was `since_ms` ago."""
        core = self._node.core
        by_time = (self._until_ms - self._deadlines.now_ms + since_ms - 1) // tick_ms
        return min(quiet_ticks(core), min(by_time, self._until_tick - core.now - 1))

    def count(self, ticks: int, now_ms: int, wall_ms: int) -> None:
        """Make up for quiet ticks that the driver has slept through.

        They are dropped if an input, such as the loss of the leader's connection, has since set a timer that
        they would shorten.
        """
        for _ in range(min(ticks, quiet_ticks(self._node.core))):
            self._node.tick(wall_ms, now_ms)
        self._pass(ticks, now_ms)

    def tick(self, now_ms: int, wall_ms: int) -> None:
        """Run a tick in which only Raft has work, such as heartbeats, in place of `Replica.tick`."""
        self._node.tick(wall_ms, now_ms)
        self._pass(1, now_ms)
        node = self._node
        if node.leader == node.id and (node.ahead_ms or node.core.ahead_ms):
            self._own_entries.move_clock()  # with each heartbeat, the leader has compared the clocks anew
            self._until_ms = min(self._until_ms, self._own_entries.due_ms(now_ms))

    def _pass(self, ticks: int, now_ms: int) -> None:
        self._deadlines.tick(now_ms, False, False)
        self._own_entries.pacer.count(ticks)
