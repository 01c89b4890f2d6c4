"""When UNSUBSCRIBE waits for the node to catch up, and what ends that wait."""

from __future__ import annotations

import pytest

from balsadb.protocol.reply import OK, Publication
from balsadb.replica.requests.refusals import LOADING, NO_LEADER, NOT_CONFIRMED
from balsadb.resp.decode import ReplyParser
from balsadb.server.clients.net.client_input import INPUT_SLICE_BYTES
from balsadb.server.clients.net.unsubscribe_barrier import LOOKAHEAD_BYTES
from balsadb.server.clients.services.subscriptions import Kind
from server.client_rig import Rig


class Subscriber:
    """Has subscribed to `a` and `b`."""

    def __init__(self) -> None:
        self.server = Rig()
        self.connection, self.transport = self.server.connect(kernel_bytes=1 << 30)
        self.send(b"SUBSCRIBE a b")
        self.server.answer(None)
        self.transport.sent.clear()

    def send(self, *commands: bytes) -> None:
        assert self.transport.reading
        self.connection.data_received(b"".join(command + b"\r\n" for command in commands))

    def heard(self) -> list[bytes]:
        """Let turns pass without an answer of the replica, and return what the client has got so far."""
        for _ in range(100):
            self.server.registry.flush()
        return [b" ".join(one[:2]) for one in ReplyParser().feed(bytes(self.transport.sent))]


@pytest.fixture
def subscriber():
    return Subscriber()


def test_messages_go_on_until_the_barrier_has_passed(subscriber):
    subscriber.send(b"PING 1", b"UNSUBSCRIBE a", b"PING 2")
    assert subscriber.heard() == [b"pong 1"]
    subscriber.server.registry.subscriptions.publish([Publication(b"a", b"last", False)])
    assert subscriber.heard() == [b"pong 1", b"message a"]
    subscriber.server.answer(OK)
    assert subscriber.heard() == [b"pong 1", b"message a", b"unsubscribe a", b"pong 2"]


def test_a_barrier_serves_the_commands_that_had_arrived_before_it(subscriber):
    subscriber.send(b"UNSUBSCRIBE a", b"PUNSUBSCRIBE c")
    subscriber.send(b"UNSUBSCRIBE b")
    subscriber.server.answer(OK)
    assert subscriber.heard() == [b"unsubscribe a", b"punsubscribe c"]
    subscriber.server.answer(OK)
    assert subscriber.heard()[2:] == [b"unsubscribe b"]


@pytest.mark.parametrize("padding", [0, INPUT_SLICE_BYTES])
@pytest.mark.parametrize("before", [[], [b"PING 1"]])
def test_a_subscription_behind_it_ends_the_wait(subscriber, before, padding):
    subscriber.send(*before, b"UNSUBSCRIBE a")
    subscriber.heard()
    subscriber.send(b"UNSUBSCRIBE b " + b"x" * padding)
    assert subscriber.heard() == [b"pong 1"] * len(before)
    subscriber.send(b"subscribe c", b"UNSUBSCRIBE c")
    heard = subscriber.heard()
    assert (heard[len(before)], heard[-1]) == (b"unsubscribe a", b"subscribe c")


def test_so_does_one_that_waits_in_one_of_our_clients(subscriber):
    subscriber.send(b"UNSUBSCRIBE a")
    subscriber.send(b"CLERK SUBSCRIBING")
    assert subscriber.server.registry.subscriptions.listeners(Kind.CHANNEL, b"a") == 0


def test_the_input_behind_it_is_bounded(subscriber):
    subscriber.send(b"UNSUBSCRIBE a")
    pings = 0
    while subscriber.transport.reading:
        subscriber.send(b"PING " + b"x" * 1000)
        subscriber.heard()
        pings += 1
        assert pings * 1000 < 2 * LOOKAHEAD_BYTES
    subscriber.server.answer(OK)
    assert (len(subscriber.heard()), subscriber.transport.reading) == (1 + pings, True)


@pytest.mark.parametrize(("refusal", "closes"), [(NO_LEADER, False), (NOT_CONFIRMED, False), (LOADING, True)])
def test_a_failed_barrier_confirms_nothing(subscriber, refusal, closes):
    subscriber.send(b"UNSUBSCRIBE a")
    subscriber.server.answer(refusal)
    assert (subscriber.heard(), subscriber.transport.closed) == ([], closes)
    subscriber.server.answer(OK)
    assert subscriber.heard() == ([] if closes else [b"unsubscribe a"])


def test_a_client_that_has_closed_its_sending_side_gets_the_confirmation(subscriber):
    subscriber.send(b"UNSUBSCRIBE a")
    subscriber.connection.eof_received()
    subscriber.server.answer(OK)
    assert (subscriber.heard(), subscriber.transport.closed) == ([b"unsubscribe a"], True)
