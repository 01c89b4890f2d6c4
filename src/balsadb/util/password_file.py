"""Reads passwords from files and environment variables, since any local user can see a command line.

The server and the client commands read the same kind of file, so this is in `util`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.errors import UsageError
from balsadb.util.text_file import plain, read_secret

PASSWORD_BYTES_MAX: Final = 1024
"""Maximum password length. A longer one suggests the wrong file, and would not fit an HTTP header."""


def read_password_file(
    path: str, what: str = "--password-file", caution: Callable[[str], object] = lambda _: None
) -> bytes:
    """Return the password that a file holds: its one line, without the line end.

    Raises UsageError, without quoting the content, if the file is unreadable, is world-readable, or does not
    look like a password. `caution` is called with warnings.
    """
    password = read_password(read_secret(path, what, caution), f"{what} {path}")
    if password != password.strip():
        caution(f"{what} {path}: the blanks before or behind the password are a part of it")
    return password


def read_password(text: bytes, what: str) -> bytes:
    """Return the password in `text`; `what` names its source in errors. Raises UsageError."""
    lines = [line.removesuffix(b"\r") for line in plain(text).split(b"\n")]
    # Editors leave trailing blank lines. Spaces within the line may be part of the password.
    password = b"\n".join(line for line in lines if line.strip()) or lines[0]
    if not password:
        raise UsageError(f"{what} is empty; a password has at least one character")
    if len(password) > PASSWORD_BYTES_MAX:
        raise UsageError(f"{what}: a password has at most {PASSWORD_BYTES_MAX} bytes")
    if b"\n" in password or b"\0" in password:
        raise UsageError(f"{what}: a password is one line of text, in UTF-8")
    return password
