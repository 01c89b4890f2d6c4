"""Calls to S3-compatible storage, with retries, and with all failures mapped to one exception.

boto3 makes the requests. It takes the endpoint, region and credentials from the usual sources:
`AWS_ENDPOINT_URL`, `AWS_ACCESS_KEY_ID` and similar variables, or the AWS configuration files. This module
does the retrying, because boto3 retries neither an interrupted download nor a 403, which can occur briefly
after a policy change.
"""

from __future__ import annotations

import re
import shlex
import sys
import time
from collections.abc import Callable
from functools import cached_property
from itertools import count
from typing import Any, Final

from balsadb.errors import StorageError, UsageError

CONNECT_SECONDS_MAX: Final = 10.0
ANSWER_SECONDS_MAX: Final = 60.0
CLEAN_UP_SECONDS_MAX: Final = 5.0
"""Timeout of cleanup calls; short, because a supervisor sends SIGKILL soon after SIGTERM."""
ATTEMPTS: Final = 5
"""Maximum number of attempts per S3 call, unless `AWS_MAX_ATTEMPTS` overrides it."""
FIRST_PAUSE_SECONDS: Final = 0.5
PAUSE_SECONDS_MAX: Final = 4.0
"""Upper bound of the exponential backoff."""
RETRY_SECONDS_MAX: Final = 90.0
"""No retry starts later than this many seconds after a call's first attempt."""
_PASSING_STATUSES: Final = (403, 408, 429)
_PASSING_CODES: Final = ("RequestTimeout", "BadDigest", "IncompleteBody", "InternalError", "SlowDown")
"""Transient error codes that come with status 400, or inside a response with status 200."""


class Incomplete(Exception):
    """An S3 response is truncated or lacks a required field. The call is retried."""


class BucketError(StorageError):
    """A call has failed permanently. This does not imply that the object is corrupt."""

    def __init__(self, sentence: str, status: int) -> None:
        """`status` is the HTTP status code; 0 means that there was no response."""
        super().__init__(sentence)
        self.status = status


class BucketClient:
    """Makes S3 calls with retries. `s3` is the underlying boto3 client."""

    def __init__(self, url: str, seconds: float) -> None:
        """Create the boto3 client, with a network timeout of `seconds`.

        Raises UsageError if boto3 is not installed, StorageError if its configuration is invalid.
        """
        try:
            import boto3
            from botocore.exceptions import BotoCoreError
            from botocore.session import Session
        except ImportError:
            install = f"{shlex.quote(sys.executable)} -m pip install boto3"
            raise UsageError(f"{url} needs boto3: {install}") from None
        try:
            settings = Session()
            self._attempts = settings.get_config_variable("max_attempts") or ATTEMPTS
            self._session, self._seconds = boto3.Session(botocore_session=settings), seconds
            self.s3 = _connect(self._session, min(seconds, ANSWER_SECONDS_MAX))
        except (BotoCoreError, ValueError) as error:
            raise StorageError(f"{url}: {error}") from error

    @cached_property
    def hasty(self) -> Any:
        """A boto3 client with a short timeout, for cleanup calls."""
        return _connect(self._session, min(self._seconds, CLEAN_UP_SECONDS_MAX))

    def call[T](self, url: str, attempt: Callable[[], T], *, retry: bool = True) -> T:
        """Run `attempt`, retrying transient failures, and return its result. Raises BucketError."""
        from boto3.exceptions import Boto3Error
        from botocore.exceptions import BotoCoreError, ClientError, ConnectionError, HTTPClientError
        from botocore.exceptions import IncompleteReadError as ShortBody
        from botocore.parsers import ResponseParserError
        from urllib3.exceptions import HTTPError

        broken = (ConnectionError, HTTPClientError, ShortBody, ResponseParserError, HTTPError, OSError)
        began = time.monotonic()
        for number in count(1):
            status, failure = 0, Exception()
            try:
                return attempt()
            except ClientError as error:
                status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
                code = error.response.get("Error", {}).get("Code")
                failure, passing = error, status >= 500 or status in _PASSING_STATUSES
                passing = passing or code in _PASSING_CODES
            except (*broken, Incomplete) as error:
                failure, passing = error, True
            except (Boto3Error, BotoCoreError) as error:
                failure, passing = error, False
            pause = min(FIRST_PAUSE_SECONDS * 2 ** (number - 1), PAUSE_SECONDS_MAX)
            in_time = time.monotonic() - began + pause < RETRY_SECONDS_MAX
            if not (retry and passing and number < self._attempts and in_time):
                break
            time.sleep(pause)
        raise BucketError(f"{url}: {_describe(failure, status)}", status) from failure


def _describe(failure: Exception, status: int) -> str:
    """Describe a failure without per-request details, so that repeated failures have the same text."""
    text = str(failure).partition("\n")[0].replace(" (reached max retries: 0)", "")
    text = re.sub(r"(https?://[^/\s\"]+)[^\s\"]*", r"\1", text)
    return f"{text.rstrip('.')} (status {status})" if status else text


def _connect(session: Any, seconds: float) -> Any:
    from botocore.config import Config

    # Skip S3's optional checksums, which not every server supports. Backups have checksums of their own and
    # are read back after the upload.
    config = Config(
        connect_timeout=min(seconds, CONNECT_SECONDS_MAX),
        read_timeout=seconds,
        retries={"total_max_attempts": 1},
        request_checksum_calculation="when_required",
        response_checksum_validation="when_required",
    )
    return session.client("s3", config=config)
