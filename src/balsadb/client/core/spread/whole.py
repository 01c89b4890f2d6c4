"""A call that runs as several parts, and what its caller is told when some of them fail (rule D9)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from balsadb.client.core.call import Call
from balsadb.client.core.context import Context
from balsadb.client.protocol.encoding import Kind
from balsadb.errors import CommandError, NotApplied, OutcomeUnknown


class Whole:
    """The `holder` of a divided call, and the `owner` of each of its parts."""

    def __init__(self, call: Call, parts: list[Call], join: Callable[[list[Any]], Any]) -> None:
        self.call = call
        self.parts = parts
        self._left = len(parts)
        self._join = join
        call.holder = self
        for part in parts:
            part.owner = self

    def take_part(self) -> bool:
        """Note that a part has finished. If that finishes the call, give it its result and return True."""
        self._left -= 1
        call = self.call
        if self._left or call.done:
            return False
        parts = self.parts
        self.parts = []  # this and the next line break the cycles, so that no garbage collector is needed
        call.holder = None
        call.done = True
        call.first_sent = max([part.first_sent for part in parts])
        failed = [part for part in parts if part.error is not None]
        if not failed:
            call.reply = self._join([part.reply for part in parts])
        elif call.command.kind is not Kind.READ and not all(map(_had_no_effect, parts)):
            some = f"{len(failed)} of the {len(parts)} parts of a divided command"
            call.error = OutcomeUnknown(f"{some} failed, and any may have run: {failed[0].error}")
        else:
            call.error = failed[0].error
            call.refusal = failed[0].refusal
            call.reason = failed[0].reason
        return True


def join_finished(calls: list[Call], context: Context) -> list[Call]:
    """Replace the parts among finished calls by the divided calls that they finish."""
    done: list[Call] = []
    for call in calls:
        while isinstance(call.owner, Whole) and call.owner.take_part():
            call = call.owner.call
            context.has_news = True
        if not isinstance(call.owner, Whole):
            done.append(call)
    return done


def limit_sending(call: Call, until: float) -> None:
    """Let no attempt of a call, or of its parts, be sent after a time."""
    call.send_by = until
    if isinstance(call.holder, Whole):
        for part in call.holder.parts:
            limit_sending(part, until)


def _had_no_effect(part: Call) -> bool:
    return isinstance(part.error, (NotApplied, CommandError))
