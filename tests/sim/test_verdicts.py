"""Commands that raise and states that differ, on whole simulated servers (rules S9, S10)."""

from __future__ import annotations

import pytest

from balsadb.kv.apply.expiring_keys import ExpiringKeys
from balsadb.protocol.reply import ErrorReply
from balsadb.raft.messages import Append
from balsadb.replica.applying.phase import Phase
from balsadb.replica.recovery.appliers import VERDICTS_MAX
from balsadb.replica.requests.refusals import DISPUTED, DIVERGED
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.sim.bugs import DRIFTS, RAISES, Bugs, PlantedError
from sim.lab.cluster import LabCluster
from tiers import few


class Lab(LabCluster):
    """A cluster that has served for a moment. Values say where their APPEND goes wrong (`sim.bugs`)."""

    def __enter__(self) -> Lab:
        super().__enter__()
        self.one(len(self.servers))
        self.run(100)
        return self

    def replica(self, node: int):
        return self.servers[node].replica

    def send(self, node: int, *values: str, key: bytes = RAISES) -> Request:
        commands = [[b"APPEND", key, value.encode()] for value in values]
        request = Request(ConnectionOrder(None), RequestKind.WRITE, commands, [], len(commands), 1)
        self.replica(node).submit(request, self.now_ms)
        self.servers[node].wake()
        return request

    def answers(self, request: Request, milliseconds: int = 3_000) -> list:
        assert self.wait(lambda: request.replies is not None, milliseconds)
        return [reply.text.decode() if isinstance(reply, ErrorReply) else reply for reply in request.replies]

    def value(self, node: int, key: bytes = RAISES) -> bytes | None:
        return self.replica(node).machine.read([b"GET", key])

    def all_have(self, value: bytes, key: bytes = RAISES) -> bool:
        up = [node for node in self.servers if self.is_up(node)]
        return self.wait(lambda: all(self.value(node, key) == value for node in up), 5_000)

    def followers(self) -> list[int]:
        return [node for node in self.servers if node != self.leader()]


def undone(answer) -> bool:
    return isinstance(answer, str) and answer.startswith(
        "ERR internal error: the command failed and was undone"
    )


@pytest.mark.parametrize("servers", [1, 3])
def test_a_command_that_raises_everywhere_is_undone_and_its_neighbours_are_not(servers):
    with Lab(servers) as lab:
        assert lab.answers(lab.send(1, "a:0,")) == [4]
        before, error, behind = lab.answers(lab.send(servers, "b:0,", "c:,", "d:0,"), 300)
        assert (before, undone(error), behind) == (8, True, 12)
        assert lab.all_have(b"a:0,b:0,d:0,")
        assert lab.installs == 0


def test_the_only_voter_is_repaired_by_a_learner_that_has_applied_the_entry():
    with Lab(1) as lab:
        lab.build(2, lab.replica(1).configuration).start()
        lab.build(3, lab.replica(1).configuration)  # neither is promoted while this one is down
        lab.ask(lab.servers[1], b"RAFT ADD 2 peer:2 client:2 3 peer:3 client:3".split())
        lab.run(1_000)
        assert lab.replica(1).configuration.learners == (2, 3)
        lab.send(1, "a:1,")
        assert lab.all_have(b"a:1,")
        assert lab.wait(lambda: lab.leads(1), 2_000)
        assert lab.answers(lab.send(1, "b:0,")) == [8]
        assert lab.servers[1].installs == 1


def test_the_verdict_holds_for_a_start_at_which_the_command_would_work():
    with Lab(3) as lab:
        assert undone(lab.answers(lab.send(1, "a:,", "b:0,"))[0])
        lab.run(100)
        for server in lab.servers.values():
            server.bugs.fixed = True
        lab.restart(1, 2, 3)
        lab.one(3)
        assert lab.all_have(b"b:0,")


def test_many_commands_that_raise_cost_a_bounded_number_of_rollbacks():
    with Lab(3) as lab:
        answers = lab.answers(lab.send(1, *[f"{n}:," for n in range(100)]))
        assert [undone(answer) for answer in answers] == [True] * VERDICTS_MAX + [False] * (
            100 - VERDICTS_MAX
        )
        assert "was skipped; nothing was done" in answers[-1]
        assert lab.replica(1).node.core.log.rewinds == VERDICTS_MAX + 1


@pytest.mark.parametrize("how", ["killed", "frozen"])
def test_a_node_that_was_away_before_holds_up_no_verdict_and_goes_by_it(how):
    with Lab(3, one_by_one=True) as lab:  # so it gets the command long before the verdict
        away, here = lab.followers()
        lab.servers[away].bugs.fixed = True
        if how == "killed":
            lab.crash(away)
            lab.run(20)
        else:
            lab.servers[away].pause()
            lab.run(1_500)
        request = lab.send(here, "a:,", "b:0,")
        lab.start_many(lab.leader(), 10)
        assert undone(lab.answers(request, 300)[0])
        if how == "killed":
            lab.restart(away)
        lab.servers[away].resume()
        assert lab.all_have(b"b:0,")
        assert lab.installs == 0


def test_a_node_that_gets_no_entries_stands_back():
    with Lab(3) as lab:
        behind, here = lab.followers()
        lab.network.drops = lambda message: isinstance(message, Append) and message.target == behind
        assert undone(lab.answers(lab.send(here, "a:,"), 2_000)[0])
        lab.network.drops = None


def test_so_does_one_that_has_started_and_not_yet_got_its_admission():
    with Lab(3) as lab:
        behind, here = lab.followers()
        lab.network.drops = lambda message: isinstance(message, Append) and message.target == behind
        lab.restart(behind)
        lab.run(300)
        assert behind in [one.node for one in lab.replica(here).gate.latest.admitted]
        assert undone(lab.answers(lab.send(here, "a:,"), 2_000)[0])
        lab.network.drops = None


def test_a_slow_node_that_the_majority_needs_does_not_stand_back():
    with Lab(3) as lab:
        dead, slow = lab.followers()
        lab.crash(dead)
        lab.run(100)
        request = lab.send(lab.leader(), "a:,")
        lab.replica(slow)._status.enter(Phase.INSTALLING)  # stands for whatever keeps it from applying
        lab.run(1_500)
        lab.replica(slow)._status.enter(Phase.IDLE)
        lab.servers[slow].wake()
        assert undone(lab.answers(request, 300)[0])


@pytest.mark.patches
def test_expiry_that_keeps_raising_is_paused_and_the_cluster_serves(monkeypatch):
    with Lab(3) as lab, monkeypatch.context() as patch:

        def look(keys, *_):
            if keys._space is not lab.reference._space:
                raise PlantedError

        patch.setattr(ExpiringKeys, "_look", look)
        request = Request(ConnectionOrder(None), RequestKind.WRITE, [b"SET k v PX 50".split()], [], 1, 1)
        lab.replica(1).submit(request)
        lab.servers[1].wake()
        lab.run(2_000)
        assert lab.answers(lab.send(2, "a:0,"), 100) == [4]
        assert lab.value(2, b"k") is None
        assert lab.replica(1).node.core.log.rewinds == 1
        assert lab.last_index(1) < 20


@pytest.mark.patches
def test_verdicts_that_do_not_help_come_to_an_end(monkeypatch):
    def raises(bugs, commands):
        if commands[0][1] == RAISES:
            raise PlantedError

    lab = Lab(3).__enter__()
    monkeypatch.setattr(Bugs, "drifts", raises)
    lab.send(1, "a:0,")
    lab.run(4_000)
    assert lab.replica(1).node.core.log.rewinds == VERDICTS_MAX + 3
    assert lab.answers(lab.send(1, "b:0,"))[0].startswith("CLUSTERDOWN log entry")


@pytest.mark.parametrize("failing", ["follower", "leader", "both followers", "leader and follower"])
def test_a_command_that_one_node_has_applied_stands_and_the_others_take_snapshots(failing):
    with Lab(3) as lab:
        leader, (one, other) = lab.leader(), lab.followers()
        bad = {
            "follower": [one],
            "leader": [leader],
            "both followers": [one, other],
            "leader and follower": [leader, one],
        }[failing]
        good = next(node for node in lab.servers if node not in bad)
        value = f"a:{'.'.join(map(str, bad))},"
        assert lab.answers(lab.send(good, value)) == [len(value)]
        assert lab.wait(lambda: lab.installs == len(bad), 2_000)
        assert lab.all_have(value.encode())
        lab.one(3)


def test_what_a_silent_node_may_have_acknowledged_is_not_skipped():
    with Lab(3) as lab:
        good = lab.leader()
        bad = lab.followers()
        value = f"a:{bad[0]}.{bad[1]},"
        assert lab.answers(lab.send(good, value)) == [len(value)]
        lab.crash(good)
        lab.run(8_000)
        (answer,) = lab.answers(lab.send(bad[0], "b:0,"))
        assert answer.startswith("CLUSTERDOWN log entry")
        lab.restart(good)
        assert lab.all_have(value.encode())


def stuck(lab: Lab) -> int:
    """Let every node fail at an entry that processes which are gone have applied; return its index."""
    for server in lab.servers.values():
        server.bugs.fixed = True
    assert lab.answers(lab.send(1, "a:,")) == [3]
    lab.one(3)
    for server in lab.servers.values():
        server.bugs.fixed = False
    lab.restart(1, 2, 3)
    lab.run(6_000)
    (index,) = {lab.replica(node).gate.fault.index for node in lab.servers}
    return index


def test_what_was_acknowledged_before_a_restart_is_not_skipped_when_its_replay_raises():
    with Lab(3) as lab:
        stuck(lab)
        lab.servers[2].bugs.fixed = True
        lab.restart(2)
        assert lab.all_have(b"a:,")


@pytest.mark.slow
def test_an_operator_skips_an_entry_by_a_majority():
    lab = Lab(3).__enter__()
    index = stuck(lab)
    # What was acknowledged is taken back, so the checkers must forget it.
    lab.reference.verdicts.completed = lambda *_: None
    lab._compare_digest = lambda _: None
    for node, goes_on in ((1, False), (2, True)):
        lab.servers[node].flags = {"skip_entry": index}
        lab.restart(node)
        lab.run(4_000)
        assert (lab.answers(lab.send(3, "b:0,")) == [4]) is goes_on
    assert lab.all_have(b"b:0,")


def test_an_operator_can_not_skip_what_a_living_node_has_applied():
    with Lab(3) as lab:
        assert lab.answers(lab.send(1, "a:0,")) == [4]
        index = lab.replica(1).machine.applied_index
        lab.run(100)
        lab.servers[2].flags = lab.servers[3].flags = {"skip_entry": index}
        lab.restart(2, 3)
        assert lab.wait(lambda: lab.installs == 2, 5_000)
        assert lab.all_have(b"a:0,")


STEPS = [*range(40, 85), *range(40)]
"""Events from the command to its answer; first one in the middle, for CI."""
CRASHES = [(nodes, steps) for steps in STEPS for nodes in ((1,), (2,), (3,), (1, 2, 3))]


@pytest.mark.slow
@pytest.mark.parametrize("where", ["", "1.2", "?"])
@pytest.mark.parametrize(("nodes", "steps"), few(CRASHES, 4))
def test_crashes_between_all_steps_of_a_verdict(where, nodes, steps):
    """The nodes come back without the bug, and would apply what they have said they failed at."""
    with Lab(3, seed=steps) as lab:
        request = lab.send(3, "a:0,", f"b:{where},")
        began = len(lab._events)
        lab.wait(lambda: len(lab._events) >= began + steps, 1_000)
        for node in nodes:
            lab.servers[node].bugs.fixed = True
        lab.restart(*nodes)
        lab.repairs.operate()
        lab.run(500)
    told = (request.replies or [None])[-1]
    kept = b"b:" in (lab.value(1) or b"")
    assert kept or not isinstance(told, int)
    assert not (kept and isinstance(told, ErrorReply) and undone(told.text.decode()))


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_node_that_has_diverged_stops_answering_keeps_its_state_and_takes_a_snapshot(role):
    with Lab(3) as lab:
        bad = lab.leader() if role == "leader" else lab.followers()[0]
        good = lab.neighbour(bad, 1)
        value = f"a:{bad},"
        lab.answers(lab.send(good, value, key=DRIFTS))
        index = lab.replica(good).machine.applied_index
        lab.start_many(good, 5)
        assert lab.wait(lambda: lab.replica(bad).gate.diverged, 1_000)
        assert lab.replica(bad).gate.diverged == index
        assert lab.answers(lab.send(bad, "b:0,")) == [DIVERGED.text.decode()]
        assert lab.wait(lambda: lab.installs and not lab.replica(bad).gate.diverged, 10_000)
        assert lab.all_have(value.encode(), DRIFTS)
        assert lab.servers[bad].state.aside.get(b"drifted")[0] == b"another value"
        assert lab.installs == 1
        assert lab.answers(lab.send(bad, "b:0,")) == [4]


def test_without_an_agreeing_majority_nothing_is_replaced():
    with Lab(3) as lab:
        away, bad = lab.followers()
        good = lab.leader()
        lab.crash(away)
        lab.answers(lab.send(good, f"a:{bad},", key=DRIFTS))
        lab.run(5_000)
        assert lab.installs == 0
        assert lab.replica(good).repair.dispute.others == (bad,)
        assert lab.replica(bad).repair.dispute.others == (good,)
        for node in good, bad:
            assert lab.answers(lab.send(node, "b:0,")) == [DISPUTED.text.decode()]
        lab.restart(away)
        assert lab.all_have(b"a:%d," % bad, DRIFTS)
        lab.run(1_000)
        assert [lab.replica(node).repair.dispute for node in lab.servers] == [None] * 3
        assert lab.answers(lab.send(good, "b:0,")) == [4]


def test_a_copy_of_a_disputed_state_breaks_no_tie():
    with Lab(3, snapshots=True) as lab:
        bad, (away, good) = lab.leader(), lab.followers()
        lab.crash(away)
        lab.answers(lab.send(good, f"a:{bad},", key=DRIFTS))
        lab.start_many(bad, 100, 200)
        lab.run(1_000)
        lab.restart(away)
        lab.run(4_000)
        assert (lab.installs, lab.value(good, DRIFTS)) == (0, b"a:%d," % bad)
        lab.servers[bad].flags = {"trust_node": good}
        lab.restart(bad)
        lab.run(5_000)
        assert lab.all_have(b"a:%d," % bad, DRIFTS)


@pytest.mark.slow
def test_a_trusted_leader_repairs_a_node_that_is_ahead_and_restarts_unnoticed():
    with Lab(5, snapshots=True) as lab:
        bad = lab.leader()
        good, late, lost, lost_later = lab.followers()
        lab.crash(late)
        lab.crash(lost)
        lab.answers(lab.send(good, f"a:{bad},", key=DRIFTS))
        lab.start_many(bad, 100, 200)
        lab.run(3_000)
        commit = lab.replica(good).node.commit_index
        lab.network.drops = lambda message: message.target == good and getattr(message, "commit", 0) > commit
        lab.answers(lab.send(bad, "b:0,"))
        lab.crash(lost_later)
        lab.restart(late)  # which needs a snapshot before it can acknowledge entries
        lab.replica(bad).node.transfer_leadership(good)
        lab.servers[bad].wake()
        assert lab.wait(lambda: lab.leads(good), 1_000)
        assert lab.replica(good).node.commit_index == commit
        lab.network.drops = None
        lab.run(4_000)
        lab.replica(bad).take_snapshot()
        lab.servers[bad].wake()
        lab.run(500)
        lab.servers[good].lost = lambda peer: None
        lab.servers[bad].flags = {"trust_node": good}
        lab.restart(bad)
        lab.run(5_000)
        assert lab.all_have(b"a:%d," % bad, DRIFTS)
        assert lab.answers(lab.send(late, "c:0,")) == [8]


def test_a_node_that_has_stopped_behind_another_one_sees_that_they_differ():
    with Lab(2) as lab:
        lab.answers(lab.send(1, "a:2,", key=DRIFTS))
        lab.answers(lab.send(1, "b:2,"))
        lab.answers(lab.send(1, "c:0,"))
        lab.run(500)
        lab.servers[2].flags = {"trust_node": 1}
        lab.restart(2)
        assert lab.wait(lambda: lab.installs == 1, 8_000)
        assert lab.all_have(b"b:2,c:0,")


def test_an_operator_says_whose_state_counts():
    with Lab(2) as lab:
        lab.answers(lab.send(1, "a:2,", key=DRIFTS))
        lab.run(100)
        lab.servers[2].flags = {"trust_node": 1}
        lab.restart(2)
        assert lab.wait(lambda: lab.installs == 1, 6_000)
        assert lab.all_have(b"a:2,", DRIFTS)
