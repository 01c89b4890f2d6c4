"""The course's scenarios of a sharded service, in simulated time. A group joins by a spread, and none leaves.

Left out are those that need `Leave`, or a controller's own state. `balsadb sim --spreads` runs the scenarios
with many concurrent clients under all faults.
"""

import pytest

from balsadb.errors import NotApplied
from balsadb.protocol.hash_slots import key_slot
from balsadb.protocol.reply import OK
from balsadb.sim.faults import FaultPlan
from balsadb.sim.runs import Kind, describe, run_seed
from simulated_shards import SimulatedShards
from tiers import few

pytestmark = pytest.mark.extra

KEYS = [b"%d" % number for number in range(20)]
LOW, HIGH = ([key for key in KEYS if (key_slot(key) >= 8192) == is_high] for is_high in (False, True))


def filled(**faults):
    shards = SimulatedShards(**faults)
    assert [shards.call("SET", key, key) for key in KEYS] == [OK] * len(KEYS)
    return shards


def served(shards):
    calls = [shards.submit("GET", key, seconds=2) for key in KEYS]
    shards.until(lambda: all(call.done for call in calls))
    assert all(
        call.reply == key or isinstance(call.error, NotApplied) for key, call in zip(KEYS, calls, strict=True)
    )
    return [key for key, call in zip(KEYS, calls, strict=True) if call.error is None]


def test_static_shards_a_group_that_is_down_stalls_only_its_keys():
    """StaticShards, JoinBasic: the old group is not needed for the keys that have moved."""
    shards = filled()
    shards.double()
    for group, others in zip(shards.world.groups(), (HIGH, LOW), strict=True):
        assert served(shards) == KEYS
        group.pause_all(True)
        assert served(shards) == others
        group.pause_all(False)


def test_a_group_deletes_the_keys_that_have_moved():
    """DeleteBasic, Challenge1Delete."""
    shards = filled(scaled_limits=True)
    shards.double()
    assert [len(reference) for reference in shards.world.references()] == [len(LOW), len(HIGH)]


def test_all_groups_restart_from_their_checkpoints():
    """Snapshot, Shutdown: after three joins."""
    shards = filled(small_checkpoints=True)
    for _ in range(2):
        shards.double()
        assert all(shards.call("APPEND", key, "+") for key in KEYS)
    for group in shards.world.groups():
        for node in group.configuration.voters:
            group.servers[node].end(power_loss=True)
    assert shards.call("MGET", *KEYS) == [key + b"++" for key in KEYS]
    shards.world.finish()


def test_servers_that_miss_a_change_catch_up():
    """MissChange: one server of each group is frozen while groups join, and then another."""
    shards = filled(small_checkpoints=True)
    shards.double()
    frozen = [group.servers[group.configuration.voters[0]] for group in shards.world.groups()]
    for server in frozen:
        server.pause()
    shards.double()
    assert all(shards.call("APPEND", key, "+") for key in KEYS)
    for server, group in zip(frozen, shards.world.groups(), strict=False):
        server.resume()
        group.servers[group.configuration.voters[1]].pause()
    assert shards.call("MGET", *KEYS) == [key + b"+" for key in KEYS]


def test_keys_that_stay_are_served_although_the_new_group_never_starts():
    """Challenge2Unaffected, Challenge2Partial: they pause until the decision, and other groups never."""
    shards = filled()
    shards.double()
    home, _ = shards.world.groups()
    splitter = shards.begin_spread(home)
    shards.until(lambda: home.reference.state.shards.fenced != 0)
    home.pause_all(True)
    assert served(shards) == HIGH
    home.pause_all(False)
    shards.until(splitter.is_done)
    for node in set(home.servers) - set(home.configuration.voters):
        if (server := shards.world.find(node)) in home.servers.values() and server.replica is not None:
            server.pause()
    assert served(shards) == [key for key in KEYS if not 4096 <= key_slot(key) < 8192]


def test_another_leader_ends_a_change_that_was_begun():
    """KillController, PartitionController: the leader takes the controller's part."""
    shards = filled()
    home = shards.world
    splitter = shards.begin_spread(home)
    shards.until(lambda: home.reference.state.shards.fenced != 0)
    home.servers[home.leaders[0]].pause()
    shards.until(splitter.is_done)
    assert shards.call("MGET", *KEYS) == KEYS


def test_a_newcomer_that_never_gets_the_decision_by_raft_asks_for_it():
    shards = filled()
    home = shards.world
    splitter = shards.begin_spread(home)
    shards.until(lambda: getattr(home.reference.state.shards.map.fence, "prepared", ()))
    newcomer = home.reference.state.shards.map.fence.prepared[0]
    home.network.cut([(voter, newcomer) for voter in home.configuration.voters])
    shards.until(lambda: splitter.is_done() and home.is_settled())
    assert home.find(newcomer) in home.groups()[1].servers.values()


def test_a_write_of_many_slots_whose_reply_is_lost_in_a_spread_runs_once():
    shards = filled()
    home = shards.world
    shards.hold_replies(True)
    deleting = shards.submit("DEL", *KEYS, seconds=30)
    shards.until(lambda: len(home.reference) == 0)
    splitter = shards.begin_spread(home)
    shards.until(lambda: splitter.is_done() and home.is_settled())
    home.connections.lose_replies(0)
    home.scheduler.after(1_000, shards.hold_replies, False)
    shards.until(lambda: deleting.done)
    assert (deleting.error, deleting.reply) == (None, len(KEYS))


UNRELIABLE = {"loss": 0.1, "duplication": 0.05, "straggling": 0.02, "proxy_cuts": 0.1}


@pytest.mark.parametrize("seed", few(range(5)))
@pytest.mark.parametrize(
    "faults", [{}, {"crashes": 60.0}, UNRELIABLE], ids=["reliable", "restarts", "unreliable"]
)
def test_concurrent_clients_beside_joins(faults, seed):
    """Concurrent1 to 3, Unreliable1 to 3, ManyConcurrentClerk: the history is linearizable."""
    outcome, world = run_seed(
        seed, FaultPlan(shards=True, spreads=2, divides=True, election_ticks=20, **faults)
    )
    assert outcome.kind is Kind.PASSED, describe(outcome)
    assert len(world.children) == 2


@pytest.mark.parametrize("doublings", few([2, 5]))
def test_a_command_takes_as_many_messages_and_entries_as_with_one_shard(doublings):
    shards = SimulatedShards()
    alone = shards.count_work(50)
    for _ in range(doublings):
        shards.double()
    assert shards.count_work(50) == pytest.approx(alone, rel=0.1)
