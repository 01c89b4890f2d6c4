"""A node at rest sleeps, and is as punctual as one that ticks (rule B6).

`sim.checkers.sleep` watches all of these runs.
"""

from __future__ import annotations

from functools import partial
from random import Random

import pytest

from balsadb.raft.quiet import quiet_ticks
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.server.runtime.ticker import TICK_MS, Ticker
from balsadb.sim.faults import FaultPlan
from balsadb.sim.world import World


class Quiet:
    """A simulated cluster without clients."""

    def __init__(self, seed: int = 1, **plan) -> None:
        self.world = World(seed, FaultPlan(proxy_only=True, **plan))
        self.world.begin()
        self.wait(2_000 + 7 * seed % 250)
        self.servers = list(self.world.servers.values())
        self.leader = self.world.servers[self.world.leaders[0]]
        self.followers = [server for server in self.servers if server is not self.leader]

    def wait(self, ms: int) -> None:
        scheduler = self.world.scheduler
        scheduler.run(scheduler.now_us + ms * 1000)

    def ms_until(self, condition) -> float:
        scheduler = self.world.scheduler
        began = scheduler.now_us
        assert scheduler.run(began + 5_000_000, condition)
        return (scheduler.now_us - began) / 1000

    def send(self, server, line: str) -> Request:
        kind = RequestKind.READ if line.startswith("GET") else RequestKind.WRITE
        request = Request(ConnectionOrder(None), kind, [line.encode().split()], [], 1, len(line))
        request.waits = "BRPOP" in line
        server.replica.submit(request, server.monotonic_ms())
        server.wake()
        return request


@pytest.mark.patches
@pytest.mark.parametrize("nodes", [1, 3])
def test_a_node_with_waiting_clients_sleeps_and_still_counts_every_tick(nodes, monkeypatch):
    cluster = Quiet(nodes=nodes)
    for server in cluster.servers:
        server.replica.listen(True)
        cluster.send(server, "SET far v EX 1000")
        cluster.send(server, "BRPOP jobs 1000")
    cluster.wait(1_500)
    woken = []
    run = Ticker.run
    monkeypatch.setattr(Ticker, "run", lambda self, *now: (woken.append(self._replica), run(self, *now)))
    before = [server.replica.node.core.now for server in cluster.servers]
    cluster.wait(4_000)
    for server, ticks in zip(cluster.servers, before, strict=True):
        assert woken.count(server.replica) / 4 <= (30 if server is cluster.leader else 10)
        assert 385 <= server.replica.node.core.now - ticks <= 406


def test_a_step_of_log_time_is_recorded_at_the_next_tick():
    cluster = Quiet()
    replica = cluster.leader.replica
    cluster.send(cluster.leader, "SET late v EX 3600")  # log time is not stepped while a key has a TTL
    cluster.wait(100)
    for server in cluster.servers:
        server.wall_offset_ms += 60_000
    cluster.wait(1_000)
    assert replica.machine.state.ahead_ms < -59_000
    cluster.send(cluster.followers[0], "DEL late")
    cluster.ms_until(lambda: replica.node.ahead_ms == 0)
    index = replica.node.last_index
    assert cluster.ms_until(lambda: replica.node.last_index > index) < 1.5 * TICK_MS


@pytest.mark.parametrize("ms", [130, 377, 1_111])
def test_timeouts_and_expiry_are_punctual(ms):
    cluster = Quiet(2)
    for server in cluster.servers:
        request = cluster.send(server, f"BRPOP jobs {ms / 1000}")
        logged_ms = cluster.ms_until(partial(server.replica.queues.is_blocked, request))
        blocked_ms = cluster.ms_until(lambda one=request: one.replies is not None)
        assert ms - logged_ms <= blocked_ms <= ms + 2 * TICK_MS
    cluster.send(cluster.leader, f"SET soon v PX {ms}")
    cluster.wait(50)
    node = cluster.leader.replica.node
    index = node.last_index
    assert ms - 2 <= 50 + cluster.ms_until(lambda: node.last_index > index) <= ms + 2 * TICK_MS


@pytest.mark.parametrize("seed", range(4))
def test_a_follower_of_a_frozen_leader_campaigns_at_its_election_timeout(seed):
    cluster = Quiet(seed)
    follower = min(cluster.followers, key=lambda server: server.replica.node.core.state.deadline)
    core = follower.replica.node.core
    state = core.state
    cluster.ms_until(lambda: state.round_due)  # a heartbeat has just arrived
    cluster.leader.pause()
    cluster.wait(40 * seed)
    cluster.send(follower, "GET in-the-middle-of-a-sleep")
    ticks = (40 * seed + cluster.ms_until(lambda: core.state is not state)) / TICK_MS
    assert state.deadline - 2 <= ticks <= state.deadline * 1.06


@pytest.mark.parametrize("seed", range(4))
def test_slept_ticks_do_not_shorten_the_random_delay_of_a_fast_failover(seed):
    cluster = Quiet(seed)
    follower = cluster.followers[0]
    core = follower.replica.node.core
    cluster.ms_until(lambda: core.state.round_due)
    cluster.leader.pause()
    cluster.wait(35)
    follower.lost(cluster.leader.id)
    state = core.state
    ticks = cluster.ms_until(lambda: core.state is not state) / TICK_MS
    assert state.deadline - 1 <= ticks <= state.deadline + 1


def test_a_leader_ticks_while_it_spares_one_follower_and_probes_another():
    cluster = Quiet()
    core = cluster.leader.replica.node.core
    cluster.ms_until(lambda: quiet_ticks(core) > 0)
    spared, probed = core.state.peers
    spared.spared = True
    probed.spared = False
    assert quiet_ticks(core) > 0
    probed.become_probe(core.log.last_index)
    assert quiet_ticks(core) == 0


@pytest.mark.parametrize("election_ticks", [10, 20, 50])
def test_a_pause_of_all_nodes_starts_no_election(election_ticks):
    cluster = Quiet(election_ticks=election_ticks)
    roles = [server.replica.node.core.state for server in cluster.servers]
    for _ in range(6):
        for server in cluster.servers:
            server.pause()
        cluster.wait(3_000)
        for server in [*cluster.followers, cluster.leader]:
            server.resume()
            cluster.wait(5)
        cluster.wait(310)
    assert [server.replica.node.core.state for server in cluster.servers] == roles


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [0, 1, *[pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 16)]]
)
def test_rare_commands_and_faults_find_no_node_oversleeping(seed):
    rng = Random(seed)
    faults = ("partitions", "resets", "crashes", "pauses", "transfers", "changes", "clock_jumps", "clogs")
    cluster = Quiet(seed, nodes=rng.choice((1, 3, 3, 5)), **dict.fromkeys(rng.sample(faults, 3), 10.0))
    cluster.world.nemesis.begin()
    for _ in range(40):
        cluster.wait(rng.randrange(600))
        ms = rng.randrange(1, 900)
        lines = (f"SET k{ms % 3} v PX {ms}", f"BRPOP jobs {ms / 1000}", "LPUSH jobs j", "GET k0", "SET k v")
        server = rng.choice(cluster.servers)
        if server.replica is None or server.paused:
            continue
        if rng.random() < 0.2:
            server.replica.listen(rng.random() < 0.5)
            server.wake()
        else:
            cluster.send(server, rng.choice(lines))
    cluster.world.settle()
