"""A run in which a shard loses all its machines and is abandoned, and its old nodes return (rule D11).

The operator keeps the word that `balsadb shard abandon` asks for, and no more: a minority of the old nodes
returns at any time, and the others once they can reach a majority of home.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial
from typing import cast

from balsadb.kv.apply.splitting import SHARD
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import StateMetadata, decode_metadata, encode_metadata
from balsadb.protocol.hash_slots import SLOTS
from balsadb.protocol.reply import Reply
from balsadb.raft.types import Member
from balsadb.sim.failures import LivenessViolation, SafetyViolation
from balsadb.sim.shards.appender import Appender
from balsadb.sim.shards.group import Group, GroupNemesis
from balsadb.sim.shards.old_nodes import OldNodes, bring_back, take_away
from balsadb.sim.shards.operator import Revoker
from balsadb.sim.shards.server import start_from, submit
from balsadb.sim.shards.world import SplitWorld, key_near
from balsadb.sim.watched import Reference
from balsadb.sim.workloads.probes import signed
from balsadb.sim.world import LIVENESS_US
from balsadb.storage.directory.first_state import with_data, with_voter

STEP_US_MAX = 500_000
"""The longest time between two steps, such as a backup and the loss."""
RETRY_US = 300_000
PATIENCE_US = 1_500_000
"""If a step of the operator takes longer, all faults end."""
RETURN_US = 700_000
"""How long all old nodes run together, which suffices for an election."""


class Losses:
    """Runs a `SplitWorld` with clients and an operator of its own."""

    def __init__(self, world: SplitWorld) -> None:
        self._world = world
        self._scheduler = world.scheduler
        self._rng = random.Random(f"losses of {world.seed}")
        keys = [b"{%b}list" % key_near(slot) for slot in (0, SLOTS // 2)]
        self._appenders = [Appender(world.outside, self._fork(), key) for key in keys]
        self._old_nodes = OldNodes(world, self._fork())
        world.movers = [*self._appenders]
        world.clients = []

    def _fork(self) -> random.Random:
        return random.Random(self._rng.getrandbits(64))

    def run(self) -> None:
        """Run and judge. Raises as `World.run` does."""
        world = self._world
        world.run(self._run_with_faults)
        for appender in self._appenders:
            appender.check(cast(list[bytes], world.outside.read(_whole_list(appender.key))))
        self._await("the users", lambda: len({one.users.data for one in world.references()}) == 1)

    def _run_with_faults(self) -> None:
        world = self._world
        key = self._split()
        self._set_healthy(False)
        for group in world.groups():
            group.reference.on_applied = None  # no further split follows
            group.nemesis = GroupNemesis(group, self._fork(), world.new_id)
            group.nemesis.begin()
        for appender in self._appenders:
            appender.begin()
        Revoker(world, self._fork()).begin()
        self._old_nodes.visit()
        for _ in range(world.plan.losses * world.plan.length):
            self._lose_and_abandon(key)
        self._let_all_return()
        began_us = self._scheduler.now_us
        self._await("the clients", lambda: all(one.served_us >= began_us for one in self._appenders))

    def _split(self) -> str:
        """Make the shard without faults, and return its key."""
        world = self._world
        self._set_healthy(True)
        world.begin()
        world.splitter.is_hasty = False
        world.splitter.look()
        self._await("the newcomers", world.splitter.has_newcomers)
        world.splitter.plan_fence()
        self._await("the split", lambda: bool(world.children) and world.is_settled())
        return next(iter(world.children))

    def _set_healthy(self, is_healthy: bool) -> None:
        self._world.outside.healthy = is_healthy
        for group in self._world.groups():
            group.healthy = is_healthy
            group.network.healthy = is_healthy

    def _end_faults(self) -> None:
        self._world.outside.healthy = True
        for group in self._world.all_groups():
            if not group.healthy:
                group.end_faults()

    def _pause(self) -> None:
        self._scheduler.run(self._scheduler.now_us + self._rng.randrange(STEP_US_MAX))

    def _await(
        self, what: str, is_done: Callable[[], bool], retry: Callable[[], None] = lambda: None
    ) -> None:
        began_us = self._scheduler.now_us
        while not is_done():
            waited_us = self._scheduler.now_us - began_us
            if waited_us > LIVENESS_US + PATIENCE_US:
                raise LivenessViolation(f"still waiting for {what}: {self._world.reference.state.shards.map}")
            if waited_us > PATIENCE_US:
                self._end_faults()
            retry()
            self._scheduler.run(self._scheduler.now_us + RETRY_US, is_done)

    def _lose_and_abandon(self, key: str) -> None:
        world = self._world
        old = world.children[key]
        self._pause()
        backup = old.reference.write_all().copy() if self._rng.random() < 0.5 else MemoryBackend()
        backup.stored_sessions.clear()
        saved = {one: _values(old.reference, one.key) if backup.data else set() for one in self._appenders}
        self._pause()
        for appender in self._appenders:
            appender.given_up |= _values(old.reference, appender.key) - saved[appender]
        world.note(f"all machines of {key} are lost")
        voters = old.newest_configuration().voters
        for node in old.servers:
            take_away(old.server(node))
        for node in self._rng.sample(voters, (len(voters) - 1) // 2):
            self._scheduler.after(self._rng.randrange(3 * STEP_US_MAX), bring_back, old.server(node))
        self._pause()
        world.abandoned.append(world.children.pop(key))
        del world.born[key]
        first = self._abandon(key)
        if first.index <= old.log_checker.newest:
            raise SafetyViolation("revisions", f"the new log of {key} begins within the old one")
        self._start_again(key, first, backup)
        self._grow(world.children[key], self._rng.choice((1, 3, 3)))
        self._pause()

    def _abandon(self, key: str) -> StateMetadata:
        """Ask any node of home until one replies. Requests and replies may be late, or lost."""
        asked: list[list[bytes]] = []
        replies: list[StateMetadata] = []

        def ask() -> None:
            server = self._world.servers[self._rng.choice(self._world.configuration.voters)]
            if server.replica is not None and (lost := server.replica.view.shards.map.find(key)):
                words = [SHARD, b"ABANDON", key.encode(), b"%d" % lost.log_start, b"0"]
                asked.append(words)
                submit(server, words, partial(answered, words))

        def answered(words: list[bytes], reply: Reply) -> None:
            if words is asked[-1] and isinstance(reply, bytes):  # the operator has ended earlier commands
                replies.append(decode_metadata(reply))

        self._await("home to abandon the shard", lambda: bool(replies), ask)
        return replies[0]

    def _start_again(self, key: str, first: StateMetadata, state: MemoryBackend) -> None:
        world = self._world
        node = world.new_id()
        if state.data:
            first = with_data(first, decode_metadata(state.data))
        voter = Member(node, f"peer:{node}", f"client:{node}", b"store-%d" % node)
        first = with_voter(first, voter, b"%16d" % node)
        state.data = encode_metadata(first)
        world.note(f"server {node} begins the new log of {key} at {first.index}")
        reference = Reference(first.members, world.reference.limits)
        reference.restore(state.copy(), first)
        world.born[key] = reference
        world.children[key] = world.make_group(reference, first)
        start_from(world.children[key].server(node), state)

    def _grow(self, group: Group, size: int) -> None:
        """Let empty nodes join a new group, one at a time."""
        voters = group.newest_configuration().voters
        if group.server(voters[0]).is_elsewhere or self._world.is_over or len(voters) >= size:
            return
        if len(group.servers) == len(voters):
            group.build(self._world.new_id(), group.newest_configuration()).start()
        node = max(group.servers)
        words = [b"RAFT", b"ADD", b"%d" % node, b"peer:%d" % node, b"client:%d" % node]
        group.ask(group.servers[voters[0]], words)
        self._scheduler.after(RETRY_US // 3, self._grow, group, size)

    def _let_all_return(self) -> None:
        world = self._world
        self._end_faults()
        applied = world.reference.applied_index
        home = [world.servers[node] for node in world.configuration.voters]
        self._await(
            "home", lambda: all(one.replica and one.replica.view.applied_index >= applied for one in home)
        )
        frozen = self._rng.sample(home, self._rng.randint(0, (len(home) - 1) // 2))
        for server in frozen:
            server.pause()
        old = self._old_nodes.servers()
        early = [one for one in old if one.replica is not None and one.replica.view.shards.is_child]
        self._await("the old nodes that run", lambda: all(one.watch.is_abandoned for one in early))
        refusals = self._old_nodes.refusals
        for server in old:
            bring_back(server)
        self._scheduler.run(self._scheduler.now_us + RETURN_US)
        self._await("a refusal", lambda: self._old_nodes.refusals > refusals)
        for server in frozen:
            server.resume()
        for server in old:
            take_away(server)


def _whole_list(key: bytes) -> list[bytes]:
    return signed([b"LRANGE", key, b"0", b"-1"], 1)


def _values(reference: Reference, key: bytes) -> set[bytes]:
    """Return a list's values; none if the shard does not own it."""
    reply = reference.read(_whole_list(key))
    return set(cast(list[bytes], reply)) if isinstance(reply, list) else set()
