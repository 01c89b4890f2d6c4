"""A bucket on this machine that is quick to start, insists on what Object Lock does, and fails on demand."""

from __future__ import annotations

import base64
import hashlib
import secrets
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

from installed import require_package
from s3_server import variables_for

PERMISSIONS = {
    "ListObjectsV2": "s3:ListBucket",
    "GetObject": "s3:GetObject",
    "DeleteObject": "s3:DeleteObject",
    "CreateMultipartUpload": "s3:PutObject",
    "UploadPart": "s3:PutObject",
    "CompleteMultipartUpload": "s3:PutObject",
    "AbortMultipartUpload": "s3:AbortMultipartUpload",
    "ListMultipartUploads": "s3:ListBucketMultipartUploads",
    "ListParts": "s3:ListMultipartUploadParts",
}
"""The calls that it knows, each with the permission that Amazon demands for it."""
_OF_UPLOAD = {
    "PUT": "UploadPart",
    "POST": "CompleteMultipartUpload",
    "DELETE": "AbortMultipartUpload",
    "GET": "ListParts",
}
_REFUSALS = {"503": (503, "SlowDown"), "403": (403, "AccessDenied")}
_LONG_AGO = "2020-01-01T00:00:00Z"


class FakeBucket(ThreadingHTTPServer):
    """`fault` is asked at every call, with its name and key, and returns what goes wrong, or None.

    `503`, `403`: a refusal. `hang`: no answer at all. `cut`: the call has its effect, and half of the
    answer comes. `lie`: a byte of an object is wrong, or a list lacks its first name. `short`: an object
    lacks its second half, or a list all but its first name.
    """

    daemon_threads = False

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.objects: dict[str, bytes] = {}
        self.uploads: dict[str, tuple[str, dict[int, bytes]]] = {}
        self.abandoned: set[str] = set()
        """Uploads whose parts are old."""
        self.calls: list[str] = []
        self.fault: Callable[[str, str], str | None] = lambda call, key: None
        self.release = threading.Event()
        self.keeps_versions = False
        self.page_names = 1000
        self.variables = variables_for(f"http://127.0.0.1:{self.server_port}") | {"AWS_MAX_ATTEMPTS": "3"}


@contextmanager
def serving() -> Iterator[FakeBucket]:
    require_package("boto3")
    with FakeBucket() as bucket:
        thread = threading.Thread(target=bucket.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield bucket
        finally:
            bucket.release.set()
            bucket.shutdown()
            thread.join()


class _Handler(BaseHTTPRequestHandler):
    server: FakeBucket

    def handle_expect_100(self) -> bool:
        self.wfile.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        return True

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with suppress(ConnectionError):
            self.handle_one_request()

    def log_message(self, *_: object) -> None:
        pass

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        self.key, self.query = unquote(url.path[1:].partition("/")[2]), dict(parse_qsl(url.query, True))
        self.data = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        call, release = self._call(), self.server.release
        self.server.calls.append(call)
        self.fault = self.server.fault(call, self.key)
        if self.fault == "hang":
            release.wait(60)
            return
        self.extra = {"Connection": "close"}
        status, body = _error(*_REFUSALS[self.fault]) if self.fault in _REFUSALS else getattr(self, call)()
        if self.fault == "cut" and not body:
            return
        self.send_response(status)
        for name, value in {**self.extra, "Content-Length": len(body)}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(body[: len(body) // 2] if self.fault == "cut" else body)

    do_PUT = do_POST = do_DELETE = do_GET

    def _call(self) -> str:
        if "uploadId" in self.query:
            return _OF_UPLOAD[self.command]
        if "uploads" in self.query:
            return "CreateMultipartUpload" if self.command == "POST" else "ListMultipartUploads"
        if "list-type" in self.query:
            return "ListObjectsV2"
        assert self.key
        assert not self.query
        return {"GET": "GetObject", "DELETE": "DeleteObject"}[self.command]

    def _spoiled(self, data: bytes) -> bytes:
        half = len(data) // 2
        if self.fault == "lie":
            return data[:half] + bytes([(data[half] + 1) % 256]) + data[half + 1 :]
        return data[:half] if self.fault == "short" else data

    def ListObjectsV2(self):
        after, prefix = self.query.get("continuation-token", ""), self.query["prefix"]
        keys = sorted(key for key in self.server.objects if key.startswith(prefix) and key > after)
        page = keys[: self.server.page_names]
        more = len(page) < len(keys)
        text = _xml(KeyCount=len(page), IsTruncated="true" if more else "false")
        if self.fault == "short":
            page, text = page[:1], _xml(IsTruncated="true")
        elif more:
            text += _xml(NextContinuationToken=page[-1])
        return _result(text + "".join(_xml(Contents=_xml(Key=key)) for key in page[self.fault == "lie" :]))

    def GetObject(self):
        if (data := self.server.objects.get(self.key)) is None:
            return _error(404, "NoSuchKey")
        self.extra["ETag"] = f'"{hashlib.sha256(data).hexdigest()}"'
        if self.headers.get("If-Match", self.extra["ETag"]) != self.extra["ETag"]:
            return _error(412, "PreconditionFailed")
        if wanted := self.headers.get("Range"):
            start = int(wanted.removeprefix("bytes=").rstrip("-"))
            self.extra["Content-Range"] = f"bytes {start}-{len(data) - 1}/{len(data)}"
            return 206, self._spoiled(data[start:])
        return 200, self._spoiled(data)

    def DeleteObject(self):
        self.server.objects.pop(self.key, None)
        return 204, b""

    def CreateMultipartUpload(self):
        upload = secrets.token_hex(8)
        self.server.uploads[upload] = self.key, {}
        return _result("" if self.fault == "short" else _xml(UploadId=upload))

    def UploadPart(self):
        if self.headers.get("Content-MD5") != base64.b64encode(hashlib.md5(self.data).digest()).decode():
            return _error(400, "InvalidRequest")
        self.server.uploads[self.query["uploadId"]][1][int(self.query["partNumber"])] = self._spoiled(
            self.data
        )
        self.extra["ETag"] = '"part"'
        return 200, b""

    def CompleteMultipartUpload(self):
        if self.query["uploadId"] not in self.server.uploads:
            return _error(404, "NoSuchUpload")
        _, parts = self.server.uploads.pop(self.query["uploadId"])
        self.server.objects[self.key] = self._spoiled(b"".join(parts[number] for number in sorted(parts)))
        if self.server.keeps_versions:
            self.extra["x-amz-version-id"] = "1"
        return _result(_xml(Key=self.key))

    def AbortMultipartUpload(self):
        self.server.uploads.pop(self.query["uploadId"], None)
        return 204, b""

    def ListMultipartUploads(self):
        uploads = list(self.server.uploads.items())
        rows = [_xml(Key=key, UploadId=upload, Initiated=_LONG_AGO) for upload, (key, _) in uploads]
        return _result("".join(_xml(Upload=row) for row in rows))

    def ListParts(self):
        old = self.query["uploadId"] in self.server.abandoned
        return _result(_xml(Part=_xml(LastModified=_LONG_AGO if old else datetime.now(UTC).isoformat())))


def _xml(**elements: object) -> str:
    return "".join(f"<{name}>{text}</{name}>" for name, text in elements.items())


def _result(text: str) -> tuple[int, bytes]:
    return 200, _xml(Result=text).encode()


def _error(status: int, code: str) -> tuple[int, bytes]:
    return status, _xml(Error=_xml(Code=code, Message="as the test wants it")).encode()
