"""Background work takes a share of a busy cluster, and all of an idle one."""

import pytest

from balsadb.kv.apply.pruning import QUIET_MS, SPARE_ENTRIES
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.state.faults import EXPIRY_PAUSE_MS
from balsadb.replica.messages import ApplyReport
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.replica.share import RECENT_TICKS
from kv.conftest import plain
from replica.rig import Rig
from replica.test_eviction import Leader


def building(count=60, tags=150, level=NEWEST):
    """Return a leader that has begun an index. A document of 150 tags is the work of two steps."""
    rig = Leader(level=level)
    text = ",".join(f"w{number}" for number in range(tags))
    rig.do(*[f"HSET k{number} text {text}" for number in range(count)])
    rig.do("FT.CREATE i SCHEMA text TAG")
    return rig


def indexed(rig):
    return plain(rig.machine.read([b"FT.INFO", b"i"]))["+num_docs"]


def serve(rig, ticks):
    for _ in range(ticks):
        rig.get("other")
        rig.tick()


def test_a_reader_leaves_a_build_the_work_of_one_step_a_tick():
    rig = building()
    serve(rig, 40)
    assert 18 <= indexed(rig) <= 22


def test_a_build_does_not_pause_for_a_client_that_only_waits_for_it():
    rig = building()
    for _ in range(RECENT_TICKS + 1):
        rig.tick()
        rig.do("FT.INFO i")
    assert indexed(rig) == 60


@pytest.mark.parametrize("fields", [{}, {"is_idle": True, "commit": 100}])
def test_a_follower_that_is_busy_or_behind_slows_a_build(fields):
    rig = building()
    rig.replica.step(ApplyReport(2, 1, 0, boot=1, sequence=1, **fields))
    rig.tick(40)
    assert 18 <= indexed(rig) <= 22
    rig.replica.step(ApplyReport(2, 1, 0, boot=1, sequence=2, is_idle=True))
    rig.tick()
    assert indexed(rig) == 60


def test_a_follower_reports_its_clients():
    rig = Rig(2, (1, 2, 3))
    rig.replica.levels[1] = NEWEST
    rig.replica.submit(Request(ConnectionOrder(), RequestKind.STALE_READ, [[b"GET", b"k"]], [], 1, 1))
    for _ in range(3 * RECENT_TICKS):
        rig.follow()
        rig.tick()
    said = [one.is_idle for one in rig.sent if isinstance(one, ApplyReport)]
    assert False in said
    assert said[-1]


def test_a_job_rests_after_a_verdict_has_skipped_its_step():
    rig = building(10)
    before = indexed(rig)
    rig.replica.gate.skips[rig.node.last_index + 1] = (0,)
    rig.tick(10)
    assert indexed(rig) == before
    rig.pass_time(EXPIRY_PAUSE_MS)
    rig.tick(RECENT_TICKS)
    assert indexed(rig) == 10


def test_a_step_that_was_slow_is_followed_by_a_longer_pause():
    rig = building(10)
    rig.replica.slices.seconds = lambda: rig.now_ms / 1000
    rig.prompt = False
    rig.tick(5)
    rig.prompt = True
    rig.persist()
    rig.turn()
    before = indexed(rig)
    serve(rig, 9)
    assert indexed(rig) == before
    serve(rig, 2)
    assert indexed(rig) == before + 1


def test_jobs_take_turns():
    rig = building()
    rig.do(*[f"SET e{number} v PX 1" for number in range(3_000)])
    rig.tick()
    before = indexed(rig)
    serve(rig, 10)
    assert indexed(rig) > before
    assert 400 < rig.machine.observed.expired < 1_500


@pytest.mark.slow
@pytest.mark.parametrize(
    ("count", "lines"),
    [
        (600, ["SET {} v PX 5"]),
        (15, ["HSETEX {} PX 5 FIELDS 10 " + " ".join(f"f{number} v" for number in range(10))]),
        (12, ["HSET d{} text " + ",".join(f"w{number}" for number in range(30)), "PEXPIRE d{} 5"]),
    ],
)
def test_expiry_keeps_up_with_a_writer(count, lines):
    rig = Leader()
    rig.do("FT.CREATE i PREFIX 1 d SCHEMA text TAG")
    for tick in range(15):
        rig.do(*[line.format(f"{tick}:{number}") for number in range(count) for line in lines])
        rig.tick()
        assert len(rig.machine) <= 3 * count


def expiry_entries(rig):
    return sum(1 for _ in rig.machine.store.deadlines)


def settle(rig):
    """Let the leader finish its background work, and check that it then writes nothing more."""
    rig.tick(RECENT_TICKS + 5)
    index = rig.node.last_index
    rig.tick(10)
    assert rig.node.last_index == index


@pytest.mark.slow
@pytest.mark.parametrize(
    "lines",
    [
        ["SET {key} v", "PEXPIRE {key} {ms}"],
        ["SET {key} v PX {ms}", "PEXPIRE {key} {ms}0", "DEL {key}"],
        ["HSETEX {key} PX {ms} FIELDS 1 f v"],
    ],
)
def test_pruning_keeps_up_with_a_writer(lines):
    rig, count = Leader(), 600
    for tick in range(15):
        rig.do(*[line.format(key=key, ms=10**9 + tick) for key in range(count) for line in lines])
        rig.tick()
        assert expiry_entries(rig) <= SPARE_ENTRIES + 5 * count
    settle(rig)
    assert expiry_entries(rig) <= SPARE_ENTRIES + 2 * len(rig.machine)


@pytest.mark.slow
@pytest.mark.parametrize("line", ["FLUSHDB", "MSET " + " ".join(f"{key} v" for key in range(2_000))], ids=len)
def test_the_expiry_index_shrinks_when_all_ttls_end(line):
    rig = Leader()
    rig.do("SET other v EX 1000", database=1)
    rig.do(*[f"SET {key} v EX 1000" for key in range(2_000)])
    rig.do(line)
    settle(rig)
    assert expiry_entries(rig) == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    "lines", [["SET {key} v PX {ms}"], ["SET {key} v NX PX {ms}", "DEL {key}"], ["SET {key} v PX 1"]]
)
def test_writes_that_leave_nothing_stale_are_counted_exactly(lines):
    rig = Leader()
    for tick in range(30):
        rig.do(*[line.format(key=key, ms=10**9 + tick) for key in range(100) for line in lines])
        assert rig.machine.databases.expiry_entries == expiry_entries(rig)
        rig.tick()


@pytest.mark.parametrize(
    "lines",
    [
        ["SET k v EX 1000", "SET k v"],
        ["SET k v EX 1000", "EXPIRE k 2000", "DEL k"],
        ["SET k v EX 1000", "FLUSHDB"],
        ["HSETEX k EX 1000 FIELDS 1 f v", "DEL k"],
    ],
    ids=" ".join,
)
def test_the_last_stale_entry_is_pruned_once_the_log_is_quiet(lines):
    rig = Leader()
    rig.do("HSETEX other EX 1000 FIELDS 1 f v", database=1)
    for _ in range(2):
        rig.do(*lines)
        settle(rig)
        assert expiry_entries(rig) > 1
        assert rig.now_ms < rig.replica._own_entries.due_ms(rig.now_ms) <= rig.now_ms + QUIET_MS
        rig.pass_time(QUIET_MS)
        settle(rig)
        assert expiry_entries(rig) == 1
    index = rig.node.last_index
    rig.pass_time(2 * QUIET_MS)
    settle(rig)
    assert rig.node.last_index == index, "one pass is enough"


def test_an_exact_expiry_index_is_not_pruned():
    rig = Leader()
    rig.do("SET k v EX 1000", "SET k v EX 500", "SET gone v EX 1000", "DEL gone")
    index = rig.node.last_index
    rig.pass_time(2 * QUIET_MS)
    settle(rig)
    assert rig.node.last_index == index


@pytest.mark.slow
def test_stale_entries_of_level_7_are_pruned_after_the_upgrade():
    rig = Leader(level=7, checkpoint_keys_max=4_000)
    rig.do(*[line for number in range(2_000) for line in ("SET k v", f"EXPIRE k {1_000 + number}")])
    settle(rig)
    assert (expiry_entries(rig), rig.checkpoints) == (2_000, [])
    rig.do(f"RAFT.LEVEL {NEWEST}")
    settle(rig)
    assert expiry_entries(rig) == 1
    assert rig.checkpoints, "only a checkpoint frees their space"
