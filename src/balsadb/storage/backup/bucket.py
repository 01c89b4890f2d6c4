"""S3-compatible storage as a backup destination: `s3://BUCKET/PREFIX` instead of a directory.

A backup is streamed as a multipart upload, so it is never held in memory or on the local disk as a whole. The
object appears when the upload completes. docs/backup.md lists the required S3 permissions.
"""

from __future__ import annotations

import io
import re
from collections.abc import Callable
from contextlib import closing
from datetime import UTC, datetime, timedelta
from typing import Any, BinaryIO, Final, cast

from balsadb.errors import UsageError
from balsadb.storage.backup.bucket_client import ANSWER_SECONDS_MAX, BucketClient, BucketError, calling
from balsadb.storage.backup.bucket_streams import Download, Upload

SCHEME: Final = "s3://"
PART_BYTES_MIN: Final = 8 * 1024 * 1024
"""Minimum part size of a multipart upload; S3 requires 5 MiB.

All parts but the last have the same size, since some servers insist on that.
"""
PARTS_MAX: Final = 10_000
"""S3's limit on the parts of a multipart upload."""


def is_in_bucket(path: str) -> bool:
    """Tell whether a path is an `s3://` URL."""
    return path.startswith(SCHEME)


def split_url(url: str) -> tuple[str, str]:
    """Return bucket and prefix, without the slash between them. Raises UsageError."""
    bucket, _, prefix = url.removeprefix(SCHEME).partition("/")
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]{1,62}", bucket):
        raise UsageError(f"{url}: {bucket!r} is not the name of a bucket; write s3://BUCKET/PREFIX")
    return bucket, prefix.rstrip("/")


def open_object(url: str, seconds: float) -> BinaryIO:
    """Open an object for reading from its beginning to its end. Raises StorageError."""
    directory, _, name = url.rpartition("/")
    return Bucket(directory, seconds).open(name)


class Bucket:
    """A bucket, or a prefix in one, used as a directory of backups. Methods raise BucketError."""

    def __init__(self, url: str, seconds: float = ANSWER_SECONDS_MAX) -> None:
        """`seconds` is the network timeout. Raises UsageError if boto3 is missing or the URL is invalid."""
        self.url = url.rstrip("/")
        self._bucket, prefix = split_url(self.url)
        self._prefix = f"{prefix}/" if prefix else ""
        self._client = BucketClient(self.url, seconds)

    def names(self) -> list[str]:
        """Return the names of all objects directly below the prefix."""
        names: list[str] = []
        token = None
        while True:
            page = self._page(token)
            names += [item["Key"].removeprefix(self._prefix) for item in page.get("Contents", ())]
            if not page.get("IsTruncated"):
                return names
            token = page["NextContinuationToken"]

    def _page(self, token: str | None) -> Any:
        after = {"ContinuationToken": token} if token else {}
        with calling(self.url):
            page = self._client.s3.list_objects_v2(
                Bucket=self._bucket, Prefix=self._prefix, Delimiter="/", **after
            )
        listed = len(page.get("Contents", ())) + len(page.get("CommonPrefixes", ()))
        no_next = page.get("IsTruncated") and page.get("NextContinuationToken") in (None, "", token)
        if no_next or listed < page.get("KeyCount", 0):
            raise BucketError(f"{self.url}: the list of objects is incomplete")
        return page

    def has(self, name: str) -> bool:
        """Tell whether an object exists, by opening it: a bucket listing may be out of date."""
        try:
            with closing(self.open(name)):
                return True
        except BucketError as error:
            if error.status != 404:
                raise
        return False

    def open(self, name: str) -> BinaryIO:
        """Open an object for reading from its beginning to its end."""
        return cast(BinaryIO, io.BufferedReader(Download(self._client, self._bucket, self._prefix + name)))

    def upload(self, name: str, bytes_max: int) -> Upload:
        """Start a multipart upload of an object that will have at most `bytes_max` bytes."""
        part_bytes = max(PART_BYTES_MIN, bytes_max // PARTS_MAX + 1)
        return Upload(self._client, self._bucket, self._prefix + name, part_bytes)

    def remove(self, name: str, *, hasty: bool = False) -> None:
        """Remove an object if it exists. With `hasty`, use a short timeout and do not retry."""
        s3 = self._client.hasty if hasty else self._client.s3
        with calling(self.url):
            s3.delete_object(Bucket=self._bucket, Key=self._prefix + name)

    def abort_uploads(self, suffix: str, is_dead: Callable[[str], bool], idle_seconds: float) -> None:
        """Abort abandoned multipart uploads whose names end in `suffix`.

        An upload is abandoned if `is_dead(name)` is true or no part has arrived for `idle_seconds`. One call
        examines at most 1,000 uploads.
        """
        s3, since = self._client.hasty, datetime.now(UTC) - timedelta(seconds=idle_seconds)

        def is_idle(where: dict[str, str], began: datetime) -> bool:
            parts = s3.get_paginator("list_parts").paginate(**where).search("Parts[]")
            return began < since and all(part["LastModified"] < since for part in parts if part)

        with calling(self.url):
            found = s3.list_multipart_uploads(Bucket=self._bucket, Prefix=self._prefix)
            for upload in found.get("Uploads", ()):
                name = upload["Key"].removeprefix(self._prefix)
                where = {"Bucket": self._bucket, "Key": upload["Key"], "UploadId": upload["UploadId"]}
                ours = name.endswith(suffix) and "/" not in name
                if ours and (is_dead(name) or is_idle(where, upload["Initiated"])):
                    s3.abort_multipart_upload(**where)
