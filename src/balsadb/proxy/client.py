"""One client of the proxy, without its socket: bytes in, a `FailoverConnection`, bytes out."""

from __future__ import annotations

from collections import deque
from math import inf
from typing import Final, Protocol

from balsadb.client.core.call import Call
from balsadb.client.core.spread.whole import limit_sending
from balsadb.client.failover.connection import FailoverConnection
from balsadb.client.failover.routes import NEAR_COMMANDS
from balsadb.client.failover.state import ConnectionState
from balsadb.proxy.as_node import is_sent_again
from balsadb.proxy.clients import Clients
from balsadb.proxy.policy import ClientPolicy
from balsadb.proxy.resends import is_dry_run
from balsadb.proxy.states import CLOSED, DISMISSED, DRAINING, GONE, OPEN, REFUSING, Event
from balsadb.proxy.stopping import MAY_HAVE_RUN, answer_as_not_run, fail_calls
from balsadb.proxy.waits import Waits
from balsadb.proxy.workers import SIGNS, is_of_worker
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


WAITED_SECONDS: Final = 0.4
"""A client that ends its input after waiting this long has given up. One that half-closes does so at once."""
HALF_CLOSED_SECONDS: Final = 30.0
"""How long a read may go on after a half-close. Its node stops it sooner if it has other long reads, but
not while it has paused reading the client's pipeline, as it does after KEYS or a script."""
DRAIN_SECONDS: Final = 4.0
"""How long a busy client may go on sending, when the proxy stops or has reached a restored cluster."""
_PIECE_BYTES: Final = 64 * 1024
"""Input is parsed this much at a time, when it is needed. Parsed commands take many times the memory."""
_OPEN: Final = OPEN  # module-level aliases: mypyc looks up an imported name on every use
_SIGNS: Final = SIGNS


class ProxyClient:
    """Takes one client's bytes and the events of its state (`proxy.states`), and writes its replies."""

    def __init__(self, clients: Clients, output: Output) -> None:
        self.input_bytes = 0
        """Size of the input that waits to be parsed."""
        self._clients = clients
        self._clock = clients.upstreams.clock
        self._output = output
        self._parser = CommandParser(discards=True)
        self._input: deque[bytes] = deque()
        self._unfinished_bytes = 0
        self._parsed_bytes = 0
        """Size of the input that the commands in the connection's queue have come from, at most."""
        self._sent_at = 0.0
        """When the client last sent anything, apart from input while it waited for a reply."""
        self._drain_until = inf
        self._own = clients.upstreams.dedicated(self)
        settings = ConnectionState()
        self.policy = ClientPolicy(clients, self._own.core, settings, self)
        self.connection = FailoverConnection(settings, self.policy, clients.by_id)
        self.waits = Waits(clients, self.connection.pipeline, self.policy)
        self.policy.attach(self.connection.pipeline, self.waits)

    @property
    def is_closed(self) -> bool:
        """Tell whether the proxy is done with the client."""
        return self.policy.state is CLOSED

    @property
    def is_disconnected(self) -> bool:
        """Tell whether the output is closed. A pop may still have to be undone."""
        return self.policy.state in (CLOSED, DISMISSED)

    @property
    def memory_bytes(self) -> int:
        """Approximate memory of the client's commands, from the unfinished one to those in flight."""
        waiting = self.input_bytes + (self._parsed_bytes if self.connection.queued else 0)
        return self._parser.memory_bytes + waiting + self.connection.memory_bytes

    # ------------------------------------------------------------------ input

    def feed(self, data: bytes) -> None:
        """Take input from the client."""
        policy = self.policy
        if not policy.state.takes_input:
            return
        now = self._clock()
        policy.now = now
        if policy.answered_at >= self._sent_at or not self.connection.replies.due:
            self._sent_at = now
        if policy.as_node is not None and self._parser.at_boundary and not data.strip(b"\n"):
            self._interrupt()
        size = len(data)
        if self._input or size > _PIECE_BYTES or len(self.connection.queued) > NEAR_COMMANDS:
            for at in range(0, size, _PIECE_BYTES):
                self._input.append(data[at : at + _PIECE_BYTES])
            self.input_bytes += size
        else:
            self._parse(data)
        self._advance(now)

    def _parse(self, data: bytes) -> None:
        queued = self.connection.queued
        parser = self._parser
        before = self._unfinished_bytes
        commands = parser.feed(data)
        self._unfinished_bytes = parser.memory_bytes
        self._clients.commands += len(commands)
        self._parsed_bytes = (self._parsed_bytes if queued else 0) + (before + len(data) if commands else 0)
        for argv in commands:
            if argv[0] in _SIGNS and not self.policy.is_worker and is_of_worker(argv):
                self.policy.become_worker()
        self.connection.enqueue(commands)
        if parser.error is not None or parser.hostile:
            self._drop_input()

    def _interrupt(self) -> None:
        """End the wait of the command in flight, as a node does at a blank line."""
        alone = self.connection.replies.alone
        if alone is not None:
            self._own.core.end_wait(alone.call, inf)

    def _drop_input(self) -> None:
        self.policy.on(Event.LAST_COMMAND)
        self.input_bytes = 0
        self._input.clear()

    # ------------------------------------------------------------------ the client leaves

    def end(self, is_gone: bool = False) -> None:
        """Note the end of the input, or a reset. The commands received still run, but none waits for long."""
        now = self._clock()
        has_given_up = is_gone or self._has_waited(now)
        self._own.core.leave(now, 0.0 if is_gone else HALF_CLOSED_SECONDS)
        self._leave(Event.GIVE_UP if has_given_up else Event.HALF_CLOSE, now)
        self.advance()

    def _has_waited(self, now: float) -> bool:
        return len(self.connection.replies.due) > 0 and now >= self._sent_at + WAITED_SECONDS

    def _leave(self, event: Event, now: float) -> None:
        policy = self.policy
        connection = self.connection
        had_left = policy.state.has_left
        if not policy.on(event) or self.waits.is_putting_back:
            return
        policy.now = now
        connection.stop_repeating()
        calls = [pending.call for pending in connection.replies.due]
        active_at = max(self._sent_at, policy.answered_at)
        policy.linger(calls, active_at)
        if calls and not policy.state.gets_pops and calls[0].wait is not None and _is_unserved(calls[0]):
            self._withdraw()
        resends = self._clients.resends
        if (
            resends is not None
            and policy.state is GONE
            and not had_left
            and now >= active_at + WAITED_SECONDS
        ):
            policy.departure = resends.depart(connection.state, calls, self._withdraw, now)
            if calls and is_dry_run(calls[0].command):
                connection.drop_queued()  # its EXEC is not in flight, so a resend would not be recognized
        self.waits.end()

    def _withdraw(self) -> None:
        """Send none of the client's commands any more."""
        self.connection.drop_queued()
        for pending in [] if self.waits.is_putting_back else self.connection.replies.due:
            limit_sending(pending.call, -inf)

    def _dismiss(self, now: float) -> None:
        """Disconnect the client, but find out what its pop has taken."""
        self._clients.failures += 1
        self._leave(Event.DISMISS, now)
        self._withdraw()
        self._output.close()

    # ------------------------------------------------------------------ the proxy stops, in these steps

    def stop_when_idle(self) -> None:
        """End all waits, and take the rest of a pipeline. A library would send all of a cut one again."""
        self._stop(Event.DRAIN)

    def stop(self) -> None:
        """Take no more input, and answer the commands received."""
        self.connection.stop_repeating()
        self._stop(Event.LAST_COMMAND)

    def refuse_queued(self) -> None:
        """Start no further commands."""
        if self.policy.state is GONE:
            self.connection.drop_queued()
        self._stop(Event.REFUSE)

    def fail_writes(self) -> None:
        """Answer the writes in flight with an error. A library would send them again to the next proxy."""
        policy = self.policy
        connection = self.connection
        pop = self.waits.open_pop()
        if pop is None and policy.may_have_written():
            fail_calls(connection, self._clock())
        elif pop is not None and policy.state.gets_pops and not connection.has_ended:
            if policy.has_written:
                connection.replies.ready += pop.reply(MAY_HAVE_RUN)
                answer_as_not_run(connection)
                self._write_ready()
            self._dismiss(self._clock())
        self.refuse_queued()

    def _stop(self, event: Event) -> None:
        if not self.policy.state.has_left:
            self.waits.end()
        self.policy.on(event)
        self.advance()

    # ------------------------------------------------------------------ other events

    def hold(self, holds: bool) -> None:
        """Run no further commands while the client does not read its replies."""
        self.policy.is_held = holds or not self.policy.state.starts_commands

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
        if self.policy.on(Event.CLOSE):
            if self.waits.open_pop() is not None:
                self.waits.report_loss("the proxy has given up before the cluster answered")
            self._drop_input()
            self.policy.give_up_shared()
            self.connection.close()
            self._own.retire()
            self._output.close()

    def sweep(self, now: float) -> None:
        """Do what no event of the client or its connection prompts. Call this periodically."""
        policy = self.policy
        connection = self.connection
        if policy.state is OPEN and policy.restores != self._clients.upstreams.cluster.replacements:
            self._follow_restore(now)
        elif policy.state is DRAINING and now >= self._drain_until:
            self.stop()
        if connection.has_ended or now >= connection.repeat_at:
            self.advance()  # another client may have ended it

    def beat(self) -> None:
        """Send a heartbeat to one of our own clients that waits. Call this every `BEAT_SECONDS`."""
        as_node = self.policy.as_node
        if as_node is None or not as_node.heartbeat or self.policy.is_held or self.is_disconnected:
            return
        connection = self.connection
        if not connection.is_idle or connection.state.listens or not self._parser.at_boundary:
            self._output.write(as_node.heartbeat)
        if connection.replies.alone is not None and is_sent_again(connection.replies.alone.call):
            self._interrupt()
            self._own.wake()

    def _follow_restore(self, now: float) -> None:
        """Disconnect the client. A worker first finishes a series of commands, or it would lose its job."""
        policy = self.policy
        connection = self.connection
        if not (policy.answered_at or connection.is_idle):
            return  # the restored cluster is its first
        self._drain_until = min(self._drain_until, now + DRAIN_SECONDS)
        is_busy = not connection.is_idle or now < policy.answered_at + WAITED_SECONDS
        if not (policy.is_worker and is_busy) or connection.is_blocked or now >= self._drain_until:
            self.stop_when_idle()

    def advance(self) -> None:
        """Pass on the replies that have arrived, and run further commands."""
        if self.policy.state is CLOSED:
            return
        now = self._clock()
        alone = self.connection.replies.alone
        if alone is not None and alone.call.done and self._has_left_its_pop(now):
            self._leave(Event.GIVE_UP, now)
        self._advance(now)

    def _has_left_its_pop(self, now: float) -> bool:
        """Ask the socket, since a proxy that has stalled may find a pop's reply before its client's end."""
        if self.policy.state.has_left or not self._has_waited(now):
            return False
        return self.waits.open_pop() is not None and self._output.has_unread_end()

    def _advance(self, now: float) -> None:
        connection = self.connection
        policy = self.policy
        had_input = self.input_bytes > 0
        connection.advance(now, had_input)
        if had_input or policy.state is REFUSING:
            self._take_input(now)
        if connection.has_ended:
            self._drop_input()
        self._own.wake()
        if connection.replies.ready and not (policy.state.has_left and self.is_disconnected):
            self._write_ready()
        if policy.has_written and connection.is_idle and not self._input:
            policy.has_written = False
        if policy.state is not _OPEN and self._is_done():
            error = self._parser.error
            if error is not None and not (connection.has_ended or self._parser.hostile):
                self._output.write(b"-ERR %b\r\n" % error)
            self.close()
        elif (
            connection.replies.alone is not None and not policy.state.has_left and self.waits.has_timed_out()
        ):
            self._dismiss(now)
            self._own.wake()
        elif had_input:
            self._output.progressed()

    def _write_ready(self) -> None:
        ready = self.connection.replies.take_ready()
        as_node = self.policy.as_node
        self._output.write(
            b"".join(ready) if as_node is None else as_node.encode(ready, self.connection.state.may_monitor)
        )

    def _take_input(self, now: float) -> None:
        """Parse and start as many waiting commands as there is room for, or answer them in a shutdown."""
        connection = self.connection
        while True:
            if self.policy.state is REFUSING and not connection.replies.due:
                if self.policy.has_written:
                    answer_as_not_run(connection)
                else:
                    connection.drop_queued()
            if not self._input or len(connection.queued) > NEAR_COMMANDS or connection.has_ended:
                return
            if connection.queued and self._parsed_bytes > NEAR_COMMANDS * _PIECE_BYTES:
                return
            self.input_bytes -= len(self._input[0])
            self._parse(self._input.popleft())
            connection.advance(now, self.input_bytes > 0)

    def _is_done(self) -> bool:
        is_cut = self.policy.state is DRAINING and self._unfinished_bytes > 0
        return self.connection.is_idle and not (self._input or is_cut)


def _is_unserved(call: Call) -> bool:
    return bool(call.reason) or not call.first_sent
