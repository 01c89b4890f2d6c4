"""The commands that may block, and the administrative ones, which `protocol.operations` tells apart."""

from __future__ import annotations

from functools import partial
from math import inf

from balsadb.client.failover.pipeline import Pipeline
from balsadb.client.failover.replies import Pending, has_failed
from balsadb.client.failover.routes import ASK, READ, WRITE
from balsadb.client.protocol import operations
from balsadb.client.protocol.encoding import Command, Kind
from balsadb.client.protocol.history import Pin
from balsadb.client.protocol.stream_ends import ask_for_ends, from_ends
from balsadb.errors import UsageError
from balsadb.resp.frames import decode_frame


class BlockingCommands:
    """Runs such commands."""

    def __init__(self, pipeline: Pipeline) -> None:
        self._pipeline = pipeline
        self._policy = pipeline.policy
        self._replies = pipeline.replies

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
        if name == b"ONCE":  # the client's own, which may block
            command.kind = Kind.WRAPPED
            command.seconds = inf
        if wait is not None and (asking := ask_for_ends(wait)) is not None:
            # A shared connection is open already, so no later write of another client overtakes this read.
            shared = self._policy.share(asking) if self._policy.shares else None
            call = shared or self._policy.submit(asking)
            self._pipeline.run_alone(
                call, partial(self._found_ends, argv, wait), is_shared=shared is not None
            )
        elif wait is not None or command.seconds:
            self._block(argv, command if wait is None else wait.command(), self._replies.next_shows())
        elif command.kind is Kind.PLAIN or name == b"FUNCTION":  # an FCALL may go to another shard
            self._pipeline.run_alone(self._policy.submit(command), Pending.reply)
        elif command.led:
            self._replies.expect(self._policy.submit(command))
        else:
            self._pipeline.run(argv, WRITE if command.kind is Kind.ONCE else READ)

    def _found_ends(self, argv: list[bytes], wait: operations.Wait, pending: Pending) -> list[bytes]:
        call = pending.call
        if has_failed(call) or self._pipeline.has_ended:
            self._pipeline.end()
            return []
        command = wait.command() if call.error else from_ends(wait, decode_frame(call.reply))
        self._block(argv, command, pending.shows)
        return []

    def _block(self, argv: list[bytes], command: Command, shows: bool) -> None:
        command = self._pipeline.cached(command)
        if not self._policy.block(argv, command, shows):
            self._pipeline.run_alone(self._policy.submit(command), Pending.reply, shows)
