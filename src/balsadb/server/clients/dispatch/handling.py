"""How the dispatcher treats each command, derived once from the command table."""

from __future__ import annotations

from typing import Final

from balsadb.kv.apply.runners import ANY_COUNT, INSIDE
from balsadb.kv.commands.table import COMMANDS, Command, Kind, lookup
from balsadb.protocol.wrappers import HEADER_ARGUMENTS, ONCE
from balsadb.replica.requests.request import RequestKind


class Handling:
    """What the dispatcher needs to know about a command, or about a ONCE with a certain command inside."""

    __slots__ = (
        "command",
        "inner",
        "is_data",
        "is_queued",
        "is_quick",
        "kind",
        "least",
        "may_be_relayed",
        "most",
    )

    def __init__(self, command: Command, inner: Command | None = None) -> None:
        self.command = command
        self.inner = inner
        """The command inside a ONCE; None if that can never run, and for all other commands."""
        self.least = abs(command.arity)
        self.most = command.arity if command.arity > 0 else ANY_COUNT
        """The bounds on the length of the argument vector."""
        self.kind = RequestKind.WRITE if command.kind is Kind.WRITE else RequestKind.READ
        """The kind of its request, if it is a data command."""
        self.is_queued = command.name not in (b"QUIT", b"RESET")
        """False if the command runs immediately even inside MULTI."""
        self.may_be_relayed = command.name == b"PUBLISH"
        self.is_data = command.kind in (Kind.READ, Kind.WRITE) and _is_data(inner or command)
        """True for a data command: a read or write that goes to the replica as it is."""
        self.is_quick = self.is_data and command.kind is Kind.READ and command.is_fast
        """True for a read that the leader may answer at once."""


def _is_data(command: Command) -> bool:
    if command.name == ONCE or command.group == b"scripting":
        return False
    return not (command.waits or command.subcommands or command.unlogged or command.is_for_all_slots)


def _with_lower_case(table: dict[bytes, Handling]) -> dict[bytes, Handling]:
    return table | {name.lower(): handling for name, handling in table.items()}


_BY_NAME: Final = _with_lower_case({name: Handling(command) for name, command in COMMANDS.items()})
_IN_SESSION: Final = _with_lower_case(
    {name: Handling(COMMANDS[ONCE], command) for name, command in COMMANDS.items() if name in INSIDE}
)
_ONCE: Final = _BY_NAME[ONCE]
_INNER: Final = HEADER_ARGUMENTS


def handling_of(argv: list[bytes]) -> Handling | None:
    """Return how to treat a command; None if it is unknown."""
    handling = _BY_NAME.get(argv[0])
    if handling is None:
        handling = _find(_BY_NAME, argv[0])
    if handling is _ONCE and len(argv) > _INNER:
        return _IN_SESSION.get(argv[_INNER]) or _find(_IN_SESSION, argv[_INNER]) or _ONCE
    return handling


def _find(table: dict[bytes, Handling], name: bytes) -> Handling | None:
    """Look up a name in any letter case."""
    command = lookup(name)
    return None if command is None else table.get(command.name)
