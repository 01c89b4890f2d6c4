"""Commands wait a moment for the clients that have just been answered, and no longer when that is in vain."""

from __future__ import annotations

import pytest

from balsadb.replica.batching.clients import PAUSE_MAX, ClientBatching
from balsadb.replica.batching.wait import Wait
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind

OPTIONS = ReplicaOptions(return_ms_max=2, collect_ms_max=10, collect_commands_min=64)


class Clients:
    """Connections that each send one command at a time, and what is known of them."""

    def __init__(self) -> None:
        self.batching = ClientBatching(OPTIONS)
        self.payload = 0
        self.under_way = 0
        """How many payloads have left behind the one that is answered."""

    def answered(
        self, clients: int, waiting: int, now_ms: int, back: int | None = None, took_ms: int = 10
    ) -> None:
        """Answer so many clients; so many of them, or all, are back before the next payload has run."""
        self.payload += 1
        orders = [ConnectionOrder() for _ in range(clients)]
        requests = [Request(order, RequestKind.WRITE, [[b"PING"]], (), 1, 4) for order in orders]
        newest = self.payload + self.under_way
        self.batching.answered(self.payload, newest, requests, clients, waiting, took_ms, now_ms)
        for order in orders if back is None else orders[:back]:
            self.batching.came(order)

    def expected(self, waiting: int, now_ms: int) -> bool:
        """Ask whether so many commands that wait should wait for more."""
        return self.batching.wait(waiting, now_ms) is not Wait.NOT


@pytest.fixture
def clients():
    return Clients()


def test_no_client_is_expected_before_the_first_answer(clients):
    assert not clients.expected(1, 0)


def test_a_lone_client_never_waits(clients):
    for now_ms in range(100):
        clients.answered(1, 0, now_ms)
        assert not clients.expected(1, now_ms)


def test_queued_commands_wait_for_the_clients_that_were_just_answered(clients):
    clients.answered(10, 20, now_ms=5)
    assert clients.expected(20, 5)
    assert clients.batching.wait(26, 6) is Wait.BRIEFLY
    assert not clients.expected(30, 6)


def test_the_last_ones_are_taken_along_if_they_are_right_behind(clients):
    """A client that is left behind waits for two payloads. But one of them may have something else to do."""
    clients.answered(10, 20, now_ms=5)
    for waiting in 27, 28, 29:
        assert clients.batching.wait(waiting, 6) is Wait.LOOK
    assert not clients.expected(29, 6)


def test_clients_that_think_between_two_commands_are_not_waited_for(clients):
    clients.answered(20, 0, now_ms=0, back=14)
    clients.answered(20, 5, now_ms=5, back=15)
    assert not clients.expected(5, 5)
    clients.answered(20, 5, now_ms=10)
    assert clients.expected(5, 10)


def test_clients_are_given_time_until_a_payload_has_run_that_left_after_their_answer(clients):
    clients.under_way = 1
    clients.answered(20, 0, now_ms=0, back=0)
    clients.under_way = 0
    clients.answered(20, 5, now_ms=5, back=0)
    assert clients.expected(5, 5)
    clients.answered(20, 5, now_ms=10)
    assert not clients.expected(5, 10)


def test_a_client_that_sends_two_commands_is_back_once(clients):
    clients.answered(2, 0, now_ms=0, back=0)
    order = ConnectionOrder()
    order.answered = clients.payload
    clients.batching.came(order)
    clients.batching.came(order)
    clients.answered(2, 3, now_ms=5)
    assert not clients.expected(3, 5)


def test_clients_with_several_commands_under_way_are_counted_once(clients):
    orders = [ConnectionOrder() for _ in range(5)] * 4
    for payload in 1, 2:
        requests = [Request(order, RequestKind.WRITE, [[b"PING"]], (), 1, 4) for order in orders]
        clients.batching.answered(payload, payload, requests, len(requests), 5, 10, now_ms=payload)
        assert clients.expected(5, payload)
        for order in orders:
            clients.batching.came(order)


def test_enough_commands_for_a_payload_do_not_wait(clients):
    clients.answered(500, 500, now_ms=5)
    assert clients.expected(63, 5)
    assert not clients.expected(64, 5)


def test_commands_wait_no_longer_than_clients_take_to_come_back(clients):
    clients.answered(10, 5, now_ms=5)
    assert clients.expected(5, 6)
    assert not clients.expected(5, 7)
    assert not clients.expected(5, 7)


def test_each_returning_client_extends_the_wait_for_the_next(clients):
    """On a slow machine all of them take longer than one may take."""
    clients.answered(10, 5, now_ms=5)
    assert clients.expected(5, 6)
    assert clients.expected(7, 7)
    assert clients.expected(7, 8)
    assert not clients.expected(7, 9)


def test_many_clients_that_come_one_by_one_hold_up_the_first_no_longer_than_a_payload_may(clients):
    clients.answered(60, 0, now_ms=0)
    waits = [clients.expected(now_ms, now_ms) for now_ms in range(1, OPTIONS.collect_ms_max + 1)]
    assert waits == [True] * (OPTIONS.collect_ms_max - 1) + [False]


def test_commands_that_come_at_a_rate_do_not_hold_up_the_first_of_them():
    """Each would be a reason to wait for the next: then a write takes 10 ms where 2 would do."""
    clients = Clients()
    clients.answered(60, 0, now_ms=0, took_ms=2)
    waits = [clients.expected(now_ms, now_ms) for now_ms in range(1, 6)]
    assert waits == [True, True, True, False, False]


def waits_of(clients: Clients, payloads: int) -> list[int]:
    """Return which payloads were held up, of clients that come back a little too late."""
    found = []
    for number in range(payloads):
        now_ms = 10 * number
        clients.answered(10, 5, now_ms)
        if clients.expected(5, now_ms):
            found.append(number)
            assert not clients.expected(5, now_ms + 2)
    return found


def test_waits_in_vain_become_rare_and_stay_possible(clients):
    held_up = waits_of(clients, 2_000)
    assert held_up[:4] == [0, 1, 3, 7]
    assert 0 < len([number for number in held_up if number >= 1_000]) <= 1_000 // PAUSE_MAX + 1


def test_one_wait_that_paid_ends_the_pauses(clients):
    waits_of(clients, 2)
    clients.answered(10, 5, 100)
    clients.answered(10, 5, 110)
    assert clients.expected(5, 110)
    assert not clients.expected(15, 111)
    clients.answered(10, 5, 120)
    assert clients.expected(5, 120)
