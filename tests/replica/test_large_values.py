"""Whatever is done to many large values on disk, few are in memory at a time (rule R5).

`benchmarks/large_values.py` does the same to real nodes, with gigabytes.
"""

from __future__ import annotations

import tracemalloc
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from balsadb.kv.apply import execution
from balsadb.protocol.errors import TOO_MUCH, reply_too_long
from balsadb.protocol.limits import Limits
from balsadb.protocol.reply import OK, ErrorReply, Reply, Status
from balsadb.replica.reads import runner
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from replica.rig import Rig

pytestmark = pytest.mark.patches

VALUE = b"v" * (64 * 1024)
KEYS = [b"k%03d" % number for number in range(200)]
ROOM = 4 * len(VALUE)
HELD_MAX = 50 * len(VALUE)
"""Room, cache, and two copies of what is read at once; a quarter of all."""
Command = list[bytes]


def request(commands: list[Command], kind: RequestKind = RequestKind.WRITE, answers: int = 0) -> Request:
    return Request(ConnectionOrder(), kind, commands, [], answers or len(commands), 1)


def run(rig: Rig, asked: Request) -> list[Reply]:
    rig.replica.submit(asked)
    rig.turn()
    assert asked.replies is not None
    return asked.replies


def write(rig: Rig, *commands: Command) -> list[Reply]:
    return run(rig, request(list(commands)))


def read(rig: Rig, *commands: Command) -> list[Reply]:
    return run(rig, request(list(commands), RequestKind.READ))


def on_disk(*fill: bytes, then: tuple[bytes, ...] = (), events: bytes = b"") -> Rig:
    """Return a lone leader that has run a command for each key, and has none of them in memory."""
    rig = Rig(1, (1,), prefetch_bytes_max=ROOM)
    rig.lead()
    if events:
        assert write(rig, [b"CONFIG.EVENTS", events]) == [OK]
    write(rig, *([fill[0], key, *fill[1:]] for key in KEYS))
    if then:
        write(rig, *([then[0], key, *then[1:]] for key in KEYS))
    store = rig.machine.store
    store.cache.bytes_max = 0
    rig.replica.take_snapshot()
    rig.turn()
    while rig.checkpoints:
        rig.write()
    while store.cache.trim():
        pass
    assert not any(map(store.is_resident, KEYS))
    store._on_disk.clear()  # as after a restart
    store.cache.bytes_max = 4 * ROOM
    return rig


@contextmanager
def in_little_memory(rig: Rig, *, prefetched: bool = True) -> Iterator[None]:
    """Check that little is held meanwhile, and that no command had to read from the disk by itself."""
    looks: list[bytes] = []
    get = rig.base.get
    rig.base.get = lambda key, is_whole: looks.append(key) or get(key, is_whole)
    tracemalloc.start()
    try:
        yield
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < HELD_MAX
    assert not (prefetched and looks)


@pytest.mark.parametrize("fill", [(b"SET", VALUE), (b"RPUSH", VALUE), (b"HSET", b"field", VALUE)], ids=len)
@pytest.mark.parametrize("name", [b"DEL", b"UNLINK"])
def test_one_command_removes_all(name, fill):
    rig = on_disk(*fill)
    with in_little_memory(rig):
        assert write(rig, [name, *KEYS, b"absent"]) == [len(KEYS)]
    assert read(rig, [b"DBSIZE"], [b"EXISTS", *KEYS]) == [0, 0]
    assert not any(rig.machine.statistics.keys_by_type.values())


def test_a_transaction_that_watches_all_removes_them():
    rig = on_disk(b"SET", VALUE)
    with in_little_memory(rig):
        [versions] = read(rig, [b"RAFT.VERSIONS", *KEYS])
        header = [
            b"EXEC",
            b"%d" % len(KEYS),
            *(word for pair in zip(KEYS, versions, strict=True) for word in pair),
        ]
        replies = run(rig, request([header, *([b"DEL", key] for key in KEYS)], answers=1))
    assert replies == [[1] * len(KEYS)]


def test_a_script_removes_all():
    rig = on_disk(b"SET", VALUE)
    script = b"return redis.call('DEL', unpack(KEYS))"
    with in_little_memory(rig):
        assert write(rig, [b"EVAL", script, b"%d" % len(KEYS), *KEYS]) == [len(KEYS)]


@pytest.mark.parametrize(("call", "loaded"), [(b"'EXPIRE', key, 100", 0), (b"'GET', key", 3)])
def test_a_large_value_is_prefetched_for_a_script_that_reads_it(call, loaded):
    rig = on_disk(b"SET", VALUE)
    script = b"for _, key in ipairs(KEYS) do redis.call(%b) end" % call
    write(rig, [b"EVAL", script, b"0"])
    with in_little_memory(rig):
        assert write(rig, [b"EVAL", script, b"3", *KEYS[:3]]) == [None]
    assert sum(map(rig.machine.store.is_resident, KEYS)) == loaded


def test_all_are_removed_while_clients_hear_of_it():
    rig = on_disk(b"SET", VALUE, events=b"Eg")
    with in_little_memory(rig):
        assert write(rig, [b"DEL", *KEYS]) == [len(KEYS)]
    assert rig.published == KEYS


def test_all_expire_at_once():
    rig = on_disk(b"SET", VALUE, b"PX", b"500")
    with in_little_memory(rig):
        rig.pass_time(1_000)
        rig.tick(3)
    assert rig.machine.observed.expired == len(KEYS)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "reply"),
    [
        ([b"EXISTS"], 1),
        ([b"TOUCH"], 1),
        ([b"TTL"], -1),
        ([b"PEXPIRETIME"], -1),
        ([b"TYPE"], Status(b"string")),
        ([b"STRLEN"], len(VALUE)),
        ([b"EXPIRE", b"100"], 1),
        ([b"PERSIST"], 0),
        ([b"DEL"], 1),
        ([b"SETNX", b"new"], 0),
        ([b"SETEX", b"100", b"new"], OK),
        ([b"SET", b"new", b"XX"], OK),
    ],
    ids=str,
)
def test_a_pipeline_that_needs_no_value_brings_none_into_memory(words, reply):
    rig = on_disk(b"SET", VALUE)
    with in_little_memory(rig):
        assert write(rig, *([words[0], key, *words[1:]] for key in KEYS)) == [reply] * len(KEYS)
    assert rig.machine.store.cache.cached_bytes == 0


@pytest.mark.parametrize(
    "command", [b"LLEN k000", b"RENAME k001 k000", b"COPY k001 k000", b"ZUNIONSTORE k000 1 absent"]
)
def test_a_value_that_is_counted_or_overwritten_is_not_prefetched(command):
    rig = on_disk(b"RPUSH", VALUE)
    loaded: list[bytes] = []
    get_many = rig.base.get_many
    rig.base.get_many = lambda keys: loaded.extend(keys) or get_many(keys)
    with in_little_memory(rig):
        assert write(rig, command.split())[0] in (OK, 0, 1)
    assert b"k000" not in loaded


def test_a_destination_that_is_also_a_source_is_prefetched():
    rig = on_disk(b"SET", VALUE)
    with in_little_memory(rig):
        assert write(rig, b"BITOP NOT k000 k000".split()) == [len(VALUE)]


def test_a_scan_for_a_type_brings_no_value_into_memory():
    rig = on_disk(b"SET", VALUE)
    with in_little_memory(rig, prefetched=False):
        assert read(rig, [b"SCAN", b"0", b"COUNT", b"500", b"TYPE", b"string"]) == [[b"0", KEYS]]
    assert rig.machine.store.cache.cached_bytes == 0


@pytest.mark.slow
@pytest.mark.parametrize("kind", [RequestKind.READ, RequestKind.WRITE])
def test_requests_that_need_values_take_turns_and_each_value_is_read_once(kind):
    rig = on_disk(b"SET", VALUE)
    asked = [request([[b"GETRANGE", key, b"0", b"1"]], kind) for key in KEYS]
    rig.prompt_reads = False
    wanted: list[bytes] = []
    get_many = rig.base.get_many
    with in_little_memory(rig):
        rig.base.get_many = lambda keys: wanted.extend(keys) or get_many(keys)
        for one in asked:
            rig.replica.submit(one)
            rig.turn()
        while rig.prefetches:
            rig.read()
            rig.turn()
    assert [one.replies for one in asked] == [[b"vv"]] * len(KEYS)
    assert wanted == KEYS


def test_one_command_goes_through_more_values_than_there_is_room_for():
    rig = on_disk(b"SET", VALUE)
    with in_little_memory(rig, prefetched=False):
        assert write(rig, [b"BITOP", b"AND", b"all", *KEYS]) == [len(VALUE)]
    assert read(rig, [b"GET", b"all"]) == [VALUE]


def test_mget_ends_where_its_reply_is_too_long():
    rig = on_disk(b"SET", VALUE)
    rig.machine._space.features.limits = Limits(reply_bytes=ROOM)
    with in_little_memory(rig, prefetched=False):
        assert read(rig, [b"MGET", *KEYS]) == [reply_too_long(ROOM)]


@pytest.mark.parametrize("behind_a_write", [False, True])
def test_replies_to_reads_that_came_together_are_bounded(monkeypatch, behind_a_write):
    monkeypatch.setattr(runner, "_READS_BYTES_MAX", ROOM)
    monkeypatch.setattr(execution, "READS_BYTES_MAX", ROOM)
    rig = on_disk(b"HSET", b"field", VALUE)
    reads = [[b"HGETALL", key] for key in KEYS]
    asked = request(reads, RequestKind.READ)
    if behind_a_write:
        slots = [(1, argv) for argv in reads]
        asked = Request(ConnectionOrder(), RequestKind.WRITE, [[b"INCR", b"n"]], slots, 1 + len(reads), 1)
    with in_little_memory(rig, prefetched=False):
        replies = run(rig, asked)[behind_a_write:]
    assert not any(isinstance(reply, ErrorReply) for reply in replies[:4])
    assert replies[4:] == [TOO_MUCH] * (len(KEYS) - 4)


def test_a_turn_answers_reads_up_to_some_bytes():
    rig = Rig(1, (1,), apply_bytes_max=ROOM)
    rig.lead()
    write(rig, [b"SET", b"k", VALUE])
    for _ in range(20):
        rig.replica.submit(request([[b"GET", b"k"]], RequestKind.READ))
    answered = [len(rig.replica.turn(rig.now_ms, rig.wall_ms, True).finished) for _ in range(10)]
    assert (max(answered), sum(answered)) == (4, 20)


@pytest.mark.parametrize("change", [[b"SET", KEYS[0], b"short"], [b"DEL", KEYS[0]], [b"FLUSHALL"]], ids=str)
def test_a_header_does_not_outlive_its_record(change):
    rig = on_disk(b"SET", VALUE)
    assert read(rig, [b"STRLEN", KEYS[0]]) == [len(VALUE)]
    write(rig, change)
    rig.machine.store.cache.bytes_max = 0
    write(rig, [b"SET", b"other", b"v"])
    rig.replica.take_snapshot()
    rig.turn()
    while rig.checkpoints:
        rig.write()
    while rig.machine.store.cache.trim():
        pass
    assert not rig.machine.store.is_resident(KEYS[0])
    assert read(rig, [b"STRLEN", KEYS[0]]) == [len(b"short") if change[0] == b"SET" else 0]


def test_a_value_is_read_after_its_header():
    rig = on_disk(b"SET", VALUE, events=b"E$")
    key = KEYS[0]
    commands = [
        [b"EXISTS", key],
        [b"EXPIRE", key, b"9"],
        [b"GET", key],
        [b"SET", key, b"new", b"IFEQ", VALUE],
    ]
    assert run(rig, request([[b"EXEC", b"4"], *commands], answers=1)) == [[1, 1, VALUE, OK]]
    assert rig.published[len(KEYS) :] == [key]
