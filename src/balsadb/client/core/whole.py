"""A call that runs as several parts, and what its caller is told when some of them fail (rule D9)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from balsadb.client.core.call import Call
from balsadb.client.protocol.encoding import Kind
from balsadb.errors import CommandError, NotApplied, OutcomeUnknown


class Whole:
    """The `Call.owner` of each part."""

    def __init__(self, call: Call, count: int, join: Callable[[list[Any]], Any]) -> None:
        self.call = call
        self.parts: list[Call] = []
        self._left = count
        self._join = join

    def take_part(self) -> bool:
        """Note that a part has finished. If that finishes the call, give it its result and return True."""
        self._left -= 1
        call = self.call
        if self._left or call.done:
            return False
        parts, self.parts, call.holder = self.parts, [], None  # so that no garbage collector is needed
        call.done, call.first_sent = True, max([part.first_sent for part in parts])
        failed = [part for part in parts if part.error is not None]
        if not failed:
            call.reply = self._join([part.reply for part in parts])
        elif call.command.kind is not Kind.READ and not all(map(_had_no_effect, parts)):
            some = f"{len(failed)} of the {len(parts)} parts of a divided command"
            call.error = OutcomeUnknown(f"{some} failed, and any may have run: {failed[0].error}")
        else:
            call.error, call.refusal, call.reason = failed[0].error, failed[0].refusal, failed[0].reason
        return True


def _had_no_effect(part: Call) -> bool:
    return isinstance(part.error, (NotApplied, CommandError))
