"""Flow control of one client connection: when to read, parse and encode, and when to give up on the client.

Three conditions are independent of each other:

    reading paused   the node has enough of this client's work, and leaves further input in the kernel
    write-blocked    the client is not reading its replies, so the transport's write buffer is full
    closing          no more commands are accepted, and the connection closes after its last reply

The node still reads from a write-blocked client, within the memory limit, because the client may have to
finish writing its pipeline before it reads any reply. The decisions here concern clients only, never peers
(rule B1).
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.spec import Kind
from balsadb.kv.commands.table import lookup
from balsadb.replica.requests.request import ConnectionOrder
from balsadb.server.auth.passwords import NO_USER
from balsadb.server.clients.net.base import Client
from balsadb.server.clients.net.client_input import ClientInput
from balsadb.server.clients.net.memory_limit import HEAVY_READS_BYTES_HIGH, PIPELINE_BYTES_MAX
from balsadb.server.clients.net.registry import ClientRegistry
from balsadb.server.clients.net.reply_queue import ReplyQueue

UNANSWERED_COMMANDS_MAX: Final = 2_048
"""Limit on a connection's commands in flight. Above it, reading is paused until they are down to half the
limit. This bounds the memory of their replies, which arrive together and whose size is not known in
advance."""
UNANSWERED_BYTES_MAX: Final = 4 * 1024 * 1024
"""Limit on the bytes of a connection's commands in flight. Above it, reading is paused until they are down to
half the limit."""
UNSENT_BYTES_HIGH: Final = 64 * 1024
"""High-water mark of the transport's write buffer. Above it a client is write-blocked: no more replies are
encoded for it, and its buffers count against the memory limit. Small, because there may be thousands of such
clients."""
INPUT_AHEAD_BYTES: Final = 1024 * 1024
"""Bytes of input that are buffered for a write-blocked client before its commands are run anyway.

Many clients write a whole pipeline before they read any reply, so the node must keep reading. It defers the
commands because they usually take less memory than their replies.
"""
COMMANDS_AHEAD_MAX: Final = 256
"""Limit on the commands in flight of a client that is not reading its replies."""
REPLIES_AHEAD_BYTES: Final = 16 * 1024 * 1024
"""Limit on the write buffer of a client that keeps sending commands without reading replies. The limit is
enough for the replies to three million SETs, or to the largest MULTI."""
FULL_MS_MAX: Final = 5_000
"""A client whose buffers exceed `PIPELINE_BYTES_MAX` is closed after reading no reply for this long."""
STUCK_MS_MAX: Final = 30_000
"""A client that leaves a command incomplete, or reads no reply, is closed after this time."""
_ARRIVING_BYTES: Final = 1024 * 1024
"""The `STUCK_MS_MAX` timeout of an incomplete command restarts whenever this many more bytes have arrived."""
_LIGHT_ARGUMENTS_MAX: Final = 256
WAITING_INPUT_BYTES: Final = 64 * 1024
"""Bytes of input that are still read while a client is in a blocking command. With reading paused, the node
would not notice a disconnect."""


class WriteStall:
    """The state of a client while it is write-blocked, that is, not reading its replies."""

    __slots__ = ("accepted_bytes", "largest_bytes", "queued_bytes")

    def __init__(self, accepted_bytes: int) -> None:
        self.accepted_bytes = accepted_bytes
        """Total reply bytes that the kernel had accepted at the last check. An increase shows that the client
        is reading."""
        self.queued_bytes = 0
        """Memory of the replies and push messages in the reply queue."""
        self.largest_bytes = 0
        """Memory of the largest answer to a single request in the reply queue."""


class FlowControl:
    """The flow control state of one connection, and the decisions that depend on it.

    The methods take the connection as an argument, because storing it would create a reference cycle.
    """

    __slots__ = (
        "_arrived",
        "_input",
        "_order",
        "_registry",
        "_replies",
        "closing",
        "reading_paused",
        "stall",
    )

    def __init__(
        self, registry: ClientRegistry, incoming: ClientInput, replies: ReplyQueue, order: ConnectionOrder
    ) -> None:
        self._registry = registry
        self._input = incoming
        self._replies = replies
        self._order = order
        self._arrived = 0
        """Size of the unfinished command at the last check, in units of `_ARRIVING_BYTES`."""
        self.reading_paused = False
        self.stall: WriteStall | None = None
        """Set while the client is write-blocked (not reading its replies); otherwise None."""
        self.closing = False
        """True when the connection closes as soon as all queued replies are written."""

    def is_idle(self) -> bool:
        """Tell whether nothing is pending: no input, not even its end, and no reply or push."""
        incoming = self._input
        if self._replies.items or self.stall is not None or self.reading_paused or self.closing:
            return False
        return incoming.parser.at_boundary and not (incoming.pending or incoming.eof)

    def has_unanswered(self) -> bool:
        """Tell whether the client has sent anything that is still to be answered."""
        if self._replies.items or not self._input.parser.at_boundary or self._input.pending:
            return True
        return self.reading_paused and not self.closing  # commands may be waiting in the kernel

    def release(self, replies: ReplyQueue, order: ConnectionOrder) -> None:
        """Replace a closed connection's reply queue and `ConnectionOrder`, so the old ones can be freed."""
        self.closing = True
        self._order.is_closed = True
        self._replies = replies
        self._order = order
        if self.stall is not None:
            self.stall.queued_bytes = self.stall.largest_bytes = 0

    # ------------------------------------------------------------------- input

    def logged_out(self, client: Client) -> bool:
        """Return whether RESET has logged the client out, so that the pre-authentication limits apply."""
        return client.state.user == NO_USER and self._input.parser.error is None

    def may_parse(self, client: Client) -> bool:
        """Return whether more buffered input may be parsed; False if earlier commands must finish first."""
        incoming = self._input
        if self.closing or self.logged_out(client) or self.output_full(client):
            return False
        if incoming.backlog and not (incoming.gathered_bytes or incoming.looks_ahead):
            return False
        if self._replies.awaited is not None:
            return False
        scheduler = self._registry.scheduler
        is_tight = scheduler.is_crowded or self._registry.buffers.total_bytes > HEAVY_READS_BYTES_HIGH
        if is_tight and self._is_heavy_reader() and scheduler.holds_back(client):
            return False
        commands_max = UNANSWERED_COMMANDS_MAX if self.stall is None else COMMANDS_AHEAD_MAX
        return (
            self._replies.unanswered + len(incoming.backlog) <= commands_max
            and self._order.held_bytes + incoming.gathered_bytes <= UNANSWERED_BYTES_MAX
        )

    def _is_heavy_reader(self) -> bool:
        """Tell whether the client waits for a long read, or is sending a read with many arguments."""
        if self._order.parked is not None:
            return True
        begun = self._input.parser.begun
        command = lookup(begun[0]) if len(begun) > _LIGHT_ARGUMENTS_MAX else None
        return command is not None and command.kind is Kind.READ

    def _waits(self) -> bool:
        """Tell whether the client is in a wait that a disconnect or further input may end."""
        return self._replies.blocking or self._input.looks_ahead

    def pause_reading(self, client: Client) -> None:
        """Pause reading from the client, unless it is in such a wait or write-blocked.

        A write-blocked client may have to finish sending its pipeline before it reads any reply. Both
        exceptions hold only within limits on the buffered input.
        """
        transport = client.transport
        if self.reading_paused or transport is None:
            return
        if not self.closing:
            if self._waits() and self._input.deferred.length <= WAITING_INPUT_BYTES:
                return
            if self.stall is not None and self._registry.buffers.may_hold(client):
                return
        self.reading_paused = True
        transport.pause_reading()

    def maybe_resume_reading(self, client: Client) -> None:
        """Resume reading once the commands in flight are down to half the limits."""
        transport, scheduler = client.transport, self._registry.scheduler
        if transport is None or self.closing:
            return
        if self.stall is not None:
            ready = not self._input.eof and self._registry.buffers.may_hold(client)
        elif self._waits():
            ready = not self._input.eof and self._input.deferred.length <= WAITING_INPUT_BYTES
        else:
            ready = (
                not (self._input.pending or self.logged_out(client))
                and self._replies.unanswered <= UNANSWERED_COMMANDS_MAX // 2
                and self._order.held_bytes <= UNANSWERED_BYTES_MAX // 2
            )
        if not ready:
            return
        if scheduler.overloaded or not scheduler.may_resume():
            # Reading can't resume in this turn. Queue the client for another attempt, because it may have no
            # request in flight whose reply would trigger one.
            scheduler.schedule(client)
        else:
            self.reading_paused = False
            transport.resume_reading()

    # ------------------------------------------------------------------ output

    def begin_stall(self, client: Client) -> None:
        """Mark the client as write-blocked: it is not reading replies, so the write buffer is full."""
        self.stall = WriteStall(self._accepted_bytes(client))
        self.start_stuck_timer(client)
        self._registry.buffers.add_write_blocked(client)

    def end_stall(self, client: Client) -> None:
        """Record that the client has read its replies."""
        self.stall = None
        client.stuck_since_ms = 0
        self._registry.buffers.remove_write_blocked(client)
        if self._input.pending:
            self.pause_reading(client)
        elif self._input.parser.buffered_bytes:
            self.start_stuck_timer(client)

    def output_full(self, client: Client) -> bool:
        """Return whether the client's write buffer is so full that no more replies should be encoded."""
        if self.stall is None or client.transport is None:
            return False
        ahead = self._input.deferred.length > INPUT_AHEAD_BYTES
        limit = REPLIES_AHEAD_BYTES if ahead else UNSENT_BYTES_HIGH
        return client.transport.get_write_buffer_size() > limit

    def _accepted_bytes(self, client: Client) -> int:
        """Return how many bytes of all replies the kernel has accepted."""
        assert client.transport is not None
        return self._replies.taken_bytes - client.transport.get_write_buffer_size()

    # ---------------------------------------------------------------- timeouts

    def start_stuck_timer(self, client: Client) -> None:
        """Start the timeout after which `timeouts.Sweeper` closes a client that makes no progress."""
        client.stuck_since_ms = self._registry.now_ms
        self._registry.sweeper.active.add(client)

    def why_stuck(self, client: Client, now_ms: int) -> str | None:
        """Return the reason to close the client if it has made no progress for too long, else None."""
        stall = self.stall
        if stall is not None and client.transport is not None:
            accepted = self._accepted_bytes(client)
            if accepted != stall.accepted_bytes:  # the client is reading, however slowly
                stall.accepted_bytes = accepted
                client.stuck_since_ms = now_ms
        arrived = self._input.parser.arrived_bytes // _ARRIVING_BYTES
        if arrived > self._arrived and client.stuck_since_ms:  # a large command is still arriving
            client.stuck_since_ms = now_ms
        self._arrived = arrived
        if stall is None and self.reading_paused and not self.closing and client.stuck_since_ms:
            client.stuck_since_ms = now_ms  # the rest of the command may be waiting for this node
        stuck_ms = now_ms - client.stuck_since_ms if client.stuck_since_ms else 0
        keeps_writing = stall is not None and self._input.deferred.length > INPUT_AHEAD_BYTES
        is_full = client.buffered_bytes - client.command_bytes > PIPELINE_BYTES_MAX
        if keeps_writing and is_full and stuck_ms > FULL_MS_MAX:
            # Deadlock: the client waits for the node to read, and the node for the client to read.
            return f"it wrote commands and read no replies until both took {client.buffered_bytes} bytes"
        if stuck_ms <= STUCK_MS_MAX:
            return None
        if self.closing:
            return "it did not take the end of its connection"
        return "it did not finish a command" if stall is None else "it did not read its replies"
