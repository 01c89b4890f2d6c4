"""A long read runs on a read view, beside entries and other reads (rule R6), and so does a large digest."""

from __future__ import annotations

from itertools import count

import pytest

from balsadb.kv.commands.node.raft import DIGEST_ABORTED
from balsadb.protocol.errors import TOO_MUCH, ViewClosed
from balsadb.protocol.limits import Limits
from balsadb.protocol.reply import OK, Streamed
from balsadb.replica.reads import parked_read, runner
from balsadb.replica.reads.read_costs import LONG_SECONDS
from balsadb.replica.reads.scheduler import HALF_CLOSED_ALONE_MS, HALF_CLOSED_MS, STARTED_MAX
from balsadb.replica.requests.refusals import (
    CLIENT_LEFT,
    NOT_APPLIED,
    QUEUE_FULL,
    READ_INTERRUPTED,
    VIEW_CLOSED,
)
from balsadb.replica.requests.request import ConnectionOrder, RequestKind
from replica.sizes_rig import SizesRig, received

ITEMS = [b"%04d" % number for number in range(3_000)]


def filled(limits=None, **options) -> SizesRig:
    rig = SizesRig(
        limits or Limits(digest_records=100), long_read_units=500, streamed_bytes=100_000, **options
    )
    rig.do([b"RPUSH", b"list", *ITEMS], [b"MSET", *[word for key in ITEMS for word in (key, b"v")]])
    return rig


def begin(rig, jobs=1) -> None:
    """Run single turns until this many reads have become jobs."""
    for _ in range(jobs + 5):
        if len(rig.replica.long_reads.jobs) < jobs:
            rig.step()
    assert len(rig.replica.long_reads.jobs) == jobs


def pass_time(rig, ms) -> None:
    """Run one tick, and the few turns in which stopped jobs end."""
    rig.now_ms += ms
    rig.replica.tick(rig.now_ms, rig.wall_ms)
    for _ in range(3):
        rig.step()


@pytest.mark.parametrize(("keys", "is_long"), [(1, False), (7, False), (100, True)])
def test_only_a_count_of_many_sketches_is_a_long_read(keys, is_long):
    rig = SizesRig(Limits())
    rig.do([b"PFADD", b"sketch", *ITEMS])
    request = rig.look("PFCOUNT" + " sketch" * keys)
    rig.settle()
    assert request.replies == [pytest.approx(len(ITEMS), rel=0.05)]
    assert (request.progress is not None) is is_long


@pytest.mark.parametrize(
    ("command", "streamed"),
    [("LRANGE list 0 -1", True), ("KEYS [0-9]*", True), ("SORT_RO list", False)],
)
def test_others_are_served_during_a_long_read_which_sees_one_state(command, streamed):
    rig = filled()
    long = rig.look(command)
    rig.step()
    rig.replica.slices.is_over = lambda: True
    write, read = rig.ask("LSET list 2999 changed", "FLUSHALL"), rig.look("PING")
    for _ in range(3):
        rig.step()
    assert (write.replies, read.replies is not None) == ([OK, OK], True)
    assert long.replies is None or command.startswith("LRANGE"), "LRANGE does its work when the client reads"
    rig.replica.slices.is_over = lambda: False
    rig.settle()
    assert isinstance(long.replies[0], Streamed) == streamed
    assert received(long) == [ITEMS]


def test_a_long_read_does_little_work_in_a_turn_even_if_there_is_time():
    rig = filled()
    long = rig.look("KEYS [0-9]*")
    rig.step()
    for _ in range(len(ITEMS) // 600 - 1):
        rig.step()
    assert long.replies is None
    rig.settle()
    assert received(long) == [ITEMS]


@pytest.mark.patches
def test_the_long_reads_of_all_pipelines_share_one_limit_on_their_replies(monkeypatch):
    monkeypatch.setattr(parked_read, "READS_BYTES_MAX", 40_000)
    monkeypatch.setattr(runner, "_READS_BYTES_MAX", 40_000)
    rig = filled()
    pipelines = [rig.look(*["KEYS [0-9]*"] * 2) for _ in range(4)]
    rig.settle()
    assert all(18_000 < request.replies[0].stored_bytes < 19_000 for request in pipelines)
    assert [request.replies[1] for request in pipelines].count(TOO_MUCH) == 2


@pytest.mark.patches
def test_a_read_or_digest_whose_view_is_closed_gets_an_error(monkeypatch):
    def closed(*_):
        raise ViewClosed("it was too old")

    rig = filled()
    long, digest = rig.look("KEYS [0-9]*"), rig.ask("RAFT.DIGEST")
    begin(rig, 2)
    for name in "slice", "sorted_items":
        monkeypatch.setattr(type(rig.machine.store.base), name, closed)
    rig.settle()
    assert (long.replies, digest.replies) == ([VIEW_CLOSED], [DIGEST_ABORTED])


def test_a_long_read_sees_writes_that_no_checkpoint_had():
    rig = filled()
    rig.replica.take_snapshot()
    rig.turn()
    rig.do("RPUSH list last")
    long = rig.look("LRANGE list 0 -1")
    rig.turn()
    rig.settle()
    assert received(long) == [[*ITEMS, b"last"]]


def test_later_commands_of_its_connection_wait_and_do_not_time_out():
    rig, order = filled(request_timeout_ms=100), ConnectionOrder()
    first = rig.look("LLEN list", "SORT_RO list", "LLEN list", order=order)
    second, write = rig.look("LLEN list", order=order), rig.ask("RPUSH list own", order=order)
    begin(rig)
    pass_time(rig, 300)
    other = rig.ask("RPUSH list other")
    pass_time(rig, 10)
    assert other.replies == [3_001]
    assert (first.replies, second.replies, write.replies) == (None, None, None)
    rig.settle()
    assert received(first) == [3_000, ITEMS, 3_001]
    assert (second.replies, write.replies) == ([3_001], [3_002])


def test_the_view_has_the_selected_database_and_the_live_state_does_not_keep_it():
    rig = filled()
    rig.do("SWAPDB 0 3")
    long = rig.look("ACL.AS default 0 3 LRANGE list 0 -1")
    rig.turn()
    assert rig.machine.read([b"DBSIZE"]) == 0
    rig.settle()
    assert received(long) == [ITEMS]


def test_a_burst_of_long_reads_waits_and_few_of_them_hold_a_view():
    rig = SizesRig(long_read_units=100, long_reads_max=2)
    rig.do([b"RPUSH", b"list", *ITEMS[:120]])
    reads = [rig.look("SORT_RO list") for _ in range(STARTED_MAX + 20)]
    while any(one.replies is None for one in reads):
        rig.step()
        assert len(rig.machine.store.views) <= STARTED_MAX
    assert all(one.replies == [ITEMS[:120]] for one in reads)


def test_a_full_queue_refuses_long_reads_once_memory_is_short():
    rig = filled(long_reads_max=2)
    budget = rig.machine.state.budget
    budget.measure = lambda: budget.shared_bytes + 1
    reads = [rig.look("SORT_RO list") for _ in range(3)]
    short = rig.look("LLEN list")
    rig.turn()
    assert [one.replies for one in [*reads, short]] == [[ITEMS], [ITEMS], [QUEUE_FULL], [3_000]]


def test_too_many_long_reads_between_writes_are_refused():
    rig = filled(long_reads_max=2)
    replies = rig.do(*["SET a b"] * 3, reads=[(place, "SORT_RO list") for place in range(3)])
    assert replies == [ITEMS, OK, ITEMS, OK, QUEUE_FULL, OK]
    assert rig.replica.long_reads.queue.counts().refused == 1


def test_a_shorter_read_overtakes_longer_ones_and_a_pipeline_has_one_place_in_the_queue():
    rig = filled()
    longer = [rig.look(*["SORT_RO list"] * 3) for _ in range(6)]
    begin(rig, 6)
    shorter = rig.look("LRANGE list 0 999")
    rig.finished.clear()
    rig.turn()
    assert rig.finished[0] is shorter
    assert shorter.replies == [ITEMS[:1_000]], "too short to be streamed"
    assert [one.replies for one in longer] == [[ITEMS] * 3] * 6


def test_a_transaction_that_only_reads_is_one_long_read():
    rig = filled()
    long = rig.ask("SORT_RO list", "LRANGE list 0 -1", "DBSIZE", kind=RequestKind.READ, answers=1)
    long.transaction = True
    begin(rig)
    write = rig.ask("FLUSHALL")
    pass_time(rig, 10)
    assert (write.replies, long.replies) == ([OK], None)
    rig.settle()
    assert long.replies == [[ITEMS, ITEMS, 3_001]]


@pytest.mark.parametrize("limits", [Limits(), Limits(entry_bytes=1)], ids=["one entry", "several entries"])
def test_reads_between_writes_see_their_place_and_hold_up_nobody(limits):
    rig = filled(limits)
    rig.turn()
    pipeline = rig.ask("RPOP list", "RPOP list", "DEL list", reads=[(1, "SORT_RO list"), (2, "SORT_RO list")])
    begin(rig, 2)
    other = rig.ask("SET a b")
    pass_time(rig, 10)
    assert (other.replies, pipeline.replies) == ([OK], None)
    rig.settle()
    assert pipeline.replies == [ITEMS[-1], ITEMS[:-1], ITEMS[-2], ITEMS[:-2], 1]
    assert rig.machine.store.views == []


def test_a_few_reads_between_writes_crowd_a_node_until_they_end():
    rig = filled()
    rig.ask(*["SET a b"] * 4, reads=[(place, "SORT_RO list") for place in range(4)])
    begin(rig, 4)
    assert rig.replica.long_reads.is_crowded
    rig.turn()
    assert not rig.replica.long_reads.is_crowded


def test_a_node_that_stops_acknowledges_the_writes_beside_a_long_read():
    rig = filled()
    pipeline = rig.ask("INCR n", "INCR n", reads=[(1, "SORT_RO list")])
    begin(rig)
    rig.replica.stop()
    assert pipeline.replies == [1, READ_INTERRUPTED, 2]


def test_a_blocking_read_that_finds_nothing_on_its_view_misses_no_element():
    rig = filled()
    names = [b"s" + item for item in ITEMS]
    read = rig.look([b"XREAD", b"BLOCK", b"0", b"STREAMS", *names, *[b"0"] * len(names)])
    read.waits = True
    begin(rig)
    rig.do("XADD s0000 1-1 a b")
    assert [key for key, _ in read.replies[0].pairs] == [b"s0000"]


def test_a_read_stops_when_its_connection_is_closed():
    rig = filled()
    long = rig.look("SORT_RO list", "SORT_RO list")
    begin(rig)
    long.order.is_closed = True
    pass_time(rig, 10)
    assert long.replies == [CLIENT_LEFT] * 2
    assert (rig.replica.long_reads.queue.counts().abandoned, rig.machine.store.views) == (1, [])


@pytest.mark.parametrize(("others", "allowed_ms"), [(0, HALF_CLOSED_ALONE_MS), (1, HALF_CLOSED_MS)])
def test_the_read_of_a_half_closed_connection_goes_on_for_a_bounded_time(others, allowed_ms):
    rig = filled()
    long, *_ = [rig.look("SORT_RO list") for _ in range(1 + others)]
    begin(rig, 1 + others)
    long.order.left_ms = rig.now_ms
    pass_time(rig, allowed_ms - 1)
    assert long.replies is None
    pass_time(rig, 1)
    assert long.replies == [CLIENT_LEFT]


def test_light_readers_do_not_wait_for_the_first_attempts_of_heavy_ones():
    rig, order = filled(), ConnectionOrder()
    rig.look("SORT_RO list")
    begin(rig)
    rig.look("LRANGE list 0 0", order=order)
    pass_time(rig, 10)
    rig.replica.slices.is_over = lambda: True
    for _ in range(50):
        rig.look("SORT_RO list")
    light = [rig.look("GET 0000"), rig.look("LRANGE list 0 0", order=order)]
    pass_time(rig, 10)
    assert [one.replies for one in light] == [[b"v"], [ITEMS[:1]]]
    assert len(rig.replica.long_reads.jobs) < 10
    rig.replica.stop()


def test_scans_that_stall_hold_up_no_other_command_and_end_with_their_clients():
    rig = filled()
    share = rig.replica.long_reads.share
    share.contend()
    share.serve()
    share.stepped(b"SCAN", -0.1, 0.0)
    gone, awaited, other = rig.look("SCAN 0"), rig.look("SCAN 0"), rig.look("SORT_RO list")
    rig.turn()
    assert (gone.replies, awaited.replies, other.replies) == (None, None, [ITEMS])
    assert rig.replica.long_reads.queue.orders() == [gone.order, awaited.order]
    gone.order.is_closed = True
    rig.replica.slices.seconds = lambda: 1.0
    rig.turn()
    assert (gone.replies, awaited.replies[0][1]) == ([CLIENT_LEFT], ITEMS[:10])


def test_reads_of_some_milliseconds_run_once_beside_other_clients():
    rig = filled()
    rig.replica.long_reads.share.contend()
    rig.replica.slices.seconds = count(0.0, 0.001).__next__
    reads = [rig.look("LRANGE list 0 599") for _ in range(8)]
    rig.look("LLEN list")
    rig.turn()
    assert [(one.replies, one.progress) for one in reads] == [([ITEMS[:600]], None)] * 8


def test_a_read_with_little_work_is_long_if_it_takes_long():
    rig = SizesRig()
    rig.do([b"RPUSH", b"list", *ITEMS[:500]])
    rig.replica.slices.seconds = count(0.0, LONG_SECONDS).__next__
    assert rig.do("SORT_RO list", kind=RequestKind.READ) == [ITEMS[:500]]
    assert rig.replica.long_reads.queue.counts().finished == 1


@pytest.mark.slow
@pytest.mark.parametrize("sizes", [[1_500], [1_500, 300], [1_500, 3]])
def test_little_work_is_lost_however_long_and_short_reads_alternate(sizes):
    rig = filled()
    meter = rig.machine.meter
    lost = 0
    for size in sizes * 10:
        rig.replica.long_reads.share.contend()
        before = meter.units - meter.left
        read = rig.look([b"EXISTS", *ITEMS[:size]])
        rig.turn()
        assert read.replies == [size]
        assert size > 3 or read.progress is None
        lost += 0 if read.progress is None else meter.units - meter.left - before
    assert lost < 10 * sum(sizes) / 6


def test_a_command_returns_to_the_live_state_once_its_reads_are_short_again():
    rig = filled()
    reads = [rig.look([b"EXISTS", *ITEMS[:size]]) for size in [1_500, *[200] * 30]]
    rig.turn()
    last = rig.look([b"EXISTS", *ITEMS[:200]])
    rig.turn()
    assert reads[1].progress is not None
    assert (last.replies, last.progress) == ([200], None)


def test_a_cheap_read_overtakes_the_scans_of_other_clients():
    rig = filled()
    scans = [rig.look("SCAN 0 COUNT 500") for _ in range(5)]
    for scan in scans:
        scan.costly = True
    cheap = rig.look("LLEN list")
    rig.finished.clear()
    rig.turn()
    assert rig.finished == [scans[0], cheap, *scans[1:]]


def test_a_pipeline_of_costly_reads_takes_turns_with_other_clients():
    rig, order = filled(), ConnectionOrder()
    pipeline, later = rig.look(*["LRANGE list 0 199"] * 50, order=order), rig.look("LLEN list", order=order)
    other = rig.look("LLEN list")
    rig.finished.clear()
    rig.turn()
    assert rig.finished == [other, pipeline, later]
    assert pipeline.replies == [ITEMS[:200]] * 50


def test_a_node_that_stops_answers_what_waits_for_a_view():
    rig = filled()
    long, digest = rig.look("LLEN list", "SORT_RO list"), rig.ask("RAFT.DIGEST")
    begin(rig, 2)
    rig.replica.stop()
    assert (long.replies, digest.replies) == ([3_000, NOT_APPLIED], [DIGEST_ABORTED])


def test_the_digest_of_a_large_state_is_that_of_its_entry_and_delays_no_write():
    rig = filled()
    digest = rig.ask("RAFT.DIGEST")
    rig.turn()
    index, expected = rig.machine.applied_index, rig.machine.digest()
    assert rig.do("SET 0001 changed") == [OK]
    asked = rig.look(f"RAFT.DIGESTAT {index}")
    rig.turn()
    assert (digest.replies, asked.replies) == (None, None)
    rig.settle()
    assert digest.replies == asked.replies == [[index, expected]]
