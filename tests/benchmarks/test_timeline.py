"""A timeline follows one command through the system calls of a client and of the nodes."""

import sys

import pytest

import timeline
from baseline import Baseline
from installed import require
from systems import Ours
from timeline import Call, Kind, draw, follow, observe, recording

CLIENT = 7
PEER = 8
WAKEUP = 9
LOG = 10


def call(us, kind, descriptor=LOG, size=0):
    return Call(1000 * us, kind, descriptor, size)


def follower(synced):
    return [
        call(22, Kind.RECEIVE, PEER, 30),
        call(30, Kind.RECEIVE, PEER, 350),
        call(35, Kind.SYNC),
        call(synced, Kind.SYNCED),
        call(synced + 1, Kind.SEND, WAKEUP, 8),
        call(synced + 5, Kind.SEND, PEER, 30),
    ]


def test_heartbeats_wakeups_and_the_slower_follower_are_not_on_the_way_of_a_write():
    leader = [
        call(5, Kind.RECEIVE, PEER, 30),
        call(10, Kind.RECEIVE, CLIENT, 300),
        call(15, Kind.SEND, PEER, 30),
        call(20, Kind.SEND, PEER, 350),
        call(25, Kind.SYNC),
        call(50, Kind.SYNCED),
        call(66, Kind.RECEIVE, WAKEUP, 8),
        call(70, Kind.RECEIVE, PEER, 30),
        call(75, Kind.SEND, PEER, 30),
        call(90, Kind.SEND, CLIENT, 5),
    ]
    client = call(0, Kind.SEND, CLIENT, 300), call(100, Kind.RECEIVE, CLIENT, 5)
    times = follow(*client, [leader, follower(80), follower(60)], is_write=True)
    assert list(times.values()) == [10, 20, 25, 50, 30, 35, 60, 65, 70, 90, 100]
    with pytest.raises(LookupError):
        follow(*client, [leader, follower(120)], is_write=True)


@pytest.mark.parametrize(
    "is_ours", [pytest.param(False, marks=pytest.mark.slow), pytest.param(True, marks=pytest.mark.long)]
)
@pytest.mark.needs("/proc", "posix_fallocate")
def test_real_processes_show_every_event(tmp_path, is_ours):
    require("gcc")
    prefix = recording(tmp_path)
    command = [*prefix, sys.executable, "-P", "-m", "balsadb.cli.serve"]
    with Ours(tmp_path / "data", 2, command=command) if is_ours else Baseline(tmp_path, prefix) as system:
        write = observe(system, tmp_path, "SET", 0.2)
        read = observe(system, tmp_path, "GET", 0.2)
    assert write[timeline.LEADER_SYNCED] < write[timeline.REPLIES]
    for times, syncs in (write, 2), (read, 0):
        lines = draw({(event, "system"): [time] for event, time in times.items()}).splitlines()
        assert sum("=" in line for line in lines) == syncs
