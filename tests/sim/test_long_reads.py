"""Simulated reads run on read views, and a reply from the wrong state is noticed (rule R6)."""

import random

import pytest

from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.protocol.features import NEWEST
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.faults import FaultPlan
from balsadb.sim.workloads.long_reads import LongReadClient
from balsadb.sim.world import World


def read_during_two_writes(reply: list[bytes]) -> None:
    """Judge a reply to a read that was sent after the write of 1, and was answered after that of 3."""
    world = World(1, FaultPlan(nodes=1))
    client, reference = LongReadClient(world, 1, random.Random(1)), world.reference
    request = Request(ConnectionOrder(client), RequestKind.READ, [[b"MGET", b"a", b"b"]], (), 1, 0)
    for number in range(4):
        client.request = request if number > 1 else None
        client.note_state()
        commands = [[b"MSET", b"a", b"%d" % number, b"b", b"%d" % number]]
        reference.apply_commands(number + 1, 1, 0, encode_batch(1, 1, number + 1, commands, level=NEWEST))
    request.replies = [reply]
    client.answered(request)
    client.judge(request)


@pytest.mark.parametrize("value", [b"1", b"2", b"3"])
def test_a_read_may_see_any_state_of_the_time_it_was_in_flight(value):
    read_during_two_writes([value, value])


@pytest.mark.parametrize("reply", [[b"0", b"0"], [b"1", b"2"]], ids=["stale", "not isolated"])
def test_it_may_see_no_other(reply):
    with pytest.raises(SafetyViolation, match="read views"):
        read_during_two_writes(reply)


@pytest.mark.slow
def test_the_gets_of_the_checked_history_run_on_read_views(monkeypatch):
    world, views = World(1, FaultPlan(nodes=1, long_reads=0.5)), []
    finished = world.finished

    def note(server, request):
        if request.kind is RequestKind.READ and request.progress is not None:
            views.append(request.commands[0][0])
        finished(server, request)

    monkeypatch.setattr(world, "finished", note)
    world.run()
    assert views.count(b"GET") > 20
