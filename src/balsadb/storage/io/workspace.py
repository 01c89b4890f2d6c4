"""A hidden directory for a CLI command's temporary files. If the command is killed, a later run removes it.

The command locks the directory's `LOCK` file while it runs. The kernel releases the lock however the process
ends, so a directory whose lock can be taken is abandoned.
"""

from __future__ import annotations

import fcntl
import os
import re
import secrets
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from balsadb.errors import StorageError


@contextmanager
def workspace(parent: str, purpose: str) -> Iterator[str]:
    """Yield a new directory in `parent` that only this user can read. Raises StorageError."""
    with ExitStack() as stack:
        try:
            _remove_abandoned(parent)
            while True:
                path = os.path.join(parent, f".balsadb-{purpose}-{secrets.token_hex(8)}")
                # Register the cleanup before mkdir, since a signal may arrive right after it.
                stack.callback(shutil.rmtree, path, ignore_errors=True)
                os.mkdir(path, 0o700)
                if _claim(path, stack):
                    break
        except OSError as error:
            raise StorageError(f"{parent}: could not make a directory: {error.strerror or error}") from error
        yield path


def _claim(path: str, stack: ExitStack) -> bool:
    """Lock a new directory; False if a concurrent run is already removing it as abandoned."""
    try:
        lock = _open_lock(path, stack)
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return os.path.samestat(os.fstat(lock), os.stat(f"{path}/LOCK"))
    except BlockingIOError, FileNotFoundError:
        return False
    except OSError:
        if not os.path.exists(f"{path}/LOCK"):
            raise
        return True  # the file system has no locks, so no other run can lock and remove this directory


def _remove_abandoned(parent: str) -> None:
    # Ignore a PermissionError: `parent` may be writable but not listable.
    with suppress(PermissionError), os.scandir(parent) as entries:
        for entry in entries:
            if re.fullmatch(r"\.balsadb-[a-z]+-[0-9a-f]{16}", entry.name):
                # Skip a workspace that is in use or belongs to another user.
                with suppress(OSError), ExitStack() as stack:
                    if entry.is_dir(follow_symlinks=False):
                        fcntl.flock(_open_lock(entry.path, stack), fcntl.LOCK_EX | fcntl.LOCK_NB)
                        shutil.rmtree(entry.path)


def _open_lock(path: str, stack: ExitStack) -> int:
    lock = os.open(f"{path}/LOCK", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
    stack.callback(os.close, lock)
    return lock
