"""One client's blocking commands. An element that was popped and can't be handed over is put back."""

from __future__ import annotations

from functools import partial
from math import inf
from typing import Final

from balsadb.client.core.spread.whole import limit_sending
from balsadb.client.core.waiting import NULLS
from balsadb.client.failover.pipeline import Pipeline
from balsadb.client.failover.replies import Pending, has_failed, may_have_written
from balsadb.client.failover.routes import name_of
from balsadb.client.protocol.encoding import Command, Kind, unchecked
from balsadb.client.protocol.history import Pin
from balsadb.errors import CommandError, NotApplied
from balsadb.proxy.clients import Clients
from balsadb.proxy.policy import ClientPolicy
from balsadb.proxy.put_back import POPS, next_attempt, put_back
from balsadb.proxy.states import Event
from balsadb.proxy.stopping import NOT_RUN
from balsadb.proxy.upstreams import LONG_SESSION_SECONDS

OVERDUE_SECONDS: Final = 20.0
"""A blocking command ends this long after its own timeout. kombu leaves soon, and mishandles a reply then."""


class Waits:
    """Runs blocking commands, and ends their waits when the client leaves or the proxy stops."""

    def __init__(self, clients: Clients, pipeline: Pipeline, policy: ClientPolicy) -> None:
        self.is_putting_back = False
        self._clients = clients
        self._pipeline = pipeline
        self._policy = policy
        self._is_ended = False
        """True once no command may block."""
        self._wanted_until: float | None = None
        """Set during a pop. What it takes after this time is put back."""

    def run(self, argv: list[bytes], command: Command, shows: bool) -> None:
        """Start a command that may block."""
        policy = self._policy
        if not policy.state.gets_pops and command.kind is not Kind.WRAPPED:
            self._pipeline.end()
            return
        then = partial(self._unblocked, policy.has_written)
        overdue_at = policy.now + command.seconds + OVERDUE_SECONDS
        is_pop = name_of(argv[0]) in POPS
        if is_pop:
            pin = Pin(is_fixed=False)
            command.pin = pin
            then = partial(self._popped, argv, pin, policy.has_written)
            self._wanted_until = overdue_at
        call = policy.submit(command)
        limit_sending(call, min(call.send_by, overdue_at))
        if is_pop and call.wait is not None:
            call.wait.overtime = LONG_SESSION_SECONDS
        self._pipeline.run_alone(call, then, shows)
        if self._is_ended:
            self.end()

    def end(self) -> None:
        """Let no command block from now on."""
        self._is_ended = True
        policy = self._policy
        alone = self._pipeline.replies.alone
        if alone is None:
            return
        # A client that has left may be gone, so a late pop would lose its element.
        deadline = policy.now + policy.core.options.answer_timeout if policy.state.has_left else inf
        if self._wanted_until is not None:
            self._wanted_until = min(self._wanted_until, deadline)
            if alone.call.first_sent and policy.state.has_left:  # a node must tell what it has taken
                alone.call.deadline = max(alone.call.deadline, policy.now + LONG_SESSION_SECONDS)
                deadline = inf
        policy.core.end_wait(alone.call, deadline)

    def has_timed_out(self) -> bool:
        """Tell whether a pop has failed for its client, and goes on only so that it can be undone."""
        alone = self._pipeline.replies.alone
        return alone is not None and alone.call.wait is not None and alone.call.wait.has_timed_out

    def open_pop(self) -> Pending | None:
        """Return the pop in flight that may have taken elements, or the write that puts them back."""
        alone = self._pipeline.replies.alone
        if alone is None or self.is_putting_back:
            return alone
        return alone if self._wanted_until is not None and may_have_written(alone.call) else None

    def report_loss(self, reason: str) -> None:
        """Report that a pop's elements may neither have reached the client nor have been put back."""
        self._clients.warn("pop-lost", self._pipeline.state.database, reason)

    def _unblocked(self, is_behind_write: bool, pending: Pending) -> list[bytes]:
        call = pending.call
        is_stopping = self._is_ended and not self._policy.state.has_left
        is_empty = call.error is None and call.reply in NULLS
        if is_stopping and is_behind_write and (is_empty or has_failed(call)):
            self._policy.on(Event.REFUSE)  # a library would send all of a cut pipeline again
            return pending.reply(NOT_RUN if is_empty else b"")
        # A stop is not the command's timeout. And consumers reconnect after a close, but exit at an error.
        if (is_stopping and is_empty) or (has_failed(call) and call.kind is not Kind.WRAPPED):
            self._pipeline.end()
            return []
        return pending.reply()

    def _popped(self, argv: list[bytes], pin: Pin, is_behind_write: bool, pending: Pending) -> list[bytes]:
        call = pending.call
        is_late = self._wanted_until is not None and self._policy.now > self._wanted_until
        self._wanted_until = None
        if has_failed(call) and may_have_written(call):
            self.report_loss(str(call.error))
        if call.error is not None or call.reply in NULLS or (self._policy.state.gets_pops and not is_late):
            return self._unblocked(is_behind_write, pending)
        self._pipeline.end()
        pin.is_fixed = True  # a restored cluster may have the elements already
        self._put_back([put_back(argv, call.reply)], pin, pending)
        return []

    def _put_back(self, attempts: list[list[bytes]], pin: Pin, pop: Pending) -> None:
        policy = self._policy
        command = unchecked(Kind.ONCE, attempts[-1])
        command.pin = pin
        self.is_putting_back = True
        policy.lengthen_sessions()
        push = policy.core.submit(command, policy.now + LONG_SESSION_SECONDS, policy.owner, True, False)
        self._pipeline.run_alone(push, partial(self._pushed_back, attempts, pin, pop), pop.shows)

    def _pushed_back(self, attempts: list[list[bytes]], pin: Pin, pop: Pending, push: Pending) -> list[bytes]:
        """Pass on the elements that could not be put back, since the client may only have half-closed."""
        call = push.call
        self.is_putting_back = False
        if call.error is None:
            return []
        if not has_failed(call) and (words := next_attempt(attempts, call.refusal)):
            self._put_back([*attempts, words], pin, pop)
            return []
        self.report_loss(str(call.error))
        return pop.reply() if isinstance(call.error, (CommandError, NotApplied)) else []
