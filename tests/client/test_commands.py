"""The commands of the types: the same words, arguments and results as redis-py has."""

from __future__ import annotations

import asyncio
import inspect
from datetime import timedelta

import pytest
import redis

from balsadb.client import BlockingClerk, Clerk
from balsadb.client.commands import Commands
from balsadb.client.commands.methods import Method, Scan
from balsadb.errors import CommandError, UsageError
from balsadb.testing import LocalCluster

NOT_SO_NAMED = {"scan"}
"""A Clerk's own `scan` goes through all keys by itself."""
CHANGED_SINCE_5 = {
    *("hexpire", "hpexpire", "hpersist", "httl", "hpttl"),  # new methods
    *("hscan", "hscan_iter", "rpushx", "zrank", "zrevrank", "zunion"),  # new arguments
    "xinfo_stream",  # a new result with `full`
}
NOT_COMPARABLE = CHANGED_SINCE_5 if redis.VERSION < (8,) else set()
"""A Clerk follows redis-py 8, so an older one is no reference for the methods that changed."""


def call(name, *given, **named):
    return name, given, named


LISTS = [
    call("rpush", "l", "a", b"b", 3, 1.5),
    call("lpush", "l", "z"),
    call("rpushx", "none", 1),
    call("lpushx", "l", 0),
    call("llen", "l"),
    call("lrange", "l", 0, -1),
    call("lindex", "l", 1),
    call("lindex", "l", 99),
    call("lset", "l", 0, "new"),
    call("linsert", "l", "BEFORE", "a", "x"),
    call("lpos", "l", "a"),
    call("lpos", "l", "a", rank=1, count=0, maxlen=10),
    call("lpos", "l", "nothing"),
    call("lrem", "l", 1, "x"),
    call("lpop", "l"),
    call("rpop", "l", 2),
    call("lpop", "none"),
    call("lpop", "none", 2),
    call("lmove", "l", "m"),
    call("lmove", "l", "m", "RIGHT", "LEFT"),
    call("rpoplpush", "m", "l"),
    call("rpoplpush", "none", "l"),
    call("lmpop", 2, "none", "l", direction="LEFT", count=2),
    call("lmpop", 1, "none", direction="LEFT"),
    call("rpush", "l", *range(9)),
    call("ltrim", "l", 0, 6),
    call("blpop", "l"),
    call("blpop", ["none", "l"], 1),
    call("brpop", "l", timeout=1),
    call("blpop", "none", 0.01),
    call("blmove", "l", "m", 1),
    call("blmove", "none", "m", 0.01, "LEFT", "RIGHT"),
    call("brpoplpush", "l", "m", 1),
    call("blmpop", 1, 2, "none", "l", direction="LEFT", count=2),
    call("blmpop", 0.01, 1, "none", direction="LEFT"),
]
HASHES = [
    call("hset", "h", "f", "v"),
    call("hset", "h", mapping={"a": 1, "b": 2.5, b"c": b"\xff"}),
    call("hset", "h", items=["i", 1, "j", 2]),
    call("hset", "h", "f", "w", {"g": 1}),
    call("hget", "h", "b"),
    call("hget", "h", "none"),
    call("hmget", "h", ["f", "none"], "a"),
    call("hmget", "h", "f"),
    call("hgetall", "h"),
    call("hgetall", "none"),
    call("hkeys", "h"),
    call("hvals", "h"),
    call("hlen", "h"),
    call("hstrlen", "h", "c"),
    call("hexists", "h", "a"),
    call("hexists", "h", "none"),
    call("hsetnx", "h", "a", 9),
    call("hincrby", "h", "a", 5),
    call("hincrbyfloat", "h", "a", 0.5),
    call("hscan", "h"),
    call("hscan", "h", 0, match="a*", count=100),
    call("hscan", "h", no_values=True),
    call("hscan_iter", "h"),
    call("hscan_iter", "h", match="[ab]", no_values=True),
    call("hexpire", "h", 100, "a", "none"),
    call("hexpire", "h", timedelta(seconds=50), "a", nx=True),
    call("hpexpire", "h", 900_000, "a", gt=True),
    call("httl", "h", "b", "none"),
    call("hpersist", "h", "a", "b", "none"),
    call("hpttl", "h", "a"),
    call("hdel", "h", "a", "b", "c", "f", "g", "i", "none"),
    call("hrandfield", "h"),
    call("hrandfield", "h", 5, withvalues=True),
    call("hrandfield", "none"),
]
SETS = [
    call("sadd", "s", "a", "b", 3),
    call("sadd", "t", "b", "c"),
    call("scard", "s"),
    call("smembers", "s"),
    call("smembers", "none"),
    call("sismember", "s", 3),
    call("smismember", "s", ["a", "none"], "b"),
    call("sinter", "s", "t"),
    call("sunion", ["s", "t"]),
    call("sdiff", ["s"], "t"),
    call("sintercard", 2, ["s", "t"]),
    call("sinterstore", "u", "s", "t"),
    call("sunionstore", "u", ["s", "t"]),
    call("sdiffstore", "u", "s", "t"),
    call("smove", "s", "t", "a"),
    call("smove", "s", "t", "none"),
    call("sscan", "u", count=50),
    call("sscan_iter", "u", match="*"),
    call("srem", "s", "b", "none"),
    call("srandmember", "s"),
    call("srandmember", "s", 5),
    call("srandmember", "none"),
    call("spop", "s"),
    call("spop", "s"),
    call("spop", "s", 2),
]
SORTED_SETS = [
    call("zadd", "z", {"a": 1, "b": 2.5, "c": float("inf"), "d": -4}),
    call("zadd", "z", {"a": 2}, ch=True, gt=True),
    call("zadd", "z", {"a": 2}, incr=True),
    call("zadd", "z", {"a": 2}, incr=True, nx=True),
    call("zadd", "y", {"a": 10, "e": 1}),
    call("zincrby", "z", 0.5, "a"),
    call("zscore", "z", "a"),
    call("zscore", "z", "none"),
    call("zmscore", "z", ["a", "none"]),
    call("zcard", "z"),
    call("zcount", "z", "-inf", "(4.5"),
    call("zlexcount", "z", "-", "+"),
    call("zrank", "z", "a"),
    call("zrank", "z", "a", withscore=True),
    call("zrank", "z", "none"),
    call("zrevrank", "z", "a", True),
    call("zrange", "z", 0, -1),
    call("zrange", "z", 0, -1, withscores=True),
    call("zrange", "z", 0, -1, desc=True, withscores=True),
    call("zrange", "z", 0, -1, withscores=True, score_cast_func=str),
    call("zrange", "z", 0, 99, byscore=True, offset=0, num=1),
    call("zrange", "y", "[a", "+", bylex=True),
    call("zrevrange", "z", 0, 1, withscores=True),
    call("zrangebyscore", "z", "-inf", 5, withscores=True),
    call("zrangebyscore", "z", "-inf", 5, 1, 1),
    call("zrevrangebyscore", "z", 5, 0, start=0, num=2, withscores=True),
    call("zrangebylex", "y", "-", "+"),
    call("zrevrangebylex", "y", "+", "-", 0, 1),
    call("zrangestore", "w", "z", 0, 1),
    call("zscan", "z"),
    call("zscan_iter", "z", match="a"),
    call("zunion", ["z", "y"]),
    call("zunion", {"z": 2, "y": 0.5}, aggregate="MAX", withscores=True),
    call("zinter", ["z", "y"], withscores=True),
    call("zdiff", ["z", "y"]),
    call("zdiff", ["z", "y"], withscores=True),
    call("zintercard", 2, ["z", "y"]),
    call("zunionstore", "w", ["z", "y"], "MIN"),
    call("zinterstore", "w", {"z": 1, "y": 2}),
    call("zdiffstore", "w", ["z", "y"]),
    call("zadd", "v", {"only": 1}),
    call("zrandmember", "v", 1, withscores=True),
    call("zrandmember", "none"),
    call("zremrangebyrank", "z", 0, 0),
    call("zremrangebyscore", "z", 100, "+inf"),
    call("zremrangebylex", "y", "[e", "[e"),
    call("zpopmin", "z"),
    call("zpopmax", "z", 5),
    call("zpopmax", "z"),
    call("zadd", "z", {"a": 1, "b": 2, "c": 3, "d": 4, "e": 5, "f": 6}),
    call("zmpop", 2, ["none", "z"], min=True),
    call("bzpopmin", "z"),
    call("bzpopmax", ["none", "z"], 1),
    call("bzpopmax", "none", 0.01),
    call("bzmpop", 1, 1, ["z"], max=True, count=2),
    call("bzmpop", 0.01, 1, ["none"], max=True),
    call("zrem", "z", "c", "none"),
]
STREAMS = [
    call("xadd", "x", {"f": "v", "n": 1}, id="1-1"),
    call("xadd", "x", {"f": 1.5}, "2-0", maxlen=10),
    call("xadd", "none", {"f": 1}, nomkstream=True),
    call("xlen", "x"),
    call("xrange", "x"),
    call("xrange", "x", "1", "1", 5),
    call("xrevrange", "x", count=1),
    call("xread", {"x": 0}),
    call("xread", {"x": "2-0"}),
    call("xread", {"x": "2-0"}, count=1, block=10),
    call("xgroup_create", "x", "g", 0),
    call("xgroup_create", "new", "g", mkstream=True),
    call("xgroup_createconsumer", "x", "g", "first"),
    call("xreadgroup", "g", "first", {"x": ">"}, count=1),
    call("xreadgroup", "g", "second", {"x": ">"}, block=10),
    call("xreadgroup", "g", "second", {"x": ">"}, block=10, noack=True),
    call("xreadgroup", "g", "first", {"x": 0}),
    call("xpending", "x", "g"),
    call("xpending", "new", "g"),
    call("xclaim", "x", "g", "second", 0, ["1-1"]),
    call("xclaim", "x", "g", "second", 0, ["1-1"], justid=True),
    call("xautoclaim", "x", "g", "first", 0),
    call("xautoclaim", "x", "g", "first", 0, "2", count=1, justid=True),
    call("xpending_range", "x", "g", "-", "+", 5, "second"),
    call("xack", "x", "g", "1-1", "9-9"),
    call("xinfo_stream", "x"),
    call("xinfo_stream", "new"),
    call("xinfo_groups", "x"),
    call("xinfo_consumers", "x", "g"),
    call("xack", "x", "g", "2-0"),
    call("xinfo_stream", "x", full=True),
    call("xgroup_setid", "x", "g", "1-1"),
    call("xgroup_delconsumer", "x", "g", "first"),
    call("xgroup_destroy", "x", "g"),
    call("xgroup_destroy", "x", "g"),
    call("xinfo_stream", "x", full=True),
    call("xdel", "x", "1-1"),
    call("xtrim", "x", 0, approximate=False),
]
OTHERS = [
    call("setbit", "b", 7, 1),
    call("getbit", "b", 7),
    call("bitcount", "b"),
    call("bitcount", "b", 0, 3, "BIT"),
    call("bitpos", "b", 1),
    call("bitpos", "b", 1, 1),
    call("bitop", "NOT", "c", "b"),
    call("pfadd", "p", "a", 1, "a"),
    call("pfadd", "q", "b"),
    call("pfcount", "p", "q"),
    call("pfmerge", "r", "p", "q"),
    call("eval", "return {KEYS[1], ARGV[1], false, redis.call('INCR', KEYS[1])}", 1, "n", 1.5),
    call("eval_ro", "return redis.call('GET', KEYS[1])", 1, "n"),
    call("script_load", "return 1"),
    call("evalsha", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db", 0),
    call("evalsha_ro", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db", 0),
    call("script_exists", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db", "0" * 40),
    call("script_flush"),
    call("publish", "channel", "message"),
    call("spublish", "channel", b"message"),
    call("expire", "n", 100),
    call("expire", "n", timedelta(seconds=50), gt=True),
    call("pexpire", "n", 99_999_999, nx=True),
    call("ttl", "none"),
    call("persist", "n"),
    call("persist", "n"),
    call("pttl", "n"),
    call("type", "n"),
    call("rename", "n", "o"),
]
ALL = [*LISTS, *HASHES, *SETS, *SORTED_SETS, *STREAMS, *OTHERS]


@pytest.fixture(scope="module")
def cluster():
    with LocalCluster(1) as started:
        started.wait_ready()
        yield started


def run_all(target, calls):
    """Return what each of the calls gives, an iterator as a list."""
    target.execute_command("FLUSHALL") if isinstance(target, redis.Redis) else target.execute("FLUSHALL")
    results = []
    for name, given, named in calls:
        result = getattr(target, name)(*given, **named)
        if name.endswith("_iter"):
            result = list(result)
        results.append(result)
    return results


async def run_asyncio(servers, calls):
    results = []
    async with Clerk(servers) as clerk:
        await clerk.execute("FLUSHALL")
        for name, given, named in calls:
            result = getattr(clerk, name)(*given, **named)
            results.append([one async for one in result] if name.endswith("_iter") else await result)
    return results


def compare(calls, found, expected):
    for (name, given, named), one, other in zip(calls, found, expected, strict=True):
        assert (name, given, named, steady(one)) == (name, given, named, steady(other))
        assert type(one) is type(other), name


def steady(result):
    """Return a result without what depends on the clock."""
    if isinstance(result, dict):
        return {name: steady(value) for name, value in result.items() if name not in CLOCKED}
    return [steady(one) for one in result] if isinstance(result, list) else result


CLOCKED = {"time_since_delivered", "idle", "inactive", "seen-time", "active-time"}


@pytest.mark.slow
def test_results_are_those_of_redis_py(cluster):
    host, port = cluster.servers[0].split(":")
    calls = [one for one in ALL if one[0] not in NOT_COMPARABLE]
    with redis.Redis(host, int(port)) as other:
        expected = run_all(other, calls)
    with BlockingClerk(cluster.servers) as clerk:
        compare(calls, run_all(clerk, calls), expected)
    compare(calls, asyncio.run(run_asyncio(cluster.servers, calls)), expected)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["pipeline", "transaction"])
def test_results_of_batches_are_the_same(cluster, kind):
    calls = [one for one in ALL if not one[0].endswith("_iter")]
    if kind == "transaction":  # what may not stand in one
        calls = [one for one in calls if "scan" not in one[0]]
    with BlockingClerk(cluster.servers) as clerk:
        expected = run_all(clerk, calls)
        clerk.execute("FLUSHALL")
        batch = getattr(clerk, kind)()
        for name, given, named in calls:
            assert getattr(batch, name)(*given, **named) is batch
        compare(calls, batch.run(raise_on_error=False), expected)


@pytest.mark.slow
def test_texts_where_they_are_asked_for(cluster):
    with BlockingClerk(cluster.servers, decode_responses=True) as clerk:
        clerk.execute("FLUSHALL")
        clerk.sadd("s", "ü")
        clerk.hset("h", "ü", 1)
        clerk.rpush("l", "ü")
        assert (clerk.smembers("s"), clerk.hgetall("h"), clerk.blpop("l")) == ({"ü"}, {"ü": "1"}, ("l", "ü"))


@pytest.mark.slow
def test_all_calls_go_to_the_database_that_was_chosen(cluster):
    [server] = cluster.servers
    with BlockingClerk(server) as first, BlockingClerk(f"redis://{server}/3") as clerk:
        first.execute("FLUSHALL")
        clerk.put("k", 1)
        clerk.transaction().increment("k").rpush("l", "a", "b").run()
        assert clerk.blpop("l", 1) == (b"l", b"a")
        assert list(clerk.scan()) == [b"k", b"l"]
        assert list(first.scan()) == []

    async def run():
        async with Clerk(server, db=3) as clerk:
            assert await clerk.blpop("l", 1) == (b"l", b"b")
            assert await clerk.mget("k") == [b"2"]
        async with Clerk(server, db=99) as clerk:
            with pytest.raises(CommandError, match="DB index is out of range"):
                await clerk.get("k")

    asyncio.run(run())


def definitions():
    return {
        name: one.make
        for base in Commands.__mro__
        for name, one in vars(base).items()
        if isinstance(one, Method | Scan)
    }


def test_every_command_is_compared():
    assert {name for name, _, _ in ALL} == set(definitions()) - NOT_SO_NAMED


def test_arguments_have_the_names_and_places_of_redis_py():
    for name, function in definitions().items():
        if name in NOT_SO_NAMED | NOT_COMPARABLE:
            continue
        ours = list(inspect.signature(function).parameters.values())
        theirs = inspect.signature(getattr(redis.Redis, name)).parameters
        assert [one.name for one in ours] == [one for one in theirs if one in {one.name for one in ours}], (
            name
        )
        for one in ours:
            other = theirs[one.name]
            assert (one.kind, one.default) == (other.kind, other.default), (name, one.name)


@pytest.mark.slow
def test_what_makes_no_sense_is_refused_before_it_is_sent():
    clerk = BlockingClerk("127.0.0.1:1")
    for refused in (
        lambda: clerk.hset("h"),
        lambda: clerk.zadd("z", {}),
        lambda: clerk.xadd("x", {}),
        lambda: clerk.xtrim("x"),
        lambda: clerk.zmpop(1, ["z"]),
        lambda: clerk.bitcount("b", 1),
        lambda: clerk.zrangebyscore("z", 0, 1, start=1),
        lambda: clerk.rpush("l", None),
    ):
        with pytest.raises(UsageError):
            refused()
