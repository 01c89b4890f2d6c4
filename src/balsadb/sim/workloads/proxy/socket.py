"""One connection of an application to the proxy, in place of `proxy.server.ClientSocket`."""

from __future__ import annotations

import random
from collections.abc import Callable

from balsadb.kv.protocol.reply import ErrorReply, Reply
from balsadb.proxy.client import ProxyClient
from balsadb.proxy.clients import Clients
from balsadb.resp.decode import ReplyParser, encode_command
from balsadb.sim.env.loop import ProcessLoop
from balsadb.sim.failures import SafetyViolation

NOT_RUN = ErrorReply(b"CLUSTERDOWN the proxy has closed the connection")
"""Stands for a missing reply. A proxy that closes a connection has answered every command that it has run."""
ABORTED = ErrorReply(b"UNKNOWN the connection was aborted")
POP_FAILED = ErrorReply(b"UNKNOWN the proxy has closed the connection of a blocked command that failed")


class Socket:
    """Sends commands to a `ProxyClient`, one pipeline at a time, and is its `Output`."""

    def __init__(self, clients: Clients, loop: ProcessLoop, rng: random.Random, database: int = 0) -> None:
        self._database = database
        """The database that is still to be selected; 0 for none."""
        self.client = ProxyClient(clients, self)
        self.is_ending = False
        """True once the connection is being ended on purpose, so that commands may fail."""
        self._clients = clients
        self._failures_before_pop: int | None = None
        """The proxy's count of failed commands when the current BLPOP was sent."""
        self._loop = loop
        self._rng = rng
        self._parser = ReplyParser()
        self._missing = NOT_RUN
        self._expected = 0
        self._replies: list[Reply] = []
        self._done: Callable[[list[Reply]], None] | None = None

    def send(self, commands: list[list[bytes]], done: Callable[[list[Reply]], None]) -> None:
        """Send a pipeline, sometimes in two pieces. `done` gets a reply for each command."""
        if self._database:
            select, self._database = [b"SELECT", b"%d" % self._database], 0
            self.send([select, *commands], lambda replies: done(replies[1:]))
            return
        self._expected, self._replies, self._done = len(commands), [], done
        self._failures_before_pop = self._clients.failures if commands[-1][0] == b"BLPOP" else None
        if self.client.is_disconnected:
            self.close()
            return
        data = b"".join(map(encode_command, commands))
        split = self._rng.randrange(len(data)) if self._rng.random() < 0.2 else 0
        for piece in filter(None, (data[:split], data[split:])):
            self._loop.call_soon(self.client.feed, piece)

    @property
    def is_answered(self) -> bool:
        """Whether the last pipeline has all its replies."""
        return self._done is None

    def half_close(self) -> None:
        """Send nothing more, but read the remaining replies."""
        self.is_ending = True
        self.client.end()

    def stop(self) -> None:
        """End the connection as a proxy does that is stopped."""
        self.is_ending = True
        self.client.stop()

    def abort(self) -> None:
        """End the connection as a proxy does whose limits the client has exceeded."""
        if not self.client.is_closed:
            self.is_ending, self._missing = True, ABORTED
            self.client.close()

    def congest(self, is_congested: bool) -> None:
        """Act as the proxy does when the client stops reading, or goes on."""
        self.client.hold(is_congested)
        self.client.pause(is_congested)
        self.client.advance()

    # ------------------------------------------------------------------ `proxy.client.Output`

    def write(self, data: bytes) -> None:
        """Take replies."""
        self._replies += self._parser.feed(data)
        if self._done is None or len(self._replies) > self._expected:
            raise SafetyViolation("proxy", f"{data!r} has more replies than there were commands")
        if len(self._replies) == self._expected:
            self._finish()

    def close(self) -> None:
        """Note that the proxy has closed the connection."""
        may_have_popped = self._failures_before_pop not in (None, self._clients.failures)
        missing = POP_FAILED if may_have_popped else self._missing
        self._replies += [missing] * (self._expected - len(self._replies))
        self._finish()

    def has_unread_end(self) -> bool:
        """Return False: the proxy learns of an end at once."""
        return False

    def progressed(self) -> None:
        """Do nothing: the input is never large."""

    def _finish(self) -> None:
        done, self._done = self._done, None
        if done is not None:
            self._loop.call_soon(done, self._replies)
