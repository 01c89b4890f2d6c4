"""Exactly-once appends: each acknowledged append happened once, and no append happened twice.

All appended values are unique, so the final value of a key shows whether, how often and in which order each
append happened. The linearizability checker would find the same violations, but this one is fast on a history
of any length and names the offending append.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from balsadb.sim.failures import SafetyViolation
from balsadb.sim.history import Action, Operation

SEPARATOR = b","
"""The byte that ends every appended value."""


def check_ledger(
    history: Iterable[Operation], final: Mapping[bytes, bytes | None], overwritten: bool
) -> None:
    """Check the appends of a history against the final values of the keys.

    `overwritten` means that keys were also set and deleted, so an acknowledged append may be gone. Only
    duplicates are violations then.
    """
    appends = [operation for operation in history if operation.action is Action.APPEND]
    known = {operation.argument for operation in appends}
    for key in sorted(final):
        pieces = (final[key] or b"").split(SEPARATOR)[:-1]
        seen: set[bytes] = set()
        for piece in pieces:
            value = piece + SEPARATOR
            if value in seen:
                raise SafetyViolation("ledger", f"{value!r} stands twice in {key!r}")
            seen.add(value)
            if not overwritten and value not in known:
                raise SafetyViolation(
                    "ledger", f"{value!r} in {key!r} was appended by no client, or was refused"
                )
        if overwritten:
            continue
        for operation in appends:
            if operation.key == key and operation.returned is not None and operation.argument not in seen:
                raise SafetyViolation(
                    "ledger", f"the acknowledged {operation.argument!r} is lost from {key!r}"
                )
