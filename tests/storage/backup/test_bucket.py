"""Backups in S3-compatible storage, at a server on this machine."""

from __future__ import annotations

import os
import re
import sys
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
from state_kit import RECORDS, make_state

import s3_server
from balsadb.errors import DataError, StorageError, UsageError
from balsadb.storage.backup import bucket, places
from balsadb.storage.backup.bucket import Bucket
from balsadb.storage.backup.file import open_backup, verify_backup
from balsadb.storage.backup.listing import find_saved
from balsadb.storage.backup.saved import check, save

CLUSTER = "5f3a91bc"
PLACE = "s3://backups/of/one"


@pytest.fixture(scope="module")
def server():
    with s3_server.serving() as variables:
        yield variables


@pytest.fixture(autouse=True)
def objects(server, monkeypatch):
    """Empty the bucket; return a function that tells what is in it."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    for name, value in server.items():
        monkeypatch.setenv(name, value)
    client = s3_server.client(server)

    def names():
        return [item["Key"] for item in client.list_objects_v2(Bucket="backups").get("Contents", ())]

    for name in names():
        client.delete_object(Bucket="backups", Key=name)
    yield names
    assert not client.list_multipart_uploads(Bucket="backups").get("Uploads")


@pytest.fixture
def state(tmp_path):
    return str(make_state(tmp_path / "state", RECORDS))


@contextmanager
def writing(url: str, name: str):
    upload = Bucket(url).upload(name, 1)
    yield upload
    upload.complete()


def at(monkeypatch, seconds: int) -> None:
    clock = SimpleNamespace(time_ns=lambda: seconds * 10**9)
    monkeypatch.setattr("balsadb.storage.backup.saved.time", clock)


@pytest.mark.slow
def test_backups_of_a_cluster_are_kept_counted_and_found_as_in_a_directory(state, objects, monkeypatch):
    for other in ("s3://backups/of", PLACE):
        with writing(other, "20200101T000000Z-00000000-1.balsa") as file:
            file.write(b"of another cluster")
    for second in range(4):
        at(monkeypatch, 1_700_000_000 + second)
        outcome = save(state, PLACE + "/", CLUSTER, 2)
    assert objects() == [
        "of/20200101T000000Z-00000000-1.balsa",
        "of/one/20200101T000000Z-00000000-1.balsa",
        "of/one/20231114T221322Z-5f3a91bc-9.balsa",
        "of/one/20231114T221323Z-5f3a91bc-9.balsa",
    ]
    assert outcome.path == f"{PLACE}/20231114T221323Z-5f3a91bc-9.balsa"
    assert verify_backup(outcome.path).length == outcome.length
    assert check(PLACE, CLUSTER, 1).newest_ms == 1_700_000_003_000
    assert check("s3://backups", CLUSTER, 1).newest_ms == 0
    found = find_saved(PLACE)
    assert [one.info and one.info.created_ms for one in found] == [1_700_000_003_000, 1_700_000_002_000, None]


@pytest.mark.slow
def test_an_object_is_sent_in_parts_and_read_bit_by_bit(objects, server):
    pieces = [bytes([number]) * 1_000_003 for number in range(20)]
    with writing("s3://backups", "big") as file:
        for piece in pieces:
            file.write(piece)
            assert len(file._waiting) < bucket.PART_BYTES_MIN
    head = s3_server.client(server).head_object(Bucket="backups", Key="big")
    assert head["ETag"].endswith('-3"')
    with open_backup("s3://backups/big") as file:
        assert [file.read(1_000_003) for _ in pieces] == pieces
        assert file.read(1) == b""
    with writing("s3://backups", "whole parts") as file:
        file.write(bytes(bucket.PART_BYTES_MIN))
    head = s3_server.client(server).head_object(Bucket="backups", Key="whole parts")
    assert head["ETag"].endswith('-1"')


@pytest.mark.slow
def test_what_is_not_what_was_sent_goes_and_the_older_ones_stay(state, objects, monkeypatch):
    at(monkeypatch, 1_700_000_000)
    save(state, PLACE, CLUSTER, 1)
    before = objects()
    at(monkeypatch, 1_700_000_001)

    def damaged(file, path, after_block):
        raise DataError(path, 12, "a block fails its checksum", "Use another backup")

    for verify in (damaged, lambda file, path, after_block: None):
        monkeypatch.setattr(places, "read_backup", verify)
        with pytest.raises(StorageError, match="is not what is there"):
            save(state, PLACE, CLUSTER, 1)
        assert objects() == before


def test_an_upload_that_is_aborted_is_not_there(objects):
    upload = Bucket(PLACE).upload("half", 1)
    upload.write(b"x" * bucket.PART_BYTES_MIN)
    upload.abort()
    assert objects() == []


@pytest.mark.slow
def test_a_bucket_with_versions_says_that_removing_frees_nothing(state, server):
    assert save(state, PLACE, CLUSTER, 1).retention == ""
    s3_server.client(server).create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    assert (
        "keeps versions, so removing old backups frees no space"
        in save(state, "s3://locked", CLUSTER, 1).retention
    )


@pytest.mark.slow
def test_failures_are_sentences_that_name_the_cause(state, monkeypatch):
    with pytest.raises(StorageError, match=r"^s3://nowhere/x: .*NoSuchBucket"):
        save(state, "s3://nowhere/x", CLUSTER, 1)
    with pytest.raises(StorageError, match=r"^s3://backups/none: .*NoSuchKey"):
        verify_backup("s3://backups/none")
    with pytest.raises(UsageError, match=r"'a b' is not the name of a bucket; write s3://BUCKET/PREFIX"):
        check("s3://a b/c", CLUSTER, 1)
    monkeypatch.setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1")
    with pytest.raises(StorageError, match=r"^s3://backups: Could not connect to .*127.0.0.1:1"):
        check("s3://backups", CLUSTER, 1)
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    with pytest.raises(StorageError, match=r"^s3://backups: Unable to locate credentials"):
        check("s3://backups", CLUSTER, 1)
    monkeypatch.setitem(sys.modules, "boto3", None)
    with pytest.raises(
        UsageError, match=f"needs boto3: '?{re.escape(sys.executable)}'? -m pip install boto3$"
    ):
        check("s3://backups", CLUSTER, 1)
