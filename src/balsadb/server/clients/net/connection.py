"""One client connection: bytes in, requests to the replica, replies out in order.

There is no task, future or exception per command. A chunk of input becomes at most one `Request`; replies
that need no replica (PING, errors, QUEUED) are queued with it as encoded bytes. Replies are sent in command
order, with one write per connection and turn.
"""

from __future__ import annotations

import asyncio
from typing import Final, cast

from balsadb.kv.protocol.reply import ErrorReply
from balsadb.replica.request import ConnectionOrder, Request, RequestKind
from balsadb.resp.decode import encode_command
from balsadb.resp.parser import CommandParser
from balsadb.server.auth.logins import Attempt
from balsadb.server.auth.passwords import DEFAULT, NO_USER
from balsadb.server.clients.context.client_state import Replies
from balsadb.server.clients.context.login import Login
from balsadb.server.clients.dispatch.acl_gate import Dispatch, dispatch_for
from balsadb.server.clients.dispatch.command_group import CommandGroup
from balsadb.server.clients.dispatch.dispatcher import Dispatcher
from balsadb.server.clients.net.authentication import change_users, log_in
from balsadb.server.clients.net.base import Client
from balsadb.server.clients.net.input_buffer import InputBuffer
from balsadb.server.clients.net.memory_limit import PIPELINE_BYTES_MAX
from balsadb.server.clients.net.registry import ClientRegistry
from balsadb.server.clients.net.reply_queue import OUTPUT_BYTES_HIGH, ReplyQueue
from balsadb.server.clients.net.reply_weight import unread_bytes
from balsadb.server.telemetry.event_log import event_log

UNANSWERED_COMMANDS_MAX: Final = 2_048
"""With more commands in flight a connection is not read until half of them are answered. They are answered
together, and the size of their replies is not known in advance."""
UNANSWERED_BYTES_MAX: Final = 4 * 1024 * 1024
"""With more bytes of commands in flight a connection is not read until half of them are answered."""
UNSENT_BYTES_HIGH: Final = 64 * 1024
"""High-water mark of the transport's write buffer. Above it a client is write-blocked: no more replies are
encoded for it, and its buffers count against the memory limit. Small, because there may be thousands of such
clients."""
INPUT_AHEAD_BYTES: Final = 1024 * 1024
"""Many clients write a whole pipeline before they read. So a write-blocked client is still read, but its
commands are deferred, as they usually take less memory than their replies. With more deferred input than
this, some of them are run."""
COMMANDS_AHEAD_MAX: Final = 256
"""Commands of a write-blocked client that are run at a time."""
REPLIES_AHEAD_BYTES: Final = 8 * 1024 * 1024
"""Bytes of replies encoded for a write-blocked client that keeps sending: enough for 1.5 million SETs."""
INPUT_SLICE_BYTES: Final = 16 * 1024
"""Input is parsed in slices of this size. One read can return 256 KiB, and that much of the shortest commands
would delay all other clients by 50 ms."""
DEFERRED_SLICE_BYTES: Final = 2 * 1024
"""Slice size for deferred input. After one slice that yields commands, the next client is served."""
FULL_MS_MAX: Final = 5_000
"""A client that holds `PIPELINE_BYTES_MAX` and reads nothing is closed after this time."""
STUCK_MS_MAX: Final = 30_000
"""A client that leaves a command incomplete, or reads no reply, is closed after this time."""
WAITING_INPUT_BYTES: Final = 64 * 1024
"""Bytes that are still read from a client in a blocking command; otherwise a disconnect goes unnoticed."""
SMALL_INPUT_BYTES: Final = 512
"""A client that sends at most this much at a time does not queue behind clients that send a lot."""

PUSHED_BYTES_MAX: Final = 8 * 1024 * 1024
"""Bytes of push messages that a subscriber may leave unread; beyond that it is closed, as in Redis."""


class ClientConnection(Client):
    """The protocol object of one client.

    It implements the callbacks of `asyncio.Protocol` without inheriting from it: mypyc makes a native class
    only if it compiles the base classes too (docs/architecture/native.md).
    """

    __slots__ = (
        "_accepted_bytes",
        "_attempt",
        "_backlog",
        "_closing",
        "_deferred_input",
        "_dispatcher",
        "_eof",
        "_gate",
        "_gathered",
        "_order",
        "_parser",
        "_reading_paused",
        "_registry",
        "_replies",
        "_unread_bytes",
        "_write_blocked",
        "_written_bytes",
    )

    def __init__(self, registry: ClientRegistry) -> None:
        super().__init__()
        self._registry = registry
        self._parser = CommandParser()
        self._order = ConnectionOrder(self)
        self._replies = ReplyQueue(registry.counts)
        self._attempt: Attempt | None = None
        """The latest password check, which is cancelled when the connection closes."""
        self._backlog: list[list[bytes]] = []
        """Commands that were parsed but belong to a later group."""
        self._deferred_input = InputBuffer()
        """Input not parsed yet. While it or the backlog has anything, only a write-blocked client is read."""
        self._gathered = 0
        """Bytes of deferred input that were parsed into the backlog but not dispatched yet."""
        self._eof = False
        """True when the client has closed its sending side."""
        self._closing = False
        """True when the connection closes as soon as all queued replies are written."""
        self._reading_paused = False
        self._write_blocked = False
        """True while the client does not read its replies."""
        self._written_bytes = self._accepted_bytes = 0
        """Bytes written to the transport, and how many of them the kernel had accepted at the last sweep."""
        self._unread_bytes = 0
        """Bytes of the replies that are queued because the client does not read."""
        self._dispatcher = Dispatcher(self.state, registry.view, registry.counts)
        self._gate: Dispatch | None = None
        """The permission check in front of the dispatcher; None for `default`, who may do everything."""

    # ------------------------------------------------------- asyncio callbacks

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Register with the registry, which may refuse the client."""
        self.transport = cast(asyncio.Transport, transport)
        self.transport.set_write_buffer_limits(high=UNSENT_BYTES_HIGH)
        registry = self._registry
        if registry.opened(self):
            if registry.logins is not None:
                is_open = registry.logins.accounts.open
                self._dispatcher = Dispatcher(
                    self.state, registry.view, registry.counts, self._log_out, is_open
                )
            else:
                self._dispatcher = Dispatcher(self.state, registry.view, registry.counts)
            self.user_changed()

    def connection_lost(self, exc: Exception | None) -> None:
        """Forget the client. Writes in flight may still commit; their replies are discarded."""
        self._release()
        self._registry.closed(self)

    def drop(self) -> None:
        """Close immediately and free the client's buffers."""
        if self.transport is not None:
            self.transport.abort()
        self._release()

    def fail(self, error: Exception) -> None:
        """Log an unexpected exception and close this connection only."""
        event_log.unexpected("a client's connection failed and is closed", error)
        self.drop()

    @property
    def written(self) -> int:
        """Log index of the client's latest answered write; 0 for none."""
        return self._order.written

    def unblock(self, refusal: ErrorReply | None = None) -> bool:
        """Unblock the command in flight if it is a blocking command; return whether it was blocked."""
        if self._replies.awaited is None or not self._replies.awaited[0].waits:
            return False
        return self._registry.unblock(self._replies.awaited[0], refusal)

    @property
    def _waits(self) -> bool:
        """Whether the command in flight is a blocking command."""
        return self._replies.awaited is not None and self._replies.awaited[0].waits

    def _end_wait(self) -> None:
        """Unblock the command in flight, or keep it from blocking if it has not run yet."""
        if self._replies.awaited is not None:
            self._replies.awaited[0].leaving = True
            self.unblock()

    def _release(self) -> None:
        self._end_wait()
        self._registry.forget(self.state)
        self.transport = None
        self._closing = True
        self._replies = ReplyQueue(self._registry.counts)
        self._backlog.clear()
        self._deferred_input.clear()
        self._unread_bytes = 0
        # Break the reference cycle between the connection and its order, so that the connection is freed
        # without the garbage collector. Requests in flight keep the old order and reach the connection
        # through it.
        self._order = ConnectionOrder()
        self._parser = CommandParser()  # frees the old parser's buffer
        self._dispatcher = Dispatcher(self.state, self._registry.view, self._registry.counts)
        self._gate = None
        if self._attempt is not None:
            self._attempt.cancel()

    def eof_received(self) -> bool:
        """Finish the replies of a client that closed its sending side, then close."""
        self._eof = True
        self._end_wait()
        if not (self._backlog or self._deferred_input.length):
            self.close_after_replies()
        # A TLS connection can't be half-closed: it closes whatever this returns.
        return self.transport is not None and self.transport.get_extra_info("ssl_object") is None

    def pause_writing(self) -> None:
        """Mark the client as write-blocked. It may need to finish writing its pipeline before it reads."""
        assert self.transport is not None
        self._write_blocked = True
        self._accepted_bytes = self._written_bytes - self.transport.get_write_buffer_size()
        self._begin_stuck()
        self._registry.buffers.add_write_blocked(self)

    def resume_writing(self) -> None:
        """Resume sending because the client has read its replies."""
        self._write_blocked = False
        self._unread_bytes = 0
        self.stuck_since_ms = 0
        self._registry.buffers.remove_write_blocked(self)
        if self._backlog or self._deferred_input.length:
            self._throttle()
        elif self._parser.buffered_bytes:
            self._begin_stuck()
        self.update_memory()
        self._flush_later()

    def data_received(self, data: bytes) -> None:
        """Parse and dispatch a chunk of input, or defer it to the client's next time slice."""
        if self._closing:
            return
        registry = self._registry
        if (
            # The rest of a large argument is only buffered, which is cheap at any size.
            (len(data) > INPUT_SLICE_BYTES and len(data) > self._parser.bulk_left)
            or self._deferred_input.length
            or self._write_blocked
            or (self._replies.awaited is not None and self._waits)
            or (
                registry.scheduler.commands_processed >= registry.scheduler.commands_processed_max
                and (len(data) > SMALL_INPUT_BYTES or not registry.scheduler.has_room_for_small)
            )
        ):
            self._deferred_input.add(data)
            if not self._reading_paused:
                self._take_deferred(all_of_it=True)
                if self._deferred_input.length:
                    self._flush_later()  # makes sure that another turn follows
            else:
                self.update_memory()
        else:
            self._take(data)

    def _take_deferred(self, *, all_of_it: bool) -> None:
        """Parse deferred input in slices, within this turn's budget and the client's in-flight limits.

        Otherwise one client with a full pipeline, or a thousand with half of one, would delay the other
        clients and above all the peers, which take a silent leader for dead. The cost is per command: a large
        value is only copied.

        The commands are collected and dispatched together at the end of the turn. In separate requests, reads
        would have to wait for the writes before them, and later writes for those reads (rule P6).
        """
        registry, deferred = self._registry, self._deferred_input
        if not all_of_it:
            before = registry.scheduler.commands_processed
            while deferred.length and not self._busy and registry.scheduler.commands_processed == before:
                self._gather(DEFERRED_SLICE_BYTES)
            registry.scheduler.gathers(self)
            if deferred.length and not self._busy:
                registry.scheduler.schedule(self)
            return
        more = True
        while more:
            while deferred.length and not self._busy and registry.scheduler.has_time():
                self._gather(INPUT_SLICE_BYTES)
            more = self._gathered > 0
            self.dispatch_gathered()

    def _gather(self, size: int) -> None:
        """Parse one slice of deferred input into the backlog."""
        data = self._deferred_input.cut(max(size, self._parser.bulk_left))
        commands = self._parser.feed(data)
        self._registry.scheduler.commands_processed += len(commands)
        self._backlog += commands
        self._gathered += len(data)

    def dispatch_gathered(self) -> None:
        """Dispatch the commands that were parsed from deferred input."""
        gathered, self._gathered = self._gathered, 0
        if not gathered:
            pass  # the backlog is dispatched once the commands before it are answered
        elif self._backlog:
            if not self._write_blocked:
                self.stuck_since_ms = 0
            self._advance()
        elif self._parser.error is not None:
            self._end_of_input()
        elif not self.stuck_since_ms and self._parser.buffered_bytes:
            self._begin_stuck()
        if self._closing:
            self._deferred_input.clear()
        if self._deferred_input.length:
            self._throttle()
            if not self._busy:  # otherwise the event that it waits for schedules it
                self._registry.scheduler.schedule(self)
        elif self._eof and not self._backlog:
            self._end_of_input()
        self.update_memory()

    @property
    def _busy(self) -> bool:
        """Whether earlier commands must finish before more input is parsed."""
        pending = self._replies.unanswered + len(self._backlog)
        return (
            self._closing
            or self._logged_out
            or (self._write_blocked and self._full)
            or (bool(self._backlog) and not self._gathered)
            or self._replies.awaited is not None
            or pending > (COMMANDS_AHEAD_MAX if self._write_blocked else UNANSWERED_COMMANDS_MAX)
            or self._order.held_bytes + self._gathered > UNANSWERED_BYTES_MAX
        )

    @property
    def _full(self) -> bool:
        """Whether a write-blocked client has so many unsent replies that no more are encoded."""
        if self.transport is None:
            return False
        ahead = self._deferred_input.length > INPUT_AHEAD_BYTES
        limit = REPLIES_AHEAD_BYTES if ahead else UNSENT_BYTES_HIGH
        return self.transport.get_write_buffer_size() > limit

    def _take(self, data: bytes) -> None:
        parser = self._parser
        commands = parser.feed(data)
        if commands:
            if not self._write_blocked:
                self.stuck_since_ms = 0
            self._registry.scheduler.commands_processed += len(commands)
            if self._backlog:
                self._backlog += commands
            else:
                self._backlog = commands
            self._advance()
        elif parser.error is not None:
            self._end_of_input()
        # `buffered_bytes` is checked last: it is slow for an unfinished command with many arguments.
        elif not self.stuck_since_ms and parser.buffered_bytes:
            self._begin_stuck()
        if (
            not parser.at_boundary
            or self.buffered_bytes
            or self._write_blocked
            or self._dispatcher.transactions.current is not None
        ):
            self.update_memory()

    @property
    def awaits_answers(self) -> bool:
        """Whether the client has commands in flight."""
        return self._replies.unanswered > 0

    def why_stuck(self, now_ms: int) -> str | None:
        """Return why a stuck client must be closed, or None."""
        if self._write_blocked and self.transport is not None:
            taken = self._written_bytes - self.transport.get_write_buffer_size()
            if taken != self._accepted_bytes:  # the client is reading, however slowly
                self._accepted_bytes, self.stuck_since_ms = taken, now_ms
        halted_ms = now_ms - self.stuck_since_ms if self.stuck_since_ms else 0
        writes_on = self._write_blocked and self._deferred_input.length > INPUT_AHEAD_BYTES
        if writes_on and self.buffered_bytes > PIPELINE_BYTES_MAX and halted_ms > FULL_MS_MAX:
            # Deadlock: the client waits for the node to read, and the node for the client to read.
            return f"it wrote commands and read no replies until both took {self.buffered_bytes} bytes"
        if halted_ms <= STUCK_MS_MAX:
            return None
        if self._closing:
            return "it did not take the end of its connection"
        return "it did not read its replies" if self._write_blocked else "it did not finish a command"

    def _begin_stuck(self) -> None:
        self.stuck_since_ms = self._registry.now_ms
        self._registry.sweeper.active.add(self)

    def update_memory(self) -> None:
        """Report this client's memory use to the registry if it has changed."""
        size = (
            self._parser.arrived_bytes
            + self._dispatcher.transactions.queued_bytes
            + self._deferred_input.length
        )
        if self.transport is not None:
            size += self.transport.get_write_buffer_size()
        size += self._unread_bytes
        if size != self.buffered_bytes:
            self._registry.buffers.update(self, size)

    def _advance(self) -> None:
        """Dispatch the next group of commands from the backlog."""
        if self._replies.awaited is not None:
            self._throttle()
            return
        group = self._dispatcher.dispatch(self._backlog) if self._gate is None else self._gate(self._backlog)
        if self._registry.monitors.clients:
            commands = self._backlog[: group.taken]
            # A lone command that got an error is not shown: its user may lack the permission for it.
            if group.refusal is None or group.answers or len(commands) != 1:
                self._registry.monitors.tell(self.state, group.database, commands)
        if self._registry.key_frequency.counting and (group.answers or group.refusal is None):
            self._registry.key_frequency.count(group.database, self._backlog[: group.taken])
        if group.taken == len(self._backlog) or group.closing:
            self._backlog = []
        else:
            del self._backlog[: group.taken]
        self._submit(group)
        if self._backlog:
            self._throttle()  # the rest is dispatched when this group is answered
        if group.closing:
            self.close_after_replies()
        elif not self._backlog and (
            (self._eof and not self._deferred_input.length) or not self._parser.at_boundary
        ):
            self._end_of_input()
            if self._parser.error is None and self._parser.buffered_bytes:
                self._begin_stuck()

    def _end_of_input(self) -> None:
        """After a protocol error or EOF, close once the earlier commands are answered."""
        parser = self._parser
        if self._closing:
            return
        if parser.error is not None:
            # No error reply for a client that speaks HTTP or has turned replies off.
            silent = parser.hostile or self.state.replies is not Replies.ALL
            self._replies.items.append(b"" if silent else b"-ERR %b\r\n" % parser.error)
        if parser.error is not None or (self._eof and not self._deferred_input.length):
            self.close_after_replies()

    def _submit(self, group: CommandGroup) -> None:
        registry, replies = self._registry, self._replies
        self.state.last_command_ms = registry.wall_ms
        literals = group.literals
        if group.answers:
            request = group.request(self._order, group.readonly)
            request.tracker, request.leaving = group.tracker, self._eof
            if literals:
                first = 0
                while first < len(literals) and not literals[first][0]:
                    replies.items.append(literals[first][1])
                    first += 1
                request.literals = literals[first:]
            request.context = None if group.silent else group.resp3
            if group.then is not None:
                replies.awaited = request, group.then
            replies.items.append(request)
            replies.unanswered += group.answers
            if replies.unanswered > UNANSWERED_COMMANDS_MAX or self._order.held_bytes > UNANSWERED_BYTES_MAX:
                self._throttle()
            registry.submit(request)
        elif literals:
            replies.items.extend([literal for _, literal in literals])
            self._flush_later()
        elif group.login is not None:
            self._log_in(group.login, group.silent)
        elif group.users is not None:
            self._change_users(group, group.users)
        else:
            self._flush_later()  # there is no reply, but more input may be waiting

    # ------------------------------------------------------------------- users

    def user_changed(self) -> None:
        """Apply the permissions of the connection's current user to the commands that follow."""
        registry = self._registry
        if registry.logins is not None:
            registry.user_changed(self)
            gate = dispatch_for(registry.logins.accounts, self.state, self._dispatcher, registry.counts)
            self._gate = None if self.state.user == DEFAULT else gate

    def _log_in(self, login: Login, silent: bool) -> None:
        """Start a password check. Later commands wait, and unread input stays in the kernel."""
        logins = self._registry.logins
        assert logins is not None
        request = Request(self._order, RequestKind.READ, [login.argv], [], 1, 0)
        request.context = None if silent else self.state.resp3
        self._wait_for(request)
        self._attempt = log_in(self, self._registry, logins, request, login)

    def _change_users(self, group: CommandGroup, argv: list[bytes]) -> None:
        logins = self._registry.logins
        assert logins is not None
        request = Request(self._order, RequestKind.WRITE, [argv], [], 1, sum(map(len, argv)))
        request.context = None if group.silent else group.resp3
        # Name the user even if it is `default`, so that nodes of a version without users stop at this entry
        # (`kv.protocol.batch`).
        request.asker = group.asker or (DEFAULT, 0, 0)
        self._wait_for(request)
        change_users(self, self._registry, logins, request)

    def _wait_for(self, request: Request) -> None:
        """Dispatch no further command until `request` is answered."""
        self._throttle()
        replies = self._replies
        replies.awaited = request, None
        replies.items.append(request)
        replies.unanswered += 1

    def _log_out(self) -> None:
        """Return to the user of a new connection. The dispatcher calls this for RESET."""
        logins = self._registry.logins
        assert logins is not None
        self.state.user = DEFAULT if logins.accounts.open else NO_USER
        self.user_changed()
        if self._logged_out:
            self._throttle()  # until all earlier commands are answered

    @property
    def _logged_out(self) -> bool:
        """Whether RESET has logged the client out, so that the pre-authentication limits apply again."""
        return self.state.user == NO_USER and self._parser.error is None

    def _return_to_preauth(self) -> None:
        """Hand the transport and the remaining input to a new, unauthenticated protocol object."""
        transport, eof = self.transport, self._eof
        assert transport is not None
        data = (
            b"".join(map(encode_command, self._backlog))
            + self._parser.unfinished()
            + self._deferred_input.joined()
        )
        self.connection_lost(None)
        self._registry.begin_again(transport, data, eof)

    # ------------------------------------------------------------------ output

    def push(self, data: bytes) -> None:
        """Queue a push message after the client's earlier replies."""
        self._replies.push(data)
        if self._write_blocked:
            self._unread_bytes += len(data)
            if self._unread_bytes > PUSHED_BYTES_MAX:
                self.drop()  # it reads more slowly than others publish
            else:
                self.update_memory()
        else:  # not for a write-blocked client: each flush would scan its whole queue
            self._flush_later()

    def answered(self) -> None:
        """Schedule a flush because a request of this connection has its replies."""
        self._flush_later()

    def flush(self) -> None:
        """Send the replies that are ready, in order and in one write. Called at the end of a turn."""
        self.flush_pending = False
        transport = self.transport
        if transport is None:
            return
        out = self._replies.items
        parts: list[bytes] = []
        size = 0
        if out and not (self._write_blocked and self._full):
            size = self._replies.take(parts)
            if size > OUTPUT_BYTES_HIGH:
                self._registry.scheduler.write_later(self)  # lets other clients write first
        self._written_bytes += size
        if parts:
            transport.write(parts[0] if len(parts) == 1 else b"".join(parts))
        if self._write_blocked:
            # Recount only here: thousands of replies may be queued, and only an answer changes their size.
            self._unread_bytes = unread_bytes(out)
            self.update_memory()
        if self._closing:
            if not (out or self._write_blocked):
                transport.close()
                # With TLS, asyncio's `close` never completes if the peer left while reading was paused, so
                # let the sweeper time it out.
                self._begin_stuck()
        elif self._backlog or self._deferred_input.length or self._reading_paused:
            self._registry.scheduler.schedule(self)

    def run_slice(self) -> None:
        """Process deferred input or resume reading. The scheduler calls this for the client's time slice."""
        if self.transport is None or self._closing:
            return
        if self._logged_out:
            if not (self._replies.items or self._write_blocked):
                self._return_to_preauth()
                return
        elif self._backlog and not self._gathered:
            if not (self._replies.items or (self._write_blocked and self._full)):
                self._advance()
        elif self._deferred_input.length:
            self._take_deferred(all_of_it=False)
        if self._reading_paused:
            self._maybe_resume_reading()

    def _flush_later(self) -> None:
        if not self.flush_pending:
            self.flush_pending = True
            self._registry.flush_later(self)

    # ----------------------------------------------------------- back-pressure

    def _throttle(self) -> None:
        """Pause reading, unless the client is write-blocked and must be allowed to finish its pipeline."""
        if self._reading_paused or self.transport is None:
            return
        if self._waits and self._deferred_input.length <= WAITING_INPUT_BYTES and not self._closing:
            return
        if not self._write_blocked or self._closing or not self._registry.buffers.may_hold(self):
            self._reading_paused = True
            self.transport.pause_reading()

    def _maybe_resume_reading(self) -> None:
        """Resume reading once the commands in flight are down to half the limits (rule B1: clients only)."""
        transport, registry = self.transport, self._registry
        if transport is None or self._closing:
            return
        if self._write_blocked:
            ready = not self._eof and registry.buffers.may_hold(self)
        else:
            ready = (
                not (self._backlog or self._deferred_input.length or self._logged_out)
                and self._replies.unanswered <= UNANSWERED_COMMANDS_MAX // 2
                and self._order.held_bytes <= UNANSWERED_BYTES_MAX // 2
            )
        if not ready:
            return
        if registry.scheduler.overloaded or not registry.scheduler.may_resume():
            # Reschedule, since the client may have no request in flight whose reply would wake it.
            registry.scheduler.schedule(self)
        else:
            self._reading_paused = False
            transport.resume_reading()

    def throttle(self) -> None:
        """Stop reading from this client because the node is overloaded."""
        self._throttle()
        self._flush_later()

    def close_after_replies(self) -> None:
        """Accept no more commands, and close once the earlier ones are answered."""
        self._closing = True
        self._throttle()
        self._flush_later()

    def discard_and_close(self) -> None:
        """Discard the commands that were parsed but not dispatched, and close after the pending replies."""
        self._backlog.clear()
        self.close_after_replies()
