"""Memory limits: what each policy evicts, what is refused, and that databases leave one another alone."""

import pytest

from balsadb.kv.apply.acl import DEFAULT
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.metadata import decode_metadata
from balsadb.protocol.errors import OUT_OF_MEMORY
from balsadb.protocol.reply import OK, ErrorReply
from balsadb.protocol.wrappers import RUN_AS
from balsadb.replica.applying.checkpoints import QUIET_TICKS
from balsadb.replica.messages import KeyUses
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.replica.space.eviction_queue import ENTRY_BYTES
from replica.rig import Rig

VALUE = "v" * 931
KEY_BYTES = 1_000
"""What a key of five bytes counts with `VALUE`."""


class Leader(Rig):
    def __init__(self, **options):
        super().__init__(1, (1,), **options)
        self.lead()

    def do(self, *lines, database=0):
        return self._answer(self.request(*lines, database=database))

    def request(self, *lines, database=0):
        commands = [line.encode().split() if isinstance(line, str) else line for line in lines]
        answers = 1 if commands[0][0] == b"EXEC" else len(commands)
        request = Request(ConnectionOrder(), RequestKind.WRITE, commands, [], answers, 1)
        request.asker = (DEFAULT, 0, database) if database else None
        self.replica.submit(request)
        return request

    def get(self, key, database=0):
        read = [RUN_AS, DEFAULT, b"0", b"%d" % database, b"GET", key.encode()]
        self.replica.submit(request := Request(ConnectionOrder(), RequestKind.READ, [read], [], 1, 1))
        return self._answer(request)

    def _answer(self, request):
        self.turn()
        while request.replies is None:
            self.tick()
        return request.replies[-1]

    def fill(self, numbers, option="", database=0):
        for number in numbers:
            assert self.do(f"SET k{number:04} {VALUE} {option}", database=database) == OK

    def numbers(self, database=0):
        return [int(key[1:]) for key in self.machine.statistics.keys(database)]

    def size(self, database=0):
        return self.machine.databases.sizes[database]


def limited(policy, keys=100, **options):
    rig = Leader(**options)
    assert rig.do(f"CONFIG.SET maxmemory {keys * KEY_BYTES} maxmemory-policy {policy}") == OK
    return rig


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["lru", "lfu"])
@pytest.mark.parametrize("scope", ["allkeys", "volatile"])
def test_keys_that_are_read_outlast_the_others(scope, policy):
    rig = limited(f"{scope}-{policy}")
    rig.fill(range(5), "EX 1000")
    for number in range(5, 400):
        rig.fill([number], "EX 1000")
        assert rig.get(f"k{number % 5:04}") == VALUE.encode()
    assert 90 * KEY_BYTES <= rig.size() <= 100 * KEY_BYTES
    assert rig.machine.observed.evicted == 400 - len(rig.numbers())


def test_lfu_keeps_what_was_often_used_through_a_scan_and_lru_does_not():
    for policy, kept in ("allkeys-lfu", True), ("allkeys-lru", False):
        rig = limited(policy)
        rig.fill([0] * 10 + list(range(1, 300)))
        assert (0 in rig.numbers()) == kept


@pytest.mark.parametrize(
    ("command", "is_use"),
    [(name, True) for name in ("GET", "STRLEN", "TOUCH", "DUMP", "BITCOUNT")]
    + [(name, False) for name in ("EXISTS", "TYPE", "TTL", "OBJECT ENCODING", "MEMORY USAGE")],
)
def test_reading_a_value_is_a_use_and_inspecting_its_key_is_not(command, is_use):
    rig = limited("allkeys-lru", keys=10)
    rig.fill(range(10))
    rig.do(f"{command} k0000")
    rig.fill([10])
    assert (0 in rig.numbers()) == is_use


def test_random_eviction_is_not_first_in_first_out():
    rig = limited("allkeys-random")
    rig.fill(range(200))
    assert 15 < sum(number < 100 for number in rig.numbers()) < 60


def test_volatile_ttl_evicts_what_expires_first():
    rig = limited("volatile-ttl")
    for number in range(200):
        rig.fill([number], f"EX {100_000 if number % 4 == 0 else 1_000 + number}")
    assert set(range(0, 200, 4)) <= set(rig.numbers())


@pytest.mark.parametrize("policy", ["volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"])
def test_a_volatile_policy_refuses_writes_once_only_persistent_keys_are_left(policy):
    rig = limited(policy)
    rig.fill(range(1000, 1050), "EX 1000")
    rig.fill(range(101))
    assert rig.do("SET more v") is OUT_OF_MEMORY
    assert rig.numbers() == list(range(101))


def test_a_full_database_refuses_only_what_adds_data():
    rig = limited("noeviction", keys=2)
    rig.fill(range(3))
    for line in "SET k v", "set k v", "RPUSH l e", "XGROUP CREATE s g $ MKSTREAM":
        assert rig.do(line) is OUT_OF_MEMORY
    assert rig.do("EXEC 2", "DEL k0000", "SET k v") is OUT_OF_MEMORY
    assert b"OOM" in rig.do([b"EVAL", b"return redis.call('SET', 'k', 'v')", b"0"]).text
    assert rig.do([b"EVAL", b"#!lua\nreturn 1", b"0"]) is OUT_OF_MEMORY
    assert rig.numbers() == [0, 1, 2]
    assert rig.do([b"EVAL", b"#!lua flags=allow-oom\nreturn redis.call('SET', 'k3', 'v')", b"0"]) == OK
    assert rig.do([b"EVAL", b"redis.call('DEL', 'k3') return redis.call('SET', 'k4', 'v')", b"0"]) == OK
    assert rig.do("PEXPIRE k0000 20", "DEL k4 k0001") == 2
    assert rig.do(f"SET k0001 {VALUE}") == OK
    assert rig.do("SET k v") is OUT_OF_MEMORY
    rig.tick(5)
    assert rig.do("SET k v") == OK


def test_a_database_with_its_own_limit_pushes_out_no_other():
    rig = limited("allkeys-lru", keys=20)
    rig.do(f"CONFIG.SET maxmemory-db1 {50 * KEY_BYTES}", "CONFIG.SET maxmemory-policy-db2 noeviction")
    rig.fill(range(10))
    rig.fill(range(5), database=2)
    rig.fill(range(200), database=1)
    assert rig.numbers() == list(range(10))
    assert 45 <= len(rig.numbers(1)) <= 50
    rig.fill(range(10, 100))
    assert rig.numbers(2) == list(range(5))
    assert len(rig.numbers()) <= 15


def test_a_pipeline_waits_for_eviction_instead_of_outgrowing_the_limit():
    rig, sizes = limited("allkeys-lru"), []
    turn = rig.replica.turn
    rig.replica.turn = lambda *arguments: (sizes.append(rig.size()), turn(*arguments))[1]
    assert rig.do(*[f"SET k{number:04} {VALUE}" for number in range(1_000)]) == OK
    assert 100 * KEY_BYTES < max(sizes) <= 107 * KEY_BYTES
    assert rig.numbers()[-1] == 999


def test_large_values_wait_for_many_small_evictions_while_other_databases_go_on():
    rig = Leader()
    rig.do("CONFIG.SET maxmemory-db1 1mb maxmemory-policy-db1 allkeys-lru")
    rig.do("MSET " + " ".join(f"{number} v" for number in range(13_000)), database=1)
    rig.prompt, sizes, entries = False, [], rig.machine.applied_index
    writes = [rig.request(f"SET large{number} {'v' * 200_000}", database=1) for number in range(8)]
    other = rig.request("SET task 1")
    while any(request.replies is None for request in writes):
        rig.turn()
        if rig.writing is not None:
            rig.persist()
        sizes.append((rig.size(1), other.replies is None, writes[1].replies is None))
    assert max(sizes)[0] < 1.05 * 2**20 + 200_100
    assert (False, True) in [size[1:] for size in sizes]
    assert rig.machine.applied_index - entries < 100


def test_writes_go_on_while_a_lowered_limit_is_being_reached():
    rig = limited("allkeys-lru", keys=10_000)
    rig.do("MSET " + " ".join(f"{number} v" for number in range(20_000)))
    rig.prompt = False
    rig.request("CONFIG.SET maxmemory 100kb")
    for _ in range(3):
        rig.turn()
        rig.persist()
    write = rig.request("SET k v")
    while write.replies is None:
        rig.turn()
        rig.persist()
    assert rig.size() > 500_000


def test_flushall_leaves_no_dead_keys_to_be_chosen():
    rig = limited("allkeys-lru")
    rig.fill(range(1000, 1100))
    rig.do("FLUSHALL")
    rig.fill(range(100))
    entries = rig.machine.applied_index
    rig.fill([100])
    assert (rig.machine.applied_index, rig.numbers()[0]) == (entries + 2, 8)


def test_keys_from_before_the_limit_are_measured_and_evicted_first():
    rig = Leader()
    rig.fill(range(700))
    rig.do("RPUSH list " + f"{VALUE} " * 200, "SET lease v EX 1000")
    rig.do("CONFIG.SET maxmemory 1gb maxmemory-policy allkeys-lru")
    assert rig.machine.databases.unmeasured is not None
    rig.do("DEL k0000 k0699")
    rig.tick(5)
    assert 890 * KEY_BYTES < rig.size() < 920 * KEY_BYTES
    assert rig.machine.databases.volatile[0] == 1
    rig.get("k0001")
    rig.do(f"CONFIG.SET maxmemory {KEY_BYTES + 100}")
    rig.tick(5)
    assert list(rig.machine.statistics.keys()) == [b"k0001"]


def test_a_queue_that_holds_few_keys_still_protects_the_latest():
    rig = limited("allkeys-lru", eviction_bytes_max=4_000)
    for number in range(500):
        rig.fill([number])
        assert rig.get("k0000") is not None
    assert set(range(490, 500)) <= set(rig.numbers())
    assert rig.size() <= 100 * KEY_BYTES


def test_the_queue_keeps_to_its_memory_while_an_idle_database_shrinks():
    rig, lengths = Leader(eviction_bytes_max=4_000), []
    rig.do("MSET " + " ".join(f"{number} v" for number in range(10_000)))
    turn, evictor = rig.replica.turn, rig.replica._evictor
    rig.replica.turn = lambda *arguments: (
        lengths.extend(map(len, evictor._queues.values())),
        turn(*arguments),
    )[1]
    rig.do("CONFIG.SET maxmemory 100kb maxmemory-policy allkeys-lru")
    rig.tick(100)
    assert 0 < rig.size() <= 100 * 1024
    assert 0 < max(lengths) <= 4_000 // ENTRY_BYTES


def test_maxmemory_may_cover_no_database():
    rig = limited("allkeys-lru", keys=1)
    assert rig.do("CONFIG.SET " + " ".join(f"maxmemory-db{number} 5000" for number in range(16))) == OK
    rig.fill(range(10))
    assert 4 <= len(rig.numbers()) <= 5


def test_a_followers_reads_count_as_use_and_evictions_are_published():
    rig = limited("allkeys-lru", keys=10)
    rig.do("CONFIG.EVENTS Ee")
    rig.fill(range(10))
    rig.replica.step(KeyUses(2, 1, rig.node.term, (b"k0000", b"no such key", b"\xff\x01")))
    rig.fill([10])
    assert rig.published == [b"k0001", b"k0002"]


def test_a_key_whose_deletion_was_rolled_back_is_evicted(monkeypatch):
    rig = limited("allkeys-lru", keys=10)
    rig.fill(range(20))
    remove = Keyspace.remove
    with monkeypatch.context() as patch:
        patch.setattr(Keyspace, "remove", lambda *arguments: remove(*arguments) or 1 / 0)
        uncache(rig)
        assert isinstance(rig.do("DEL k0019"), ErrorReply)
    assert 19 in rig.numbers()
    rig.fill(range(20, 40))
    assert 19 not in rig.numbers()


def test_the_leader_tracks_the_writes_of_transactions_and_forgets_deleted_keys():
    rig = limited("allkeys-lru")
    rig.do("SET deleted v", "RPUSH emptied v")
    rig.do("EXEC 5", "SET string v", "RPUSH list v", "SET short v", "DEL short deleted", "LPOP emptied")
    rig.tick()
    (queue,) = rig.replica._evictor._queues.values()
    assert sorted(queue._scores) == [b"list", b"string"]


def test_a_command_that_reads_and_writes_its_key_is_one_use():
    rig = limited("allkeys-lfu")
    for line in ["INCR counter", "SET string v"] * 3:
        rig.do(line)
        rig.tick()
    (queue,) = rig.replica._evictor._queues.values()
    assert queue._scores[b"counter"] == queue._scores[b"string"]


def test_flags_are_applied_once_so_that_config_set_prevails():
    rig = Leader(cluster_settings=((b"maxmemory", b"5000"),))
    rig.tick(3)
    assert rig.machine.state.settings.memory.shared.limit == 5000
    rig.do("CONFIG.SET maxmemory 7000")
    rig.tick(3)
    assert rig.machine.state.settings.memory.shared.limit == 7000


def uncache(rig):
    """Write a checkpoint and empty the record cache; return a list that collects the keys read from disk."""
    store, reads = rig.machine.store, []
    store.cache.bytes_max = 0
    rig.replica.take_snapshot()
    rig.turn()
    while rig.checkpoints:
        rig.write()
    while store.cache.trim():
        pass
    assert store.table.count <= len(store.cache._reading.cells)
    get, get_many = rig.base.get, rig.base.get_many
    rig.base.get = lambda key, *how: reads.append(key) or get(key, *how)
    get_shallow = rig.base.get_shallow
    rig.base.get_shallow = lambda keys: reads.extend(keys) or get_shallow(keys)
    rig.base.get_many = lambda keys: reads.extend(keys) or get_many(keys)
    return reads


def test_uncached_keys_are_overwritten_and_evicted_without_a_disk_read():
    rig = limited("allkeys-lru")
    rig.fill(range(50), "EX 1000")
    rig.fill(range(50, 90))
    reads = uncache(rig)
    for number in range(40, 60):
        assert rig.do(f"SET k{number:04} {VALUE * 4}") == OK
    rig.tick(3)
    assert reads == []
    left = rig.numbers()
    assert left[:20] == list(range(40, 60))
    assert 30 < len(left) < 50
    assert rig.size() == len(left) * KEY_BYTES + 20 * 3 * len(VALUE)
    assert rig.machine.databases.volatile[0] == 0
    assert rig.do("DBSIZE") == len(left)


def test_an_evicted_key_is_written_again_without_a_disk_read():
    rig = limited("allkeys-lru")
    rig.fill(range(90))
    uncache(rig)
    rig.fill(range(90, 200))
    reads = uncache(rig)
    assert 0 not in rig.numbers()
    rig.fill(range(50))
    assert reads == []
    assert rig.numbers()[:50] == list(range(50))
    assert rig.size() == rig.do("DBSIZE") * KEY_BYTES == len(rig.numbers()) * KEY_BYTES


def overwritten_blindly(write="SET k{:04} new"):
    """Return a leader without a limit that has overwritten 10 of 20 uncached keys with a TTL, and others."""
    rig = Leader()
    rig.fill(range(20), "EX 1000")
    rig.fill(range(20, 25))
    reads = uncache(rig)
    rig.do(*[write.format(number) for number in range(10, 30)])
    assert reads == []
    return rig


def expiring(rig):
    """Return the counts of keys with a TTL that a checkpoint stores, which the machine must have too."""
    uncache(rig)
    stored = decode_metadata(rig.base.data).usage[1]
    assert rig.machine.statistics.expiring_by_database == stored
    return {number: count for number, count in enumerate(stored) if count}


@pytest.mark.parametrize("write", ["SET k{:04} new", "MSET k{:04} new"])
def test_without_a_limit_keys_with_a_ttl_do_not_make_a_write_read_the_disk(write):
    assert expiring(overwritten_blindly(write)) == {0: 10}


@pytest.mark.parametrize("is_frozen", [False, True])
@pytest.mark.parametrize(
    ("lines", "counts"),
    [
        (["SWAPDB 0 3"], {3: 10}),
        (["FLUSHALL", "SET a b EX 1000"], {0: 1}),
        (["DBSIZE", "FLUSHALL", "SET a b EX 1000"], {0: 1}),
        (["MOVE k0000 1", "FLUSHDB", "SET a b EX 1000"], {0: 1, 1: 1}),
        (["EXEC 2", "SET a b EX 1000", "DBSIZE"], {0: 11}),
        (["EXPIRE k0010 1000", "PERSIST k0000", "DEL k0001 k0011"], {0: 9}),
        (["CONFIG.SET maxmemory 100000000"], {0: 10}),
    ],
    ids=str,
)
def test_ttls_that_blind_writes_have_ended_are_subtracted_once(lines, counts, is_frozen):
    rig = overwritten_blindly()
    if is_frozen:
        rig.replica.take_snapshot()
        rig.turn()
    rig.do(*lines)
    assert expiring(rig) == counts


def test_a_key_that_is_known_to_exist_and_then_gets_a_ttl_loses_it_to_a_blind_write():
    rig = Leader()
    rig.fill([0])
    uncache(rig)
    rig.do("EXPIRE k0000 1000")
    assert expiring(rig) == {0: 1}
    rig.fill([0])
    assert expiring(rig) == {}


def test_a_writer_that_did_not_ask_for_the_ttl_has_counted_it_itself():
    """A transaction reads a key, and the cache may evict it before the transaction commits."""
    rig = Leader()
    rig.fill(range(3), "EX 1000")
    uncache(rig)
    store = rig.machine.store
    assert not store.ends_ttl(b"k0000")
    for key in b"k0000", b"k0001":
        store.write(key, b"new", 99, 0, 0)
    assert (len(store), store.key_count.ended_ttls) == (3, 1)


def test_a_transaction_that_is_discarded_changes_no_count():
    rig = limited("noeviction")
    rig.fill([0], "EX 1000", database=1)
    space = rig.machine._space
    before = space.databases.plain(), space.databases.usage()
    space.select(1)
    inner = space.begin()
    assert inner.replace(b"other", b"value", 2**60, None) is None
    assert inner.databases.usage() != before[1]
    space.end()
    assert (space.databases.plain(), space.databases.usage()) == before


def test_a_quiet_node_corrects_its_counts_after_blind_writes():
    rig = overwritten_blindly()
    rig.tick(QUIET_TICKS - 2)
    assert not rig.checkpoints
    rig.tick(4)
    rig.write()
    assert (rig.machine.statistics.keys_by_database[0], rig.machine.statistics.expiring_by_database[0]) == (
        30,
        10,
    )
    rig.do("SET another blind")
    rig.tick(2 * QUIET_TICKS)
    assert not rig.checkpoints


def test_an_entry_that_rewrites_a_string_with_keepttl_is_charged_for_it_about_once():
    rig = Leader()
    rig.do(*[f"SET key {VALUE} KEEPTTL"] * 100)
    assert len(VALUE) < rig.machine.spent < 2 * len(VALUE)


def test_a_new_cluster_counts_keys_with_a_ttl_from_its_first_write():
    rig = Rig(1, (1,), level=0)
    rig.replica.levels[1] = NEWEST
    rig.lead()
    rig.replica.submit(Request(ConnectionOrder(), RequestKind.WRITE, [b"SET k v EX 9".split()], [], 1, 1))
    rig.turn()
    assert rig.machine.statistics.expiring_by_database[0] == 1
