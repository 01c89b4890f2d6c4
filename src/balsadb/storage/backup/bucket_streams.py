"""S3 objects as streams: resumable downloads and multipart uploads."""

from __future__ import annotations

import base64
import hashlib
import io
from contextlib import suppress
from typing import Any, Final

from balsadb.storage.backup.bucket_client import BucketClient, BucketError, calling

READ_ATTEMPTS: Final = 3
"""boto3 retries a request, but not the reading of its body."""


class Download(io.RawIOBase):
    """A sequential reader of an S3 object. It resumes an interrupted download, or else raises BucketError."""

    def __init__(self, client: BucketClient, bucket: str, key: str) -> None:
        self._client, self._url = client, f"s3://{bucket}/{key}"
        self._where = {"Bucket": bucket, "Key": key}
        self._body: Any = None
        self._at = 0
        self._length = 0
        """The object's length, from the first response."""
        self._request()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self._read(len(buffer))
        buffer[: len(data)] = data
        self._at += len(data)
        return len(data)

    def close(self) -> None:
        self._hang_up()
        super().close()

    def _request(self) -> None:
        rest = {"Range": f"bytes={self._at}-"} if self._at else {}
        with calling(self._url):
            answer = self._client.s3.get_object(**self._where, **rest)
            # If the server ignored the Range header, skip the bytes that were already read.
            known = 0 if "ContentRange" in answer else self._at
            while known and (data := answer["Body"].read(min(known, 1 << 20))):
                known -= len(data)
        self._body = answer["Body"]
        if not self._at:
            self._length = answer.get("ContentLength", 0)
            if "ETag" in answer:  # a resumed download must get the same version of the object
                self._where["IfMatch"] = answer["ETag"]

    def _read(self, length: int, attempts: int = READ_ATTEMPTS) -> bytes:
        if 0 < self._length <= self._at:
            return b""
        if self._body is None:
            self._request()
        try:
            with calling(self._url):
                data: bytes = self._body.read(length)
            if not data and self._at < self._length:
                raise BucketError(f"{self._url}: the download broke off")
        except BucketError:
            self._hang_up()
            if attempts == 1:
                raise
            return self._read(length, attempts - 1)
        return data

    def _hang_up(self) -> None:
        if self._body is not None:
            self._body.close()
            self._body = None


class Upload:
    """A sequential writer of an S3 object. The object becomes visible when `complete` is called."""

    def __init__(self, client: BucketClient, bucket: str, key: str, part_bytes: int) -> None:
        self._client, self._part_bytes = client, part_bytes
        self._url = f"s3://{bucket}/{key}".rpartition("/")[0]
        self._where = {"Bucket": bucket, "Key": key}
        self._parts: list[dict[str, object]] = []
        self._waiting = bytearray()

    def write(self, data: bytes, /) -> None:
        """Buffer `data`, and upload each part that is full."""
        self._waiting += data
        while len(self._waiting) >= self._part_bytes:
            self._send()

    def flush(self) -> None:
        """Upload the buffered data as the last part of the multipart upload."""
        if self._waiting or not self._parts:
            self._send()

    def complete(self) -> bool:
        """Complete the upload, which makes the object visible. Return whether the bucket is versioned."""
        self.flush()
        answer = self._call("complete_multipart_upload", MultipartUpload={"Parts": self._parts})
        del self._where["UploadId"]
        return bool(answer.get("VersionId", "null") != "null")

    def abort(self) -> None:
        """Abort the upload to free its parts, unless it has completed."""
        if "UploadId" in self._where:
            with suppress(BucketError), calling(self._url):  # a later backup cleans up abandoned uploads
                self._client.hasty.abort_multipart_upload(**self._where)

    def _send(self) -> None:
        if not self._parts:
            self._where["UploadId"] = self._call("create_multipart_upload", needs="UploadId")["UploadId"]
        number, part = len(self._parts) + 1, bytes(self._waiting[: self._part_bytes])
        # S3 Object Lock requires a checksum with every part, and MD5 is the one that all servers support.
        md5 = base64.b64encode(hashlib.md5(part, usedforsecurity=False).digest()).decode()
        answer = self._call("upload_part", needs="ETag", PartNumber=number, Body=part, ContentMD5=md5)
        self._parts.append({"PartNumber": number, "ETag": answer["ETag"]})
        del self._waiting[: self._part_bytes]

    def _call(self, operation: str, needs: str = "", **arguments: object) -> Any:
        with calling(self._url):
            answer = getattr(self._client.s3, operation)(**self._where, **arguments)
        if needs and needs not in answer:
            raise BucketError(f"{self._url}: an answer has no {needs}")
        return answer
