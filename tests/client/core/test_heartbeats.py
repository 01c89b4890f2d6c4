"""How the Clerk's core tells a silent server from a busy one, and keeps the order of retried calls."""

import pytest

from balsadb.client.core.call import ClerkOptions
from balsadb.client.core.connection.connection import GRACE_SECONDS
from balsadb.client.core.router import Router
from balsadb.errors import OutcomeUnknown
from balsadb.replica.requests.refusals import BUSY, CUT_OFF, CUT_OFF_OPEN
from client.core.test_core import READ, SERVERS, TAGGED, WRITE, Highest, Play

BEATING, BEAT = b"$11\r\nHEARTBEAT x\r\n", b"-HEARTBEAT x\r\n"
ACCEPTED = TAGGED + BEATING


def open_to(play, host):
    assert play.actions()[-1] == f"connect {host}"
    play.connected()
    assert play.actions() == [f"send {len(play.open) - 1} tag? heartbeats?"]
    play.reply(ACCEPTED)


def started(*commands):
    play = Play(heartbeat_timeout=0.7)
    calls = [play.core.submit(command, play.now + 100, None, True) for command in commands]
    open_to(play, "a")
    play.actions()
    return play, calls


def seconds_until_it_acts(play):
    """Sleep as a frontend does, and leave the resulting actions to the caller."""
    began, moves = play.now, play.core.status.moves
    while play.core.status.moves == moves:
        play.wait(play.core.wake_at() - play.now + 1e-6)
    return round(play.now - began, 3)


def test_a_silent_server_is_left_after_the_heartbeat_timeout():
    play, [call] = started(READ)
    assert seconds_until_it_acts(play) == 0.7
    open_to(play, "b")
    assert play.actions() == ["send 1 read"]
    play.reply(b"$1\r\nv\r\n")
    assert (play.ended(), call.reply) == ([call], b"v")


def test_a_server_that_sends_heartbeats_may_take_any_time():
    play, [call] = started(READ)
    for _ in range(300):
        play.wait(0.2)
        play.reply(BEAT)
    assert play.actions() == play.ended() == []
    play.reply(b"-HEARTBEAT from a script\r\n")
    assert play.ended() == [call]
    assert "from a script" in str(call.error)


def test_a_pause_of_the_client_is_not_taken_for_silence():
    play, _ = started(READ)
    play.wait(20)
    play.reply(BEAT)
    play.wait(2 * GRACE_SECONDS)
    assert play.actions() == []


def test_without_heartbeats_a_server_gets_the_answer_timeout():
    play = Play(heartbeat_timeout=None)
    play.sent(READ, timeout=100)
    assert seconds_until_it_acts(play) == 3


def test_a_call_that_can_not_be_retried_gets_the_answer_timeout():
    play, [call] = started(WRITE)
    assert seconds_until_it_acts(play) == 3
    assert isinstance(call.error, OutcomeUnknown)


def test_the_timeout_doubles_when_all_servers_were_silent():
    play, _ = started(READ)
    waits = []
    for host in "bca":
        waits.append(seconds_until_it_acts(play))
        play.wait(0.1)  # the backoff after a round
        open_to(play, host)
        play.actions()
    assert [*waits, seconds_until_it_acts(play)] == [0.7, 0.7, 0.7, 1.4]


def test_other_connections_of_the_process_avoid_a_server_that_was_silent():
    play, _ = started(READ)
    seconds_until_it_acts(play)
    other = Play()
    other.core, other.now = (
        Router(SERVERS, ClerkOptions(), Highest(), cluster=play.core.cluster),
        play.now,
    )
    other.submit(READ)
    assert other.actions() == ["connect b"]


def test_a_listener_notices_silence_without_a_call():
    play, _ = started(READ)
    play.reply(b"$-1\r\n")
    assert play.core.wake_at() is None
    play.core.listen(True)
    assert seconds_until_it_acts(play) == 0.7
    assert play.actions() == ["close 0", "connect b"]


def test_a_read_behind_a_refused_write_is_repeated_after_it():
    play, calls = started(WRITE, READ)
    play.reply(b"-tag CLUSTERDOWN no leader\r\n")
    assert play.actions() == []
    play.reply(b"$3\r\nold\r\n")
    open_to(play, "b")
    assert play.actions() == ["send 1 write read"]
    play.reply(b"+OK\r\n$1\r\nv\r\n")
    assert (play.ended(), calls[1].reply) == (calls, b"v")


def test_a_server_that_is_cut_off_is_avoided_by_other_connections():
    for refusal, is_avoided in (CUT_OFF, True), (CUT_OFF_OPEN, True), (BUSY, False):
        play, _ = started(READ)
        play.reply(b"-tag %b\r\n" % refusal.text)
        assert (SERVERS[0] in play.core.cluster.silent) == is_avoided


def test_a_connection_that_is_being_set_up_stays_with_a_server_that_has_just_answered():
    for seconds, expected in (0.1, "send 0 read"), (1.0, "connect b"):
        play, _ = started(READ)
        play.reply(b"$-1\r\n")
        play.wait(seconds)
        play.core.cluster.fell_silent(SERVERS[0], play.now)
        play.core.pin(True)
        play.submit(READ)
        assert play.actions()[-1] == expected


def another_core(play):
    """Replace the core with one that shares only its map, as a frontend does after an interruption."""
    play.core = Router(SERVERS, play.core.options, Highest(), secure=True, cluster=play.core.cluster)


def cancel_after(play, seconds):
    """Give a call up while its connection gets no answer, and return where that has gone."""
    another_core(play)
    play.submit(READ)
    (action,) = play.actions()
    play.core.stop_waiting(play.now + seconds)
    play.now += seconds
    return action.removeprefix("connect ")


@pytest.mark.parametrize("pause", [0, 3600])
@pytest.mark.parametrize(("seconds", "calls"), [(0.0625, 12), (0.3, 3), (50, 2)])
def test_the_waits_of_cancelled_calls_add_up_to_a_silence(seconds, calls, pause):
    play = Play(heartbeat_timeout=0.7)
    tried = ""
    for _ in range(3 * calls + 2):
        tried += cancel_after(play, seconds)
        play.now += pause
    assert tried == "a" * calls + "b" * calls + "c" * calls + "ab"


def test_waits_at_the_same_time_count_once():
    play = Play(heartbeat_timeout=0.7)
    for _ in range(10):
        assert cancel_after(play, 0.3) == "a"
        play.now -= 0.3


def test_a_server_that_answers_another_connection_is_not_silent():
    working, _ = started(READ)
    play = Play(heartbeat_timeout=0.7)
    play.core = working.core
    for _ in range(10):
        assert cancel_after(play, 0.3) == "a"
        working.now = play.now
        working.reply(b"$-1\r\n")
        working.submit(READ)
        assert working.actions() == ["send 0 read"]


def test_cancelled_commands_are_no_sign_of_silence():
    play, _ = started(READ)
    for _ in range(10):
        play.now += 0.15
        play.core.stop_waiting(play.now)
    assert cancel_after(play, 0) == "a"
