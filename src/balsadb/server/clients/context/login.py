"""The credentials of an AUTH or HELLO."""

from __future__ import annotations

from typing import Final

from balsadb.protocol.reply import ErrorReply

NO_PASSWORD: Final = ErrorReply(
    b"ERR AUTH <password> called without any password configured for the default user. "
    b"Are you sure your configuration is correct?"
)


class Login:
    """A user's name and password, to be checked, and the AUTH or HELLO that they came with."""

    __slots__ = ("argv", "password", "user")

    def __init__(self, argv: list[bytes], user: bytes, password: bytes) -> None:
        self.argv = argv
        self.user = user
        self.password = password

    def refuse_open(self) -> ErrorReply | None:
        """Return the error, if any, for an AUTH as `default` when that user needs no password.

        Any password is accepted then. But a client that sends `AUTH password` without a user name expects the
        server to require a password, so that form fails, as in Redis.
        """
        return NO_PASSWORD if len(self.argv) == 2 else None
