"""Which writes wait, pass or are refused under overload, and who is waited for (rules B7, B8)."""

from __future__ import annotations

import pytest

from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.requests.refusals import BEHIND_REFUSAL, TOO_BUSY
from balsadb.replica.writes.admission import MARGIN_MS, WINDOW_BYTES_MIN, Admission
from balsadb.replica.writes.catch_up import RETRY_MS, SNAPSHOT_MS, TRIAL_MS, Laggard
from replica.rig import Rig, write_of

MEGABYTE = 1_000_000


def test_the_window_holds_what_takes_the_target_time():
    admission = Admission(ReplicaOptions())
    admission.applied(1, MEGABYTE, 0, 1)
    assert admission.bytes_max == 4 * MEGABYTE
    admission.applied(1, 4 * MEGABYTE, 1, 1_001)
    assert admission.bytes_max == MEGABYTE


def test_neither_a_single_stall_nor_an_earlier_term_shortens_the_time_of_a_write():
    admission = Admission(ReplicaOptions())
    admission.applied(1, 100, 0, 2_000)
    admission.applied(1, 100, 10, 2_000)
    assert admission.earliest_deadline_ms(1, 2_000) == 2_000 + MARGIN_MS
    admission.applied(1, 100, 2_000, 3_000)
    assert admission.earliest_deadline_ms(1, 3_000) > 3_000 + 1_000
    assert admission.earliest_deadline_ms(2, 3_000) == 3_000


def test_a_long_command_does_not_count_as_latency():
    admission = Admission(ReplicaOptions())
    admission.tick(5_000)
    admission.applied(1, MEGABYTE, 0, 5_010)
    assert admission.bytes_max == 4 * MEGABYTE


@pytest.mark.parametrize("gapless", [False, True])
def test_a_pipeline_that_makes_progress_outlasts_the_timeout_unless_its_client_retries(gapless):
    rig = Rig(1, (1,))
    rig.lead()
    rig.prompt = False
    writes = [write_of(f"key{number}", "v" * WINDOW_BYTES_MIN) for number in range(20)]
    writes[0].order.gapless = gapless
    for write in writes:
        write.order = writes[0].order
        rig.replica.submit(write)
    rig.turn()
    while rig.writing is not None:
        rig.tick(150)
        rig.persist()
        rig.turn()
    assert all(write.replies == [WINDOW_BYTES_MIN] for write in writes) != gapless


def test_no_write_passes_one_that_is_too_late_on_a_connection_without_gaps():
    rig = Rig(1, (1,))
    rig.lead()
    rig.replica.submit(write_of("first"))
    rig.turn()
    rig.prompt = False
    heavy, late, later = (
        write_of("heavy", "v" * WINDOW_BYTES_MIN),
        write_of("late", "v" * 10_000),
        write_of("later"),
    )
    late.order.gapless, later.order = True, late.order
    for request in heavy, late:
        rig.replica.submit(request)
        rig.turn()
    rig.tick(248)
    rig.replica.submit(later)
    rig.prompt = True
    rig.persist()
    rig.turn()
    assert (heavy.replies, late.replies, later.replies) == ([WINDOW_BYTES_MIN], [TOO_BUSY], [BEHIND_REFUSAL])
    assert (late.sent, later.sent) == (False, False)


def test_a_member_that_gains_nothing_is_waited_for_only_in_trials():
    laggard = Laggard(10, 100, 0)
    assert laggard.is_worth_waiting_for(11, 200, TRIAL_MS - 1)
    assert not laggard.is_worth_waiting_for(12, 300, TRIAL_MS)
    assert laggard.is_worth_waiting_for(13, 299, RETRY_MS + TRIAL_MS - 1)
    assert laggard.is_worth_waiting_for(14, 299, RETRY_MS + TRIAL_MS)


def test_a_member_that_applies_nothing_gets_the_time_for_a_snapshot():
    laggard = Laggard(10, 100, 0)
    assert laggard.is_worth_waiting_for(10, 9_000, SNAPSHOT_MS - 1)
    assert not laggard.is_worth_waiting_for(10, 9_900, SNAPSHOT_MS + TRIAL_MS)
