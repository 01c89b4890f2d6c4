"""Compares what a program saw with what took effect."""

from __future__ import annotations

import enum
import math
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

DEFINITE = re.compile(
    r"\b(NotApplied|CommandError|ClusterDownError|CLUSTERDOWN|TryAgainError|TRYAGAIN|OutOfMemoryError|OOM)\b"
    r"|nothing was (done|sent)"
)
"""The classes and words by which an error tells a program that its call had no effect."""
UNCERTAIN = re.compile(r"\b(OutcomeUnknown|UNKNOWN)\b|may have happened")
"""What follows these only quotes the replies to single attempts."""


class Fault(enum.StrEnum):
    """A broken promise."""

    TWICE = "ran twice"
    LOST = "lost"
    DENIED = "ran after a definite error"
    REPLY = "wrong reply"
    LATE = "late"
    ERROR = "needless error"
    STUCK = "stuck"
    EXIT = "worker exits"
    ORDER = "out of order"


class Finding(NamedTuple):
    """A fault, and the evidence for it."""

    fault: Fault
    evidence: str


@dataclass
class Call:
    """One call of a program. Its name is also that of its key or task, so its effects can be counted."""

    name: str
    seconds: float | None = None
    """None until the call has ended."""
    error: str | None = None
    reply_is_right: bool = True
    effects: tuple[int, ...] = ()
    """How often each of its steps ran: a write, or a task and its successor."""

    @property
    def returned(self) -> bool:
        return self.seconds is not None and self.error is None


@dataclass
class History:
    """What one program saw before, in and after one outage."""

    before: list[Call] = field(default_factory=list)
    within: list[Call] = field(default_factory=list)
    after: list[Call] = field(default_factory=list)
    exits: list[str] = field(default_factory=list)
    """The last output of each of its workers that has exited."""
    heard: list[list[str]] = field(default_factory=list)
    """For each connection of its subscriber, the names of the calls whose messages have arrived."""

    @property
    def calls(self) -> list[Call]:
        return [*self.before, *self.within, *self.after]


class Demands(NamedTuple):
    """The demands that depend on timing. The defaults suit a busy machine."""

    seconds_max: float = math.inf
    may_fail: bool = True
    may_disconnect: bool = True
    """Whether a subscriber may lose its connection."""


def describe(error: BaseException) -> str:
    """Return an error's classes and message, and those of the error that kombu has wrapped in it."""
    classes = [kind.__name__ for kind in type(error).__mro__ if kind.__module__ != "builtins"]
    text = f"{'/'.join(classes) or type(error).__name__}: {error}"
    if classes[:1] == ["OperationalError"] and error.__cause__:
        return f"{text} ({describe(error.__cause__)})"
    return text


def judge(history: History, demands: Demands) -> list[Finding]:
    """Return every promise that a history breaks."""
    missed = _between_connections(history)
    findings = [
        Finding(fault, repr(call))
        for call in history.calls
        for fault in _faults(call)
        if not (fault is Fault.LOST and call.name in missed)
    ]
    findings += _subscriber_findings(history, demands)
    for call in (*history.within, *history.after):
        if call.seconds is not None and call.seconds > demands.seconds_max:
            findings.append(Finding(Fault.LATE, f"{call!r} may take {demands.seconds_max:g} s"))
        if call.error is not None and not demands.may_fail:
            findings.append(Finding(Fault.ERROR, repr(call)))
    if not history.within:
        findings.append(Finding(Fault.STUCK, "no call has met the outage"))
    if not any(call.returned and all(call.effects) for call in history.after):
        findings.append(Finding(Fault.STUCK, f"no call works after the outage: {history.after[-1:]}"))
    return findings + [Finding(Fault.EXIT, output) for output in history.exits]


def _between_connections(history: History) -> set[str]:
    """Return the calls whose messages may have come while a subscriber knew that it had no connection."""
    names = [call.name for call in history.calls]
    missed: set[str] = set()
    for count in range(1, len(history.heard)):
        earlier = [names.index(name) for heard in history.heard[:count] for name in heard]
        later = [names.index(name) for heard in history.heard[count:] for name in heard]
        missed.update(names[max(earlier, default=-1) + 1 : min(later, default=len(names))])
    return missed


def _subscriber_findings(history: History, demands: Demands) -> Iterator[Finding]:
    # A call that has failed may take effect after later ones.
    returned = [call.name for call in history.calls if call.returned]
    places = [returned.index(name) for heard in history.heard for name in heard if name in returned]
    if places != sorted(places):
        yield Finding(Fault.ORDER, repr(history.heard))
    if len(history.heard) > 1 and not demands.may_disconnect:
        yield Finding(Fault.ERROR, f"the subscriber has lost its connection: {history.heard}")


def _faults(call: Call) -> Iterator[Fault]:
    if call.seconds is None:
        yield Fault.STUCK
    if max(call.effects) > 1:
        yield Fault.TWICE
    elif not call.reply_is_right:
        yield Fault.REPLY
    if not all(call.effects) and (call.returned or any(call.effects)):
        yield Fault.LOST
    if any(call.effects) and DEFINITE.search(UNCERTAIN.split(call.error or "")[0]):
        yield Fault.DENIED
