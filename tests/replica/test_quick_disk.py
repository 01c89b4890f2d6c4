"""Commands read a quick disk by themselves, and a slow one holds up neither Raft nor others (rule R5)."""

from __future__ import annotations

import pytest

from balsadb.kv.apply import cold_keys
from balsadb.protocol.reply import Reply
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.server.runtime import disk_pace
from balsadb.server.runtime.disk_pace import DiskPace
from balsadb.server.runtime.driver import SLICE_SECONDS
from replica.rig import Rig

pytestmark = pytest.mark.patches

KEYS = [b"k%03d" % number for number in range(300)]
FIELDS = [b"f%05d" % number for number in range(6_000)]
SLOW = 0.02
READ, WRITE = RequestKind.READ, RequestKind.WRITE
EACH = b"for _, key in ipairs(KEYS) do redis.call('get', key) end return 1"


class Machine:
    """A lone leader with all keys but `hot` on a disk, whose reads move a clock."""

    def __init__(self) -> None:
        self.now = 100.0
        self.latency = 0.0
        self.rig = rig = Rig(1, (1,))
        rig.lead()
        self.run(WRITE, *[[b"SET", key, b"v"] for key in KEYS])
        self.run(WRITE, [b"HSET", b"hash", *[word for field in FIELDS for word in (field, b"v")]])
        store = rig.machine.store
        size, store.cache.bytes_max = store.cache.bytes_max, 0
        rig.replica.take_snapshot()
        rig.turn()
        rig.write()
        while store.cache.trim():
            pass
        store.cache.bytes_max = size
        self.run(WRITE, [b"SET", b"hot", b"h"])
        view = rig.base.view
        rig.base.view = lambda: self._slowed(view())
        self._slowed(rig.base)
        self.pace = store.disk = DiskPace(lambda: self.now)
        rig.replica.slices.seconds = lambda: self.now
        rig.replica.slices.is_over = lambda: self.now - self._began >= SLICE_SECONDS
        rig.prompt_reads = False
        self.turns: list[float] = []
        """How long each turn has taken."""
        self._began = self.now
        self._turn = rig.replica.turn
        rig.replica.turn = self._timed_turn
        self.before_turn = lambda: None

    def _slowed(self, base):
        def slowed(read):
            def waiting(*arguments):
                self.now += self.latency
                return read(*arguments)

            return waiting

        base.get, base.slice = slowed(base.get), slowed(base.slice)
        return base

    def _timed_turn(self, *arguments):
        self.before_turn()
        self.now += 0.0001
        self._began = self.now
        effects = self._turn(*arguments)
        self.turns.append(self.now - self._began)
        effects.again |= effects.soon
        return effects

    def submit(self, kind: RequestKind, *commands: list[bytes]) -> Request:
        request = Request(ConnectionOrder(), kind, list(commands), [], len(commands), 1)
        self.rig.replica.submit(request)
        return request

    def run(self, kind: RequestKind, *commands: list[bytes]) -> list[Reply] | None:
        request = self.submit(kind, *commands)
        self.rig.turn()
        return request.replies


@pytest.fixture
def machine():
    return Machine()


def test_no_command_is_examined_while_the_disk_is_quick(machine, monkeypatch):
    monkeypatch.setattr(cold_keys, "cold_names", None)
    script = [b"EVAL", b"return redis.call('hincrby', KEYS[1], 'n', 1)", b"1", b"hash"]
    assert machine.run(WRITE, script, [b"APPEND", KEYS[0], b"w"]) == [1, 2]
    assert machine.run(READ, [b"GET", KEYS[1]], [b"HGET", b"hash", FIELDS[7]]) == [b"v", b"v"]
    assert not machine.rig.prefetches


@pytest.mark.parametrize("first", [[b"GET", KEYS[0]], [b"SCAN", b"0"], [b"HLEN", b"hash"]])
@pytest.mark.parametrize("kind", [READ, WRITE])
def test_keys_are_prefetched_for_a_while_after_a_read_has_waited(machine, first, kind):
    def command(key: bytes) -> list[bytes]:
        return [b"STRLEN", key] if kind is READ else [b"APPEND", key, b""]

    machine.latency = SLOW
    assert machine.run(READ, first)
    waiting = machine.submit(kind, command(KEYS[1]))
    machine.rig.turn()
    assert waiting.replies is None
    machine.now += 2 * disk_pace.SLOW_FACTOR * SLOW  # the prefetch in flight still counts
    machine.latency = 0.0
    assert machine.rig.read() == [KEYS[1]]
    machine.rig.turn()
    assert waiting.replies == [1]
    assert machine.run(kind, command(KEYS[2])) == [1]
    assert not machine.rig.replica._prefetcher.takes_long(1) | machine.rig.replica._prefetcher.takes_long(
        10**6
    )


MANY = {
    "MGET": (READ, [[b"MGET", *KEYS]]),
    "a pipeline of reads": (READ, [[b"GET", key] for key in KEYS]),
    "a reading script": (READ, [[b"EVAL_RO", EACH, b"300", *KEYS]]),
    "HGETALL": (READ, [[b"HGETALL", b"hash"]]),
    "HMGET": (READ, [[b"HMGET", b"hash", *FIELDS[::60]]]),
    "EXISTS": (READ, [[b"EXISTS", *KEYS]]),
    "DEL": (WRITE, [[b"DEL", *KEYS]]),
    "MSETNX": (WRITE, [[b"MSETNX", *[word for key in KEYS for word in (b"new" + key, b"v")]]]),
    "a pipeline of writes": (WRITE, [[b"APPEND", key, b"w"] for key in KEYS]),
    "a script": (WRITE, [[b"EVAL", EACH, b"300", *KEYS]]),
    "HDEL": (WRITE, [[b"HDEL", b"hash", *FIELDS[::60]]]),
    "COPY": (WRITE, [[b"COPY", b"hash", b"other"]]),
}


@pytest.mark.parametrize("name", MANY)
def test_many_cold_keys_that_meet_a_slow_disk_leave_each_turn_after_a_few_reads(machine, name):
    kind, commands = MANY[name]
    expected = Machine().run(kind, *commands)
    machine.latency, machine.rig.prompt_reads = SLOW, True
    assert machine.run(kind, *commands) == expected
    assert SLOW / 2 < max(machine.turns) < 4.5 * SLOW


@pytest.mark.parametrize("name", [name for name in MANY if MANY[name][0] is READ and "pipeline" not in name])
def test_a_cached_key_is_read_while_a_read_of_many_waits_for_the_disk(machine, name):
    machine.latency = SLOW
    long = machine.submit(READ, *MANY[name][1])
    began, hot, answered_at = machine.now, [], []

    def ask() -> None:
        if not hot and machine.now > began + SLOW:
            hot.append(machine.submit(READ, [b"GET", b"hot"]))
        if hot and hot[0].replies == [b"h"]:
            answered_at.append(machine.now)

    machine.before_turn = ask
    machine.rig.turn()
    assert long.replies is not None
    assert answered_at[0] - began < 8 * SLOW < (machine.now - began) / 4


@pytest.mark.parametrize(
    ("latency", "pause", "is_slow"), [(0.00005, 0, False), (0.0002, 0, True), (0.001, 0.1, False)]
)
def test_short_waits_make_a_disk_slow_only_if_they_add_up(machine, latency, pause, is_slow):
    machine.latency = latency
    for key in KEYS[:100]:
        machine.rig.machine.store.value(key)
        machine.now += pause
    assert machine.pace.is_slow() is is_slow


def test_a_pause_of_the_process_makes_the_disk_slow_for_a_minute_at_most(machine):
    machine.latency = 3_600
    machine.rig.machine.store.value(KEYS[0])
    machine.now += disk_pace.SLOW_SECONDS_MAX
    assert not machine.pace.is_slow()
