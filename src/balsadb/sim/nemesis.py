"""Injects the faults of a plan, at random times derived from the seed."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Protocol

from balsadb.kv.commands.node.config import CONFIG_SET
from balsadb.kv.state.cluster_settings import READ_LEASES
from balsadb.raft.types import Configuration, NodeId
from balsadb.sim.members import MemberWatch
from balsadb.sim.server import Cluster, Server

MINUTE_US = 60_000_000
DOWN_US_MAX = (5_000, 200_000, 2_000_000)
"""Choices for the maximum downtime of a killed process, from an instant restart to a slow one."""
RELAPSE_US_MAX = (30_000, 300_000)
TICK_US = 10_000
FULL_US_MAX = 2_000_000
LATE_US_MAX = 6_000_000
PAUSE_US_MAX = 3_000_000
CUT_US_MAX = 4_000_000
CLOG_US_MAX = 1_500_000
CLOCK_JUMP_MS_MAX = 3_600_000
AMBUSH_US = 100_000
LEASES_OFF_US_MAX = 200_000
NEWCOMERS_MAX = 4
"""Maximum number of servers that join during one run."""


class Target(Cluster, Protocol):
    """What the nemesis needs from a `sim.world.World`, in addition to `Cluster`."""

    members: MemberWatch

    @property
    def leaders(self) -> list[NodeId]: ...

    def build(self, node: NodeId, joins: Configuration) -> Server: ...

    def ask(self, server: Server, words: list[bytes]) -> None: ...

    def reset_connection(self, a: NodeId, b: NodeId) -> None: ...


class Nemesis:
    """Decides when and where each kind of fault is injected."""

    def __init__(self, world: Target, rng: random.Random) -> None:
        self._world = world
        self._rng = rng
        self._stopped = False
        ids = sorted(world.servers)
        self._victims = rng.sample(ids, (len(ids) - 1) // 2)
        """The servers whose disks may be corrupted: always a minority."""
        self.count = 0
        """The number of faults injected so far."""

    def begin(self) -> None:
        """Start injecting each kind of fault that the run's fault plan enables."""
        plan = self._world.plan
        for rate, strike in (
            (plan.partitions, self._partition),
            (plan.coups, self._isolate_leader),
            (plan.resets, self._reset),
            (plan.clogs, self._clog),
            (plan.crashes, self._crash),
            (plan.power_losses, self._power_loss),
            (plan.all_down, self._all_down),
            (plan.pauses, self._pause),
            (plan.full_disks, self._full_disk),
            (plan.bit_flips, self._bit_flip),
            (plan.transfers, self._transfer),
            (plan.state_losses, self._lose_state),
            (plan.changes, self._change),
            (plan.clock_jumps, self._clock_jump),
            (plan.lease_switches, self._switch_leases),
            (plan.ambushes, self._ambush),
        ):
            if rate:
                self._plan_next(rate, strike)

    def stop(self) -> None:
        """End all faults: repair the network, start and resume every server."""
        self._stopped = True
        self._world.network.heal()
        for server in self._servers():
            server.disk.full = False
            server.disk.failing = 0.0
            self._restart(server)
            server.resume()

    def _servers(self) -> list[Server]:
        return list(self._world.servers.values())

    def _plan_next(self, rate: float, strike: Callable[[], None]) -> None:
        wait = int(self._rng.expovariate(rate / MINUTE_US))
        self._world.scheduler.after(wait, self._strike, rate, strike)

    def _strike(self, rate: float, strike: Callable[[], None]) -> None:
        if not self._stopped:
            self.count += 1
            strike()
            self._plan_next(rate, strike)

    def _later(self, longest_us: int, callback: Callable[..., None], *arguments: object) -> None:
        self._world.scheduler.after(self._rng.randrange(longest_us), callback, *arguments)

    # ------------------------------------------------------------------- network

    def _partition(self) -> None:
        network, ids = self._world.network, sorted(self._world.servers)
        network.heal()
        network.cut(self._draw_cut(ids))
        self._later(CUT_US_MAX, network.heal)

    def _draw_cut(self, ids: list[NodeId]) -> list[tuple[NodeId, NodeId]]:
        rng = self._rng
        shuffled = rng.sample(ids, len(ids))
        pairs = [(a, b) for a in ids for b in ids if a != b]
        match rng.choice(("halves", "one-way", "isolated", "ring", "link", "leader")):
            case "halves":
                part = set(shuffled[: rng.randint(1, max(1, len(ids) - 1))])
                return [(a, b) for a, b in pairs if (a in part) != (b in part)]
            case "one-way":
                part = set(shuffled[: rng.randint(1, max(1, len(ids) - 1))])
                return [(a, b) for a, b in pairs if a in part and b not in part]
            case "isolated":
                return [(a, b) for a, b in pairs if shuffled[0] in (a, b)]
            case "ring":  # each node reaches only its two neighbours in a ring
                place = {node: i for i, node in enumerate(shuffled)}
                return [(a, b) for a, b in pairs if (place[a] - place[b]) % len(ids) not in (1, len(ids) - 1)]
            case "leader":
                leaders = {s.replica.node.leader for s in self._servers() if s.replica is not None}
                return [(a, b) for a, b in pairs if a in leaders or b in leaders]
            case _:
                return [rng.choice(pairs)] if pairs else []

    def _isolate_leader(self) -> None:
        """Isolate the leader until the others have had time to elect another one."""
        leaders = self._world.leaders
        if not leaders:
            return
        leader, network = self._rng.choice(leaders), self._world.network
        links = [
            link
            for one in self._side_of(leader)
            for other in sorted(self._world.servers)
            for link in ((one, other), (other, one))
        ]
        longest = 4 * self._world.plan.election_ticks * TICK_US
        if self._rng.random() < 0.5:
            network.cut(links)
            self._later(longest, network.mend, links)
        else:
            for link in links:
                network.clog(link)
                self._later(longest, network.unclog, link)
        if self._rng.random() < 0.5:
            # The followers see their connections break and start an election at once. The leader notices
            # nothing.
            for other in self._servers():
                if other.id != leader:
                    other.lost(leader)

    def _side_of(self, leader: NodeId) -> list[NodeId]:
        """Where clients confirm reads, the learners are cut off too, and so stay in the leader's term."""
        replica = self._world.servers[leader].replica
        if replica is None or not self._world.plan.lone_reads:
            return [leader]
        return [leader, *replica.node.core.configuration.learners]

    def _reset(self) -> None:
        ids = sorted(self._world.servers)
        if len(ids) > 1:
            a, b = self._rng.sample(ids, 2)
            self._world.reset_connection(a, b)

    def _clog(self) -> None:
        ids = sorted(self._world.servers)
        if len(ids) > 1:
            a, b = self._rng.sample(ids, 2)
            self._world.network.clog((a, b))
            self._later(CLOG_US_MAX, self._world.network.unclog, (a, b))

    # ----------------------------------------------------------------- processes

    def _any_up(self) -> Server | None:
        up = [server for server in self._servers() if server.replica is not None]
        return self._rng.choice(up) if up else None

    def _crash(self) -> None:
        self._end(self._any_up(), power_loss=False)

    def _power_loss(self) -> None:
        self._end(self._any_up(), power_loss=True)

    def _all_down(self) -> None:
        for server in self._servers():
            if server.replica is not None:
                self._end(server, power_loss=True)

    def _end(self, server: Server | None, *, power_loss: bool) -> None:
        if server is not None:
            server.end(power_loss=power_loss)

    def ended(self, server: Server) -> None:
        """Schedule the restart of a server whose process has ended, for whatever reason."""
        if self._stopped:
            self._restart(server)
        else:
            self._later(self._rng.choice(DOWN_US_MAX), self._restart, server)

    def _restart(self, server: Server) -> None:
        if server.replica is None:
            server.start()
            if not self._stopped and self._rng.random() < self._world.plan.relapses:
                self._later(
                    self._rng.choice(RELAPSE_US_MAX), self._lose_power_after_start, server, server.starts
                )

    def _lose_power_after_start(self, server: Server, start: int) -> None:
        """Cut the power just after a restart: the new process may rely on writes that the old one never
        synced.
        """
        if not self._stopped and server.replica is not None and server.starts == start:
            server.end(power_loss=True)

    def _full_disk(self) -> None:
        server = self._rng.choice(self._servers())
        server.disk.full = True
        self._later(FULL_US_MAX, self._free_disk, server)

    def _free_disk(self, server: Server) -> None:
        server.disk.full = False

    def _bit_flip(self) -> None:
        if not self._victims:
            return
        server = self._world.servers[self._rng.choice(self._victims)]
        if server.replica is not None:
            server.end(power_loss=self._rng.random() < 0.5)
        where = server.disk.flip_bit()
        server.damaged = True
        self._world.note(f"a bit flips on server {server.id}: {where}", server.id)

    def _transfer(self) -> None:
        """Ask a leader to transfer leadership, to a given server (which may be down) or to the best
        candidate.
        """
        leaders = [server for server in self._servers() if server.id in self._world.leaders and server.up]
        if leaders:
            server = self._rng.choice(leaders)
            target = self._rng.choice((0, *sorted(self._world.servers)))
            assert server.replica is not None
            taker = server.replica.transfer(target)
            self._world.members.asked += 1
            self._world.note(f"server {server.id} is to hand over to {target}: {taker}", server.id)
            server.wake()

    # ------------------------------------------------------------------- members

    def _change(self) -> None:
        """Send a random server a request for a membership change or a leadership transfer."""
        rng, world = self._rng, self._world
        asked = [s for s in self._servers() if s.replica is not None and not s.replica.outside and s.up]
        if not asked:
            return
        server = rng.choice(asked)
        assert server.replica is not None
        known = server.replica.configuration
        leaving = [node for node in known.everyone() if self._may_leave(node)]
        words = self._draw_change(known, leaving)
        if words is not None:
            world.note(f"server {server.id} is asked for {b' '.join(words).decode()}", server.id)
            world.ask(server, words)

    def _may_leave(self, node: NodeId) -> bool:
        """Return whether a server may be removed.

        If the plan corrupts disks, the servers that are exempt from corruption must remain a majority.
        """
        plan = self._world.plan
        fragile = plan.bit_flips or plan.state_losses
        return not fragile or node in self._victims or node not in self._world.configuration.voters

    def _draw_change(self, known: Configuration, leaving: list[NodeId]) -> list[bytes] | None:
        rng = self._rng
        room = len(self._world.servers) < self._world.plan.nodes + NEWCOMERS_MAX
        new = [*known.learners] if known.learners and rng.random() < 0.5 else []
        if self._world.plan.lone_reads and room and rng.random() < 0.4:
            # The first one stays a learner until the second is up.
            return [
                b"RAFT",
                b"ADD",
                *self._newcomer(known, [], 10_000),
                *self._newcomer(known, [], LATE_US_MAX),
            ]
        match rng.choice(("add", "add", "replace", "replace", "remove", "transfer", "several")):
            case "add" if room or new:
                return [b"RAFT", b"ADD", *self._newcomer(known, new)]
            case "replace" if leaving and (room or new):
                return [b"RAFT", b"REPLACE", b"%d" % rng.choice(leaving), *self._newcomer(known, new)]
            case "several" if leaving and room:
                return [
                    *[b"RAFT", b"ADD", *self._newcomer(known, new)],
                    *(self._newcomer(known, []) if len(leaving) % 2 else []),
                ]
            case "remove" if leaving:
                some = rng.sample(leaving, min(len(leaving), rng.choice((1, 1, 2))))
                return [b"RAFT", b"REMOVE", *[b"%d" % node for node in some]]
            case "transfer":
                return [b"RAFT", b"TRANSFER", *([b"%d" % rng.choice(known.voters)] * rng.randint(0, 1))]
            case _:
                return None

    def _newcomer(self, known: Configuration, learners: list[NodeId], down_us_max: int = 0) -> list[bytes]:
        """Return the RAFT ADD arguments for one of `learners` or, if there are none, for a new server."""
        node = self._rng.choice(learners) if learners else self._new_id()
        if node not in self._world.servers:
            server = self._world.build(node, known)
            # Start the new server after a random delay, so that it may come up before or long after RAFT ADD.
            self._later(down_us_max or self._rng.choice(DOWN_US_MAX), self._restart, server)
        return [b"%d" % node, b"peer:%d" % node, b"client:%d" % node]

    def _new_id(self) -> NodeId:
        return max(self._world.servers) + 1

    def _lose_state(self) -> None:
        if not self._victims:
            return
        server = self._world.servers[self._rng.choice(self._victims)]
        if server.replica is not None:
            server.end(power_loss=self._rng.random() < 0.5)
        server.state.lose()
        self._world.note(f"server {server.id} loses its state", server.id)

    def _pause(self) -> None:
        server = self._any_up()
        if server is not None and not server.paused:
            server.pause()
            self._later(PAUSE_US_MAX, server.resume)

    def _clock_jump(self) -> None:
        server = self._rng.choice(self._servers())
        server.wall_offset_ms = self._rng.choice(
            (0, self._rng.randint(-CLOCK_JUMP_MS_MAX, CLOCK_JUMP_MS_MAX), self._rng.randint(-500, 500))
        )

    # -------------------------------------------------------------------- leases

    def _ambush(self) -> None:
        """Delay the messages to a leader, or to one follower, and soon afterwards cut the leader off."""
        rng, network = self._rng, self._world.network
        if len(self._world.servers) < 2 or not self._world.leaders:
            return
        leader = rng.choice(self._world.leaders)
        others = [node for node in sorted(self._world.servers) if node != leader]
        deaf = rng.choice(others)
        for link in rng.choice(
            ([(other, leader) for other in others], [(leader, deaf)], [(leader, deaf)], [])
        ):
            network.clog(link)
            self._world.scheduler.after(AMBUSH_US + rng.randrange(2 * AMBUSH_US), network.unclog, link)
        if rng.random() < 0.2:
            self._transfer()
        self._later(AMBUSH_US, self._spring, leader, [node for node in others if node != deaf])

    def _spring(self, leader: NodeId, voters: list[NodeId]) -> None:
        """Silence a leader, tell the others, and perhaps restart some whose promises it has."""
        if self._stopped:
            return
        links = [(leader, other) for other in sorted(self._world.servers)]
        self._world.network.cut(links)
        self._world.scheduler.after(2 * AMBUSH_US, self._world.network.mend, links)
        restarts = self._rng.random() < 0.4
        for server in self._servers():
            if restarts and server.id in voters and server.replica is not None:
                server.end(power_loss=False)
                self._restart(server)
            elif server.id != leader:
                server.lost(leader)

    def _switch_leases(self, value: bytes = b"no") -> None:
        server = self._any_up()
        if server is not None and not self._stopped:
            self._world.ask(server, [CONFIG_SET, READ_LEASES, value])
        if value == b"no":
            self._later(LEASES_OFF_US_MAX, self._switch_leases, b"yes")
        elif self._world.plan.ambushes and self._world.leaders:
            # The leader has applied the setting by then, and its followers perhaps have not.
            self._later(AMBUSH_US, self._spring, self._rng.choice(self._world.leaders), [])
