"""The resend guard refuses one newly opened connection's first write, and nothing else."""

import pytest

from balsadb.proxy.resends import KEPT_SECONDS, RESEND_SECONDS
from proxy.model_proxy import LAG_SECONDS, ModelProxy

WRITE = "INCRBY n 1"


@pytest.fixture
def proxy():
    return ModelProxy()


def give_up(proxy, *commands, seconds=0.5):
    """Leave commands that have reached a slow node, and will run there."""
    program = proxy.connect()
    program.ask("SET a 1", "SET b 1")
    program.ask("SET a 1")  # opens the session of the shared connection
    proxy.node.is_slow = True
    assert not program.ask(*commands, seconds=seconds)
    program.client.end()
    proxy.node.is_slow = False


def is_refused(program, *commands):
    return b"-UNKNOWN a client has just given up" in program.ask(*commands, seconds=LAG_SECONDS + 0.5)


@pytest.mark.parametrize("commands", [[WRITE], [WRITE] * 3, ["SET a 2", WRITE], ["MULTI", WRITE, "EXEC"]])
@pytest.mark.parametrize("set_up", [[], ["SELECT 0", "CLIENT SETNAME a"]])
def test_a_resend_is_refused_logged_and_counted_once(proxy, commands, set_up):
    give_up(proxy, *commands)
    assert is_refused(proxy.connect(), *set_up, *commands)
    assert proxy.node.data[b"n"] == b"%d" % commands.count(WRITE)
    refused = 1 if "MULTI" in commands else len(commands)
    assert (proxy.clients.refused_resends, proxy.clients.failures) == (refused, 0)
    assert [event for event, _ in proxy.events] == ["resend-refused"] * refused
    assert not is_refused(proxy.connect(), *commands)


def test_a_connection_that_was_open_before_is_not_refused(proxy):
    other = proxy.connect()
    give_up(proxy, WRITE)
    assert not is_refused(other, WRITE)
    assert is_refused(proxy.connect(), WRITE)


def test_a_connection_that_opens_just_before_a_client_gives_up_is_not_refused(proxy):
    give_up(proxy, "INCRBY m 1")  # so that new connections are compared at all
    first = proxy.connect()
    first.ask("SET a 1", "SET b 1")
    proxy.node.is_slow = True
    assert not first.ask(WRITE, seconds=0.5)
    other = proxy.connect()  # uvloop's clock counts milliseconds, and so may not advance either
    first.client.end()
    proxy.node.is_slow = False
    assert not is_refused(other, WRITE)
    assert is_refused(proxy.connect(), WRITE)


@pytest.mark.parametrize("first", ["GET n", "INCRBY m 1", "SELECT 1"])
def test_a_connection_that_begins_otherwise_is_not_refused(proxy, first):
    give_up(proxy, WRITE)
    assert not is_refused(proxy.connect(), first, WRITE)


@pytest.mark.parametrize("commands", [["SET a 2"], ["DEL a", "SADD s 1"], ["MULTI", "HSET h a 1", "EXEC"]])
def test_an_idempotent_write_is_not_refused(proxy, commands):
    give_up(proxy, *commands)
    assert not is_refused(proxy.connect(), *commands)


def test_a_client_that_does_not_wait_for_its_reply_has_not_given_up(proxy):
    give_up(proxy, WRITE, seconds=0.1)
    assert not is_refused(proxy.connect(), WRITE)


def test_the_flag_turns_the_guard_off():
    proxy = ModelProxy(resend_guard=False)
    give_up(proxy, WRITE)
    assert not is_refused(proxy.connect(), WRITE)


def test_a_write_that_was_never_sent_makes_way_for_its_resend(proxy):
    proxy.node.is_down = True
    first = proxy.connect()
    first.ask(WRITE)
    first.client.end()
    second = proxy.connect()
    assert not second.ask(WRITE)
    proxy.node.is_down = False
    assert second.read(5) == b":1\r\n"
    assert proxy.node.data[b"n"] == b"1"


@pytest.mark.parametrize(
    ("outage", "pause", "expected"),
    [(0, RESEND_SECONDS - 1, True), (0, RESEND_SECONDS + 1, False), (45, 1, True), (KEPT_SECONDS, 1, False)],
)
def test_a_resend_is_expected_for_a_few_seconds_apart_from_an_outage(proxy, outage, pause, expected):
    give_up(proxy, WRITE)
    proxy.run(LAG_SECONDS * bool(outage))
    proxy.node.is_down = True
    proxy.connect().ask("GET a", seconds=outage)
    proxy.node.is_down = False
    proxy.connect().ask("GET a", seconds=pause)
    assert is_refused(proxy.connect(), WRITE) == expected
