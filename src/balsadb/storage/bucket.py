"""S3-compatible storage: `s3://BUCKET/PREFIX` in the place of a directory for backups.

boto3 does the talking. It finds the server, the region and the keys as every program that uses it does: by
`AWS_ENDPOINT_URL`, `AWS_ACCESS_KEY_ID` and their like, or by its files. An object is sent in parts while it
is made, so it is neither in memory nor on the disk, and it appears when the last part has arrived.
"""

from __future__ import annotations

import io
import re
import shlex
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, BinaryIO, Final, Self, cast

from balsadb.errors import StorageError, UsageError

SCHEME: Final = "s3://"
PART_BYTES_MIN: Final = 8 * 1024 * 1024
"""Every part but the last has the same length, since some servers insist on it, and 5 MiB at least."""
PARTS_MAX: Final = 10_000
"""This many parts an object may have."""
CONNECT_SECONDS_MAX: Final = 10
ANSWER_SECONDS_MAX: Final = 60


def is_in_bucket(path: str) -> bool:
    """Tell whether a path leads to S3-compatible storage."""
    return path.startswith(SCHEME)


def split_url(url: str) -> tuple[str, str]:
    """Return bucket and prefix, without the slash between them. Raises UsageError."""
    bucket, _, prefix = url.removeprefix(SCHEME).partition("/")
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]{1,62}", bucket):
        raise UsageError(f"{url}: {bucket!r} is not the name of a bucket; write s3://BUCKET/PREFIX")
    return bucket, prefix.rstrip("/")


def open_object(url: str) -> BinaryIO:
    """Open an object for reading from its beginning to its end. Raises StorageError."""
    directory, _, name = url.rpartition("/")
    return Bucket(directory).open(name)


class Bucket:
    """A bucket, or what lies below a prefix in it, as a directory of backups."""

    def __init__(self, url: str) -> None:
        """Raise UsageError when boto3 is not there, or the URL is none."""
        self.url = url.rstrip("/")
        self._bucket, prefix = split_url(self.url)
        self._prefix = f"{prefix}/" if prefix else ""
        self._client = _connect(self.url)

    def names(self) -> list[str]:
        """Return the names of all objects directly below the prefix."""
        with self._explained():
            pages = self._client.get_paginator("list_objects_v2").paginate(
                Bucket=self._bucket, Prefix=self._prefix, Delimiter="/"
            )
            return [
                item["Key"].removeprefix(self._prefix) for page in pages for item in page.get("Contents", ())
            ]

    def open(self, name: str) -> BinaryIO:
        """Open an object for reading from its beginning to its end."""
        with self._explained(name):
            body = self._client.get_object(Bucket=self._bucket, Key=self._prefix + name)["Body"]
        return cast(BinaryIO, io.BufferedReader(_Body(self, body)))

    def remove(self, name: str) -> None:
        """Remove an object, if it is there."""
        with self._explained():
            self._client.delete_object(Bucket=self._bucket, Key=self._prefix + name)

    @contextmanager
    def writing(self, name: str, bytes_max: int) -> Iterator[_Upload]:
        """Make an object of all that is written, if no exception ends that."""
        with self._explained():
            part_bytes = max(PART_BYTES_MIN, bytes_max // PARTS_MAX + 1)
            with _Upload(self._client, self._bucket, self._prefix + name, part_bytes) as upload:
                yield upload

    @contextmanager
    def _explained(self, name: str = "") -> Iterator[None]:
        """Make one kind of failure of all that boto3 raises."""
        from boto3.exceptions import Boto3Error
        from botocore.exceptions import BotoCoreError, ClientError

        try:
            yield
        except (Boto3Error, BotoCoreError, ClientError, OSError) as error:
            # Without what differs each time: the log says a sentence once, and /metrics has it as a label.
            text = re.sub(r"(https?://[^/\s\"]+)[^\s\"]*", r"\1", str(error))
            raise StorageError(f"{self.url}{name and '/'}{name}: {text}") from error


class _Body(io.RawIOBase):
    """What is left to be read of an object."""

    def __init__(self, bucket: Bucket, body: Any) -> None:
        self._bucket, self._body = bucket, body

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        with self._bucket._explained():
            data = self._body.read(len(buffer))
        buffer[: len(data)] = data
        return len(data)

    def close(self) -> None:
        if not self.closed:
            self._body.close()
        super().close()


class _Upload(io.RawIOBase):
    """An object that is written from its beginning to its end, and is there when all went well."""

    def __init__(self, client: Any, bucket: str, key: str, part_bytes: int) -> None:
        self._client, self._part_bytes = client, part_bytes
        self._where = {"Bucket": bucket, "Key": key}
        self._where["UploadId"] = client.create_multipart_upload(**self._where)["UploadId"]
        self._parts: list[dict[str, object]] = []
        self._waiting = bytearray()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        try:
            if kind is None:
                if self._waiting or not self._parts:
                    self._send()
                self._client.complete_multipart_upload(**self._where, MultipartUpload={"Parts": self._parts})
                return
        except BaseException:
            self._abort()
            raise
        self._abort()

    def write(self, data: Any) -> int:
        self._waiting += data
        while len(self._waiting) >= self._part_bytes:
            self._send()
        return len(data)

    def _send(self) -> None:
        number, part = len(self._parts) + 1, bytes(self._waiting[: self._part_bytes])
        answer = self._client.upload_part(**self._where, PartNumber=number, Body=part)
        self._parts.append({"PartNumber": number, "ETag": answer["ETag"]})
        del self._waiting[: self._part_bytes]

    def _abort(self) -> None:
        """Give back the room of the parts. What a killed process leaves only a rule of the bucket removes."""
        with suppress(Exception):
            self._client.abort_multipart_upload(**self._where)


def _connect(url: str) -> Any:
    try:
        import boto3
        from botocore.config import Config
        from botocore.exceptions import BotoCoreError
    except ImportError:
        raise UsageError(f"{url} needs boto3: {shlex.quote(sys.executable)} -m pip install boto3") from None
    # Everything is read again and has checksums of its own; not every server knows those of Amazon.
    config = Config(
        connect_timeout=CONNECT_SECONDS_MAX,
        read_timeout=ANSWER_SECONDS_MAX,
        request_checksum_calculation="when_required",
        response_checksum_validation="when_required",
    )
    try:
        return boto3.Session().client("s3", config=config)
    except (BotoCoreError, ValueError) as error:
        raise StorageError(f"{url}: {error}") from error
