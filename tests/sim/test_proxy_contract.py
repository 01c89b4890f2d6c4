"""The checks of the proxy's rules tell right from wrong."""

from __future__ import annotations

import pytest

from balsadb.protocol.reply import ErrorReply
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.workloads.proxy.contract import REFUSED, Contract, Transcript

INCR, GET, SET = [b"INCR", b"k"], [b"GET", b"k"], [b"SET", b"k", b"1"]
DOWN = ErrorReply(b"CLUSTERDOWN gave up")


class Scene:
    def __init__(self, **flags):
        self.now = 0.0
        self.contract = Contract(lambda: self.now, **flags)

    def connect(self, *commands):
        transcript = Transcript(self.contract)
        transcript.sent(list(commands))
        return transcript

    def leave(self, *commands, after=1.0):
        transcript = self.connect(*commands)
        self.now += after
        transcript.left(False)
        return transcript


def test_one_new_connection_may_be_refused_for_each_departure():
    scene = Scene()
    scene.leave(INCR, SET)
    resend = scene.connect([b"SELECT", b"1"], INCR, GET, SET, INCR)
    for reply in (b"OK", REFUSED, b"1", REFUSED):
        resend.answered(reply)
    for innocent in resend, scene.connect(INCR):
        with pytest.raises(SafetyViolation, match="no resend"):
            innocent.answered(REFUSED)


@pytest.mark.parametrize(
    ("flags", "write", "waited", "later"),
    [
        ({"resend_guard": False}, INCR, 1.0, 0.0),
        ({}, SET, 1.0, 0.0),
        ({}, INCR, 0.3, 0.0),
        ({}, INCR, 1.0, 121.0),
        ({"is_flawless": True}, INCR, 1.0, 6.0),
    ],
)
def test_no_other_departure_excuses_a_refusal(flags, write, waited, later):
    scene = Scene(**flags)
    scene.leave(write, after=waited)
    scene.now += later
    with pytest.raises(SafetyViolation, match="no resend"):
        scene.connect(write).answered(REFUSED)


def test_an_older_connection_and_a_later_command_are_innocent():
    scene = Scene()
    older = scene.connect()
    scene.leave(INCR)
    older.sent([INCR])
    newer = scene.connect(GET, INCR)
    newer.answered(None)
    for innocent in older, newer:
        with pytest.raises(SafetyViolation, match="no resend"):
            innocent.answered(REFUSED)


def test_a_transaction_that_only_reads_counts_as_a_read():
    scene = Scene()
    reading = [b"MULTI"], GET, [b"EXEC"]
    scene.leave(*reading)
    with pytest.raises(SafetyViolation, match="no resend"):
        scene.connect(*reading).answered(REFUSED)
    scene.leave(SET, INCR)
    resend = scene.connect(SET, *reading, INCR)
    for reply in (REFUSED, b"OK", b"QUEUED", [b"1"], REFUSED):
        resend.answered(reply)


def test_a_command_may_fail_only_in_an_outage_and_with_a_timeout():
    Scene(timeout=1.0).connect(INCR).answered(DOWN)
    with pytest.raises(SafetyViolation, match="healthy cluster"):
        Scene(timeout=1.0, is_flawless=True).connect(INCR).answered(DOWN)
    with pytest.raises(SafetyViolation, match="has not waited"):
        Scene().connect(INCR).answered(DOWN)


def test_only_a_client_that_has_given_up_may_lose_its_replies():
    scene = Scene()
    scene.leave(INCR).disconnected()
    for client in scene.connect(), scene.leave(INCR, after=0.1):
        with pytest.raises(SafetyViolation, match="is disconnected"):
            client.disconnected()


def test_a_reply_to_an_earlier_command_does_not_shorten_the_wait_for_a_later_one():
    scene = Scene()
    client = scene.connect(GET, INCR)
    scene.now = 0.3
    client.answered(None)
    scene.now = 0.5
    client.left(False)
    assert client.has_given_up
    assert scene.contract.departures == []
