"""Per-connection order: operations take effect and are answered in the order sent (rule P6).

Linearizability does not guarantee this: pipelined operations overlap in time, so any order of them is
linearizable. All values are unique, so a read shows which of its connection's appends preceded it.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import pairwise
from operator import itemgetter

from balsadb.protocol.reply import Reply
from balsadb.sim.checkers.witness import Effect
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.history import Action


class OrderChecker:
    """Checks the order of operations on one connection."""

    def __init__(self, only_appends: bool) -> None:
        self._only_appends = only_appends
        """True if the clients only append. Otherwise a SET or DEL may erase this connection's appends."""
        self._appended: dict[bytes, set[bytes]] = {}
        """For each key, the values whose append has been acknowledged."""
        self._due: dict[bytes, set[bytes]] = {}
        """For each key, the values of the writes in flight."""

    def reconnected(self) -> None:
        """Reset the checker: there are no ordering guarantees across connections."""
        self._appended.clear()
        self._due.clear()

    def sent(self, action: Action, key: bytes, argument: bytes) -> None:
        """Record an operation that is being sent."""
        if action in (Action.APPEND, Action.PUT):
            self._due.setdefault(key, set()).add(argument)

    def answered(self, action: Action, key: bytes, argument: bytes, reply: Reply) -> None:
        """Check the reply to the oldest operation in flight."""
        due, appended = self._due.get(key, set()), self._appended.setdefault(key, set())
        if action is Action.GET and isinstance(reply, bytes):
            early = next((value for value in due if value in reply), None)
            if early is not None:
                raise SafetyViolation("order", f"{key!r} shows {early!r}, which was sent after the question")
            lost = next((value for value in appended if value not in reply), None)
            if lost is not None and self._only_appends:
                raise SafetyViolation("order", f"{key!r} lacks {lost!r}, answered before on the connection")
        elif action is Action.APPEND and isinstance(reply, int):
            appended.add(argument)
        due.discard(argument)


def check_applied_order(sent: Sequence[Effect], effects: Iterable[Effect], by_key: bool = False) -> None:
    """Check that a client's successful writes were first applied in the order sent (rule P9).

    In a spread database, that holds only `by_key`.
    """
    places = {effect: place for place, effect in enumerate(sent)}
    applied = [effect for effect in dict.fromkeys(effects) if effect in places]
    for first, second in pairwise(sorted(applied, key=itemgetter(0)) if by_key else applied):
        if places[first] > places[second] and (first[0] == second[0] or not by_key):
            raise SafetyViolation("order", f"{first!r} has overtaken {second!r} in an ordered pipeline")
