"""A client's commands between MULTI and EXEC.

The proxy holds them and sends the whole transaction with EXEC, so that it can share a connection and be
retried. A client that waits for QUEUED before it goes on gets that reply from a dry run that ends in DISCARD:
only a node knows whether a command is valid and permitted.
"""

from __future__ import annotations

from typing import Final

from balsadb.client.encoding import (
    MULTI,
    TRANSACTION_BYTES_MAX,
    TRANSACTION_COMMANDS_MAX,
    Command,
    Kind,
    unchecked,
)
from balsadb.proxy import routes
from balsadb.resp.decode import encode_command

_COMMAND_BYTES: Final = 48
"""Memory overhead of a held command."""


class Transaction:
    """An open MULTI."""

    def __init__(self) -> None:
        self._commands = [MULTI]
        self._answered = 0
        """Number of `_commands` whose replies the client has got, or will get from a dry run."""
        self._bytes = 0
        self.writes = False
        self.select: list[bytes] | None = None
        """The last SELECT, which stays in effect after EXEC."""

    @property
    def unanswered(self) -> int:
        """Number of replies that the client still expects, before that to EXEC."""
        return len(self._commands) - self._answered

    @property
    def memory_bytes(self) -> int:
        """Approximate memory of the held commands."""
        return self._bytes + _COMMAND_BYTES * len(self._commands)

    @property
    def is_too_large(self) -> bool:
        """Tell whether a node would refuse this transaction for its size."""
        return self._bytes > TRANSACTION_BYTES_MAX or len(self._commands) > TRANSACTION_COMMANDS_MAX + 1

    def add(self, argv: list[bytes], route: int) -> None:
        """Hold a command."""
        encoded = encode_command(argv)
        self._commands.append(encoded)
        self._bytes += len(encoded)
        self.writes = self.writes or route not in (routes.READ, routes.ASK)
        if route == routes.OTHER and routes.name_of(argv[0]) == b"SELECT":
            self.select = argv

    def discard_commands(self) -> None:
        """Free the commands of a transaction that is too large. It stays too large."""
        self._commands, self._answered, self._bytes = [], 0, TRANSACTION_BYTES_MAX + 1

    def dry_run(self) -> Command:
        """Return a command whose leading replies end with those of the unanswered commands."""
        lead = [MULTI, *self._commands[max(1, self._answered) :]]
        self._answered = len(self._commands)
        return _ending(Kind.READ, lead, [b"DISCARD"])

    def whole(self, argv: list[bytes]) -> Command:
        """Return the transaction as one command; `argv` is its EXEC."""
        if len(argv) > 1:  # the client's own ONCE, or an EXEC with arguments, which fails
            return _ending(Kind.PLAIN, self._commands, argv)
        return _ending(Kind.ONCE if self.writes else Kind.READ, self._commands, argv)


def _ending(kind: Kind, lead: list[bytes], argv: list[bytes]) -> Command:
    command = unchecked(kind, argv)
    command.precede(b"".join(lead), len(lead))
    command.is_transaction = True
    return command
