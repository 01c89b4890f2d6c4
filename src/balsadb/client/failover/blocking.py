"""The commands that may block, and the administrative ones, which `protocol.operations` tells apart."""

from __future__ import annotations

from functools import partial
from math import inf

from balsadb.client.core.call import Call
from balsadb.client.core.waiting import NULLS
from balsadb.client.failover.outages import OVERDUE_SECONDS
from balsadb.client.failover.pipeline import NOT_RUN, Pipeline
from balsadb.client.failover.put_back import POPS, next_attempt, put_back
from balsadb.client.failover.replies import (
    Pending,
    has_failed,
    may_have_written,
)
from balsadb.client.failover.routes import (
    ASK,
    READ,
    WRITE,
)
from balsadb.client.failover.workers import PATIENCE_SECONDS
from balsadb.client.protocol import operations
from balsadb.client.protocol.encoding import Command, Kind, unchecked
from balsadb.client.protocol.history import Pin
from balsadb.client.protocol.stream_ends import ask_for_ends, from_ends
from balsadb.errors import CommandError, NotApplied, UsageError
from balsadb.resp.frames import decode_frame


class BlockingCommands:
    """Runs such commands, and ends their waits when the client leaves or the proxy stops."""

    def __init__(self, pipeline: Pipeline) -> None:
        self._pipeline = pipeline
        self._sender = pipeline.sender
        self._replies = pipeline.replies
        self._remote = pipeline.sender.remote
        self._waits_end_at = -inf
        """After `end_waits`, until when a blocking command may still be sent."""
        self._wanted_until: float | None = None
        """Set during a pop of a proxy's client. What it takes after this time is put back."""
        self._is_putting_back = False
        self._is_behind_write = False
        """True if a resend of the current command's pipeline would repeat a write."""

    def end_waits(self, deadline: float) -> None:
        """Let no command block from now on. Without a finite `deadline`, one that would ends the client."""
        self._waits_end_at = deadline
        if self._replies.alone is None:
            return
        call = self._replies.alone.call
        if self._wanted_until is not None and self._remote is not None:
            self._wanted_until = -inf if self._remote.is_gone else min(self._wanted_until, deadline)
            if call.first_sent and deadline < inf:
                self._remote.await_outcome(call, self._sender.now)
                deadline = inf
        self._sender.end_wait(call, deadline)

    def has_timed_out(self) -> bool:
        """Tell whether a pop has failed for its client, and goes on only so that it can be undone."""
        alone = self._replies.alone
        return alone is not None and alone.call.wait is not None and alone.call.wait.has_timed_out

    def open_pop(self) -> Pending | None:
        """Return the pop in flight that may have taken elements, or the write that puts them back."""
        alone = self._replies.alone
        if alone is None or self._is_putting_back:
            return alone
        return alone if self._wanted_until is not None and may_have_written(alone.call) else None

    def run(self, name: bytes, argv: list[bytes]) -> None:
        """Run a command that may block, or an administrative one."""
        try:
            operation = operations.execute(*argv)
        except UsageError:
            self._pipeline.run(argv, ASK)  # the node says which limit it exceeds
            return
        command = operation.command
        wait = operation.wait
        self._is_behind_write = self._remote is not None and self._remote.is_behind_write
        if name == b"CHANGES":
            operation.pinned(Pin())
        if self._remote is not None and wait is not None:
            self._remote.note_blocking()
        if name == b"ONCE":  # the client's own, which may block
            command.kind = Kind.WRAPPED
            command.seconds = inf
        if wait is not None and (asking := ask_for_ends(wait)) is not None:
            # A shared connection is open already, so no later write of another client overtakes this read.
            shared = self._sender.share(asking)
            call = shared or self._sender.submit(asking)
            self._pipeline.run_alone(call, partial(self._found_ends, wait), is_shared=shared is not None)
        elif wait is not None and self._remote is not None and self._remote.is_gone:
            self._pipeline.end()
        elif wait is not None and self._remote is not None and name in POPS and not self._remote.has_left:
            self._pop(argv, self._pipeline.cached(wait.command()), self._remote.is_worker())
        elif wait is not None or command.seconds:
            self._block(command if wait is None else wait.command(), self._replies.next_shows())
        elif command.kind is Kind.PLAIN or name == b"FUNCTION":  # an FCALL may go to another shard
            self._pipeline.run_alone(self._sender.submit(command), Pending.reply)
        elif command.led:
            self._replies.expect(self._sender.submit(command))
        else:
            self._pipeline.run(argv, WRITE if command.kind is Kind.ONCE else READ)

    def _found_ends(self, wait: operations.Wait, pending: Pending) -> list[bytes]:
        call = pending.call
        if has_failed(call) or self._pipeline.has_ended:
            return pending.reply() if has_failed(call) else []
        self._block(
            wait.command() if call.error else from_ends(wait, decode_frame(call.reply)), pending.shows
        )
        return []

    def _block(self, command: Command, shows: bool) -> None:
        call = self._sender.submit(self._pipeline.cached(command))
        self._pipeline.run_alone(call, self._unblocked, shows)
        if self._waits_end_at > -inf:
            self._sender.end_wait(call, self._waits_end_at)

    def _pop(self, argv: list[bytes], command: Command, is_worker: bool) -> None:
        self._wanted_until = self._sender.now + command.seconds + OVERDUE_SECONDS if is_worker else inf
        pin = Pin(is_fixed=False)
        command.pin = pin
        call = self._sender.insist(command) if is_worker else self._sender.submit(command)
        if call.wait is not None:
            call.wait.overtime = PATIENCE_SECONDS
        self._pipeline.run_alone(call, partial(self._popped, argv, pin))
        if self._waits_end_at > -inf:
            self._sender.end_wait(call, self._waits_end_at)

    def _popped(self, argv: list[bytes], pin: Pin, pending: Pending) -> list[bytes]:
        call = pending.call
        is_late = self._wanted_until is not None and self._sender.now > self._wanted_until
        self._wanted_until = None
        if call.error is not None:
            if has_failed(call) and may_have_written(call):
                self._report_loss(call)
            return self._unblocked(pending)
        has_elements = call.reply not in NULLS
        # A client that half-closes does so at once. One that has waited first will not read the reply.
        has_given_up = self._remote is not None and self._remote.departure is not None
        if not (is_late or (has_elements and has_given_up)):
            return self._unblocked(pending)
        self._pipeline.end()
        if has_elements:
            pin.is_fixed = True  # a restored cluster may have the elements already
            self._put_back([put_back(argv, call.reply)], pin, pending)
        return []

    def _put_back(self, attempts: list[list[bytes]], pin: Pin, pop: Pending) -> None:
        command = unchecked(Kind.ONCE, attempts[-1])
        command.pin = pin
        self._is_putting_back = True
        push = self._sender.insist(command, PATIENCE_SECONDS)
        self._pipeline.run_alone(push, partial(self._pushed_back, attempts, pin, pop), pop.shows)

    def _pushed_back(self, attempts: list[list[bytes]], pin: Pin, pop: Pending, push: Pending) -> list[bytes]:
        """Pass on the elements that could not be put back, since the client may only have half-closed."""
        call = push.call
        self._is_putting_back = False
        if call.error is None:
            return []
        if not has_failed(call) and (words := next_attempt(attempts, call.refusal)):
            self._put_back([*attempts, words], pin, pop)
            return []
        self._report_loss(call)
        return pop.reply() if isinstance(call.error, (CommandError, NotApplied)) else []

    def _report_loss(self, call: Call) -> None:
        if self._remote is not None:
            self._remote.report_lost_pop(str(call.error))

    def _unblocked(self, pending: Pending) -> list[bytes]:
        if self._remote is not None and pending.call.error is None and pending.call.kind is Kind.ONCE:
            self._remote.signs.note_pop(pending.call, pending.call.reply not in NULLS)
        is_stopping = self._waits_end_at == inf
        is_empty = pending.call.error is None and pending.call.reply in NULLS
        if is_stopping and self._is_behind_write and (is_empty or has_failed(pending.call)):
            self._pipeline.refuse_queued()  # a library would send all of a cut pipeline to the next proxy
            return pending.reply(NOT_RUN if is_empty else b"")
        if is_stopping and is_empty:
            self._pipeline.end()  # the client must not take this for its timeout
            return []
        if self._remote is not None and has_failed(pending.call) and pending.call.kind is not Kind.WRAPPED:
            self._remote.expect_resend(self._sender.now)
            self._pipeline.end()  # workers reconnect when the connection closes, and exit at an error reply
            return []
        return pending.reply()
