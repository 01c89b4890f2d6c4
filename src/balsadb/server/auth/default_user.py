"""The passwords of the user `default`, which are a setting of each node.

They are compared directly, not by a slow hash: they are in a file on this machine anyway. So no number of
failed logins can keep the operator out.
"""

from __future__ import annotations

import hashlib
import hmac
import os
from codecs import BOM_UTF8
from collections.abc import Callable, Sequence

from balsadb.daemon.event_log import event_log
from balsadb.daemon.reloading import Reloaded
from balsadb.server.config import ServeConfig
from balsadb.util.password_file import (
    PASSWORD_VARIABLE,
    PASSWORDS_MAX,
    count_passwords,
    lines_of,
    read_passwords,
    read_passwords_file,
)
from balsadb.util.text_file import decode


class Passwords:
    """One password, or two during a rotation."""

    def __init__(self, read: Callable[[], tuple[bytes, ...]], files: Sequence[str] = ()) -> None:
        """`read` returns the passwords, and is called again when `files` change. Raises UsageError."""
        source = f"--password-file {files[0]}" if files else PASSWORD_VARIABLE
        self._passwords = Reloaded(files, read, lambda found: f"{source} ({count_passwords(found)} in it)")

    @classmethod
    def of(cls, config: ServeConfig) -> Passwords | None:
        """Load the passwords that the settings name; None if there are none. Raises UsageError."""
        if (file := config.password_file) is not None:
            return cls(lambda: read_passwords_file(file, caution=event_log.caution), [file])
        if config.has_password:
            text = decode(os.fsencode(os.environ[PASSWORD_VARIABLE]), PASSWORD_VARIABLE)
            return cls(lambda: read_passwords(text, PASSWORD_VARIABLE, event_log.caution))
        return None

    @property
    def valid(self) -> tuple[bytes, ...]:
        """The passwords that are accepted now."""
        return self._passwords.now

    def accepts(self, given: bytes) -> bool:
        """Tell whether a client's password is valid.

        The unparsed content of a password file counts too, which is what a program gets from a Kubernetes
        Secret.
        """
        lines = lines_of(given.removeprefix(BOM_UTF8)) if b"\n" in given else (given,)
        if len(lines) > PASSWORDS_MAX:
            return False
        digests = [_digest(password) for password in self.valid]
        return any(hmac.compare_digest(_digest(line), digest) for line in lines for digest in digests)

    def reload(self) -> None:
        """Read the file again."""
        self._passwords.reload()


def _digest(password: bytes) -> bytes:
    """Hash a password, so that the time of a comparison does not depend on its length."""
    return hashlib.sha256(password).digest()
