"""How a connection ends: its client leaves, its pop times out, or the proxy stops."""

from __future__ import annotations

from math import inf

from balsadb.client.failover.blocking import BlockingCommands
from balsadb.client.failover.held_call import HeldCall
from balsadb.client.failover.outages import RemoteClient
from balsadb.client.failover.pipeline import MAY_HAVE_RUN, NOT_RUN, STOPPED, Pipeline
from balsadb.client.failover.transaction_commands import TransactionCommands


class Ending:
    """Ends one client's commands so that no element is lost, and no write is sent again."""

    def __init__(
        self,
        pipeline: Pipeline,
        blocking: BlockingCommands,
        transactions: TransactionCommands,
        held_call: HeldCall,
    ) -> None:
        self._pipeline = pipeline
        self._sender = pipeline.sender
        self._replies = pipeline.replies
        self._remote = pipeline.sender.remote
        self._blocking = blocking
        self._transactions = transactions
        self._held_call = held_call

    @property
    def has_open_pop(self) -> bool:
        """Tell whether closing the connection could lose a popped element."""
        return self._blocking.open_pop() is not None

    def end(self, now: float) -> None:
        """Note the end of the client's input. As at a node, its commands still run, but none blocks."""
        self._sender.set_time(now)
        self._held_call.give_up()
        if self._remote is not None and self._remote.leave(now):
            self._pipeline.end()
        # The client may be gone, so a late pop would lose its element. A node tries for about as long.
        self._blocking.end_waits(now + self._sender.core.options.answer_timeout)

    def stop(self) -> None:
        """Like `end`, for a client that still reads. A command that would block ends it without a reply."""
        self._held_call.give_up()
        self._blocking.end_waits(inf)

    def refuse_queued(self) -> None:
        """Start no more commands, but answer those behind a write. A library would resend a cut pipeline."""
        self._pipeline.refuse_queued()

    def fail_writes(self, now: float) -> None:
        """Fail the commands in flight, if a write of their pipeline may have run. A pop is undone instead."""
        remote = self._remote
        if remote is None:
            return
        pop = self._blocking.open_pop()
        if pop is None and remote.has_written():
            self._pipeline.fail_calls(STOPPED)
        elif pop is not None and not (remote.is_gone or self._pipeline.has_ended):
            if remote.is_behind_write:
                self._replies.ready += pop.reply(MAY_HAVE_RUN)
                self._answer_as_not_run()
            self._dismiss(remote, now)

    def dismiss_if_timed_out(self, now: float) -> bool:
        """Tell whether the client is to be disconnected, although the outcome of its pop is still awaited."""
        if self._remote is None:
            return False
        if not self._remote.has_left and self._blocking.has_timed_out():
            self._dismiss(self._remote, now)
        return self._remote.is_dismissed

    def _dismiss(self, remote: RemoteClient, now: float) -> None:
        remote.dismiss(now)
        self._pipeline.end()
        self.end(now)

    def answer_queued(self) -> None:
        """Answer or drop the commands that no longer run, once none is in flight."""
        if self._replies.due:
            return
        if self._remote is None or not self._remote.has_written():
            self._pipeline.end()
        else:
            self._answer_as_not_run()

    def _answer_as_not_run(self) -> None:
        self._transactions.refuse(NOT_RUN)
        while self._pipeline.queued:
            self._pipeline.queued.popleft()
            self._replies.say(NOT_RUN)
