"""The commands that may block, and the administrative ones, which `protocol.operations` tells apart."""

from __future__ import annotations

from functools import partial
from math import inf

from balsadb.client.core.waiting import NULLS
from balsadb.client.failover.outages import OVERDUE_SECONDS
from balsadb.client.failover.pipeline import Pipeline
from balsadb.client.failover.put_back import POPS, put_back
from balsadb.client.failover.replies import (
    Pending,
    has_failed,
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

    def run(self, name: bytes, argv: list[bytes]) -> None:
        """Run a command that may block, or an administrative one."""
        try:
            operation = operations.execute(*argv)
        except UsageError:
            self._pipeline.run(argv, ASK)  # the node says which limit it exceeds
            return
        command = operation.command
        wait = operation.wait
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
        elif wait is not None and self._remote is not None and name in POPS and self._waits_end_at == -inf:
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

    def _popped(self, argv: list[bytes], pin: Pin, pending: Pending) -> list[bytes]:
        call = pending.call
        is_late = self._wanted_until is not None and self._sender.now > self._wanted_until
        self._wanted_until = None
        if not is_late or call.error is not None:
            return self._unblocked(pending)
        self._pipeline.end()
        if call.reply not in NULLS:
            command = unchecked(Kind.ONCE, put_back(argv, call.reply))
            command.pin = pin
            pin.is_fixed = True  # a restored cluster may have the elements already
            push = self._sender.insist(command, PATIENCE_SECONDS)
            self._pipeline.run_alone(push, partial(self._pushed_back, call.reply), pending.shows)
        return []

    def _pushed_back(self, popped: bytes, pending: Pending) -> list[bytes]:
        """Pass on the elements that could not be put back, since the client may only have half-closed."""
        return pending.reply(popped) if isinstance(pending.call.error, (CommandError, NotApplied)) else []

    def _unblocked(self, pending: Pending) -> list[bytes]:
        if self._remote is not None and pending.call.error is None and pending.call.kind is Kind.ONCE:
            self._remote.signs.note_pop(pending.call, pending.call.reply not in NULLS)
        if self._waits_end_at == inf and pending.call.error is None and pending.call.reply in NULLS:
            self._pipeline.end()  # the client must not take this for its timeout
            return []
        if self._remote is not None and has_failed(pending.call) and pending.call.kind is not Kind.WRAPPED:
            self._remote.expect_resend(self._sender.now)
            self._pipeline.end()  # workers reconnect when the connection closes, and exit at an error reply
            return []
        return pending.reply()
