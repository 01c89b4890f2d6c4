"""How a command fails: with a message on standard error and an exit status."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from balsadb.errors import AuthenticationError, BalsaError, UsageError
from balsadb.util.exit_status import FAILED, INTERRUPTED, WRONG_USAGE
from balsadb.util.printable import say

TRACEBACK = "BALSADB_TRACEBACK"
"""Environment variable that enables tracebacks of unexpected errors."""

_REMEDIES = {
    "NOAUTH": "; give the password with --password-file FILE or BALSADB_PASSWORD",
    "WRONGPASS": "; look at --user and --password-file, or BALSADB_USER and BALSADB_PASSWORD",
    "ERR": "; these servers have no password, so leave it out",
}
"""Advice for authentication errors, by error code."""


@contextmanager
def sentences(failed: int = FAILED) -> Iterator[None]:
    """Turn any exception into an error message and an exit status, without a traceback."""
    try:
        if not __debug__:
            raise UsageError("BalsaDB does not run under python -O: its assertions are part of its safety")
        yield
        sys.stdout.flush()
    except UsageError as error:
        _leave(str(error), WRONG_USAGE)
    except AuthenticationError as error:
        _leave(f"{str(error).rstrip('.')}{_REMEDIES.get(error.code, '')}", failed)
    except BalsaError as error:
        _leave(str(error), failed)
    except KeyboardInterrupt:
        raise SystemExit(INTERRUPTED) from None
    except BrokenPipeError:
        # Our output pipe was closed (`... | head -c 1`). Redirect stdout, or Python's flush at exit would
        # print another error.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        raise SystemExit(failed) from None
    except OSError as error:
        about = f"{error.filename}: " if error.filename else ""
        _leave(f"{about}{error.strerror or error}", failed)
    except Exception as error:
        if os.environ.get(TRACEBACK):
            raise
        _leave(
            f"unexpected {type(error).__name__}: {error} (a bug of BalsaDB; {TRACEBACK}=1 shows where)",
            failed,
        )


def _leave(sentence: str, status: int) -> None:
    try:
        # Indent continuation lines, so that a newline in untrusted text can't forge a `balsadb:` message.
        say("balsadb: " + sentence.replace("\n", "\n  "), error=True)
        sys.stderr.flush()
    except OSError:  # stderr is broken: redirect it, or the flush at exit would change the exit status
        with suppress(OSError):
            os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stderr.fileno())
    raise SystemExit(status) from None
