"""The calls of `everyday.py`, with their data and their right answers.

A call is written once, for the methods that redis-py and the Clerk share. Strings are decoded, as in most
programs.
"""

from __future__ import annotations

import hashlib
import itertools
import json
import random
import time
from collections.abc import Callable
from functools import cache
from typing import Any, NamedTuple

from balsadb import BlockingClerk

REDIS_PY, SYNC, ASYNCIO, CLERK, PROXY = CLIENTS = "redis-py", "`balsadb.redis`", "asyncio", "Clerk", "proxy"
BLOCKING = REDIS_PY, SYNC, PROXY
"""The clients with redis-py's blocking interface, which a call of several round trips needs."""

KEYS = [f"item:{number}" for number in range(10_000)]
VALUE = "v" * 100
HUNDRED = KEYS[:100]
THOUSAND = KEYS[:1000]
ITEMS = dict.fromkeys(THOUSAND, VALUE)
FIELDS = dict.fromkeys(KEYS[:10], "v" * 20)
SCORES = {key: 1.5 * number for number, key in enumerate(HUNDRED)}
EVENTS = [(f"{number}-0", {"kind": "view", "user": str(number)}) for number in range(1, 101)]
LARGE = "<p>txt</p>" * 10_000
PAGES = 10_000
PAGE_BYTES = 20_000
BUCKET = """
local now, rate, burst = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
local state = redis.call('HMGET', KEYS[1], 'tokens', 'at')
local earned = math.max(0, now - (tonumber(state[2]) or now)) * rate
local tokens = math.min(burst, (tonumber(state[1]) or burst) + earned)
local allowed = tokens >= 1 and 1 or 0
redis.call('HSET', KEYS[1], 'tokens', tokens - allowed, 'at', now)
redis.call('EXPIRE', KEYS[1], 60)
return allowed
"""
WINDOW = """
local now = redis.call('INCR', KEYS[2])
redis.call('ZADD', KEYS[1], now, now)
redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, now - 1000)
redis.call('EXPIRE', KEYS[1], 3600)
return redis.call('ZCARD', KEYS[1])
"""
BUCKET_SHA, WINDOW_SHA = (hashlib.sha1(script.encode()).hexdigest() for script in (BUCKET, WINDOW))

_numbers = itertools.count()
_random = random.Random()


class Call(NamedTuple):
    """One row of the table."""

    send: Callable[[Any], Any]
    answer: object
    """The right answer, or a function that judges one."""
    clients: tuple[str, ...] = CLIENTS
    in_redis: Callable[[Any], Any] | None = None
    """What Redis gets instead, if it lacks the command."""
    store: Callable[[Any], object] | None = None
    """Stores data for this row and the later ones."""


def _store_shared(client: Any) -> None:
    batch = client.pipeline(transaction=False)
    batch.mset({"large": LARGE, **dict.fromkeys(KEYS, VALUE)})
    batch.hset("user", mapping=FIELDS).rpush("feed", *THOUSAND).sadd("tags", *HUNDRED).zadd("scores", SCORES)
    for id, fields in EVENTS:
        batch.xadd("history", fields, id)
    batch.xgroup_create("jobs", "workers", mkstream=True).script_load(BUCKET).script_load(WINDOW)
    for _ in range(1000):
        batch.evalsha(WINDOW_SHA, 2, "window", "clock").xadd("events", {"kind": "view"})
    batch.execute()


def _is_clerk(client: Any) -> bool:
    return hasattr(client, "put")


def _set(client: Any, key: str) -> Any:
    return client.put(key, VALUE, ttl=3600) if _is_clerk(client) else client.set(key, VALUE, ex=3600)


def _mset(client: Any) -> Any:
    return client.mput(ITEMS) if _is_clerk(client) else client.mset(ITEMS)


def _is_stored(answer: object) -> bool:
    return answer in (True, None)  # the Clerk returns nothing, and raises if a write fails


def _all_stored(count: int) -> Callable[[Any], bool]:
    return lambda answers: len(answers) == count and all(map(_is_stored, answers))


def _batch(add: Callable[[Any], object], atomic: bool = False) -> Callable[[Any], Any]:
    def send(client: Any) -> Any:
        if isinstance(client, BlockingClerk):
            add(batch := client.transaction() if atomic else client.pipeline())
            return batch.run()
        add(commands := client.pipeline(transaction=atomic))
        return commands.execute()

    return send


def _count(batch: Any) -> None:
    (batch.increment if _is_clerk(batch) else batch.incr)("hits")
    batch.expire("hits", 60)


def _watched(client: Any) -> Any:
    with client.pipeline() as batch:
        batch.watch("balance")
        balance = int(batch.get("balance") or 0)
        batch.multi()
        return batch.set("balance", balance + 1).execute()


def _locked(client: Any) -> Any:
    with client.lock("lock", timeout=60, blocking_timeout=60):
        return True


def _consume(client: Any) -> Any:
    id = client.xadd("jobs", {"kind": "view"}, maxlen=1000)
    client.xreadgroup("workers", "one", {"jobs": ">"}, count=1)
    return client.xack("jobs", "workers", id)


def _order() -> tuple[str, str]:
    number = next(_numbers)
    order = {"user": f"u{_random.randrange(1000)}", "state": "open", "total": number, "note": VALUE}
    return f"order:{number % 1000}", json.dumps(order)


def _write_document(client: Any) -> Any:
    key, text = _order()
    return client.execute_command("JSON.SET", key, "$", text)


def _index(client: Any) -> None:
    if "raft_role" in client.info():
        schema = "$.user AS user TAG $.state AS state TAG $.total AS total NUMERIC"
        client.execute_command(*f"FT.CREATE orders ON JSON PREFIX 1 order: SCHEMA {schema}".split())


@cache
def _pages() -> list[str]:
    """Return values that compress like HTML."""
    rng = random.Random(1)
    words = [rng.randbytes(rng.randrange(1, 5)).hex() for _ in range(2000)]
    row = '<tr class="row"><td><a href="/items/{}">{}</a></td><td class="note">{} {} {} {}</td></tr>\n'
    rows = [row.format(rng.randrange(10**6), *rng.choices(words, k=5)) for _ in range(3000)]
    return ["".join(rng.sample(rows, PAGE_BYTES // 80))[:PAGE_BYTES] for _ in range(64)]


def _store_pages(client: Any) -> None:
    for some in itertools.batched(range(PAGES), 50, strict=False):
        client.mset({f"page:{number}": _pages()[number % 64] for number in some})


CALLS = {
    "`GET`": Call(lambda db: db.get(KEYS[1]), VALUE, store=_store_shared),
    "`GET` of 100 KB": Call(lambda db: db.get("large"), LARGE),
    "`MGET` of 100": Call(lambda db: db.mget(*HUNDRED), [VALUE] * 100),
    "`HGETALL` of 10": Call(lambda db: db.hgetall("user"), FIELDS),
    "`SMEMBERS` of 100": Call(lambda db: db.smembers("tags"), set(HUNDRED)),
    "`LRANGE` of 1,000": Call(lambda db: db.lrange("feed", 0, -1), THOUSAND),
    "`ZRANGE` of 100 with scores": Call(
        lambda db: db.zrange("scores", 0, -1, withscores=True), lambda pairs: dict(pairs) == SCORES
    ),
    "`XRANGE` of 100": Call(lambda db: db.xrange("history"), EVENTS),
    "pipeline of 100 `GET`s": Call(_batch(lambda db: [db.get(key) for key in HUNDRED]), [VALUE] * 100),
    "`scan_iter` for 10 of 10,000 keys": Call(
        lambda db: set(db.scan_iter("*m:77?")), set(KEYS[770:780]), (REDIS_PY,)
    ),
    "`SET` with a TTL": Call(lambda db: _set(db, KEYS[2]), _is_stored),
    "`HSET` of 10": Call(lambda db: db.hset("user", mapping=FIELDS), 0),
    "`XADD` with `MAXLEN`": Call(lambda db: db.xadd("events", {"kind": "view"}, maxlen=1000), bool),
    "pipeline of `INCR`, `EXPIRE`": Call(_batch(_count), all),
    "`MULTI` of 5 `SET`s": Call(_batch(lambda db: [_set(db, key) for key in KEYS[:5]], True), _all_stored(5)),
    "token bucket in Lua": Call(lambda db: db.evalsha(BUCKET_SHA, 1, "bucket", time.time(), 10**6, 10**6), 1),
    "sliding window in Lua": Call(lambda db: db.evalsha(WINDOW_SHA, 2, "window", "clock"), 1000),
    "`WATCH`, `GET`, `MULTI`": Call(_watched, [True], BLOCKING),
    "redis-py's `Lock`": Call(_locked, True, BLOCKING),
    "`XADD`, `XREADGROUP`, `XACK`": Call(_consume, 1, (*BLOCKING, CLERK)),
    "pipeline of 100 `SET`s": Call(_batch(lambda db: [_set(db, key) for key in HUNDRED]), _all_stored(100)),
    "`MSET` of 1,000": Call(_mset, _is_stored),
    "indexed `JSON.SET`": Call(
        _write_document, lambda answer: answer in ("OK", True), BLOCKING, lambda db: db.set(*_order()), _index
    ),
    "`GET` of 20 KB among 200 MB": Call(
        lambda db: db.get(f"page:{(number := _random.randrange(PAGES))}") == _pages()[number % 64],
        True,
        (*BLOCKING, CLERK),
        store=_store_pages,
    ),
}
"""The heavy writes come last, so that their checkpoints don't slow the other calls."""
