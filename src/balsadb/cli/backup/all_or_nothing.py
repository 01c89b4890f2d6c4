"""Makes a `backup` or `restore` that fails, hangs or is interrupted say that it produced no result."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from balsadb.cli.signals import stopped_like_ctrl_c
from balsadb.errors import AuthenticationError, BalsaError, DataError, UsageError
from balsadb.storage.io.stalls import watching
from balsadb.util.exit_status import FAILED
from balsadb.util.printable import say

STALL_SECONDS_MIN: Final = 10.0


@contextmanager
def all_or_nothing(nothing: str, seconds: float) -> Iterator[Callable[[], None]]:
    """Guard a block of work, which calls the yielded callback once its result is complete.

    If the block fails before that, `nothing` (such as "No backup was made") is added to the error message. If
    the block hangs for twice the socket timeout `seconds`, the disk is assumed to be stuck and the process
    exits without cleanup; the next run removes the temporary files.
    """
    done = threading.Event()
    limit = max(2 * seconds, STALL_SECONDS_MIN)

    def end_if_stuck(stuck_seconds: float) -> None:
        if stuck_seconds >= limit:
            result = "The work is done, but not the clean-up" if done.is_set() else nothing
            _say_last(
                f"a disk or mount has not answered for {limit:g} s. {result}; "
                "run it again when it answers, or with a longer --timeout"
            )
            os._exit(FAILED)

    with stopped_like_ctrl_c(), watching(end_if_stuck):
        try:
            yield done.set
        except KeyboardInterrupt:
            _say_last(
                "stopped after the work was done" if done.is_set() else f"stopped. {nothing}; run it again"
            )
            raise
        except UsageError, AuthenticationError, DataError, BrokenPipeError:
            raise  # don't add advice to run the command again: that would not fix these errors
        except (BalsaError, OSError) as error:
            if done.is_set():
                raise
            raise BalsaError(f"{_describe(error)}. {nothing}; run it again when that is mended") from error


def _describe(error: Exception) -> str:
    if isinstance(error, OSError):
        return f"{error.filename}: " * bool(error.filename) + f"{error.strerror or error}"
    return str(error).rstrip(".")


def _say_last(sentence: str) -> None:
    with suppress(OSError):  # printing fails after SIGHUP, because the terminal is gone
        say(f"balsadb: {sentence}", error=True)
        sys.stderr.flush()
