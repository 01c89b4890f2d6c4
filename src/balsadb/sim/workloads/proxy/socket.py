"""A client's end of a connection to the proxy."""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable
from math import inf

from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.sim.workloads.proxy.connection import Connection
from balsadb.sim.workloads.proxy.server import SimulatedProxy

NOT_RUN = ErrorReply(b"CLUSTERDOWN the proxy has closed the connection")
"""Stands for a missing reply. A proxy that closes a connection has answered every command that it has run."""
ABANDONED = ErrorReply(b"UNKNOWN the client has given up, or was dropped")
WORKER = [b"HSET", b"rq:worker:1", b"state", b"idle"]
"""Makes a connection a worker's."""


class Socket:
    """Sends one pipeline at a time, and gives up after `timeout` seconds without all its replies."""

    def __init__(
        self, proxy: SimulatedProxy, rng: random.Random, set_up: list[list[bytes]], timeout: float = inf
    ) -> None:
        """The commands of `set_up` precede the first pipeline."""
        self.connection: Connection | None = None
        """The proxy's end, once it has accepted the connection."""
        self.is_ending = False
        """True once the client sends nothing more."""
        self.is_closed = False
        """True once it gets nothing more."""
        self._proxy = proxy
        self._rng = rng
        self._set_up = set_up
        self._timeout = timeout
        self._unread: deque[Callable[[Connection], None]] = deque()
        """What the client has done, and the proxy has not seen yet."""
        self._expected = 0
        self._replies: list[Reply] = []
        self._done: Callable[[list[Reply]], None] | None = None
        self._act(lambda _: None)

    def _act(self, action: Callable[[Connection], None]) -> None:
        self._unread.append(action)
        self._proxy.when_awake(self._read)

    def _read(self) -> None:
        self.connection = self.connection or self._proxy.accept(self)
        self._unread.popleft()(self.connection)

    @property
    def is_usable(self) -> bool:
        """Tell whether another pipeline may be sent."""
        return not (self.is_ending or self.is_closed)

    @property
    def is_blocked(self) -> bool:
        """Tell whether the proxy has sent a blocking command for the client."""
        return self.connection is not None and self.connection.client.connection.is_blocked

    @property
    def send_by(self) -> float:
        """When the proxy must have sent the client's commands, or drop them."""
        return inf if self.connection is None else self.connection.transcript.send_by

    def is_guarded_after(self, former: Socket) -> bool:
        """Tell whether rule 5 covers this connection's resend of the only write that another has left."""
        old, new = former.connection, self.connection
        if old is None or new is None or old.clients is not new.clients:
            return False
        return new.transcript.must_guard(old.transcript.departure)

    def send(self, commands: list[list[bytes]], done: Callable[[list[Reply]], None]) -> None:
        """Send a pipeline, sometimes in two pieces. `done` gets a reply for each command."""
        skipped = len(self._set_up)
        commands = self._set_up + commands
        self._set_up = []
        self._expected = len(commands)
        self._replies = []
        self._done = lambda replies: done(replies[skipped:])
        if not self.is_usable:
            self._finish(NOT_RUN)
            return
        split = self._rng.random() if self._rng.random() < 0.2 else 0.0
        self._act(lambda connection: connection.feed(commands, split))
        if self._timeout < inf:
            self._proxy.outside.call_later(self._timeout, self._time_out, self._done)

    def _time_out(self, done: Callable[[list[Reply]], None]) -> None:
        if done is self._done:
            leave = self._rng.choice((self.close, self.close, self.reset))
            self._proxy.note(f"client times out: {leave.__name__}")
            leave()

    def half_close(self) -> None:
        """Send nothing more, but read the remaining replies."""
        if not self.is_ending:
            self.is_ending = True
            self._act(lambda connection: connection.end(False))

    def close(self) -> None:
        """Read nothing more either. To the proxy that looks like a half-close."""
        self.half_close()
        self.closed(True)

    def reset(self) -> None:
        """Close the connection with a reset."""
        self.is_ending = True
        self._act(lambda connection: connection.end(True))
        self.closed(True)

    def abort(self) -> None:
        """Exceed a limit of the proxy."""
        self._act(Connection.abort)

    def congest(self, is_congested: bool) -> None:
        """Stop reading, or go on."""
        self._act(lambda connection: connection.congest(is_congested))

    # ------------------------------------------------------------------ `connection.Peer`

    def received(self, replies: list[Reply]) -> None:
        """Take replies."""
        if not self.is_closed:
            self._replies += replies
            if len(self._replies) == self._expected:
                self._finish(NOT_RUN)

    def closed(self, may_have_run: bool) -> None:
        """Note that no more replies come."""
        self.is_closed = True
        self._finish(ABANDONED if may_have_run else NOT_RUN)

    def _finish(self, missing: ErrorReply) -> None:
        done = self._done
        self._done = None
        if done is not None:
            replies = self._replies + [missing] * (self._expected - len(self._replies))
            self._proxy.outside.call_soon(done, replies)
