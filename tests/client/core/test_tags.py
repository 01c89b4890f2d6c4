"""Only a node's own errors steer the Clerk's core (rule S11), and every call ends."""

import pytest

from balsadb.client.protocol import operations
from balsadb.client.protocol.stream_ends import ask_for_ends, from_ends
from balsadb.errors import CommandError, NotApplied, OutcomeUnknown, SessionExpired
from balsadb.protocol.errors import REPLY_NOT_KEPT, SEQUENCE_REUSED, SESSION_EXPIRED
from balsadb.replica.requests import refusals
from client.core.test_directory import HOME, hello
from client.core.test_heartbeats import BEAT, BEATING
from client.core.test_session import SessionPlay

SCRIPT = operations.execute("EVAL", "script", 0).command
OF_NODES = [SESSION_EXPIRED, REPLY_NOT_KEPT, refusals.UNKNOWN, refusals.CUT_OFF, refusals.LOADING]
OF_USERS = [b"SESSIONEXPIRED log in", b"UNKNOWN customer", b"TRYAGAIN later", b"DONE", b"NOAUTH cart", b"BYE"]


class TaggedPlay(SessionPlay):
    """Answers handshakes and SESSION OPEN by itself."""

    def __init__(self, heartbeat_timeout=0.6, **options):
        super().__init__(heartbeat_timeout=heartbeat_timeout, **options)

    def sends(self):
        sent = super().sends()
        if sent[-1:] == ["HEARTBEAT"]:
            self.reply(self.greeting + BEATING)
        elif sent and sent[-1].startswith("SESSION OPEN"):
            self.reply(b"$2\r\nid\r\n")
        else:
            return sent
        return self.sends()

    def begin(self, command, timeout=10.0):
        call = self.submit(command, timeout + self.core.options.first_wait(command))
        assert len(self.sends()) == 1
        return call

    def beat(self, seconds):
        for _ in range(round(seconds * 5)):
            self.wait(0.2)
            self.reply(BEAT)


def operation(line):
    return operations.execute(*line.split())


def blocking(line):
    return operation(line).wait.command()


@pytest.mark.parametrize("after_a_loss", [False, True])
@pytest.mark.parametrize("text", [*OF_USERS, *[error.text for error in OF_NODES]])
def test_a_commands_error_is_its_reply_whatever_it_says(text, after_a_loss):
    play = TaggedPlay()
    call = play.begin(SCRIPT)
    if after_a_loss:
        play.lost()
        assert play.sends() == ["ONCE id 1 1 EVAL script 0"]
    play.reply(b"-%b\r\n" % text)
    assert (type(call.error), str(call.error)) == (CommandError, text.decode())
    assert (play.sends(), play.core.cluster.silent) == ([], {})


def test_a_tagged_error_is_retried_and_shown_without_its_tag():
    play = TaggedPlay()
    call = play.begin(SCRIPT)
    play.reply(b"-tag %b\r\n" % SESSION_EXPIRED.text)
    assert play.sends() == ["ONCE id 1 1 EVAL script 0"]
    play.reply(b"-tag NOPERM no\r\n")
    assert str(call.error) == "NOPERM no"


@pytest.mark.parametrize(
    ("reply", "error"),
    [
        (b":0", CommandError),
        (b"-tag " + SEQUENCE_REUSED.text, OutcomeUnknown),
        (b"-tag " + SESSION_EXPIRED.text, SessionExpired),
    ],
)
def test_a_refusal_after_a_lost_attempt_is_final_once_its_number_is_used_up(reply, error):
    play = TaggedPlay()
    call = play.begin(SCRIPT)
    play.lost()
    play.sends()
    play.reply(b"-tag ERR unknown command 'EVAL'\r\n")
    assert (call.done, play.sends()) == (False, ["ONCE id 1 1 OBJECT HELP"])
    play.reply(reply + b"\r\n")
    assert type(call.error) is error


def test_a_withdrawn_pop_follows_a_spread_that_happens_while_its_number_is_checked():
    play = TaggedPlay()
    call = play.begin(blocking("BLPOP a 5"))  # in slot 15495
    call.send_by = play.now
    play.wait(0.1)
    play.lost()
    assert play.sends() == ["ONCE id 1 1 OBJECT HELP"]
    hello(play.core.cluster, HOME, [b"upper@10", [0], b"upper:1", 8192, 0])
    assert play.actions() == []
    play.reply(b"-tag %b\r\n" % SEQUENCE_REUSED.text)
    assert play.sends()[-1].startswith("ONCE id 1 1 BLPOP a")
    assert call.holder is not None, "the pop has stayed with the parent shard, which refuses it"
    assert call.holder.cursor.shard is play.core.cluster.find(b"upper@10")
    play.reply(b"*2\r\n$1\r\na\r\n$3\r\njob\r\n")
    assert call.reply == [b"a", b"job"]


def test_heartbeats_postpone_a_call_that_a_node_works_on():
    play = TaggedPlay()
    play.core.extend_deadlines(10.0)
    call = play.begin(SCRIPT)
    play.beat(100)
    play.lost()
    play.wait(5)
    play.sends()
    play.reply(b":1\r\n")
    assert call.reply == 1


@pytest.mark.parametrize("ending", ["refusal", "loss"])
def test_a_call_ends_although_each_attempt_gets_heartbeats(ending):
    play = TaggedPlay()
    play.core.extend_deadlines(10.0)
    call, began = play.begin(SCRIPT), play.now
    while not call.done:
        assert play.now < began + 25
        play.beat(2)
        play.lost() if ending == "loss" else play.reply(b"-tag %b\r\n" % refusals.NO_LEADER.text)
        play.wait(1)
        play.sends()
    assert isinstance(call.error, OutcomeUnknown if ending == "loss" else NotApplied)


def test_a_blocked_command_is_sent_once_and_may_still_move_much_later():
    play = TaggedPlay()
    call = play.begin(blocking("BLPOP jobs 0"))
    play.beat(200)
    assert play.sends() == []
    play.reply(b"-tag %b\r\n" % refusals.CUT_OFF.text)
    play.wait(5)
    assert (play.sends(), call.done) == (["ONCE id 1 1 BLPOP jobs 0"], False)


def test_a_blocked_command_outlives_a_failover_late_in_its_first_seconds():
    play = TaggedPlay()
    call = play.begin(blocking("BLPOP jobs 0"))
    play.beat(9.6)
    play.lost()
    play.wait(1)
    play.sends()
    play.beat(60)
    assert not call.done


def test_a_short_wait_that_a_node_holds_ends_at_its_deadline():
    play = TaggedPlay()
    call = play.begin(blocking("BLPOP jobs 1"), timeout=2)
    play.beat(2.6)
    assert not call.done
    play.beat(0.6)
    assert isinstance(call.error, OutcomeUnknown)


def test_no_call_waits_behind_a_blocked_command_that_was_given_up():
    play = TaggedPlay()
    play.core.extend_deadlines(10.0)
    play.core.abandon(play.begin(blocking("XREAD BLOCK 0 STREAMS s 0")))
    play.begin(operation("GET k").command)
    play.reply(BEAT)
    assert play.sends() == ["GET k"]


def test_a_blocked_command_ends_in_an_outage():
    play = TaggedPlay()
    call = play.begin(blocking("BLPOP jobs 0"))
    play.beat(200)
    play.lost()
    play.wait(21)
    assert isinstance(call.error, OutcomeUnknown)


def test_a_retry_waits_only_for_the_rest_of_the_timeout_and_then_asks_the_session():
    play = TaggedPlay()
    call = play.begin(blocking("BLPOP jobs 30"))
    play.beat(20)
    play.lost()
    assert play.sends() == ["ONCE id 1 1 BLPOP jobs 30"]
    play.beat(9.6)
    assert play.core.actions(play.now) == []
    play.beat(0.6)
    assert play.core.actions(play.now)[0].data == b"\n"
    play.reply(b"*-1\r\n")
    assert play.sends() == ["ONCE id 1 1! BLPOP jobs 30"]
    play.reply(b"*2\r\n$4\r\njobs\r\n$3\r\none\r\n")  # the first attempt has popped it meanwhile
    assert call.reply == [b"jobs", b"one"]


def test_without_heartbeats_a_blocked_command_is_sent_again_since_its_node_may_have_vanished():
    play = TaggedPlay(heartbeat_timeout=None)
    call = play.begin(blocking("BLPOP jobs 0"))
    for _ in range(8):
        play.wait(10.2)
        assert (play.sends(), call.done) == (["ONCE id 1 1 BLPOP jobs 0"], False)


def test_a_server_may_be_silent_for_longer_while_it_takes_a_large_command():
    play = TaggedPlay()
    play.submit(operations.put("k", bytes(32 << 20)).command)
    play.sends()
    for _ in range(40):
        play.wait(0.1)
    assert play.core.status.moves == 0


def test_the_ends_of_streams_are_fixed_before_the_wait():
    wait = operation("XREAD BLOCK 0 STREAMS $ b c d $ 7-0 $ +").wait
    assert ask_for_ends(wait).encoded() == operation("XREAD COUNT 1 STREAMS $ c d + + +").command.encoded()
    fixed = from_ends(wait, [[b"c", [[b"5-1", [b"f", b"v"]]]]])
    assert fixed.encoded() == blocking("XREAD BLOCK 0 STREAMS $ b c d 0-0 7-0 5-1 0-0").encoded()


@pytest.mark.parametrize(
    ("line", "seconds"),
    [
        ("XREADGROUP GROUP BLOCK 5 STREAMS s >", None),
        ("XREADGROUP GROUP STREAMS c BLOCK 5000 STREAMS s >", 5),
        ("XREAD STREAMS BLOCK 5 0 0", None),
        ("BLPOP 5 0x10", 16),
    ],
)
def test_a_name_is_not_taken_for_an_option(line, seconds):
    wait = operation(line).wait
    assert (wait and wait.seconds) == seconds
