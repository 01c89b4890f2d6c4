"""All of redis-py's methods give what they give with its own connections, in each form that answers have."""

from __future__ import annotations

import pytest
import redis

from balsadb.redis import Redis
from balsadb.testing import LocalCluster
from real_redis import real_redis

pytestmark = pytest.mark.slow

FORMS = [{"protocol": 2, "encoding": "latin-1"}, {"protocol": 3, "decode_responses": True}]
HINT = " (BalsaDB has no such command"


def outcome(call, client):
    """Return what a call gives, or as what it fails."""
    client.flushdb()
    try:
        return told(call(client))
    except redis.RedisError as error:
        return told(error)


def told(value):
    if isinstance(value, Exception):
        return type(value), str(value).partition(HINT)[0].rstrip()
    return [told(item) for item in value] if isinstance(value, list | tuple) else value


def piped(*names, transaction=True, raises=False):
    def call(r):
        with r.pipeline(transaction=transaction) as pipe:
            for name, *words in names:
                getattr(pipe, name)(*words)
            return pipe.execute(raise_on_error=raises)

    return call


def by_hand(r):
    with r.client() as one:
        words = [("MULTI",), ("INCR", "n"), ("GET", "n"), ("EXEC",), ("GET", "n")]
        return [one.execute_command(*word) for word in words]


def heard(r):
    with r.pubsub() as messages:
        messages.subscribe("café")
        r.publish("café", "é")
        return [messages.get_message(timeout=5) for _ in range(2)]


def watched(r):
    def add(pipe):
        value = int(pipe.get("n") or 0)
        pipe.multi()
        pipe.set("n", value + 1).get("n")

    return r.transaction(add, "n"), r.transaction(add, "n")


def changed_while_watched(r):
    with r.pipeline() as pipe:
        pipe.watch("n")
        r.incr("n")
        pipe.multi()
        pipe.incr("n")
        return pipe.execute()


def locked(r):
    with r.lock("lock", timeout=5) as lock:
        return lock.owned(), r.lock("lock", timeout=5, blocking=False).acquire()


CALLS = {
    "a text": lambda r: (r.set("k", "é"), r.get("k"), r.get("none"), r.set("k", 1, nx=True), r.getdel("k")),
    "a number": lambda r: (r.incr("n"), r.incrby("n", 2), r.incrbyfloat("f", 0.5), r.get("f")),
    "a hash": lambda r: (r.hset("h", mapping={"a": 1, "b": 2.5}), r.hgetall("h"), r.hmget("h", "a", "c")),
    "a list": lambda r: (r.rpush("l", 1, 2, 3), r.lrange("l", 0, -1), r.lpop("l", 2), r.lpos("l", 3)),
    "a set": lambda r: (r.sadd("s", "a"), r.smembers("s"), r.sismember("s", "a")),
    "scores": lambda r: (r.zadd("z", {"a": 1.5}), r.zrange("z", 0, -1, withscores=True), r.zscore("z", "a")),
    "a stream": lambda r: (r.xadd("x", {"a": 1}, id="1-1"), r.xrange("x"), r.xread({"x": 0}), r.xlen("x")),
    "a group": lambda r: (
        r.xadd("y", {"a": 1}, id="1-1"),
        r.xgroup_create("y", "g", 0),
        r.xreadgroup("g", "me", {"y": ">"}),
    ),
    "a place": lambda r: (r.geoadd("g", (13.4, 52.5, "b")), r.geopos("g", "b")),
    "what waits": lambda r: (
        r.blpop("q", timeout=0.1),
        r.rpush("q", 1, 2),
        r.blpop("q", 1),
        r.brpop(["q", "p"]),
    ),
    "bits": lambda r: (r.setbit("b", 7, 1), r.getbit("b", 7), r.bitcount("b")),
    "times": lambda r: (r.set("t", 1, ex=100), r.ttl("t"), r.persist("t"), r.ttl("t")),
    "a dump": lambda r: (r.set("d", "1"), r.restore("e", 0, r.dump("d")), r.get("e")),
    "names": lambda r: (r.set("k", 1), r.keys(), list(r.scan_iter("*")), r.scan(), r.type("k")),
    "a node": lambda r: (
        r.ping(),
        r.echo("é"),
        "redis_version" in r.info(),
        r.config_get("maxmemory"),
        r.dbsize(),
    ),
    "a script": lambda r: (
        r.register_script("return {KEYS[1], 1, 'é'}")(["k"]),
        r.eval("return redis.error_reply('MY no')", 0),
    ),
    "no script": lambda r: r.evalsha("0" * 40, 0),
    "script names": lambda r: (r.script_load("return 1"), r.script_exists("0" * 40)),
    "a wrong type": lambda r: (r.set("k", 1), r.lpush("k", 1)),
    "an unknown command": lambda r: r.execute_command("NIX", 1),
    "too few words": lambda r: r.execute_command("GET"),
    "what can't be sent": lambda r: r.set("k", None),
    "a transaction": piped(
        ("set", "k", 1), ("incr", "k"), ("get", "k"), ("hset", "h", "a", 1), ("hgetall", "h")
    ),
    "a pipeline": piped(
        ("set", "k", 1), ("lpush", "k", 1), ("get", "k"), ("blpop", "q", 1), transaction=False
    ),
    "an error inside": piped(("set", "k", 1), ("lpush", "k", 1), raises=True),
    "an error in a pipeline": piped(("set", "k", 1), ("lpush", "k", 1), transaction=False, raises=True),
    "an unknown command inside": piped(("set", "k", 1), ("execute_command", "NIX"), raises=True),
    "an empty transaction": piped(),
    "a transaction by hand": by_hand,
    "a watched transaction": watched,
    "a change while it watched": changed_while_watched,
    "messages": heard,
    "a lock": locked,
}


@pytest.mark.parametrize("form", FORMS, ids=str)
def test_it_answers_as_redis_py_does(form, monkeypatch):
    with LocalCluster(nodes=1) as cluster:
        cluster.wait_ready()
        host, port = cluster.servers[0].split(":")
        with monkeypatch.context() as patch:
            # redis-py 5.0 ignores `encoding` and words its DataError differently when hiredis packs commands.
            patch.setattr(redis.connection, "HIREDIS_PACK_AVAILABLE", False, raising=False)
            with redis.Redis(host, int(port), db=1, **form) as client:
                theirs = {name: outcome(call, client) for name, call in CALLS.items()}
        with Redis(host, int(port), db=1, **form) as client:
            ours = {name: outcome(call, client) for name, call in CALLS.items()}
    assert ours == theirs


@pytest.mark.parametrize("form", FORMS, ids=["RESP2", "RESP3"])
def test_redis_py_gets_of_the_types_what_it_gets_from_a_redis(form, tmp_path):
    names = (
        "a hash",
        "a list",
        "a set",
        "scores",
        "a stream",
        "bits",
        "a dump",
        "a wrong type",
        "a transaction",
    )
    with LocalCluster(1) as cluster, real_redis(tmp_path) as theirs:
        found = []
        for port in int(cluster.servers[0].split(":")[1]), theirs:
            with redis.Redis("127.0.0.1", port, db=1, **form) as client:
                found.append({name: outcome(CALLS[name], client) for name in names})
    assert found[0] == found[1]


def test_commands_about_the_node_work_in_a_transaction(url):
    with Redis.from_url(url, client_name="me", decode_responses=True) as client:
        pipeline = client.pipeline().set("a", 1).info("keyspace").client_getname().acl_whoami().incr("a")
        done, keyspace, name, user, count = pipeline.execute()
        assert (done, keyspace["db0"]["keys"], name, user, count) == (True, 1, "me", "default", 2)
        pipeline.info("server").role().lastsave().memory_stats().command_count()
        pipeline.execute_command("RAFT STATUS").acl_log_reset()
        server, *others = pipeline.execute()
        assert "redis_version" in server
        assert all(others)
