"""A connection's states, and the events that it makes of a node's real errors."""

import pytest

from balsadb.client.core.call import Call, ClerkOptions
from balsadb.client.core.connection.connection import Connection
from balsadb.client.core.connection.events import Cause, Goodbye, Heartbeat, LoggedOut, Rejected
from balsadb.client.core.connection.states import TRANSITIONS, State
from balsadb.client.core.context import Context
from balsadb.client.failover.pushes import as_push
from balsadb.client.protocol.error_classes import ErrorClass
from balsadb.client.protocol.handshake import ASK_FOR_HEARTBEATS, ASK_FOR_TAG, Handshake
from balsadb.errors import CommandError, InvariantError, OutcomeUnknown
from balsadb.protocol.errors import CROSS_SLOT
from balsadb.replica.requests.refusals import CUT_OFF, CUT_OFF_OPEN, HOME_REPLACED, NO_LEADER, removed_refusal
from client.core.test_core import READ, SERVERS, TAGGED, WRITE, Highest, Play

ASKS = [ASK_FOR_TAG, ASK_FOR_HEARTBEATS]
HELLO = b"*3\r\n$3\r\ntag\r\n*0\r\n:0\r\n$4\r\nbeat\r\n"
REDIRECT = b"ELSEWHERE database 1 is in shard cache@10 at b:1,[fd00::2]:2; connect there"
CAUSES = {
    NO_LEADER.text: Cause.OTHER,
    CUT_OFF.text: Cause.CUT_OFF,
    CUT_OFF_OPEN.text: Cause.CUT_OFF,
    removed_refusal(1).text: Cause.REMOVED,
    CROSS_SLOT.text: Cause.CROSS_SLOT,
    b"MOVED 5 b:1": Cause.SLOT_MOVED,
    REDIRECT: Cause.DATABASE_MOVED,
}


def connect(handshake):
    context = Context(ClerkOptions(), Highest(), secure=True, single=False, raw=False, breaker=False)
    connection = Connection(context, SERVERS[0], 0)
    connection.begin_handshake(handshake, ASKS, None)
    return connection


def events(connection, data):
    return [connection.read(reply, None) for reply in connection.parse(data)]


def event_for(error):
    connection = connect(Handshake([], []))
    events(connection, HELLO)
    connection.enter(State.OPEN)
    connection.send([Call(WRITE, WRITE.kind, 10.0)], False, False)
    (event,) = events(connection, b"-%b\r\n" % error)
    return event


def test_every_state_can_be_reached_and_closed():
    assert {state for following in TRANSITIONS.values() for state in following} == set(State) - {
        State.CONNECTING
    }
    assert [state for state in State if State.CLOSED not in TRANSITIONS[state]] == [State.CLOSED]


def test_a_closed_connection_stays_closed():
    connection = connect(Handshake([], []))
    connection.close(is_gone=True)
    with pytest.raises(InvariantError, match="closed"):
        connection.enter(State.OPEN)


@pytest.mark.parametrize("heartbeat_timeout", [0.6, None])
@pytest.mark.parametrize("reply", [b"-ERR unknown command 'CLERK'\r\n", b"+OK\r\n"])
def test_a_server_that_does_not_know_clerk_hello_gets_no_call(reply, heartbeat_timeout):
    play = Play(SERVERS[:1], heartbeat_timeout=heartbeat_timeout)
    play.greeting = None
    call = play.sent(READ)
    play.reply(reply)
    assert play.actions() == ["close 0"]
    assert type(call.error) is CommandError
    assert "needs a BalsaDB node" in str(call.error)
    assert "a:1" in str(call.error)


def test_a_redis_at_one_address_is_passed_over():
    play = Play()
    play.greeting = b"-ERR unknown command 'CLERK'\r\n"
    play.submit(READ)
    play.actions()
    play.connected()
    assert play.actions() == ["close 0", "connect b"]
    play.greeting = TAGGED
    play.connected()
    assert play.actions() == ["send 1 read"]


def test_the_reply_to_a_login_is_no_line_of_monitor():
    assert as_push(b"+OK\r\n", b"", only_listens=False, monitors=True) == b""
    assert as_push(b"+tag 1.5 GET\r\n", b"tag ", only_listens=False, monitors=True) == b"+1.5 GET\r\n"


def test_a_temporary_error_ends_a_handshake_without_failing_the_calls():
    (event,) = events(connect(Handshake([], [])), b"-%b\r\n" % HOME_REPLACED.text)
    assert isinstance(event, Rejected)
    assert event.error is None


@pytest.mark.parametrize("text", CAUSES)
def test_only_a_tagged_error_has_a_cause(text):
    assert event_for(b"tag " + text).cause is CAUSES[text]
    imitated = event_for(text)
    assert (imitated.cause, imitated.error_class, imitated.redirect) == (
        Cause.OTHER,
        ErrorClass.ANSWERED,
        None,
    )


@pytest.mark.parametrize("prefix", [b"tag ", b"tag BYE "])
def test_a_redirect_names_the_shard_and_its_servers(prefix):
    assert event_for(prefix + REDIRECT).redirect[:3] == (b"cache@10", [1], [("b", 1), ("fd00::2", 2)])


@pytest.mark.parametrize(
    ("text", "kind"), [(b"beat", Heartbeat), (b"tag BYE killed", Goodbye), (b"tag NOAUTH log in", LoggedOut)]
)
def test_errors_that_are_about_the_connection(text, kind):
    assert isinstance(event_for(text), kind)


def test_a_call_behind_a_failed_change_of_user_ends():
    play = Play(heartbeat_timeout=0.6, sessions=False)
    play.sent(READ)
    play.reply(HELLO)
    play.actions()
    play.reply(b"+OK\r\n")
    play.core.set_handshake(Handshake([b"login"], []))
    call = play.submit(WRITE)
    assert play.actions() == ["send 0 tag? heartbeats?", "send 0 write"]
    play.reply(b"-tag %b\r\n" % HOME_REPLACED.text)
    assert isinstance(call.error, OutcomeUnknown)
