"""What an application does through the proxy. A task yields pipelines, and is sent their replies."""

from __future__ import annotations

import random
from collections.abc import Callable, Generator
from typing import Any

from balsadb.protocol import errors
from balsadb.protocol.reply import OK, QUEUED, ErrorReply, NullArray, Reply
from balsadb.replica.requests import refusals
from balsadb.sim.checkers.order import OrderChecker
from balsadb.sim.checkers.witness import Effect
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.faults import FaultPlan
from balsadb.sim.history import Action, Operation
from balsadb.sim.workloads.proxy.book import (
    COPY,
    COUNTER,
    JOURNAL,
    QUEUE,
    STREAM,
    Book,
    EntryId,
    StreamRead,
    Told,
)
from balsadb.sim.workloads.proxy.contract import FAILURES, REFUSED

type Pipeline = list[list[bytes]]
type Task = Generator[Pipeline, list[Reply], str]
"""Its result is a word for `Book.results`."""

FAILED = "failed"
"""The result of a task that got -CLUSTERDOWN, -LOADING, -UNKNOWN or no reply."""
WAIT_SECONDS = (0.05, 0.05, 0.3, 0.3, 2.0, 0.0)
"""Timeouts of blocking commands. The last two outlast a session that is not renewed."""
EARLY_SECONDS = 0.01
"""A wait may end this much too early, because a node reads its clock once a turn."""
SCRIPT = b"""redis.call('APPEND', KEYS[1], ARGV[1]) redis.call('APPEND', KEYS[2], ARGV[1])
return redis.error_reply(ARGV[2])"""
IMITATED = (
    errors.SESSION_EXPIRED,
    errors.REPLY_NOT_KEPT,
    errors.SEQUENCE_REUSED,
    refusals.BUSY,
    refusals.CUT_OFF,
    refusals.LOADING,
    refusals.UNKNOWN,
    ErrorReply(b"NOAUTH Authentication required."),
    ErrorReply(b"BYE killed"),
)
"""The errors of a node that `SCRIPT` returns after it has written."""

_EQUAL = *[[b"INCR", COUNTER]] * 3, [b"SET", b"{p}:flag", b"1"], [b"GET", b"{p}:flag"]
_NULLS = None, NullArray()
_NAMES = {Action.GET: b"GET", Action.PUT: b"SET", Action.APPEND: b"APPEND"}


class Tasks:
    """The tasks of one application, and the history of its operations on the run's keys."""

    def __init__(
        self,
        number: int,
        rng: random.Random,
        plan: FaultPlan,
        book: Book,
        clock: Callable[[], float],
        keys: tuple[bytes, ...],
        rewrites: bool,
    ) -> None:
        self.history: list[Operation] = []
        self.written: list[Effect] = []
        """The acknowledged writes of `history`, in the order sent."""
        self.is_cut_short = False
        """True if the connection is being ended, which ends a wait early."""
        self.later: list[bytes] | None = None
        """During an XREAD, the values that others have added while it was blocked."""
        self._number = number
        self._rng = rng
        self._plan = plan
        self._book = book
        self._clock = clock
        self._keys = keys
        self._rewrites = rewrites
        self._order = OrderChecker(only_appends=not rewrites)
        self._serial = 0

    def value(self) -> bytes:
        """Return a new unique value."""
        self._serial += 1
        return b"%d:%d," % (self._number, self._serial)

    def strings(self) -> Task:
        """Send one command, or a pipeline of reads and writes."""
        operations = [self._draw() for _ in range(self._rng.choice((1, 1, 2, 3, 6, 6)))]
        if (
            self._rng.random() < 0.1
        ):  # so many reads that the first is too far from a write to join its session
            operations[:0] = [(Action.GET, operations[0][1], b"")] * 18
        for operation in operations:
            self._order.sent(*operation)
        called = self._clock()
        replies = yield [[_NAMES[action], key, *filter(None, [value])] for action, key, value in operations]
        for operation, reply in zip(operations, replies, strict=True):
            self._note(*operation, reply, called)
        return FAILED if any(isinstance(reply, ErrorReply) for reply in replies) else "done"

    def _draw(self) -> tuple[Action, bytes, bytes]:
        dice, key = self._rng.random(), self._rng.choice(self._keys)
        if dice < 0.45:
            return Action.GET, key, b""
        return Action.PUT if self._rewrites and dice < 0.55 else Action.APPEND, key, self.value()

    def _note(self, action: Action, key: bytes, value: bytes, reply: Reply, called: float) -> None:
        fits = {Action.GET: isinstance(reply, bytes | None), Action.APPEND: isinstance(reply, int)}
        told = _judge(reply, fits.get(action, reply == OK))
        if told is Told.DONE:
            result = reply if isinstance(reply, bytes | int) else None
            self.history.append(Operation(self._number, action, key, value, result, called, self._clock()))
            self.written += [(key, value)] if value else []
        elif told is Told.OPEN and value:
            self.history.append(Operation(self._number, action, key, value, None, called, None))
        self._order.answered(action, key, value, reply)

    def transaction(self) -> Task:
        """Append to two keys at once. Some transactions are discarded, or have an unknown command."""
        value, dice = self.value(), self._rng.random()
        commands = [[b"APPEND", COPY, value], [b"APPEND", JOURNAL, value]]
        if dice < 0.8:
            return (yield from self._execute(value, commands, False))
        self._book.journaled[value] = Told.NOT_DONE
        ending = [[b"DISCARD"]] if dice < 0.9 else [[b"NO-SUCH-COMMAND"], [b"EXEC"]]
        last = (yield from self._send([[b"MULTI"], *commands, *ending]))[-1]
        is_aborted = isinstance(last, ErrorReply) and last.text.startswith((b"EXECABORT", b"ERR unknown com"))
        return "discarded" if _judge(last, last == OK if dice < 0.9 else is_aborted) is Told.DONE else FAILED

    def update(self) -> Task:
        """Append to a key by WATCH, GET and SET."""
        watched, old = yield from self._send([[b"WATCH", COPY], [b"GET", COPY]])
        if {_judge(watched, watched == OK), _judge(old, isinstance(old, bytes | None))} != {Told.DONE}:
            yield [[b"UNWATCH"]]
            return FAILED
        assert isinstance(old, bytes | None)
        value = self.value()
        commands = [[b"SET", COPY, (old or b"") + value], [b"APPEND", JOURNAL, value]]
        return (yield from self._execute(value, commands, True))

    def _execute(self, value: bytes, commands: Pipeline, is_watching: bool) -> Task:
        *before, last = yield from self._send([[b"MULTI"], *commands, [b"EXEC"]])
        for reply, expected in zip(before, [OK, *[QUEUED] * len(commands)], strict=True):
            _judge(reply, reply == expected)
        if is_watching and last in _NULLS:
            self._book.journaled[value] = Told.NOT_DONE
            return "conflict"
        told = self._book.journaled[value] = _judge(last, isinstance(last, list) and len(last) == 2)
        return _result(told)

    def _send(self, commands: Pipeline) -> Generator[Pipeline, list[Reply], list[Reply]]:
        """Send commands all at once, or each after the reply to the one before."""
        if self._rng.random() < 0.5:
            return (yield commands)
        replies: list[Reply] = []
        for command in commands:
            replies += yield [command]
        return replies

    def script(self) -> Task:
        """Run a script that writes, and then returns one of a node's errors (rule S11)."""
        value, text = self.value(), self._rng.choice(IMITATED).text
        (reply,) = yield [[b"EVAL", SCRIPT, b"2", COPY, JOURNAL, value, text]]
        told = _judge(reply, isinstance(reply, ErrorReply) and reply.text == text)
        self._book.journaled[value] = told
        return _result(told)

    def count(self) -> Task:
        """Send commands that equal those of the other applications, and may be the resend of any."""
        commands = self._rng.choices(_EQUAL, k=self._rng.choice((1, 1, 1, 3)))
        replies = yield commands
        for command, reply in zip(commands, replies, strict=True):
            is_increment = command[0] == b"INCR"
            told = _judge(reply, isinstance(reply, int) if is_increment else reply in (OK, b"1", None))
            self._book.counts += [reply] if isinstance(reply, int) else []
            self._book.open_counts += is_increment and told is Told.OPEN and reply != REFUSED
        return FAILED if any(isinstance(reply, ErrorReply) for reply in replies) else "done"

    def push(self) -> Task:
        """Add an element to the queue."""
        value = self.value()
        (reply,) = yield [[b"RPUSH", QUEUE, value]]
        told = self._book.pushed[value] = _judge(reply, isinstance(reply, int))
        return _result(told)

    def pop(self) -> Task:
        """Wait for an element of the queue."""
        seconds, called = self._rng.choice(WAIT_SECONDS), self._clock()
        (reply,) = yield [[b"BLPOP", QUEUE, b"%g" % seconds]]
        match reply:
            case [_, bytes(element)]:
                self._book.popped.append(element)
                return "done"
        told = _judge(reply, reply in _NULLS)
        return self._timed_out(called, seconds) if told is Told.DONE else FAILED

    def add(self, value: bytes) -> Task:
        """Add an entry to the stream."""
        (reply,) = yield [[b"XADD", STREAM, b"*", b"value", value]]
        told = _judge(reply, isinstance(reply, bytes))
        if isinstance(reply, bytes):
            self._book.added[value] = _entry_id(reply)
        return _result(told)

    def read(self) -> Task:
        """Wait for the next entry of the stream."""
        seconds, called = self._rng.choice(WAIT_SECONDS), self._clock()
        known, self.later = max(self._book.added.values(), default=(0, 0)), []
        reply: Any = (yield [[b"XREAD", b"BLOCK", b"%d" % (seconds * 1000), b"STREAMS", STREAM, b"$"]])[0]
        later, self.later = self.later, None
        if isinstance(reply, list):
            ((_, entries),) = reply
            self._book.stream_reads.append(StreamRead(_entry_id(entries[0][0]), known, later))
            return "done"
        return self._timed_out(called, seconds) if _judge(reply, reply in _NULLS) is Told.DONE else FAILED

    def _timed_out(self, called: float, seconds: float) -> str:
        waited = self._clock() - called
        shortest = seconds / (1 + self._plan.clock_drift) - EARLY_SECONDS
        if not (self.is_cut_short or (seconds and waited >= shortest)):
            raise SafetyViolation(
                "proxy", f"a wait with the timeout {seconds:g} has ended after {waited:g} s"
            )
        return "timed out"


def _judge(reply: Reply, is_expected: bool) -> Told:
    """Return what a reply says. Besides its command's own reply, a client may get only three errors."""
    if is_expected:
        return Told.DONE
    if isinstance(reply, ErrorReply) and reply.text.startswith(FAILURES):
        return Told.OPEN if reply.text.startswith(b"UNKNOWN ") else Told.NOT_DONE
    raise SafetyViolation("answers", f"a client of the proxy was answered {reply!r}")


def _result(told: Told) -> str:
    return "done" if told is Told.DONE else FAILED


def _entry_id(text: bytes) -> EntryId:
    return tuple(map(int, text.split(b"-")))
