"""The people in a run with a split: one moves database 1, one changes users, and one loads functions."""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Protocol

from balsadb.client.core.call import Call
from balsadb.client.core.router import Router
from balsadb.client.protocol import operations
from balsadb.errors import CommandError
from balsadb.kv.apply.splitting import SHARD
from balsadb.protocol.reply import OK, Reply
from balsadb.raft.types import NodeId
from balsadb.sim.env.client_sockets import OPTIONS, Reachable, SimulatedSockets, client_loop, draw_addresses
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.shards.group import Group
from balsadb.sim.shards.server import submit
from balsadb.sim.watched import Reference

LOOK_US_MAX = 100_000
BEGIN_US_MAX = 600_000
CATALOG_US_MAX = (100_000, 800_000, 3_000_000)
"""Upper bounds, one picked for a run, for the time between two changes of the catalog."""
DEAF_US = 80_000
PATIENCE_US = 1_000_000


class Shards(Protocol):
    """What the operators need of a `SplitWorld`."""

    @property
    def parent(self) -> Group: ...

    @property
    def is_over(self) -> bool: ...

    def groups(self) -> list[Group]: ...

    def references(self) -> list[Reference]: ...

    def new_id(self) -> NodeId: ...


class Splitter:
    """Starts newcomers and asks for fences until the split is done, and sometimes aborts one."""

    def __init__(
        self, shards: Shards, parent: Group, name: bytes, rng: random.Random, burst: Callable[[], None]
    ) -> None:
        """`burst` makes a client send many writes at once."""
        self.parent = parent
        self._shards = shards
        self._name = name
        self._rng = rng
        self._burst = burst
        self._deafness = rng.choice((0.0, 0.7))
        """Probability that the replies to the last writes before a fence are lost."""
        self.is_stopped = False
        self.wanted = rng.choice((1, 1, 2, 3, 3))
        """The number of newcomers."""
        self._newcomers: list[NodeId] = []
        self._begin_us = inf
        self._aborts = rng.choice((0.0, 0.0, 0.1 if parent.plan.spreads else 0.5))
        self.is_hasty = rng.random() < 0.3
        """True if a fence does not wait until the newcomers run and are learners."""
        self.is_patient = False
        """True if a fence waits until the newcomers have caught up, as `balsadb shard split` does."""
        self._target = 0
        """The parent's applied index at the previous look."""

    def has_newcomers(self) -> bool:
        """Tell whether all newcomers are learners."""
        return len(self.parent.reference.members) == self.parent.plan.nodes + self.wanted

    def is_done(self) -> bool:
        """Tell whether the split is decided."""
        return self.parent.reference.state.shards.map.named(self._name.decode()) is not None

    def plan_fence(self) -> None:
        """Begin to ask for fences soon."""
        self._begin_us = self.parent.scheduler.now_us + self._rng.randrange(BEGIN_US_MAX)

    def look(self) -> None:
        """Take the next step, and come back later."""
        world, rng = self.parent, self._rng
        shards = world.reference.state.shards.map
        if self.is_done() or self.is_stopped:
            return
        world.scheduler.after(rng.randrange(LOOK_US_MAX), self.look)
        if not world.reference.level:
            return
        configuration = world.newest_configuration()
        self._newcomers = [node for node in self._newcomers if node not in configuration.removed]
        while len(self._newcomers) < self.wanted and configuration.cluster_id:
            self._newcomers.append(self._shards.new_id())
            world.scheduler.after(0, self._start, world.build(self._newcomers[-1], configuration).id)
        joined = {one.id for one in shards.newcomers}
        for node in [node for node in self._newcomers if node not in joined]:
            self._join(node, configuration.cluster_id)
        are_ready = all(world.servers[node].replica and node in configuration.learners for node in joined)
        target, self._target = self._target, max(map(self._applied_index, world.servers))
        if self.is_patient and (shards.fence or any(self._applied_index(node) < target for node in joined)):
            return
        if world.scheduler.now_us >= self._begin_us and joined and (are_ready or self.is_hasty):
            is_deaf = shards.fence is None and not self._shards.is_over and rng.random() < self._deafness
            if is_deaf:
                world.connections.lose_replies(DEAF_US + rng.randrange(DEAF_US))
            world.scheduler.after(DEAF_US * is_deaf, self._fence)

    def _join(self, node: NodeId, cluster_id: bytes) -> None:
        family = (self.parent.reference.state.shards.map.family or cluster_id.hex()).encode()
        self._ask(b"JOIN", family, self._name, b"%d" % node, b"peer:%d" % node, b"client:%d" % node)

    def _applied_index(self, node: NodeId) -> int:
        replica = self.parent.servers[node].replica
        return 0 if replica is None else replica.view.applied_index

    def _fence(self) -> None:
        world, rng = self.parent, self._rng
        if self.is_stopped:
            return
        if world.plan.spreads:
            self._ask(b"SPREAD", self._name, b"1", b"%d" % world.plan.divides, done=self._fenced)
        else:
            self._ask(b"FENCE", self._name, b"1", done=self._fenced)
        if not world.healthy and world is self._shards.parent and rng.random() < self._aborts:
            self._burst()
            # Any change of the users aborts a split, so this need not wait for the fence's index.
            server = world.servers[rng.choice(sorted(world.servers))]
            delay_us = rng.randrange(2 * world.plan.delay_us_max)
            world.scheduler.after(delay_us, submit, server, [b"ACL.DELUSER", b"nobody"], lambda _: None)

    def _start(self, node: NodeId) -> None:
        if (server := self.parent.servers[node]).replica is None:
            server.start()

    def _fenced(self, index: Reply) -> None:
        world = self.parent
        if isinstance(index, int) and not world.healthy and self._rng.random() < self._aborts:
            world.scheduler.after(self._rng.randrange(5_000), self._ask, b"ABORT", b"%d" % index)

    def _ask(self, *words: bytes, done: Callable[[Reply], None] = lambda _: None) -> None:
        servers = self.parent.servers
        submit(servers[self._rng.choice(sorted(servers))], [SHARD, *words], done)


class Revoker:
    """Creates and deletes users at any server. Both shards must have what is acknowledged (rule D6)."""

    def __init__(self, shards: Shards, rng: random.Random) -> None:
        self._shards = shards
        self._rng = rng
        self._us_max = rng.choice(CATALOG_US_MAX)
        self._count = self._attempt = 0
        self._user = b""

    def begin(self) -> None:
        """Plan the next change."""
        self._attempt += 1
        self._shards.parent.scheduler.after(self._rng.randrange(self._us_max), self._go, self._attempt)

    def _go(self, attempt: int) -> None:
        world = self._shards.parent
        if attempt != self._attempt or self._shards.is_over:
            return
        if world.healthy and len(self._shards.references()) == 1:
            self.begin()  # each change would abort the split
            return
        self._count += 1
        name = self._user or b"user%d" % self._count
        words = [b"ACL.DELUSER", name] if self._user else [b"ACL.SETUSER", b"salt", name, b"on"]
        servers = [server for group in self._shards.groups() for server in group.servers.values()]
        submit(self._rng.choice(servers), words, partial(self._answered, attempt, name, not self._user))
        world.scheduler.after(PATIENCE_US, self._give_up, attempt)

    def _give_up(self, attempt: int) -> None:
        if attempt == self._attempt:
            self.begin()

    def _answered(self, attempt: int, name: bytes, creates: bool, reply: Reply) -> None:
        if reply == OK or isinstance(reply, int):
            for reference in self._shards.references():
                if (reference.users.get(name) is not None) != creates:
                    what = f"the {'creation' if creates else 'deletion'} of {name!r} is acknowledged"
                    raise SafetyViolation("catalog", f"{what}, and {reference.state.shards.map.own} lacks it")
            if attempt == self._attempt:
                self._user = name if creates else b""
        self._give_up(attempt)


class Librarian:
    """Loads functions with a Clerk in database 1. A load that ran twice would fail."""

    def __init__(self, shards: Shards, world: Reachable, rng: random.Random) -> None:
        self._shards = shards
        self._world = world
        self._rng = rng
        self._us_max = rng.choice(CATALOG_US_MAX[1:])
        self._core = Router(draw_addresses(world, rng), OPTIONS, rng, database=1)
        self._sockets = SimulatedSockets(world, client_loop(world, rng), rng, self._core, self._deliver, 0.1)
        self._count = 0

    def begin(self) -> None:
        """Plan the next load."""
        self._world.scheduler.after(self._rng.randrange(self._us_max), self._go)

    def _go(self) -> None:
        if not self._world.healthy:
            self._count += 1
            code = "#!lua name=l{0}\nredis.register_function('f{0}', function() end)".format(self._count)  # noqa: UP032
            command = operations.execute("FUNCTION", "LOAD", code).command
            self._core.submit(command, self._world.scheduler.now_us / 1e6 + 4)
            self._sockets.wake()

    def _deliver(self, finished: list[Call]) -> None:
        for call in finished:
            if isinstance(call.error, CommandError):
                raise SafetyViolation("catalog", f"FUNCTION LOAD was answered {call.error}")
            if call.error is None and not all(
                call.reply in one.state.libraries for one in self._shards.references()
            ):
                raise SafetyViolation("catalog", f"{call.reply!r} is acknowledged, and a shard lacks it")
            self.begin()
