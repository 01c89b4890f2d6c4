"""Chooses the keys to evict when a database is over its memory limit.

Every node collects the keys that its reads use, and a follower sends them to the leader outside the log. The
leader keeps the order of use, and proposes RAFT.EVICT with the keys that the policy ranks lowest. Nothing
here is replicated: a lost message or a new leader only makes the choice worse for a while.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.apply.eviction import EVICT
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.state.memory_limits import NO_EVICTION, MemoryLimits, Pool
from balsadb.kv.state.observations import GONE
from balsadb.kv.store.key_encoding import generation_of, is_key
from balsadb.protocol.limits import STEP_WORK
from balsadb.raft.node import Node, Role
from balsadb.raft.types import NO_NODE
from balsadb.replica.effects import Effects
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.messages import USED_KEYS_MAX, KeyUses, PeerMessage
from balsadb.replica.requests.deadlines import Deadlines
from balsadb.replica.space.eviction_queue import EvictionQueue
from balsadb.replica.writes.own_entries import OwnEntries
from balsadb.replica.writes.proposals import Proposals

EVICTED_MIN: Final = 8
EVICTED_MAX: Final = 1_024
"""The fewest and the most keys that one RAFT.EVICT names."""
NAMES_BYTES_MAX: Final = 256 * 1024
"""Limit on the keys in one RAFT.EVICT or `KeyUses`."""
_LEADER: Final = Role.LEADER


def _fitting(names: list[bytes]) -> list[bytes]:
    size = 0
    for at, name in enumerate(names):
        size += len(name)
        if size > NAMES_BYTES_MAX:
            return names[:at]
    return names


class Evictor:
    """One node's part in eviction."""

    def __init__(
        self,
        node: Node,
        machine: StateMachine,
        own_entries: OwnEntries,
        proposals: Proposals,
        deadlines: Deadlines,
        options: ReplicaOptions,
    ) -> None:
        self._node = node
        self._machine = machine
        self._own_entries = own_entries
        self._proposals = proposals
        self._deadlines = deadlines
        self._bytes_max = options.eviction_bytes_max
        """Limit on the memory of all queues together."""
        self._evicted = 0
        self._memory: MemoryLimits | None = None
        self._generations: list[int] = []
        self._leads = False
        self._queues: dict[tuple[bytes, tuple[int, ...]], EvictionQueue] = {}
        """The leader's queues, by policy and generations."""
        self._by_generation: dict[int, EvictionQueue] = {}
        self._reported: list[bytes] = []
        """The keys that followers have used since the last turn."""
        self._is_evicting = False
        self.has_ticked = False
        """Set once per tick, so that uses are processed in batches."""

    @property
    def is_calm(self) -> bool:
        """Tell whether no pool was over its limit in the last turn, and no follower's report waits."""
        return not (self._is_evicting or (self._leads and len(self._reported) > 0))

    def take(self, message: KeyUses) -> None:
        """Take a follower's report."""
        if self._by_generation and len(self._reported) < 4 * USED_KEYS_MAX:
            self._reported += [name for name in message.names if is_key(name)]

    def turn(self, effects: Effects) -> None:
        """Pass on which keys were used, hold back writes that outrun eviction and, as leader, evict.

        No entry may be partly applied.
        """
        machine, proposals = self._machine, self._proposals
        if released := proposals.held.follow(machine.state.settings.memory, machine.databases):
            proposals.release(released)
        if machine.observed.evicted != self._evicted:
            self._evicted = machine.observed.evicted
            for request in proposals.held.requests:  # they time out only if eviction stalls
                request.extend(self._deadlines.next_ms)
        report = self._process_uses(self._deadlines.now_ms, len(effects.finished) > 0 or proposals.has_work())
        if report is not None:
            effects.messages.append(report)

    def _process_uses(self, now_ms: int, clients_wait: bool) -> PeerMessage | None:
        """Process the recent uses; return the report to send, if any.

        With `clients_wait`, this turn has requests to propose or answer. The leader then leaves the uses to a
        later turn, such as one in which it waits for the followers, unless keys must be evicted.
        """
        machine, node = self._machine, self._node
        memory, leads = machine.state.settings.memory, node.role is _LEADER
        generations = machine.databases.generations
        if memory is not self._memory or leads != self._leads or generations is not self._generations:
            if memory is not self._memory:
                # This includes a rollback, which may have restored keys that the queues have forgotten.
                for queue in self._queues.values():
                    queue.rescan()
            self._memory, self._leads, self._generations = memory, leads, generations
            self._regroup(memory)
        uses, writes = machine.observed.uses, machine.observed.writes
        self._is_evicting = False
        if uses is None:
            return None
        is_due = self.has_ticked or len(uses) >= USED_KEYS_MAX
        if writes is not None:
            may_evict = self._own_entries.idle and machine.applied_term == node.term
            worst = self._worst_pool(memory) if may_evict else None
            is_due = is_due or len(writes) >= USED_KEYS_MAX or worst is not None or not clients_wait
            if is_due and (uses or writes or self._reported):
                self._note_writes(writes, now_ms)
                self._note_reads(uses + self._reported, writes, now_ms)
                writes.clear()
                uses.clear()
                self._reported, self.has_ticked = [], False
            if worst is not None:
                self._is_evicting = True
                self._evict(memory, worst, now_ms)
        elif uses and is_due:
            names = _fitting(list(dict.fromkeys(uses[-USED_KEYS_MAX:])))
            uses.clear()
            self.has_ticked = False
            if node.leader != NO_NODE:
                return KeyUses(node.id, node.leader, node.term, tuple(names))
        return None

    def _regroup(self, memory: MemoryLimits) -> None:
        """Make a queue for each pool and policy. One whose databases and policy are unchanged stays."""
        groups: dict[tuple[int, bytes], list[int]] = {}
        for at, pool in enumerate(memory.pools):
            for number in pool.numbers:
                if memory.policies[number] != NO_EVICTION:
                    groups.setdefault((at, memory.policies[number]), []).append(number)
        observed = self._machine.observed
        observed.uses = (observed.uses or []) if groups else None
        observed.writes = (observed.writes or {}) if groups and self._leads else None
        former, self._queues, self._by_generation, self._reported = self._queues, {}, {}, []
        for (_, policy), numbers in groups.items() if self._leads else ():
            generations = [self._generations[number] for number in numbers]
            key = policy, tuple(generations)
            queue, records = former.get(key), self._machine.store.key_count.estimate
            keys = sum([self._machine.databases.size(number, records) for number in numbers])
            if queue is None or 2 * keys < len(queue):  # FLUSHALL reuses the generations
                queue = EvictionQueue(policy, generations, self._bytes_max // len(groups))
            self._queues[key] = queue
            self._by_generation |= dict.fromkeys(generations, queue)

    def _note_writes(self, writes: dict[bytes, int], now_ms: int) -> None:
        generation, queue = 0, self._by_generation.get(0)
        for name, deadline_ms in writes.items():
            if generation_of(name) != generation:
                generation = generation_of(name)
                queue = self._by_generation.get(generation)
            if queue is None:
                continue
            if deadline_ms == GONE:
                queue.forget(name)
            else:
                queue.use(name, deadline_ms, now_ms)

    def _note_reads(self, names: list[bytes], writes: dict[bytes, int], now_ms: int) -> None:
        store = self._machine.store
        for known in self._queues.values():
            names = known.use_known(names, writes, now_ms)
        for name in dict.fromkeys(names):
            queue = self._by_generation.get(generation_of(name))
            if queue is None:
                continue
            if not store.has_header(name):
                queue.use(name, -1, now_ms)  # only a follower has the key in its cache
            elif (cell := store.peek(name)) is not None:
                queue.use(name, cell.deadline_ms, now_ms)

    def _worst_pool(self, memory: MemoryLimits) -> Pool | None:
        """Return the pool that is the furthest over its limit and has keys to evict, if there is one."""
        if not self._machine.state.shards.map.is_swept:
            return None  # a new shard is about to drop the databases of other shards, which still count
        databases = self._machine.databases
        worst: Pool | None = None
        for pool in memory.pools:
            used = pool.used(databases)
            if (
                used > pool.limit
                and memory.can_evict(pool, databases)
                and (worst is None or used * worst.limit > worst.used(databases) * pool.limit)
            ):
                worst = pool
        return worst

    def _evict(self, memory: MemoryLimits, worst: Pool, now_ms: int) -> None:
        """Propose evictions for a pool."""
        databases = self._machine.databases
        # The scores of different policies can't be compared, so the largest database decides the policy.
        size, number = max([(memory.evictable_bytes(one, databases), one) for one in worst.numbers])
        keys = databases.size(number, self._machine.store.key_count.estimate)
        count = (worst.used(databases) - worst.target) * keys // size + EVICTED_MIN
        # Name no more keys than a step is likely to evict.
        count = min(count, STEP_WORK // self._machine.state.step_costs.eviction + 1)
        queue = self._by_generation[databases.generations[number]]
        if names := _fitting(queue.choose(min(count, EVICTED_MAX), self._machine.store, now_ms)):
            self._own_entries.write([EVICT, b"%d" % self._machine.applied_index, *names], first=True)
