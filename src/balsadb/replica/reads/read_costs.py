"""Tells cheap reads from the others, and decides when a read leaves the live state (rule R6).

A read that leaves starts again, so its work so far is lost. That loss becomes a debt of its command, whose
reads then leave at once unless they are light. Those that need not have left pay the debt off.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.table import lookup
from balsadb.protocol.wrappers import inner_name
from balsadb.replica.requests.request import Command, Request

_CHEAP_COMMANDS_MAX: Final = 32
_CHEAP_BYTES_MAX: Final = 4_096
LIGHT_UNITS: Final = 64
LONG_SECONDS: Final = 0.005
"""A read is long once it has taken this long, or `long_read_units` of work."""
DEBT_FACTOR: Final = 8
"""A command does this many times the work that it has lost before it can lose more."""


def name_of(argv: Command) -> bytes:
    """Return the name of a command; empty if it is not in the command table."""
    command = lookup(argv[0]) or lookup(inner_name(argv))
    return b"" if command is None else command.name


def name_of_next(request: Request) -> bytes:
    """Return the name of a request's next command. A transaction counts as one EXEC."""
    done = 0 if request.progress is None else len(request.progress.replies)
    return b"EXEC" if request.transaction or done >= request.answers else name_of(request.commands[done])


def is_cheap(request: Request) -> bool:
    """Tell whether a request has only a few commands, which are fast or come from a light reader."""
    if len(request.commands) > _CHEAP_COMMANDS_MAX or request.size > _CHEAP_BYTES_MAX:
        return False
    if 0 < request.order.read_units <= LIGHT_UNITS and not request.costly:
        return True
    for argv in request.commands:
        command = lookup(argv[0]) or lookup(inner_name(argv))
        if command is None or not command.is_fast:
            return False
    return True


class ReadCosts:
    """The debts of commands, by their names and in units of work."""

    def __init__(self, long_units: int) -> None:
        self._long_units = long_units
        self._debts: dict[bytes, int] = {}

    def must_leave(self, name: bytes, units: int, seconds: float) -> bool:
        """Tell whether a read that has done or announced this much work is aborted; if so, note the loss."""
        if name in self._debts:
            return units > min(LIGHT_UNITS, self._long_units)
        if units <= self._long_units and seconds < LONG_SECONDS:
            return False
        self._debts[name] = DEBT_FACTOR * min(units, self._long_units)
        return True

    def finished(self, name: bytes, units: int) -> None:
        """Note the work of a job."""
        if name in self._debts and units <= self._long_units:
            self._debts[name] -= max(units, LIGHT_UNITS)
            if self._debts[name] <= 0:
                del self._debts[name]
