"""The oracle of CLIENT TRACKING, for the tests and for `make fuzz TARGET=tracking`.

Clients with every option send random reads, writes, expiries and flushes, in rounds. After each round, every
copy that a client still has must be current, and it must have been told only of keys that it has asked for
and that have changed. In a *racing* run, pipelines of all clients overlap. In a *calm* run, a round is one
command or transaction, so each client must get the same messages as from Redis. Redis must pass both too.
"""

from __future__ import annotations

import contextlib
import itertools
import random
import tempfile
import time
import traceback
from collections import Counter
from pathlib import Path

from fuzz.tracking.clients import ALL, Cache, Call, Connection, Options, Refusal
from fuzz.tracking.sites import OnRedis, Simulated
from installed import find
from real_redis import real_redis

HOT = (b"a:1", b"a:2", b"b:1", b"b:2", b"c:1")
QUIET = tuple(b"a:quiet:%d" % number for number in range(40))
"""Keys that make a read large, and are never written."""
DATABASES = (0, 1)
MODES = (b"", b"", b"", b"OPTIN", b"OPTOUT", b"BCAST", b"BCAST")
ROUNDS = {"racing": 25, "calm": 60}
_READS = b"return redis.call('MGET', unpack(KEYS))"


class LostInvalidation(AssertionError):
    """A client keeps a value that has changed."""


class NeedlessInvalidation(AssertionError):
    """A client was told of a key that has not changed, or that it does not track."""


class Run:
    """The clients of a seed on a site. What they send depends on the seed alone."""

    def __init__(self, site, seed: int, kind: str) -> None:
        self._site, self._races = site, kind == "racing"
        self._rounds = ROUNDS[kind]
        self._rng = rng = random.Random(f"{kind} {seed}")
        self._values = itertools.count()
        self._changed: dict[bytes, list[Cache | None]] = {}
        """The keys that this round may change, each with its writers; None stands for an expiry."""
        self._evicts = self._races and rng.random() < 0.2
        if self._evicts:
            site.limit_table(rng.choice((3, len(QUIET))))
        self._witness = Connection(site, 0, False)
        self._connections = [self._witness]
        self._ask(self._witness, [b"FLUSHALL"])
        self._caches = [
            Cache(site, rng.randrange(3), rng.choice((0, *DATABASES)), self._options(mode)) for mode in MODES
        ]
        self._connections += [one for cache in self._caches for one in (cache.connection, cache.listener)]
        self._settle()  # a follower may tell of the FLUSHALL only now
        self.transcript: list[tuple[list[list[bytes]], list[list[bytes]]]] = []
        """For each round, its commands and the keys that each client was told of."""
        self.counts: Counter[str] = Counter()

    def _options(self, mode: bytes) -> Options:
        rng = self._rng
        prefixes = rng.choice(((), (b"a:",), (b"a:1", b"b:"))) if mode == b"BCAST" else ()
        return Options(mode, prefixes, rng.random() < 0.3, rng.choice((0, 0, 0, 0, 2, 3)))

    def play(self) -> Run:
        with contextlib.closing(self._site):
            for _ in range(self._rounds):
                self._changed.clear()
                for cache in self._caches:
                    cache.told.clear()
                sent = self._race() if self._races else self._step(self._rng.choice(self._caches))
                self._judge(self._settle())
                self.transcript.append((sent, [sorted(cache.told) for cache in self._caches]))
        return self

    # ---------------------------------------------------------------- commands

    def _race(self) -> list[list[bytes]]:
        rng, sent = self._rng, []
        for _ in range(rng.randint(3, 14)):
            sent += self._step(rng.choice(self._caches), rng.choice((1, 1, 1, 2, 4)))
            self._site.pause(rng.choice((0, 0, 100, 400, 1_500)))
            self._poll()
        return sent

    def _step(self, cache: Cache, length: int = 1) -> list[list[bytes]]:
        """Send a pipeline of commands and transactions."""
        rng, sent = self._rng, []
        for _ in range(length):
            count = rng.choice((1, 1, 1, 1, 1, 3))
            # Redis tracks a transaction's reads between its writes; a node may tell of a key needlessly.
            reads = (
                [rng.random() < 0.65 for _ in range(count)] if self._races else [rng.random() < 0.6] * count
            )
            calls = [self._read() if one else self._write(cache, count == 1) for one in reads]
            cache.queue(calls, rng.random() < 0.7)
            sent += [call.words for call in calls]
        cache.connection.send()
        return sent

    def _read(self) -> Call:
        rng = self._rng
        keys = tuple(rng.sample(HOT, rng.randint(1, 3)))
        match rng.choice(("one", "one", "some", "many", "script", "script that may write")):
            case "one":
                return Call([b"GET", keys[0]], keys[:1])
            case "some":
                return Call([b"MGET", *keys], keys)
            case "many":
                return Call([b"MGET", *QUIET, *keys], (*QUIET, *keys))
            case kind:
                return Call(
                    [b"EVAL_RO" if kind == "script" else b"EVAL", _READS, b"%d" % len(keys), *keys], keys
                )

    def _write(self, cache: Cache, is_alone: bool) -> Call:
        rng = self._rng
        key, other = rng.sample(HOT, 2)
        value = b"%d" % next(self._values)
        call = rng.choices(
            [
                Call([b"SET", key, value], writes=(key,)),
                Call([b"MSET", key, value, other, value], writes=(key, other)),
                Call([b"DEL", key], writes=(key,)),
                Call([b"SET", key, value, b"PX", b"3"], writes=(key,)),
                Call([rng.choice((b"FLUSHDB", b"FLUSHALL"))], writes=(ALL,)),
            ],
            (10, 3, 3, 0.6, 1.5 if is_alone or self._races else 0),
        )[0]
        for written in call.writes:
            self._changed.setdefault(written, []).extend([cache, None] if b"PX" in call.words else [cache])
        return call

    # ------------------------------------------------------------------ checks

    def _poll(self) -> bool:
        for connection in self._connections:
            connection.poll()
        return not any(connection.waiting for connection in self._connections)

    def _await_replies(self) -> None:
        self._site.wait(self._poll)

    def _ask(self, connection: Connection, *commands: list[bytes]) -> list:
        replies = []
        for words in commands:
            connection.queue(words, replies.append)
        connection.send()
        self._await_replies()
        assert not any(isinstance(reply, Refusal) for reply in replies), replies
        return replies

    def _values_now(self) -> dict[tuple[int, bytes], bytes | None]:
        asked = [words for one in DATABASES for words in ([b"SELECT", b"%d" % one], [b"MGET", *HOT])]
        found = itertools.chain(*self._ask(self._witness, *asked)[1::2])
        return dict(zip(itertools.product(DATABASES, HOT), found, strict=True))

    def _settle(self) -> list[dict[bytes, set[bytes | None]]]:
        """Return each client's copies at the moment when it must have heard of all the round's changes."""
        self._await_replies()
        if any(None in writers for writers in self._changed.values()):
            self._site.let_expire()
            self._values_now()
        kept = [{} for _ in self._caches]
        for cache, copies in zip(self._caches, kept, strict=True):
            cache.connection.queue([b"DBSIZE"], lambda _, a=copies, b=cache.copies: a.update(b))
            cache.connection.send()
        self._await_replies()
        for cache, copies in zip(self._caches, kept, strict=True):
            if cache.options.redirect:
                self._ask(cache.listener, [b"PING"])
                copies.clear()
                copies.update(cache.copies)
        return kept

    def _judge(self, kept: list[dict[bytes, set[bytes | None]]]) -> None:
        now = self._values_now()
        for cache, copies in zip(self._caches, kept, strict=True):
            for key, values in copies.items():
                if values != {now.get((cache.database, key))}:
                    raise LostInvalidation(f"{cache.name} keeps {values} for {key}, of {now}")
            for key in cache.told:
                if not self._may_be_told(cache, key):
                    raise NeedlessInvalidation(f"{cache.name} was told of {key}")
            self.counts.update(copies=len(copies), invalidations=len(cache.told))

    def _may_be_told(self, cache: Cache, key: bytes) -> bool:
        writers = self._changed.get(key, [])
        if key == ALL:
            return bool(writers)
        if cache.options.no_loop and writers == [cache]:  # two requests in an entry count as two writers
            writers = []
        if cache.options.mode == b"BCAST":
            return bool(writers) and cache.covers(key)
        return key in cache.wanted and (bool(writers) or self._evicts or ALL in self._changed)


def run_seed(seed: int, redis_port: int | None = None) -> Counter[str]:
    """Play a seed's runs, also on a Redis if there is one, and return what was checked."""
    counts: Counter[str] = Counter()
    for kind in ROUNDS:
        ours = Run(Simulated(seed), seed, kind).play()
        counts += ours.counts
        if redis_port is not None:
            theirs = Run(OnRedis(redis_port), seed, kind).play()
            if kind == "calm":
                for number, (one, other) in enumerate(zip(ours.transcript, theirs.transcript, strict=True)):
                    assert one == other, f"round {number}: {one} here, and {other[1]} on Redis"
                counts["rounds compared with Redis"] += len(ours.transcript)
    return counts


def run_seeds(first: int, count: int | None, seconds: float | None) -> bool:
    """Run seeds until one of the bounds is reached, or one fails; tell whether none did."""
    began, counts = time.monotonic(), Counter()
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        port = stack.enter_context(real_redis(directory)) if find("redis-server") else None
        for seed in itertools.islice(itertools.count(first), count):
            if seconds is not None and time.monotonic() - began >= seconds:
                break
            try:
                counts += run_seed(seed, port) + Counter(seeds=1)
            except Exception:
                print(f"{traceback.format_exc()}to repeat it: make fuzz TARGET=tracking SEED={seed} INPUTS=1")
                return False
    print("tracking:", ", ".join(f"{number:,} {name}" for name, number in sorted(counts.items())))
    return True
