"""Entries that nodes propose without a client: identities, feature level, log time, settings and so on."""

from __future__ import annotations

from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.node.config import CONFIG_SET
from balsadb.kv.commands.node.raft import RAISE_LEVEL, SAY_AHEAD, SAY_FULL
from balsadb.kv.protocol.features import OLDEST_SERVED
from balsadb.kv.state.parts import ABANDON
from balsadb.raft.clock import lead_to_record
from balsadb.raft.configuration import encode_configuration
from balsadb.raft.node import Node, Role
from balsadb.raft.types import EntryKind, NodeId
from balsadb.replica.blocking.waiters import FOREVER
from balsadb.replica.cluster.identity import bind_members
from balsadb.replica.cluster.membership import Membership
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.requests.open_requests import OpenRequests
from balsadb.replica.requests.request import Command, Request
from balsadb.replica.writes.flag_settings import due_settings
from balsadb.replica.writes.levels import FeatureLevels
from balsadb.replica.writes.pacer import Pacer
from balsadb.replica.writes.proposals import Proposals

ABANDONED_TICKS: Final = 6_000
"""The parts of a large request are deleted once their origin has written nothing for this long, a minute."""


class OwnEntries:
    """Proposes the entries that no client asked for, one internal command at a time except `say_full`."""

    def __init__(
        self,
        node: Node,
        machine: StateMachine,
        requests: OpenRequests,
        proposals: Proposals,
        membership: Membership,
        levels: FeatureLevels,
        pacer: Pacer,
        fresh_cluster_id: bytes,
        options: ReplicaOptions,
    ) -> None:
        self._node = node
        self._machine = machine
        self._requests = requests
        self._proposals = proposals
        self._membership = membership
        self._levels = levels
        self._fresh_cluster_id = fresh_cluster_id
        self._saying: Request | None = None
        """The latest request of `say_full`."""
        self._parts_since: dict[tuple[int, int, int], int] = {}
        """The tick at which this leader first saw each (origin, number of parts, its last batch)."""
        self._identities: dict[NodeId, tuple[bytes, str]] = {}
        """The nodes' identities at the last tick."""
        self._options = options
        self.pacer = pacer

    @property
    def idle(self) -> bool:
        """Tell whether no internal command is in flight, apart from steps of background work."""
        return self._requests.own_order.in_flight == len(self.pacer.in_flight)

    def write(self, command: Command, first: bool = False) -> None:
        """Propose an internal command; with `first`, ahead of the clients' commands."""
        request = self._requests.own(command, sum([len(word) for word in command]) if first else 0)
        if first:
            self._proposals.add_first(request)
        else:
            self._proposals.add(request)

    def raise_level(self) -> None:
        """Raise the cluster's feature level if that is due."""
        if self.idle and (level := self._levels.find_due()):
            self._proposals.level = level
            self.write([RAISE_LEVEL, b"%d" % level])

    def tick(self) -> None:
        """Propose the internal entries that are due."""
        if self._proposals.level > self._machine.level and self.idle:
            self._proposals.level = max(self._machine.level, OLDEST_SERVED)  # a raise has timed out
        self.raise_level()
        if not self._levels.is_served:
            return
        if self._node.role is Role.LEADER:
            if self._machine.applied_term == self._node.term:
                self._bind_members()
                self._configure()
                self._abandon_parts()
            self.move_clock()
        else:
            self._parts_since.clear()
        self.pacer.tick()
        if self._identities != self._membership.identities:
            self._identities = self._membership.identities.copy()

    @property
    def is_calm(self) -> bool:
        """Tell whether nothing that peers have said since the last tick calls for an entry."""
        if not self._levels.is_served:
            return False
        if self._node.leader != self._node.id:
            return True
        return self._levels.find_due() == 0 and self._identities == self._membership.identities

    def due_ms(self, now_ms: int) -> int:
        """Return the monotonic time from which a tick may propose an entry, if the state stays as it is."""
        if self._node.role is not Role.LEADER:
            return now_ms if self.pacer.has_jobs else FOREVER
        if self.pacer.has_jobs or self._parts_since or self._machine.state.settings.disks_full:
            return now_ms
        if self._offset_to_record() is not None:  # `move_clock` has stepped log time
            return now_ms
        times = [ms for ms in (self._machine.next_deadline_ms, self.pacer.pruning_ms) if ms is not None]
        # Log time may be slewed by a millisecond meanwhile.
        return self._node.core.steady_ms + min(times) - self._node.stamp_ms - 1 if times else FOREVER

    def _bind_members(self) -> None:
        """Propose a configuration with the store ids and client addresses from peers' `Hello`s (rule W5)."""
        node, membership = self._node, self._membership
        if node.configuration != membership.configuration:
            return  # a membership change is in progress (rule M2: one at a time)
        bound = bind_members(membership.configuration, membership.identities, self._fresh_cluster_id)
        if bound is not None:
            node.propose_entry(EntryKind.MEMBERSHIP, encode_configuration(bound))

    def _configure(self) -> None:
        """Apply the cluster-wide settings in this node's flags."""
        if self.idle and (words := due_settings(self._machine, self._options)):
            self.write([CONFIG_SET, *words])

    def _abandon_parts(self) -> None:
        """Delete the parts of a large request whose origin has died or is cut off (rule P8)."""
        now, known = self._node.core.now, self._parts_since
        machine = self._machine
        # A request that ends its entries early keeps its parts while it runs, so its batches count too.
        lasts = {origin: row.last for origin, row in machine.origins.items()}
        stands = [(origin, count, lasts.get(origin, 0)) for origin, count in machine.state.parts.counts()]
        self._parts_since = {one: known.get(one, now) for one in stands}
        for (origin, count, _), since in self._parts_since.items():
            if now - since >= ABANDONED_TICKS and self.idle:
                self.write([ABANDON, b"%d" % origin, b"%d" % count])

    def say_full(self, is_full: bool) -> None:
        """As leader, record whether the disks are full, if the state says otherwise."""
        machine = self._machine
        is_current = self._levels.is_served and machine.applied_term == self._node.term
        is_saying = self._saying is not None and self._saying.replies is None
        if is_full != machine.state.settings.disks_full and is_current and not is_saying:
            # This waits neither for other internal commands nor for the queued writes, which may be more than
            # the disks can take.
            self._saying = self._requests.own([SAY_FULL, b"%d" % is_full])
            self._proposals.add_first(self._saying)

    def move_clock(self) -> None:
        """Append a CLOCK entry when an expiry is due and no other entry would advance log time.

        None is appended while any entry is unapplied, since that entry advances log time too. So CLOCK
        entries don't pile up while the quorum is lost (rule S6).
        """
        node, machine = self._node, self._machine
        if (ahead_ms := self._offset_to_record()) is not None and self.idle:
            self.write([SAY_AHEAD, b"%d" % ahead_ms])
        if node.last_index != machine.applied_index:
            return
        deadline = machine.next_deadline_ms
        if deadline is None:
            node.settle_time()
        elif node.stamp_ms >= deadline:
            node.propose_entry(EntryKind.CLOCK, b"")

    def _offset_to_record(self) -> int | None:
        """Return the offset of log time from the wall clocks, if the one in the log is outdated."""
        machine = self._machine
        ahead_ms = lead_to_record(machine.state.ahead_ms, self._node.ahead_ms)
        return ahead_ms if ahead_ms != machine.state.ahead_ms else None
