"""A backup has the cluster's settings, and a restore brings them back."""

import asyncio

import pytest
from state_kit import RECORDS, make_state, metadata

from balsadb.errors import DataError
from balsadb.kv.protocol.event_classes import EXPIRED, KEYEVENT
from balsadb.storage.backup.file import verify_backup, write_backup
from balsadb.storage.backup.restore import restore
from balsadb.storage.io.files import OsFiles
from balsadb.storage.state.rocksdb import StateStore
from kit.waiting import until
from server.lone_node import lone_node, redis

LIMIT = (b"maxmemory", b"10")
MEMBER = "db1.test:8001"


def backup(directory, level=5, **changes) -> str:
    state = make_state(directory / "state", RECORDS, metadata(len(RECORDS), level=level, **changes))
    store = StateStore(str(state), read_only=True)
    try:
        write_backup(str(directory / "file"), store, 5)
    finally:
        store.close()
    return str(directory / "file")


def test_it_has_the_settings_but_not_that_the_old_disks_were_full(tmp_path):
    file = backup(tmp_path, settings=((b"disks-full", b"yes"), LIMIT), events=KEYEVENT | EXPIRED)
    info = verify_backup(file).info
    assert (info.settings, info.events) == ((LIMIT,), KEYEVENT | EXPIRED)


@pytest.mark.parametrize(
    "changes",
    [{"settings": ((b"unknown", b"1"),)}, {"settings": ((b"script-max-steps", b"1"),)}, {"events": -1}],
)
def test_settings_that_no_cluster_can_have_are_refused(tmp_path, changes):
    with pytest.raises(DataError, match="its settings make no sense"):
        verify_backup(backup(tmp_path, **changes))


@pytest.mark.slow
def test_the_restored_keys_count_towards_the_restored_limit(tmp_path):
    restore(OsFiles(), backup(tmp_path, settings=(LIMIT,)), str(tmp_path / "data"), 1, f"1={MEMBER}", [1])

    async def scenario() -> None:
        async with lone_node(tmp_path / "data", cluster={1: MEMBER}) as node, asyncio.timeout(60):
            await until(lambda: node.replica.machine.databases.unmeasured is None)
            [reply] = await redis(node, b"SET new 1")
            assert reply.startswith(b"-OOM")

    asyncio.run(scenario())
