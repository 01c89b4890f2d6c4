"""Passwords come from files and variables, never from arguments, which every user of the machine can read.

The server and the client commands read the same kind of file, so this stands beside `address.py`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.errors import UsageError
from balsadb.util.text_file import plain, read_secret

PASSWORD_BYTES_MAX: Final = 1024
"""A longer one is a file that was named by mistake, and would not fit into the header of an HTTP request."""


def read_password_file(
    path: str, what: str = "--password-file", caution: Callable[[str], object] = lambda _: None
) -> bytes:
    """Return the password that a file holds: its one line, without the line end.

    Raises UsageError, without a word of what it holds, when it can't be read, when every user of the machine
    may read it, or when it does not look like a password. `caution` is told what may not be meant.
    """
    password = read_password(read_secret(path, what, caution), f"{what} {path}")
    if password != password.strip():
        caution(f"{what} {path}: the blanks before or behind the password are a part of it")
    return password


def read_password(text: bytes, what: str) -> bytes:
    """Return the password that a text holds; `what` says where that comes from. Raises UsageError."""
    lines = [line.removesuffix(b"\r") for line in plain(text).split(b"\n")]
    # Editors leave blank lines behind a text. Blanks within the line may be part of the password.
    password = b"\n".join(line for line in lines if line.strip()) or lines[0]
    if not password:
        raise UsageError(f"{what} is empty; a password has at least one character")
    if len(password) > PASSWORD_BYTES_MAX:
        raise UsageError(f"{what}: a password has at most {PASSWORD_BYTES_MAX} bytes")
    if b"\n" in password or b"\0" in password:
        raise UsageError(f"{what}: a password is one line of text, in UTF-8")
    return password
