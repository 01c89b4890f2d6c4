"""Large values are stored apart from their keys, move only when they must, and leave with their keys."""

from __future__ import annotations

import random
from contextlib import closing

import pytest

from balsadb.errors import LocalFault
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.apply.read_view import ReadView
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.store.records import holds_stub
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.storage.state.checkpoint_batch import LARGE_VALUE, LARGE_VALUES_END, RECORD, RECORDS_END
from balsadb.storage.state.reading import StateReader
from balsadb.storage.state.rocksdb import BLOCK_CACHE_BYTES, StateStore
from kv.conftest import Fed, at_level, plain, words

LARGE = "v" * 5_000
FILLS = [
    f"SET k {LARGE}",
    "SETBIT k 200000 1",
    f"HSET k field {LARGE}",
    f"RPUSH k {LARGE}",
    f"SADD k {LARGE}",
    f"ZADD k 1 {LARGE}",
    f"XADD k * field {LARGE}",
    f'JSON.SET k $ "{LARGE}"',
]
READS = ["TTL k", "TYPE k", "EXISTS k", "TOUCH k", "STRLEN k", "OBJECT ENCODING k", "MEMORY USAGE k"]
READS += ["KEYS *", "SCAN 0 TYPE hash", "RAFT.VERSIONS k", "HLEN k", "LLEN k", "SCARD k", "ZCARD k", "XLEN k"]
WRITES = ["EXPIRE k 90", "PERSIST k", "SET k new NX", "EVAL redis.call('EXPIRE','k',80) 0", "PEXPIRE k 70000"]
REMOVALS = ["DEL k", "SET k new", "SET k new EX 9", "MSET k new", "PEXPIRE k 1", "FLUSHDB", "FLUSHALL"]


class Node(Fed):
    """A machine on RocksDB."""

    def __init__(self, store: StateStore, level: int = NEWEST) -> None:
        super().__init__()
        self.store = store
        self.machine = at_level(StateMachine([1, 2, 3], store), level)

    def write_oldest(self) -> int:
        """Write one checkpoint, check that stubs and values are paired, and return its size."""
        records = self.machine.store
        checkpoint = records.checkpoints[0] if records.checkpoints else self.machine.freeze()
        while records.key_count.count(checkpoint):
            pass
        batch = self.store.batch()
        list(checkpoint.build(batch))
        size = self.store.write(batch)
        self.machine.written(checkpoint)
        stubs = [key for key, data in self.store._range(RECORD, RECORDS_END) if holds_stub(data)]
        assert self.separate() == stubs
        return size

    def separate(self) -> list[bytes]:
        return [key[1:] for key, _ in self.store._range(LARGE_VALUE, LARGE_VALUES_END)]

    def restart(self) -> None:
        self.machine.freeze()
        while self.machine.store.checkpoints:
            self.write_oldest()
        self.machine = StateMachine([1, 2, 3], self.store, self.store.metadata, 100_000)

    def evict(self) -> None:
        cache = self.machine.store.cache
        cache.bytes_max = 0
        while cache.trim():
            pass
        cache.bytes_max = 100_000

    def on_view(self, command: str):
        view = ReadView(self.machine._space)
        with closing(view.store):
            return plain(view.read(words(command)))


@pytest.fixture
def fed() -> Fed:
    return Fed()


@pytest.fixture
def node(tmp_path):
    with closing(StateStore(str(tmp_path / "state"))) as store:
        yield Node(store)


@pytest.mark.slow
@pytest.mark.patches
@pytest.mark.parametrize("fill", FILLS, ids=lambda fill: fill.split()[0])
def test_commands_for_the_key_neither_read_nor_write_the_value(node, fed, fill, monkeypatch):
    assert node.batch(fill, "EXPIRE k 2") == fed.batch(fill, "EXPIRE k 2")
    node.restart()
    assert node.separate() == [b"dk"]
    with monkeypatch.context() as patched:
        patched.setattr(StateReader, "_find_both", lambda *_: pytest.fail("the value was read"))
        for command in WRITES:
            assert node.do(command) == fed.do(command)
            for read in READS:
                assert node.on_view(read) == node.read(read) == fed.read(read)
            assert node.write_oldest() < 1_500
    assert node.machine.digest() == fed.machine.digest()
    assert node.read("DUMP k") == fed.read("DUMP k")
    node.batch("GETEX k EX 50", "EXPIRE k 60")  # now that the value is cached
    assert node.write_oldest() < 1_500


@pytest.mark.patches
@pytest.mark.parametrize("cool", [Node.restart, Node.evict, id])
def test_a_value_leaves_with_its_key_without_being_read(node, cool, monkeypatch):
    monkeypatch.setattr(StateReader, "_find_both", lambda *_: pytest.fail("the value was read"))
    node.batch("SET other 1", "MOVE other 1")
    for command in REMOVALS:
        node.do(FILLS[0])
        node.write_oldest()
        cool(node)
        node.do(command)
        node.do("DEL absent")
        node.write_oldest()
        assert node.separate() == []


@pytest.mark.parametrize("fill", [FILLS[0], FILLS[2]], ids=len)
def test_a_record_of_level_5_is_divided_by_its_first_change_at_level_6(node, fill):
    node = Node(node.store, 5)
    node.batch(fill, "EXPIRE k 50")
    node.restart()
    dump = node.read("DUMP k")
    node.do(f"RAFT.LEVEL {NEWEST}")
    node.restart()
    assert node.separate() == []
    node.do("EXPIRE k 90")
    node.restart()
    assert (node.separate(), node.read("DUMP k"), node.read("TTL k")) == ([b"dk"], dump, 90)


def test_a_value_is_loaded_with_its_unwritten_expiry_time(node):
    node.do(FILLS[0])
    node.restart()
    assert node.batch("EXPIRE k 90", "GET k", "TTL k") == [1, LARGE.encode(), 90]


def test_a_prefetch_does_not_bring_back_an_old_expiry_time(node):
    node.do(FILLS[0])
    node.restart()
    records = node.machine.store
    read = [b"k"], node.store.get_many([b"k"]), records.cache.evictions
    node.do("EXPIRE k 90")
    node.write_oldest()
    records.prefetched(*read)
    assert node.read("TTL k") == 90


def test_a_missing_value_is_a_fault_of_the_node(node):
    node.do(FILLS[0])
    node.restart()
    batch = node.store.batch()
    batch.remove_value(b"k")
    node.store.write(batch)
    with pytest.raises(LocalFault, match="large value is missing"):
        node.store.get(b"k")


@pytest.mark.parametrize("small_keys", [0, 100])
def test_a_scan_of_database_0_reads_no_large_value_of_another_database(node, small_keys):
    node.batch("SETBIT k 2400000 1", "MOVE k 1")
    node.write_oldest()
    node.batch("DEL k", *(f"SET {number} v" for number in range(small_keys)))
    node.restart()
    for capacity in (0, BLOCK_CACHE_BYTES):  # empty the cache, which `write_oldest` has filled
        node.store.block_cache.set_capacity(capacity)
    for command in ("SCAN 0", "RAFT.RANDOMKEY 12345678"):
        node.read(command)
        assert node.store.properties(["block-cache-usage"])["block-cache-usage"] < 300_000, command


def test_a_scan_ends_before_the_pages_of_large_elements(node):
    node.do("RPUSH k " + f"{LARGE} " * 9)
    node.restart()
    assert node.store.slice(b"", 100)[0] == [(b"k", 0)]


@pytest.mark.patches
def test_the_keys_of_a_database_are_listed_without_their_values(node, monkeypatch):
    keys = [f"k{n:03}" for n in range(300)]
    node.batch(*[f"SET {key} {LARGE}" for key in keys], "MOVE k000 1")
    node.restart()
    node.batch("DEL k001", "EXPIRE k002 90", "SET new 1")
    monkeypatch.setattr(StateReader, "_find_both", lambda *_: pytest.fail("a value was read"))
    assert [key.decode() for key in node.machine.statistics.keys(0)] == [*keys[2:], "new"]
    assert list(node.machine.statistics.keys(1)) == [b"k000"]


def test_a_digest_can_be_suspended_between_the_values_of_deleted_keys(node):
    node.batch(*[f"SET k{n} {LARGE * 4}" for n in range(20)])
    node.restart()
    node.batch(*[f"DEL k{n}" for n in range(20)])
    pauses = []
    node.machine.digest(WorkMeter(lambda: pauses.append(1), 3))
    assert len(pauses) >= 20


CHANGES = [*FILLS[:4] * 3, *["EXPIRE k 90", "EXPIRE k 7", "PERSIST k", "GETEX k EX 30"] * 4, *REMOVALS[:-1]]
CHANGES += ["RENAME k a", "COPY k b REPLACE", "MOVE k 1", "SWAPDB 0 1", "APPEND k x", "LPOP k", "DUMP k"]
CHANGES += ["HINCRBY k n 1", "RPUSH k x", "HDEL k field", "HEXPIRE k 9 FIELDS 1 n", "MEMORY USAGE k"]


def random_entry(rng: random.Random, changes: list[str]) -> list[str]:
    key = rng.choice([" a", " b", " k"])
    commands = [rng.choice(changes).replace(" k", key) for _ in range(rng.randint(1, 3))]
    calls = "".join("redis.pcall('" + "','".join(command.split()) + "')" for command in commands)
    return rng.choice([commands, commands, [f"EXEC {len(commands)}", *commands], [f"EVAL {calls} 0"]])


@pytest.mark.parametrize("seed", [0, 1, 2, *(pytest.param(n, marks=pytest.mark.long) for n in range(3, 30))])
def test_nothing_depends_on_where_a_value_is(node, fed, seed):
    rng = random.Random(seed)
    changes = CHANGES
    if seed % 3 == 1:  # with only strings in generation 0, writes are blind
        changes = [one for one in CHANGES if not one.startswith(("H", "RPUSH", "SWAPDB", "MOVE"))]
    elif seed % 3 == 2:
        assert node.do("CONFIG.SET maxmemory 100mb") == fed.do("CONFIG.SET maxmemory 100mb") == "+OK"
    steps = [node.write_oldest, node.evict] * 3 + [node.restart, lambda: node.machine.freeze()]
    for _ in range(120):
        entry = random_entry(rng, changes)
        assert node.batch(*entry) == fed.batch(*entry)
        read = rng.choice([*READS, "DUMP k", "DUMP a", "DBSIZE"])
        assert rng.choice([node.read, node.on_view])(read) == fed.read(read)
        if rng.random() < 0.3:
            assert node.machine.digest() == fed.machine.digest()
        if rng.random() < 0.7:
            rng.choice(steps)()
