"""Data commands, short pipelines and transactions go straight to the socket, and a program can't tell."""

from __future__ import annotations

import asyncio
import inspect
import os
import random
import time
from contextlib import asynccontextmanager
from functools import partial

import pytest
import redis

import balsadb.redis.asyncio
from balsadb.client import ClerkOptions
from balsadb.redis import Redis, failover, parsers, sockets
from balsadb.redis.errors import OutcomeUnknown
from balsadb.testing import LocalCluster
from kit.waiting import wait_until
from redis_py.direct import CALLS, count_direct_commands, in_pipeline

pytestmark = pytest.mark.slow

BOTH = pytest.mark.parametrize("kind", [Redis, balsadb.redis.asyncio.Redis], ids=["blocking", "asyncio"])
PLAIN = [
    ("SET", "a", "$1\r\nä\r\n"),
    ("GET", "a"),
    ("GET", "none"),
    ("SET", "empty", ""),
    ("MGET", "a", "none", "empty"),
    ("INCRBY", "n", -7),
    ("ZADD", "z", 1.5, "m"),
    ("ZSCORE", "z", "m"),
    ("SETRANGE", "large", 200_000, "!"),
    ("GET", "large"),
    ("HSET", "h", "f", "ä", "g", ""),
    ("HGETALL", "h"),
    ("RPUSH", "l", *range(300)),
    ("LRANGE", "l", 0, -1),
    ("ZRANGE", "z", 0, -1, "WITHSCORES"),
    ("EVAL", "redis.setresp(3) return {false, redis.call('INCR', KEYS[1]), {ok='ä'}}", 1, "n"),
]
if redis.VERSION >= (6,):  # with hiredis, redis-py 5.0 waits forever at this reply
    PLAIN.append(("EVAL", "redis.setresp(3) return false", 0))
UNUSUAL = [("INCR", "a"), ("GET", "z"), ("GET",), ("EVALSHA", "0" * 40, 0), ("NOSUCH", "a")]


@pytest.fixture(scope="module")
def node():
    with LocalCluster(nodes=1) as cluster:
        cluster.wait_ready()
        yield cluster


@pytest.fixture
def direct(monkeypatch):
    """The counts, which don't depend on the machine's speed."""
    monkeypatch.setattr(sockets, "ClerkOptions", partial(ClerkOptions, discover=False, prefer_leader=False))
    monkeypatch.setattr("balsadb.redis.connection.DIRECT_SECONDS", 5)
    monkeypatch.setattr("balsadb.redis.asyncio.DIRECT_SECONDS", 5)
    monkeypatch.setattr(failover, "DIRECT_SECONDS", 5)
    return count_direct_commands(monkeypatch)


@pytest.fixture
def r(node, direct):
    with Redis(host=node.servers[0]) as client:
        client.flushall()
        client.set("n", 0)
        yield client


async def ask(client, *words):
    try:
        reply = client.execute_command(*words)
        return await reply if inspect.isawaitable(reply) else reply
    except redis.ResponseError as error:
        return type(error), str(error)


@asynccontextmanager
async def connected(kind, node, **settings):
    """Return a client that has a session, of an empty database."""
    host, port = node.servers[0].split(":")
    client = kind(host=host, port=int(port), **settings)
    await ask(client, "FLUSHALL")
    try:
        yield client
    finally:
        if inspect.isawaitable(closing := client.connection_pool.disconnect()):
            await closing


@BOTH
@pytest.mark.parametrize("protocol", [2, 3] if redis.VERSION >= (5,) else [None])
@pytest.mark.parametrize("decodes", [False, True])
def test_replies_are_those_of_redis_py(node, direct, kind, protocol, decodes):
    settings = {"decode_responses": decodes} | ({"protocol": protocol} if protocol else {})

    async def replies(kind):
        async with connected(kind, node, **settings) as client:
            direct.sent = direct.answered = 0
            return [await ask(client, *words) for words in PLAIN + UNUSUAL + PLAIN]

    assert asyncio.run(replies(redis.Redis)) == asyncio.run(replies(kind))
    assert direct.sent == len(PLAIN + UNUSUAL + PLAIN)
    assert len(PLAIN) < direct.answered <= 2 * len(PLAIN)  # a heartbeat may precede a reply


def comparable(reply):
    if isinstance(reply, Exception):
        return type(reply), str(reply)
    return [comparable(one) for one in reply] if isinstance(reply, list) else reply


@BOTH
@pytest.mark.parametrize("has_hiredis", [False, True])
@pytest.mark.parametrize("protocol", [2, 3] if redis.VERSION >= (5,) else [None])
def test_so_are_those_to_random_pipelines_and_transactions(
    node, direct, kind, protocol, has_hiredis, monkeypatch
):
    """DUMP's reply is never decoded, and that of the last GET can't be."""
    monkeypatch.setattr(parsers, "HIREDIS_AVAILABLE", has_hiredis and parsers.HIREDIS_AVAILABLE)
    settings = {"decode_responses": True} | ({"protocol": protocol} if protocol else {})

    async def call(client, rng):
        pipe = client.pipeline(transaction=rng.random() < 0.4)
        for words in rng.choices(
            [*PLAIN * 3, *UNUSUAL, ("DUMP", "a"), ("GET", "binary")], k=rng.randint(1, 4)
        ):
            pipe.dump("a") if words[0] == "DUMP" else pipe.execute_command(*words)
        try:
            replies = pipe.execute(raise_on_error=False)
            return comparable(await replies if inspect.isawaitable(replies) else replies)
        except (redis.ResponseError, UnicodeDecodeError) as error:
            await ask(client, "SET", "binary", b"\xff")  # this opens any new connection
            return type(error)

    async def replies(kind):
        async with connected(kind, node, **settings) as client:
            await ask(client, "SET", "binary", b"\xff")
            direct.sent = direct.answered = 0
            rng = random.Random(1)
            return [await call(client, rng) for _ in range(300)]

    assert asyncio.run(replies(redis.Redis)) == asyncio.run(replies(kind))
    assert direct.sent > direct.answered > 100


def test_a_write_does_not_overtake_the_retry_of_a_read_before_it(r, direct):
    direct.sent = 0
    assert in_pipeline(r, ("KEYS", "a"), ("SET", "a", "A")) == [[], True]
    assert not direct.sent


def test_a_reply_that_is_not_read_is_not_that_of_the_next_call(r, direct):
    connection = (
        r.connection_pool.get_connection("GET")
        if redis.VERSION < (5, 3)
        else r.connection_pool.get_connection()
    )
    direct.answered = 0
    connection.send_packed_command(connection.pack_commands([("INCR", "n")] * 3))
    assert connection.read_response() == 1
    connection.send_command("GET", "n")
    assert [connection.read_response() for _ in range(3)] == [2, 3, b"3"]
    connection.send_packed_command(connection.pack_commands([("INCR", "n")] * 3))
    assert connection.read_response() == 4
    assert direct.answered
    r.connection_pool.release(connection)
    assert r.incr("n") == 7


def test_commands_that_are_sent_before_a_reply_is_read_keep_their_order(r, direct):
    connection = r.connection_pool._available_connections[0]
    direct.sent = 0
    for words in ("INCR", "n"), ("GET", "n"), ("INCR", "n"):
        connection.send_command(*words)
    assert [connection.read_response() for _ in range(3)] == [1, b"1", 2]
    assert direct.sent == 1


@pytest.mark.parametrize(
    ("before", "after", "replies"),
    [
        (["MULTI"], ["EXEC"], [b"QUEUED", [1]]),
        (["CLIENT", "TRACKING", "ON"], ["GET", "n"], [1, b"1"]),
        (["CLIENT", "REPLY", "SKIP"], ["GET", "n"], [b"1"]),
    ],
)
def test_the_state_of_a_connection_applies(r, direct, before, after, replies):
    connection = r.connection_pool._available_connections[0]
    connection.send_command(*before)
    if "SKIP" not in before:
        connection.read_response()
    direct.sent = 0
    connection.send_command("INCR", "n")
    connection.send_command(*after)
    assert [connection.read_response() for _ in replies] == replies
    assert not direct.sent


def test_a_write_that_is_given_up_leaves_the_session_usable(r, direct):
    connection = r.connection_pool._available_connections[0]
    direct.sent = 0
    connection.send_command("SET", "a", "A")
    connection.disconnect()
    assert direct.sent == 1
    assert connection._conversation.driver.core.status.session.is_idle
    assert r.incr("n") == 1


def test_the_session_is_renewed_among_reads(node, direct, monkeypatch):
    monkeypatch.setattr(sockets, "ClerkOptions", partial(sockets.ClerkOptions, session_ttl=1.0))
    with Redis(host=node.servers[0]) as r:
        r.set("a", "A")
        session = r.connection_pool._available_connections[0]._conversation.driver.core.status.session
        renewed_at = session.renewed_at
        while session.renewed_at == renewed_at and not session.is_over:
            assert time.monotonic() < renewed_at + 30
            r.get("a")


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_forked_child_does_not_use_the_socket_or_the_session_of_its_parent(r, direct):
    connection = r.connection_pool._available_connections[0]
    # A heartbeat before the reply hands a call to the core.
    wait_until(lambda: r.set("n", 1) and connection._conversation.direct is not None, 30, "a direct reply")
    if not (child := os.fork()):
        try:
            connection.send_command("INCR", "n")
            os._exit(connection.read_response())
        finally:
            os._exit(0)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 2
    assert r.incr("n") == 3


@pytest.mark.parametrize("call", CALLS.values(), ids=CALLS)
def test_a_cancelled_call_leaves_no_reply_for_the_next(node, direct, call):
    async def main():
        async with connected(balsadb.redis.asyncio.Redis, node) as client:
            await client.mset({"a": "A", "b": "B"})
            await call(client, "n")
            direct.sent = 0
            task = asyncio.create_task(call(client, "n"))
            while not (direct.sent or task.done()):  # noqa: ASYNC110
                await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task])
            assert task.cancelled()
            assert await client.get("b") == b"B"
            assert await client.get("n") in (b"1", b"2")

    asyncio.run(main())


@BOTH
@pytest.mark.alone
def test_the_timeout_counts_from_the_start_of_the_call(node, kind, monkeypatch):
    direct = count_direct_commands(monkeypatch)

    async def main():
        async with connected(kind, node, socket_timeout=0.3) as client:
            while not direct.answered:
                await ask(client, "SET", "a", "A")
            node.pause(1)
            began_at = time.monotonic()
            try:
                with pytest.raises(OutcomeUnknown):
                    await ask(client, "INCR", "n")
                assert 0.3 <= time.monotonic() - began_at < 0.3 + failover.DIRECT_SECONDS
            finally:
                node.resume(1)

    asyncio.run(main())
    assert direct.sent > direct.answered


@pytest.mark.alone
@pytest.mark.parametrize("blocks_after", [failover.DIRECT_SECONDS / 5, failover.DIRECT_SECONDS * 2])
def test_a_blocked_event_loop_does_not_time_out_a_call_that_has_its_reply(node, monkeypatch, blocks_after):
    direct = count_direct_commands(monkeypatch)

    def resume_and_block():
        node.resume(1)
        time.sleep(0.7)

    async def main():
        async with connected(balsadb.redis.asyncio.Redis, node, socket_timeout=0.3) as client:
            while not direct.answered:
                await client.set("a", "A")
            node.pause(1)
            asyncio.get_running_loop().call_later(blocks_after, resume_and_block)
            assert await client.get("a") == b"A"

    asyncio.run(main())
    has_left_direct_path = blocks_after > failover.DIRECT_SECONDS
    assert (direct.sent, direct.answered) == (2, 1 if has_left_direct_path else 2)
