"""Reads files that users write: settings, passwords and secrets.

They are in UTF-8, with or without a byte order mark. All secret files share one check of their permissions.
"""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from balsadb.errors import UsageError

TEXT_BYTES_MAX: Final = 4 * 1024 * 1024
"""Maximum file size. A larger file is probably the wrong one."""


def read_text(path: str, what: str) -> str:
    """Return a file's text.

    `what` names the setting in the message of the UsageError for an unreadable file.
    """
    with reading(path, what), open(path, "rb", buffering=0) as file:
        return _read(file.fileno(), path, what)


_PIPES: Final[dict[tuple[str, int], str]] = {}
"""The secrets that came from pipes, by path and inode. A pipe can be read only once."""


def read_secret(path: str, what: str, caution: Callable[[str], object] = lambda _: None) -> str:
    """Check a secret file's permissions, and return its text. Raises UsageError.

    `caution` is called with a warning if the file is group-readable; see `check_private`.
    """
    with reading(path, what):
        found = os.stat(path)
        if stat.S_ISFIFO(found.st_mode) and (known := _PIPES.get((path, found.st_ino))) is not None:
            return known
        with open(path, "rb", buffering=0) as file:
            # Check the permissions of the open file, not of the path, which may name another file by now.
            if warning := check_private(path, what, os.fstat(file.fileno()).st_mode):
                caution(warning)
            text = _read(file.fileno(), path, what)
    if stat.S_ISFIFO(found.st_mode):
        _PIPES[path, found.st_ino] = text
    return text


def decode(data: bytes, source: str) -> str:
    """Return the text of a file or variable. Raises UsageError, which names `source` and quotes nothing."""
    with contextlib.suppress(UnicodeDecodeError):
        if "\0" not in (text := data.decode("utf-8-sig")):  # UTF-16 without a mark would pass
            return text
    raise UsageError(f"{source} is not text in UTF-8; save it as UTF-8")


def check_private(path: str, what: str, mode: int | None = None) -> str | None:
    """Raise UsageError if a secret file is world-readable, or writable by anyone but its owner.

    For a group-readable file, only return a warning, since container platforms share secrets through a group.
    """
    if mode is None:
        with reading(path, what):
            mode = os.stat(path).st_mode
    if mode & (stat.S_IROTH | stat.S_IWOTH | stat.S_IWGRP):
        who = "changed" if mode & (stat.S_IWOTH | stat.S_IWGRP) else "read"
        raise UsageError(
            f"{what} {path} can be {who} by others than its owner (mode {stat.S_IMODE(mode):04o}): "
            f"chmod 600 {path}, or have it mounted with mode 0440"
        )
    if mode & stat.S_IRGRP:
        return f"{what} {path} can be read by its group; chmod 600 it unless that is meant"
    return None


def stamps(paths: Iterable[str]) -> tuple[tuple[int, int, int] | None, ...]:
    """Return values that change when the files do. That takes microseconds. A pipe never changes."""
    return tuple(map(_stamp, paths))


def _stamp(path: str) -> tuple[int, int, int] | None:
    try:
        found = os.stat(path)
    except OSError:
        return None
    # The change time also tells of mended permissions.
    return (found.st_ctime_ns, found.st_size, found.st_ino) if stat.S_ISREG(found.st_mode) else None


@contextlib.contextmanager
def reading(path: str, what: str) -> Iterator[None]:
    """Turn a failure to read a file into a UsageError."""
    try:
        yield
    except OSError as error:
        raise UsageError(f"{what} {path}: {error.strerror or error}") from None


def _read(file: int, path: str, what: str) -> str:
    pieces, size = [], 0
    while piece := os.read(file, 65_536):
        pieces.append(piece)
        size += len(piece)
        if size > TEXT_BYTES_MAX:
            raise UsageError(f"{what} {path} has more than {TEXT_BYTES_MAX >> 20} MiB; is it the right file?")
    return decode(b"".join(pieces), f"{what} {path}")
