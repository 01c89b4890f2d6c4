"""Reads passwords from files and environment variables, since any local user can see a command line.

The server and the client commands read the same kind of file, so this is in `util`. It holds one password per
line: a server accepts each, and a client logs in with the first. The short end of a secret that a tool has
wrapped is not a password of its own.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from balsadb.errors import UsageError
from balsadb.util.password_strength import can_be_guessed, looks_wrapped
from balsadb.util.text_file import decode, read_secret

PASSWORD_VARIABLE: Final = "BALSADB_PASSWORD"
PASSWORD_BYTES_MAX: Final = 1024
"""Maximum password length. A longer one suggests the wrong file, and would not fit an HTTP header."""
PASSWORDS_MAX: Final = 2
"""The old and the new one. More lines suggest the wrong file, some of whose lines anyone could guess."""
OWN_BYTES_MIN: Final = 22
"""What looks like the end of a wrapped secret may also be a new password, if it has 128 bits in base64."""
_UNWRAP: Final = "make a secret with `openssl rand -hex 32`, which writes one line"
_COMMENT: Final = re.compile(rb"\s*#+(?:[A-Za-z]*$|\S*\s)")
"""One word, or several. A generated password may begin with # too."""


def read_passwords_file(
    path: str, what: str = "--password-file", caution: Callable[[str], object] = lambda _: None
) -> tuple[bytes, ...]:
    """Return the passwords in a file.

    Raises UsageError, without quoting the content, if the file is unreadable, is world-readable, or does not
    look like passwords. `caution` is called with warnings.
    """
    passwords = read_passwords(read_secret(path, what, caution), f"{what} {path}", caution)
    if any(password != password.strip() for password in passwords):
        caution(f"{what} {path}: the blanks before or behind the password are a part of it")
    if len(passwords) > 1 and any(password.startswith(b"#") for password in passwords):
        caution(f"{what} {path}: the line that begins with # is a valid password, and not a comment")
    return passwords


def read_password_file(path: str, what: str = "--password-file") -> bytes:
    """Return the password with which a client logs in. Raises UsageError."""
    return read_passwords_file(path, what)[0]


def read_passwords(
    text: str, what: str, caution: Callable[[str], object] = lambda _: None
) -> tuple[bytes, ...]:
    """Return the passwords in `text`; `what` names its source in errors. Raises UsageError."""
    passwords = lines_of(text.encode())
    if not passwords[0]:
        raise UsageError(f"{what} is empty; a password has at least one character")
    if max(map(len, passwords)) > PASSWORD_BYTES_MAX:
        raise UsageError(f"{what}: a password has at most {PASSWORD_BYTES_MAX} bytes")
    if len(passwords) > PASSWORDS_MAX and looks_wrapped(passwords):
        raise UsageError(f"{what} has {len(passwords)} lines, which look like one wrapped secret; {_UNWRAP}")
    if len(passwords) > PASSWORDS_MAX:
        raise UsageError(f"{what} has {len(passwords)} lines; it holds one password, or an old and a new one")
    if len(passwords) > 1 and any(_COMMENT.match(password) for password in passwords):
        raise UsageError(
            f"{what}: each line is a password, so there can be no comment; remove the line with #"
        )
    if looks_wrapped(passwords):
        return _unwrapped(passwords, what, caution)
    if len(set(map(can_be_guessed, passwords))) > 1 and not any(one.startswith(b"#") for one in passwords):
        caution(f"{what}: each of its two lines is a password by itself, and one of them can be guessed")
    return passwords


def _unwrapped(lines: tuple[bytes, ...], what: str, caution: Callable[[str], object]) -> tuple[bytes, ...]:
    """Return the passwords of a wrapped secret. Its first line is one, since clients log in with that."""
    if len(lines[1]) >= OWN_BYTES_MIN:
        caution(f"{what}: if its two lines are one wrapped secret, each is a password by itself; {_UNWRAP}")
        return lines
    caution(f"{what}: its two lines look like one wrapped secret, so the second is no password; {_UNWRAP}")
    return lines[0], b"".join(lines)


def count_passwords(passwords: tuple[bytes, ...]) -> int:
    """Count the results of `read_passwords`. A wrapped secret is there twice: its first line, and whole."""
    first, *others = passwords or (b"",)
    is_one = any(one.startswith(first) and looks_wrapped((first, one[len(first) :])) for one in others)
    return len(passwords) - is_one


def read_password(value: bytes, what: str) -> bytes:
    """Return the password in a variable's value with which a client logs in. Raises UsageError."""
    return read_passwords(decode(value, what), what)[0]


def lines_of(text: bytes) -> tuple[bytes, ...]:
    """Split a password file into at least one line, without the line ends."""
    lines = [line.removesuffix(b"\r") for line in text.split(b"\n")]
    # Editors leave trailing blank lines. Spaces within a line may be part of the password.
    return tuple(line for line in lines if line.strip()) or (lines[0],)
