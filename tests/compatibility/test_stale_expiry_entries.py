"""The stale entries that 0.7.0 has left in the expiry index are deleted after the upgrade."""

from __future__ import annotations

from contextlib import ExitStack, closing

import pytest

from balsadb.cli.inspect import _machine
from balsadb.kv.store.expiry_index import make_expiry_entry
from balsadb.testing import LocalCluster
from compatibility.recording import FAR_MS
from compatibility.releases import serve_of, sources
from compatibility.test_going_back import checkpoint, twin
from e2e.load import Connection
from kit.waiting import wait_until

KEYS = [b"price:%d" % number for number in range(2_000)]
RENEWALS = 100
"""Fewer than `TOMBSTONES_MIN` tombstones may stay, with their entries. That must be far less than a third."""
RENEW = (
    b"for n, key in ipairs(KEYS) do redis.call('SET', key, 1) redis.call('PEXPIREAT', key, ARGV[1] + n) end"
)
"""Each key expires a millisecond after the one before."""


def stored_entries(cluster):
    checkpoint(cluster)
    with _machine(str(cluster.nodes[1].data_dir)) as machine:
        assert machine.statistics.flaws() == []
        return list(machine.store.deadlines)


def state_bytes(cluster):
    return sum(file.stat().st_size for file in cluster.nodes[1].data_dir.glob("group-0/state/*/*.sst"))


@pytest.mark.slow
@pytest.mark.extra
@pytest.mark.timeout(600)
def test_the_state_shrinks_and_every_key_expires_on_time(tmp_path):
    release = sources("0.7.0", tmp_path / "release")
    with ExitStack() as stack:
        older = stack.enter_context(LocalCluster(1, directory=tmp_path / "data", command=serve_of(release)))
        with closing(Connection(older.nodes[1].client_address)) as connection:
            for deadline_ms in range(FAR_MS - RENEWALS, FAR_MS + 1):
                assert connection.call(b"EVAL", RENEW, b"%d" % len(KEYS), *KEYS, b"%d" % deadline_ms) is None
        assert len(stored_entries(older)) == len(KEYS) + 200_000
        older.stop(1)
        before = state_bytes(older)
        newer = twin(stack, older, **{"auto-finish-upgrades": True})
        newer.start(1)
        newer.wait_ready()
        live = sorted(make_expiry_entry(FAR_MS + number, key) for number, key in enumerate(KEYS, 1))
        wait_until(lambda: stored_entries(newer) == live, 120, "the index is pruned", every=1)
        wait_until(
            lambda: state_bytes(newer) < before / 3, 120, "the state shrinks", despite=FileNotFoundError
        )
        newer.stop(1)
        with _machine(str(newer.nodes[1].data_dir)) as machine:
            for expired in range(len(KEYS) + 1):
                machine.apply_empty(machine.applied_index + 1, machine.applied_term, FAR_MS + expired)
                assert len(machine) == len(KEYS) - expired
                assert expired == 0 or machine.store.get(KEYS[expired - 1]) is None
            assert list(machine.store.deadlines) == []
