"""When a leader answers a read between two turns, and when it declines (rule R7)."""

from __future__ import annotations

import pytest

from balsadb.replica.reads.quick_reads import DECLINED
from balsadb.replica.requests.request import ConnectionOrder
from replica.rig import Rig


@pytest.fixture
def rig() -> Rig:
    """A leader that has the key `a`, and a lease for a second."""
    rig = Rig(1, (1,))
    rig.lead()
    rig.submit("a")
    rig.turn()
    rig.node.core.state.lease.until_ms = rig.now_ms + 1_000
    return rig


def get(rig: Rig, key: bytes = b"a", allows_leases: bool = True):
    order = ConnectionOrder()
    order.allows_leases = allows_leases
    return rig.replica.quick_reads.answer(order, [b"GET", key], 0, rig.now_ms)


def test_the_client_or_the_setting_must_allow_leases(rig):
    assert get(rig) == b"v"
    assert get(rig, allows_leases=False) is DECLINED
    rig.node.use_leases(True)
    assert get(rig, allows_leases=False) == b"v"


def test_the_lease_ends_without_a_tick(rig):
    rig.pass_time(1_000)
    assert get(rig) is DECLINED


def test_a_committed_entry_must_be_applied_first(rig):
    rig.prompt = False
    rig.submit("b")
    rig.turn()
    assert get(rig, b"b") is None
    rig.persist()
    assert get(rig, b"b") is DECLINED
    rig.turn()
    assert get(rig, b"b") == b"v"


def test_a_fence_holds_it_back(rig):
    shards = rig.replica.queues.shards
    shards.diverts, shards.held = True, 0b10
    assert get(rig) == b"v"
    shards.held = 0b01
    assert get(rig) is DECLINED


def test_a_key_that_may_be_on_disk_is_left_to_the_prefetch(rig):
    rig.machine.store.table.complete = False
    assert get(rig) == b"v"
    assert get(rig, b"unknown") is DECLINED
