"""Calls to S3-compatible storage, with all failures mapped to one exception.

boto3 makes and retries the requests. It takes the endpoint, region and credentials from the usual sources:
`AWS_ENDPOINT_URL`, `AWS_ACCESS_KEY_ID` and similar variables, or the AWS configuration files.
"""

from __future__ import annotations

import re
import shlex
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property
from typing import Any, Final

from balsadb.errors import StorageError, UsageError

CONNECT_SECONDS_MAX: Final = 10.0
ANSWER_SECONDS_MAX: Final = 60.0
CLEAN_UP_SECONDS_MAX: Final = 5.0
"""Timeout of cleanup calls; short, because a supervisor sends SIGKILL soon after SIGTERM."""
ATTEMPTS: Final = 5
"""Maximum number of attempts per S3 call, unless `AWS_MAX_ATTEMPTS` overrides it."""


class BucketError(StorageError):
    """A call has failed permanently. This does not imply that the object is corrupt."""

    def __init__(self, sentence: str, status: int = 0) -> None:
        """`status` is the HTTP status code; 0 means that there was no response."""
        super().__init__(sentence)
        self.status = status


class BucketClient:
    """Makes S3 calls. `s3` is the underlying boto3 client."""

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
            attempts = settings.get_config_variable("max_attempts") or ATTEMPTS
            self._session, self._seconds = boto3.Session(botocore_session=settings), seconds
            self.s3 = _connect(self._session, min(seconds, ANSWER_SECONDS_MAX), attempts)
        except (BotoCoreError, ValueError) as error:
            raise StorageError(f"{url}: {error}") from error

    @cached_property
    def hasty(self) -> Any:
        """A boto3 client with a short timeout and no retries, for cleanup calls."""
        return _connect(self._session, min(self._seconds, CLEAN_UP_SECONDS_MAX), 1)


@contextmanager
def calling(url: str) -> Iterator[None]:
    """Turn the failure of a call or a download into a BucketError."""
    from boto3.exceptions import Boto3Error
    from botocore.exceptions import BotoCoreError, ClientError
    from botocore.parsers import ResponseParserError
    from urllib3.exceptions import HTTPError

    try:
        yield
    except ClientError as error:
        status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
        raise BucketError(f"{url}: {_describe(error, status)}", status) from error
    except (Boto3Error, BotoCoreError, ResponseParserError, HTTPError, OSError) as error:
        raise BucketError(f"{url}: {_describe(error, 0)}") from error


def _describe(failure: Exception, status: int) -> str:
    """Describe a failure without per-request details, so that repeated failures have the same text."""
    text = re.sub(r" \(reached max retries: \d+\)", "", str(failure).partition("\n")[0])
    text = re.sub(r"(https?://[^/\s\"]+)[^\s\"]*", r"\1", text)
    return f"{text.rstrip('.')} (status {status})" if status else text


def _connect(session: Any, seconds: float, attempts: int) -> Any:
    from botocore.config import Config

    # Skip S3's optional checksums, which not every server supports. Backups have checksums of their own and
    # are read back after the upload.
    config = Config(
        connect_timeout=min(seconds, CONNECT_SECONDS_MAX),
        read_timeout=seconds,
        retries={"mode": "standard", "total_max_attempts": attempts},
        request_checksum_calculation="when_required",
        response_checksum_validation="when_required",
    )
    return session.client("s3", config=config)
