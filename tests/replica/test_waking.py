"""A change sends only as many blocked commands through the log as it can serve, and leaves none out."""

from __future__ import annotations

from random import Random

import pytest

from balsadb.protocol.reply import ErrorReply, NullArray
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from replica import test_waiters
from replica.rig import Rig
from replica.test_waiters import begin, do, read_stream

pytestmark = pytest.mark.patches
rig = test_waiters.rig


@pytest.fixture
def retried(rig, monkeypatch) -> list[Request]:
    """The blocked commands that have run again. The streams `s` and `t` have the groups `g` and `h`."""
    for key in "st":
        for group in "gh":
            do(rig, f"XGROUP CREATE {key} {group} $ MKSTREAM")
    found, blocked = [], rig.replica.queues.blocked
    answer = blocked.answer

    def noting(request, *rest):
        if blocked.waiters.find(request) is not None:
            found.append(request)
        answer(request, *rest)

    monkeypatch.setattr(blocked, "answer", noting)
    return found


def consume(rig: Rig, count: int, options: str = "COUNT 1", group: str = "g", streams: str = "s >"):
    return [
        begin(rig, f"XREADGROUP GROUP {group} c{number} {options} BLOCK 0 STREAMS {streams}")
        for number in range(count)
    ]


def served(requests: list[Request]) -> list[Request]:
    return [request for request in requests if request.replies is not None]


def hold(rig: Rig) -> None:
    """Keep the disk busy, so that each `step` applies only the entries up to the next write."""
    rig.prompt = False
    begin(rig, "SET busy 1", waits=False)


def step(rig: Rig) -> None:
    if rig.writing is not None:
        rig.persist()
    rig.turn()


def release(rig: Rig) -> None:
    rig.prompt = True
    step(rig)


def submit(rig: Rig, line: str, waits: bool = False) -> Request:
    """Submit a write without a turn, so that it shares an entry with the next ones."""
    request = Request(ConnectionOrder(), RequestKind.WRITE, [line.encode().split()], (), 1, len(line))
    request.waits = waits
    rig.replica.submit(request)
    return request


def together(rig: Rig, *lines: str) -> None:
    for line in lines:
        submit(rig, line)
    rig.turn()


@pytest.mark.parametrize("options", ["", "COUNT 1", "COUNT 0", "noack count 5"])
def test_an_entry_wakes_the_first_consumer_of_each_group_and_every_plain_reader(rig, retried, options):
    ones, others = consume(rig, 10, options), consume(rig, 10, options, "h")
    readers = [read_stream(rig) for _ in range(3)]
    do(rig, "XADD s 1-0 f v")
    do(rig, "XACK s g 1-0")
    assert served(ones + others + readers) == [ones[0], others[0], *readers]
    assert len(retried) == 5


@pytest.mark.parametrize(("options", "woken"), [("COUNT 1", 7), ("COUNT 3", 3), ("", 1)])
@pytest.mark.parametrize("history", [0, 600])
def test_a_burst_wakes_at_once_as_many_consumers_as_it_serves(rig, retried, options, woken, history):
    together(rig, *["XADD s * f v"] * history, "XGROUP SETID s g $")
    consumers = consume(rig, 10, options)
    last = rig.node.last_index
    together(rig, *["XADD s * f v"] * 7)
    assert served(consumers) == retried == consumers[:woken]
    assert rig.node.last_index == last + 2


def test_a_group_that_is_set_back_wakes_a_consumer_for_each_part_of_a_long_stream(rig, retried):
    together(rig, *[f"XADD s {number}-0 f v" for number in range(1, 601)], "XGROUP SETID s g $")
    consumers = consume(rig, 10, "COUNT 100")
    do(rig, "XGROUP SETID s g 99-0")
    assert served(consumers) == retried == consumers[:6]


def test_an_entry_that_is_deleted_at_once_wakes_nobody(rig, retried):
    consume(rig, 3)
    together(rig, "XADD s 1-0 f v", "XDEL s 1-0")
    assert retried == []


@pytest.mark.parametrize("change", ["XGROUP DESTROY s g", "DEL s", "SET s 1", "FLUSHALL"])
def test_all_consumers_learn_at_once_that_their_group_is_gone(rig, retried, change):
    consumers = consume(rig, 10)
    last = rig.node.last_index
    do(rig, change)
    assert all(isinstance(consumer.replies[0], ErrorReply) for consumer in consumers)
    assert (rig.node.last_index, rig.replica.queues.waited_keys) == (last + 2, (0, 0))


def test_a_pop_that_takes_from_another_key_leaves_its_element_to_the_next(rig):
    both, one = begin(rig, "BLPOP a b 0"), begin(rig, "BLPOP b 0")
    together(rig, "RPUSH b x", "RPUSH a y")
    assert (both.replies, one.replies) == ([[b"a", b"y"]], [[b"b", b"x"]])


@pytest.mark.parametrize(
    ("wait", "add"),
    [("BLPOP q 0", "RPUSH q a"), ("XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "XADD s * f v")],
)
def test_a_repetition_in_a_session_leaves_its_element_to_the_next(rig, retried, wait, add):
    id = do(rig, "SESSION OPEN n 60000").decode()
    waits = [begin(rig, f"ONCE {id} 1 1 {wait}") for _ in range(2)] + [begin(rig, wait)]
    do(rig, add)
    do(rig, add)
    assert served(waits) == waits


def test_a_consumer_that_leaves_during_a_retry_that_fails_leaves_its_entry_to_the_next(rig, retried):
    first = begin(rig, "XREADGROUP GROUP g c BLOCK 0 STREAMS s t > >")
    [second] = consume(rig, 1)
    rig.prompt = False
    begin(rig, "XADD s * f v", waits=False)
    begin(rig, "DEL t", waits=False)
    step(rig)
    assert not rig.replica.queues.unblock(first)
    release(rig)
    rig.tick()
    assert first.replies[0].text.startswith(b"NOGROUP")
    assert second.replies is not None


def test_a_database_that_arrives_behind_a_pop_in_the_same_entry_is_not_missed(rig):
    do(rig, "RPUSH q a")
    do(rig, "SWAPDB 0 1")
    pop = submit(rig, "BLPOP q 0", waits=True)
    together(rig, "SWAPDB 0 1")
    assert pop.replies == [[b"q", b"a"]]


@pytest.mark.parametrize(
    ("wait", "add"),
    [
        ("BLPOP q 0", "RPUSH q {}"),
        ("BZPOPMIN q 0", "ZADD q 1 {}"),
        ("XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >", "XADD s * f {}"),
    ],
)
def test_an_element_wakes_no_more_commands_while_its_retry_is_under_way(rig, retried, wait, add):
    waits = [begin(rig, wait) for _ in range(30)]
    hold(rig)
    for number in range(6):
        together(rig, add.format(number))
    release(rig)
    assert served(waits) == retried == waits[:6]


def test_one_consumer_watches_the_pending_entries_for_all_that_claim(rig, retried):
    consumers = consume(rig, 20, "CLAIM 300")
    do(rig, "XADD s 1-0 f v")
    assert retried == consumers[:2]
    rig.tick(32)
    assert served(consumers) == consumers[:2]
    assert set(retried) == set(consumers[:3])


def test_the_shortest_claim_is_served_first_and_a_longer_one_takes_over_when_it_leaves(rig, retried):
    first, slow = consume(rig, 1)[0], consume(rig, 1, "CLAIM 500")[0]
    fast = consume(rig, 1, "CLAIM 100")[0]
    brief = begin(rig, "XREADGROUP GROUP g c CLAIM 200 BLOCK 150 STREAMS s >")
    do(rig, "XADD s 1-0 f v")
    rig.tick(12)
    assert served([first, slow, fast, brief]) == [first, fast]
    rig.tick(45)
    assert (brief.replies, slow.replies) == ([NullArray()], None)
    rig.tick(6)
    assert slow.replies is not None


def _random_wait(rng: Random) -> str:
    if rng.random() < 0.3:
        return f"BLPOP {' '.join(rng.sample('ab', rng.randint(1, 2)))} {rng.choice((0, 0.05))}"
    keys = rng.sample("st", rng.randint(1, 2))
    options = [one for one in ("NOACK", "COUNT 1", "COUNT 2", "CLAIM 0", "CLAIM 40") if rng.random() < 0.3]
    start = f"XREADGROUP GROUP {rng.choice('gh')} c BLOCK {rng.choice((0, 50))}"
    return " ".join([start, *options, "STREAMS", *keys, *">" * len(keys)])


def _random_change(rng: Random) -> str:
    key, group, other = rng.choice("st"), rng.choice("gh"), rng.choice("ab")
    usual = [f"XADD {key} * f v", f"RPUSH {other} x", f"XGROUP CREATE {key} {group} $ MKSTREAM"]
    rare = [
        f"XREADGROUP GROUP {group} d COUNT 1 STREAMS {key} >",
        f"XGROUP SETID {key} {group} 0",
        f"XGROUP DESTROY {key} {group}",
        f"XTRIM {key} MAXLEN 0",
        f"DEL {key}",
        f"LPOP {other}",
        "SWAPDB 0 1",
    ]
    return rng.choice(usual * 4 + rare)


@pytest.mark.parametrize("seed", range(20))
def test_no_command_stays_blocked_that_would_find_something(rig, retried, seed):
    rng, waits = Random(seed), []
    for _ in range(12):
        hold(rig)
        for _ in range(20):
            choice = rng.random()
            if choice < 0.5:
                waits.append(submit(rig, _random_wait(rng), waits=True))
            elif choice < 0.8:
                submit(rig, _random_change(rng))
            elif choice < 0.85 and waits:
                rig.replica.queues.unblock(rng.choice(waits))
            else:
                step(rig)
        release(rig)
        for _ in range(100):  # each claim restarts the idle time of its entries
            count = len(served(waits))
            rig.tick(7)
            if len(served(waits)) == count:
                break
        waits = [wait for wait in waits if wait.replies is None]
        rig.replica.queues.blocked.retry(lambda _: True)
        rig.turn()
        assert served(waits) == []
