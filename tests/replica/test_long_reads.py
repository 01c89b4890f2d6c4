"""A long read runs on a read view, beside entries and other reads (rule R6), and so does a large digest."""

from __future__ import annotations

import pytest

from balsadb.kv.commands.raft import DIGEST_ABORTED
from balsadb.kv.protocol.errors import TOO_MUCH, ViewClosed
from balsadb.kv.protocol.limits import Limits
from balsadb.kv.protocol.reply import OK, Streamed
from balsadb.replica.reads import long_reads, runner
from balsadb.replica.reads.long_reads import SLICE_UNITS
from balsadb.replica.requests.refusals import NOT_APPLIED, VIEW_CLOSED
from balsadb.replica.requests.request import ConnectionOrder
from replica.sizes_rig import SizesRig, received

ITEMS = [b"%04d" % number for number in range(3_000)]


def filled(**options) -> SizesRig:
    rig = SizesRig(Limits(digest_records=100), long_read_units=500, **options)
    rig.do([b"RPUSH", b"list", *ITEMS], [b"MSET", *[word for key in ITEMS for word in (key, b"v")]])
    return rig


@pytest.mark.parametrize(
    ("command", "streamed"),
    [("LRANGE list 0 -1", True), ("KEYS [0-9]*", True), ("SORT_RO list", False)],
)
def test_others_are_served_during_a_long_read_which_sees_one_state(command, streamed):
    rig = filled()
    long = rig.look(command)
    rig.turn()
    assert rig.write() == 1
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
    rig.turn()
    assert rig.write() == 1
    for _ in range(len(ITEMS) // SLICE_UNITS):
        rig.step()
    assert long.replies is None
    rig.settle()
    assert received(long) == [ITEMS]


@pytest.mark.patches
def test_the_long_reads_of_all_pipelines_share_one_limit_on_their_replies(monkeypatch):
    monkeypatch.setattr(long_reads, "READS_BYTES_MAX", 40_000)
    monkeypatch.setattr(runner, "_READS_BYTES_MAX", 40_000)
    rig = filled()
    pipelines = [rig.look(*["KEYS [0-9]*"] * 2) for _ in range(4)]
    rig.settle()
    assert all(18_000 < request.replies[0].stored_bytes < 19_000 for request in pipelines)
    assert [request.replies[1] for request in pipelines].count(TOO_MUCH) == 2


def test_a_read_or_digest_whose_view_is_closed_gets_an_error(monkeypatch):
    def closed(*_):
        raise ViewClosed("it was too old")

    rig = filled()
    long, digest = rig.look("KEYS [0-9]*"), rig.ask("RAFT.DIGEST")
    rig.turn()
    rig.write()
    for job in rig.replica._runner.long_reads.jobs:
        for name in "slice", "sorted_items":
            monkeypatch.setattr(job.view.store.base, name, closed)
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
    first = rig.look("LLEN list", "LRANGE list 0 -1", "LLEN list", order=order)
    second, write = rig.look("LLEN list", order=order), rig.ask("RPUSH list own", order=order)
    rig.tick(30)
    assert rig.do("RPUSH list other") == [3_001]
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


def test_without_a_free_view_it_runs_on_the_live_state():
    rig = filled(views_max=1)
    first, second = rig.look("LRANGE list 0 -1"), rig.look("LRANGE list 0 -1")
    rig.turn()
    assert (first.replies, second.replies) == (None, [ITEMS])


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
    long, digest = rig.look("LLEN list", "LRANGE list 0 -1"), rig.ask("RAFT.DIGEST")
    rig.turn()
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
