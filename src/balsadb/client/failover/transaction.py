"""A client's commands between MULTI and EXEC.

They are held and sent whole with EXEC, together with the revisions of the watched keys. So every attempt is
complete, and uses up nothing that the next one needs. A client that waits for QUEUED before it goes on gets
that reply from a dry run: only a node knows whether a command is valid and permitted.
"""

from __future__ import annotations

from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.failover import routes
from balsadb.client.failover.replies import has_failed, last_reply, leading_replies
from balsadb.client.protocol.administration import pin_for
from balsadb.client.protocol.encoding import (
    MULTI,
    TRANSACTION_BYTES_MAX,
    TRANSACTION_COMMANDS_MAX,
    Command,
    Kind,
    unchecked,
)
from balsadb.client.protocol.error_classes import fails_transaction, is_aborted_exec
from balsadb.errors import AuthenticationError
from balsadb.protocol.numbers import is_database
from balsadb.resp.decode import encode_command

OK: Final = b"+OK\r\n"
EXEC: Final = [b"EXEC"]
TOO_LARGE: Final = b"-ERR transaction is too large: it may have at most %d commands and %d bytes\r\n" % (
    TRANSACTION_COMMANDS_MAX,
    TRANSACTION_BYTES_MAX,
)
_QUEUED: Final = b"+QUEUED\r\n"
_REFUSED: Final = encode_command([b"CLERK", b"HELLO"])
"""A command that every node refuses inside MULTI, so that its EXEC fails."""
_ARGUMENT_BYTES: Final = 8
"""What a node adds for each argument to the size of a transaction."""
_COMMAND_BYTES: Final = 128
"""Memory overhead of a held command."""


class Transaction:
    """An open MULTI."""

    def __init__(self, shows: bool, caching: bytes) -> None:
        """`shows` is False if the reply to MULTI is suppressed. `caching` is an encoded CLIENT CACHING."""
        self.commands: list[list[bytes]] = []
        self.administrative: list[list[bytes]] = []
        """Those of them whose shard the core must check."""
        self.select: list[bytes] | None = None
        """The last valid SELECT, which stays in effect after EXEC; an invalid one if there is no other."""
        self._queued_select: list[bytes] = []
        """The last valid SELECT that a node has queued, encoded. It decides what later commands may do."""
        self.is_begun = False
        """True once the client has the reply to MULTI."""
        self.is_discarded = False
        self._shown = [shows]
        """For each reply that the client still expects, whether it gets it."""
        self._caching = caching
        self._bytes = 0
        self._writes = False
        self._has_failed = False
        """True once the client has got an error for which EXEC must fail."""
        self._multi_at = 0
        """The position of MULTI among the commands of the latest call."""

    @property
    def is_unanswered(self) -> bool:
        """Tell whether the client expects replies before that to EXEC."""
        return bool(self._shown)

    @property
    def memory_bytes(self) -> int:
        """Approximate memory of the held commands."""
        return self._bytes + _COMMAND_BYTES * len(self.commands)

    def fits(self, argv: list[bytes]) -> bool:
        """Tell whether a node would take this command too."""
        size = self._bytes + _size(argv)
        return size <= TRANSACTION_BYTES_MAX and len(self.commands) < TRANSACTION_COMMANDS_MAX

    def add(self, argv: list[bytes], route: int, shows: bool) -> None:
        """Hold a command."""
        self.commands.append(argv)
        self._shown.append(shows)
        self._bytes += _size(argv)
        name = routes.name_of(argv[0]) if route == routes.OTHER else b""
        if route in (routes.QUICK_WRITE, routes.WRITE, routes.OTHER) and name not in (b"UNWATCH", b"XREAD"):
            self._writes = True
        if name == b"SELECT":
            if self.select is None or (len(argv) == 2 and is_database(argv[1])):
                self.select = argv
        elif route in (routes.READ, routes.WRITE, routes.OTHER) and pin_for(argv) is not None:
            self.administrative.append(argv)

    def fail(self) -> None:
        """Make EXEC fail, and free the commands, which must all be answered."""
        self.commands, self._bytes, self._has_failed = [], 0, True
        self.administrative = []

    def dry_run(self, watched: dict[bytes, bytes]) -> Command:
        """Return a command that gets the replies which the client expects, and runs nothing."""
        unanswered = self._unanswered()
        lead = [MULTI, *_watching(watched if self.select else {})]  # a node refuses SELECT after WATCH
        lead += self._queued_select
        self._multi_at = 0
        return _ending(
            Kind.READ, lead + [encode_command(argv) for argv in unanswered], [b"CLERK", b"DISCARD"]
        )

    def whole(self, argv: list[bytes], watched: dict[bytes, bytes]) -> Command:
        """Return the transaction as one command; `argv` is its EXEC."""
        if len(argv) > 1:  # the client's own ONCE, or an EXEC with arguments, which fails
            kind = Kind.READ if routes.name_of(argv[0]) == b"EXEC" else Kind.WRAPPED
        else:
            kind = Kind.ONCE if self._writes and not self._has_failed else Kind.READ
        start = [self._caching, MULTI] if self._caching else [MULTI]
        rest = [_REFUSED] * self._has_failed + [encode_command(one) for one in self.commands]
        self._multi_at = len(start) - 1
        return _ending(kind, start + _watching(watched) + rest, argv)

    def refusal(self, call: Call) -> bytes:
        """Return the error with which a node has refused MULTI and run nothing; empty if it has not."""
        if self.is_begun or has_failed(call):
            return b""
        before, last = leading_replies(call), last_reply(call)
        if isinstance(call.error, AuthenticationError):
            return last
        ran_nothing = call.error is None or is_aborted_exec(last)
        return before[self._multi_at] if before and ran_nothing and before[self._multi_at] != OK else b""

    def take_refusal(self, refusal: bytes) -> list[bytes]:
        """Return what the client gets for a MULTI that was refused."""
        return [refusal] * self._shown[0]

    def take_errors(self, error: bytes) -> list[bytes]:
        """Return an error for each reply that the client expects, if the transaction is never sent."""
        return [error for shows in self._shown if shows]

    def take_replies(self, call: Call) -> list[bytes]:
        """Return the replies before EXEC's that the client expects, from a finished `dry_run` or `whole`."""
        unanswered = self._unanswered()
        before = [] if has_failed(call) else leading_replies(call)
        if len(before) > self._multi_at + len(unanswered):  # else a refusal has cut the attempt short
            multi, replies = before[self._multi_at], before[len(before) - len(unanswered) :]
        else:
            multi, replies = OK, [OK if is_discard(argv) else _QUEUED for argv in unanswered]
        if unanswered and is_discard(unanswered[-1]):
            self.is_discarded = replies[-1] == OK
            self.commands.pop()  # if it was refused, it must not end a later attempt midway
        for argv, reply in zip(unanswered, replies, strict=True) if self.select else ():
            if reply == _QUEUED and routes.name_of(argv[0]) == b"SELECT" and is_database(argv[-1]):
                self._queued_select = [encode_command(argv)]
        self._has_failed = self._has_failed or any(fails_transaction(reply) for reply in replies)
        replies = replies if self.is_begun else [multi, *replies]
        shown, self._shown, self.is_begun = self._shown, [], True
        return [reply for reply, shows in zip(replies, shown, strict=True) if shows]

    def _unanswered(self) -> list[list[bytes]]:
        return self.commands[len(self.commands) - len(self._shown) + (not self.is_begun) :]


def is_discard(argv: list[bytes]) -> bool:
    """Tell whether a command is a valid DISCARD."""
    return len(argv) == 1 and routes.name_of(argv[0]) == b"DISCARD"


def _size(argv: list[bytes]) -> int:
    return sum([len(word) + _ARGUMENT_BYTES for word in argv])


def _watching(watched: dict[bytes, bytes]) -> list[bytes]:
    words = [word for pair in watched.items() for word in pair]
    return [encode_command([b"CLERK", b"WATCH", *words])] if words else []


def _ending(kind: Kind, lead: list[bytes], argv: list[bytes]) -> Command:
    command = unchecked(kind, argv)
    command.precede(b"".join(lead), len(lead))
    command.is_transaction = True
    return command
