"""One client of the proxy, without its socket: bytes in, a `FailoverConnection`, bytes out."""

from __future__ import annotations

from collections import deque
from math import inf
from typing import Final, Protocol

from balsadb.client.failover.connection import FailoverConnection
from balsadb.client.failover.routes import NEAR_COMMANDS
from balsadb.client.failover.state import ConnectionState
from balsadb.client.failover.workers import Process
from balsadb.proxy.upstreams import Upstreams
from balsadb.resp.parser import CommandParser


class Output(Protocol):
    """A client's socket."""

    def write(self, data: bytes) -> None:
        """Send replies."""
        ...

    def close(self) -> None:
        """Close the socket once everything has been sent. This may be called twice."""
        ...

    def has_unread_end(self) -> bool:
        """Tell whether the client has ended its input, although that is not read yet."""
        ...

    def progressed(self) -> None:
        """Note that `ProxyClient.input_bytes` has changed."""
        ...


class Clients:
    """What the clients of one proxy share."""

    def __init__(self, upstreams: Upstreams) -> None:
        self.upstreams = upstreams
        self.commands = 0
        self.by_id: dict[bytes, FailoverConnection] = {}


HALF_CLOSED_SECONDS: Final = 30.0
"""How long a read may go on after a half-close. Its node stops it sooner if it has other long reads."""
DISCONNECT_SECONDS: Final = 5.0
"""How long a busy client may go on sending, if it must reconnect after a restore."""
_PIECE_BYTES: Final = 64 * 1024
"""Input is parsed this much at a time, when it is needed. Parsed commands take many times the memory."""


class ProxyClient:
    """Takes one client's bytes, and writes its replies to `output`."""

    def __init__(self, clients: Clients, output: Output) -> None:
        upstreams = clients.upstreams
        self.is_closed = False
        self.is_disconnected = False
        """True once the output is closed. A pop that has timed out may still have to be undone."""
        self.input_bytes = 0
        """Size of the input that waits to be parsed."""
        self._clients = clients
        self._output = output
        self._parser = CommandParser(discards=True)
        self._input: deque[bytes] = deque()
        self._unfinished_bytes = 0
        self._parsed_bytes = 0
        """Size of the input that the commands in the connection's queue have come from, at most."""
        self._has_ended = False
        """True once no more input is taken."""
        self._is_stopping = False
        self._stop_at = inf
        self._own = upstreams.dedicated(self)
        self.connection = FailoverConnection(
            self._own.core, ConnectionState(), upstreams.timeout, clients.by_id, upstreams, self
        )

    @property
    def memory_bytes(self) -> int:
        """Approximate memory of the client's commands, from the unfinished one to those in flight."""
        waiting = self.input_bytes + (self._parsed_bytes if self.connection.queued else 0)
        return self._parser.memory_bytes + waiting + self.connection.memory_bytes

    def set_process(self, process: Process) -> None:
        """Say how to ask the system about the client."""
        if self.connection.remote is not None:
            self.connection.remote.signs.set_process(process)

    def feed(self, data: bytes) -> None:
        """Take input from the client."""
        if self._has_ended:
            return
        size = len(data)
        if self._input or size > _PIECE_BYTES or len(self.connection.queued) > NEAR_COMMANDS:
            for at in range(0, size, _PIECE_BYTES):
                self._input.append(data[at : at + _PIECE_BYTES])
            self.input_bytes += size
        else:
            self._parse(data)
        now = self._clients.upstreams.clock()
        if self.connection.remote is not None:
            self.connection.remote.note_input(now, size, self._unfinished_bytes > 0 and not self._input)
        self._advance(now)

    def _parse(self, data: bytes) -> None:
        queued = self.connection.queued
        parser = self._parser
        before = self._unfinished_bytes
        commands = parser.feed(data)
        self._unfinished_bytes = parser.memory_bytes
        self._clients.commands += len(commands)
        self._parsed_bytes = (self._parsed_bytes if queued else 0) + (before + len(data) if commands else 0)
        self.connection.enqueue(commands)
        if parser.error is not None or parser.hostile:
            self._drop_input()

    def _drop_input(self) -> None:
        self._has_ended = True
        self.input_bytes = 0
        self._input.clear()

    def end(self, is_gone: bool = False) -> None:
        """Note the end of the input. The commands received still run, but none blocks or reads for long."""
        self._has_ended = True
        self._note_left(self._clients.upstreams.clock(), is_gone)
        self.advance()

    def _note_left(self, now: float, is_gone: bool) -> None:
        self._own.core.leave(now, 0.0 if is_gone else HALF_CLOSED_SECONDS)
        self.connection.ending.end(now)

    def stop_when_idle(self) -> None:
        """Like `stop`, but take the rest of a pipeline. A library would send all of a cut one again."""
        self._is_stopping = True
        self.connection.ending.stop()
        self.advance()

    def stop_unless_sending(self) -> None:
        """Like `stop`, unless the client is in the middle of a large pipeline."""
        remote = self.connection.remote
        is_sending = remote is not None and remote.is_sending_parts(self._clients.upstreams.clock())
        if not (is_sending or self._has_ended):
            self.stop()

    def stop(self) -> None:
        """Take no more input because the proxy stops, and answer the commands received."""
        self._has_ended = True
        self.connection.ending.stop()
        self.advance()

    def refuse_queued(self) -> None:
        """Start no further commands."""
        self._has_ended = True
        self.connection.ending.refuse_queued()
        self.advance()

    def fail_writes(self) -> None:
        """Answer the writes in flight with an error. A library would send them again to the next proxy."""
        self.connection.ending.fail_writes(self._clients.upstreams.clock())
        self.refuse_queued()

    def hold(self, holds: bool) -> None:
        """Run no further commands while the client does not read its replies."""
        self.connection.hold(holds)

    def pause(self, pauses: bool) -> None:
        """Leave further replies with the node, or take them again."""
        if not self.is_closed:
            self._own.pause(pauses)

    def stop_sharing(self) -> None:
        """Send the read in flight on the client's own connection, after a shared one has given it up."""
        self.connection.stop_sharing()
        self.advance()

    def close(self) -> None:
        """Drop the client now."""
        if not self.is_closed:
            self.is_closed = True
            self._drop_input()
            self.connection.close()
            self._own.retire()
            self._disconnect()

    def _disconnect(self) -> None:
        self.is_disconnected = True
        self._output.close()

    def sweep(self, now: float) -> None:
        """Do what no event of the client or its connection prompts. Call this periodically."""
        connection = self.connection
        if connection.remote is not None and connection.remote.is_forsaken(now):
            self.close()
        elif connection.has_ended or now >= connection.repeat_at:
            self.advance()  # another client may have ended it
        elif connection.must_reconnect and not self._has_ended:
            self._make_reconnect(now)

    def _make_reconnect(self, now: float) -> None:
        """Disconnect the client as a shutdown does, and if possible between two pipelines."""
        self._stop_at = min(self._stop_at, now + DISCONNECT_SECONDS)
        remote = self.connection.remote
        if now >= self._stop_at:
            self.stop()
        elif remote is not None and not remote.is_sending_parts(now):
            self.stop_when_idle()

    def advance(self) -> None:
        """Pass on the replies that have arrived, and run further commands."""
        if self.is_closed:
            return
        now = self._clients.upstreams.clock()
        alone = self.connection.replies.alone
        if alone is not None and alone.call.done and self._has_left_its_pop(now):
            self._note_left(now, False)  # input before the end may still be unread
        self._advance(now)

    def _has_left_its_pop(self, now: float) -> bool:
        """Ask the socket, since a proxy that has stalled may find a pop's reply before its client's end."""
        remote = self.connection.remote
        if remote is None or remote.has_left or not remote.has_waited(now):
            return False
        return self.connection.ending.has_open_pop and self._output.has_unread_end()

    def _advance(self, now: float) -> None:
        connection = self.connection
        had_input = self.input_bytes > 0
        connection.advance(now, had_input)
        while self._input and len(connection.queued) <= NEAR_COMMANDS and not connection.has_ended:
            if connection.queued and self._parsed_bytes > NEAR_COMMANDS * _PIECE_BYTES:
                break
            self.input_bytes -= len(self._input[0])
            self._parse(self._input.popleft())
            connection.advance(now, self.input_bytes > 0)
        is_dismissed = connection.replies.alone is not None and connection.ending.dismiss_if_timed_out(now)
        if connection.has_ended:
            self._drop_input()
        self._own.wake()
        if connection.replies.ready and not self.is_disconnected:
            self._output.write(b"".join(connection.replies.take_ready()))
        may_close = self._has_ended or (self._is_stopping and not self._unfinished_bytes)
        if may_close and connection.is_idle and not self._input:
            error = self._parser.error
            if error is not None and not (connection.has_ended or self._parser.hostile):
                self._output.write(b"-ERR %b\r\n" % error)
            self.close()
        elif is_dismissed and not self.is_disconnected:
            self._disconnect()
        elif had_input:
            self._output.progressed()
