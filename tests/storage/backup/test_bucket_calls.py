"""Which calls go to a bucket, and what comes of those that fail."""

from __future__ import annotations

import json
import os
import re
from pathlib import Path

import pytest
from state_kit import RECORDS, make_state

import fake_bucket
from balsadb.errors import StorageError
from balsadb.storage.backup.bucket import Bucket
from balsadb.storage.backup.file import verify_backup
from balsadb.storage.backup.listing import find_saved
from balsadb.storage.backup.saved import save

pytestmark = pytest.mark.slow

CLUSTER, PLACE = "5f3a91bc", "s3://backups"
OLD = f"20200101T000000Z-{CLUSTER}-1.balsa"


@pytest.fixture
def bucket(monkeypatch):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    with fake_bucket.serving() as bucket:
        monkeypatch.setattr("botocore.retries.standard.ExponentialBackoff.delay_amount", lambda *_: 0)
        for name, value in bucket.variables.items():
            monkeypatch.setenv(name, value)
        yield bucket


@pytest.fixture
def state(tmp_path):
    return str(make_state(tmp_path / "state", RECORDS))


def test_the_documented_permissions_are_those_of_the_calls_that_are_made(bucket, state):
    page = (Path(__file__).parents[3] / "docs" / "backup.md").read_text()
    policy = json.loads(re.search(r'```json\n(\{\s*"Version".*?)```', page, re.DOTALL)[1])
    bucket.objects[OLD] = b""
    bucket.uploads = {"1": (OLD, {}), "2": ("monday.balsa", {})}
    made = save(state, PLACE, CLUSTER, 1)
    assert set(bucket.calls) == set(fake_bucket.PERMISSIONS)
    of_bucket, of_objects = policy["Statement"]
    needed = {fake_bucket.PERMISSIONS[call] for call in bucket.calls}
    assert set(of_bucket["Action"]) == {name for name in needed if "Bucket" in name}
    assert set(of_objects["Action"]) == {name for name in needed if "Bucket" not in name}
    bucket.calls.clear()
    find_saved(PLACE)
    verify_backup(made.path)
    assert {fake_bucket.PERMISSIONS[call] for call in bucket.calls} == {"s3:ListBucket", "s3:GetObject"}


def test_only_the_uploads_of_killed_backups_are_aborted(bucket, state):
    dead = [OLD, "sunday.balsa"]
    others = ["20200101T000000Z-00000000-1.balsa", "monday.balsa", "film.mp4", "below/sunday.balsa"]
    bucket.uploads = {name: (name, {}) for name in dead + others}
    bucket.abandoned = {"sunday.balsa", "film.mp4", "below/sunday.balsa"}
    assert save(state, PLACE, CLUSTER, 1).retention == ""
    assert list(bucket.uploads) == others


@pytest.mark.parametrize("refused", ["DeleteObject", "ListMultipartUploads"])
def test_a_backup_counts_although_the_old_ones_can_not_be_removed(bucket, state, refused):
    bucket.objects[OLD] = b""
    bucket.fault = lambda call, key: "403" if call == refused else None
    made = save(state, PLACE, CLUSTER, 1)
    assert re.match(
        f"old backups or their parts could not be removed: .*AccessDenied.*{refused}", made.retention
    )
    assert verify_backup(made.path).length == made.length


@pytest.mark.parametrize(("fault", "said"), [("503", "SlowDown"), ("cut", "bytes")])
def test_a_download_is_retried_and_its_failure_is_no_damage(bucket, state, fault, said):
    made = save(state, PLACE, CLUSTER, 1)
    faults = [fault, fault]
    bucket.fault = lambda call, key: faults.pop() if faults else None
    assert verify_backup(made.path).length == made.length
    bucket.fault = lambda call, key: fault
    with pytest.raises(StorageError, match=said):
        verify_backup(made.path)


@pytest.mark.parametrize(("fault", "calls"), [("403", 1), ("503", 3)])
def test_only_a_passing_failure_is_retried_and_as_often_as_the_variable_says(bucket, fault, calls):
    bucket.fault = lambda call, key: fault
    with pytest.raises(StorageError, match=rf"operation: as the test wants it \(status {fault}\)$"):
        Bucket(PLACE).open("any")
    assert bucket.calls == ["GetObject"] * calls


def test_a_download_goes_on_where_it_broke_but_not_in_another_object(bucket):
    bucket.objects["long"] = data = bytes(range(251)) * 1000
    faults = ["cut"]
    bucket.fault = lambda call, key: faults.pop() if faults else None
    with Bucket(PLACE).open("long") as file:
        assert file.read(1000) + file.read() == data
    faults.append("cut")
    with Bucket(PLACE).open("long") as file:
        file.read(1000)
        bucket.objects["long"] = data[::-1]
        with pytest.raises(StorageError, match="PreconditionFailed"):
            file.read()


def test_all_pages_of_a_list_are_read_and_none_may_lack_anything(bucket):
    bucket.objects, bucket.page_names = dict.fromkeys("abcde", b""), 2
    place = Bucket(PLACE)
    assert place.names() == list("abcde")
    for fault in ("lie", "short"):
        bucket.fault = lambda call, key, fault=fault: fault
        with pytest.raises(StorageError, match="the list of objects is incomplete"):
            place.names()
