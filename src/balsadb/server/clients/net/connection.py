"""One client connection: bytes in, requests to the replica, replies out in order.

There is no task, future or exception per command. A chunk of input becomes at most one `Request`; replies
that need no replica (PING, errors, QUEUED) are queued with it as encoded bytes. Replies are sent in command
order, with one socket write per connection in each turn.

    socket -> ClientInput -> Dispatcher -> replica -> ReplyQueue -> socket

`ClientConnection` moves data along this path, and `FlowControl` decides when it may. The path of a data
command (`data_received`, `_dispatch`, `flush`) tests the fields of these parts directly, and calls
their methods only in the uncommon cases.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final, cast

from balsadb.daemon.event_log import event_log
from balsadb.protocol.errors import ViewClosed
from balsadb.protocol.reply import ErrorReply
from balsadb.replica.reads.confirmation import unwrap
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.server.auth.logins import Attempt
from balsadb.server.auth.passwords import DEFAULT, NO_USER
from balsadb.server.clients.context.client_state import Replies
from balsadb.server.clients.context.login import Login
from balsadb.server.clients.dispatch.acl_gate import Dispatch, dispatch_for
from balsadb.server.clients.dispatch.command_group import CommandGroup, UserChange
from balsadb.server.clients.dispatch.dispatcher import Dispatcher
from balsadb.server.clients.net.authentication import change_users, log_in, make_user_change
from balsadb.server.clients.net.base import Client
from balsadb.server.clients.net.client_input import INPUT_SLICE_BYTES, ClientInput
from balsadb.server.clients.net.flow_control import (
    UNANSWERED_BYTES_MAX,
    UNANSWERED_COMMANDS_MAX,
    UNSENT_BYTES_HIGH,
    FlowControl,
)
from balsadb.server.clients.net.observers import observe
from balsadb.server.clients.net.quick_answers import answer_at_once
from balsadb.server.clients.net.registry import ClientRegistry
from balsadb.server.clients.net.reply_queue import OUTPUT_BYTES_HIGH, ReplyQueue
from balsadb.server.clients.net.reply_weight import unread_bytes
from balsadb.server.clients.net.unsubscribe_barrier import UnsubscribeBarrier
from balsadb.server.clients.services.fan_out import Unencoded

SMALL_INPUT_BYTES: Final = 512
"""Input of at most this size is still accepted after a turn has reached `scheduler.TURN_COMMANDS_MAX`, up to
twice that limit, so that light clients don't queue behind heavy ones."""

PUSHED_BYTES_MAX: Final = 8 * 1024 * 1024
"""Bytes of push messages that a subscriber may leave unread; beyond that it is disconnected, as in Redis."""


class ClientConnection(Client):
    """The protocol object of one client.

    It implements the callbacks of `asyncio.Protocol` without inheriting from it: mypyc makes a native class
    only if it compiles the base classes too (docs/architecture/native.md).
    """

    __slots__ = ("_attempt", "_dispatcher", "_flow", "_gate", "_input", "_order", "_registry", "_replies")

    def __init__(self, registry: ClientRegistry) -> None:
        super().__init__()
        self._registry = registry
        self._input = ClientInput()
        self._order = ConnectionOrder(self)
        self._replies = ReplyQueue(registry.counts)
        self._flow = FlowControl(registry, self._input, self._replies, self._order)
        self._dispatcher = Dispatcher(self.state, registry.view, registry.counts)
        self._gate: Dispatch | None = None
        """The permission check in front of the dispatcher; None for `default`, who may do everything."""
        self._attempt: Attempt | None = None
        """The latest password check, which is cancelled when the connection closes."""

    # ------------------------------------------------------- asyncio callbacks

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Register with `ClientRegistry`, which closes the connection if there are too many clients."""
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

    def say_goodbye(self, reason: bytes) -> bool:
        """Close now, telling one of our own clients why. Return False, doing nothing, if it can't be told."""
        transport, tag = self.transport, self.state.tag
        if not tag or transport is None or transport.is_closing():
            return False
        if transport.get_write_buffer_size() or self._replies.is_partly_sent:
            return False
        transport.write(b"-%bBYE %b\r\n" % (tag, reason))
        transport.close()
        self._release()
        return True

    def fail(self, error: Exception) -> None:
        """Log an unexpected exception and close this connection only."""
        event_log.unexpected("a client's connection failed and is closed", error)
        self.drop()

    def _release(self) -> None:
        self._end_wait()
        self.transport = None
        self._registry.forget(self.state)
        self._input.clear()
        self._replies = ReplyQueue(self._registry.counts)
        # Break the reference cycle between the connection and its `ConnectionOrder`, so that the connection
        # is freed without the garbage collector. Requests in flight keep the old `ConnectionOrder` and still
        # reach the connection through it.
        self._order = ConnectionOrder()
        self._flow.release(self._replies, self._order)
        self._dispatcher = Dispatcher(self.state, self._registry.view, self._registry.counts)
        self._gate = None
        if self._attempt is not None:
            self._attempt.cancel()

    def eof_received(self) -> bool:
        """Finish the replies of a client that closed its sending side, then close."""
        self._input.eof = True
        self._end_wait()
        if not self._input.pending:
            self.close_after_replies()
        # Returning True keeps the sending side open, but a TLS connection can't be half-closed.
        return self.transport is not None and self.transport.get_extra_info("ssl_object") is None

    def pause_writing(self) -> None:
        """Mark the client as write-blocked: it is not reading replies, so the write buffer is full."""
        self._flow.begin_stall(self)

    def resume_writing(self) -> None:
        """Resume sending because the client has read its replies."""
        self._flow.end_stall(self)
        self.update_memory()
        self._flush_later()

    # ------------------------------------------------------------------- input

    def data_received(self, data: bytes) -> None:
        """Parse and dispatch a chunk of input, or defer it to the client's next time slice."""
        incoming, flow = self._input, self._flow
        if flow.closing:
            return
        registry = self._registry
        counts = registry.counts
        counts.reads += 1
        counts.input_bytes += len(data)
        if self.is_resting:
            registry.heartbeats.watch(self)
        if (
            # Defer a large chunk, unless it only continues a large argument, which is cheap to buffer.
            (len(data) > INPUT_SLICE_BYTES and len(data) > incoming.parser.bulk_left)
            or incoming.deferred.length
            or flow.stall is not None
            or (self._replies.awaited is not None and self._replies.blocking)
            or (
                registry.scheduler.commands_processed >= registry.scheduler.commands_processed_max
                and (len(data) > SMALL_INPUT_BYTES or not registry.scheduler.has_room_for_small)
            )
        ):
            incoming.deferred.add(data)
            if self.state.tag and self._replies.blocking and not data.strip(b"\n"):
                self._end_wait()  # our clients end a wait with a blank line, since TLS has no half-close
            if not flow.reading_paused:
                self._take_deferred()
                if incoming.deferred.length:
                    # `flush` will ask the scheduler for a time slice to parse the remaining input.
                    self._flush_later()
            else:
                self.update_memory()
            return
        parser = incoming.parser
        commands = parser.feed(data)
        if commands:
            if flow.stall is None:
                self.stuck_since_ms = 0
            registry.scheduler.commands_processed += len(commands)
            self._dispatch(commands)
        elif parser.error is not None or not self.stuck_since_ms:
            self._end_of_input()  # not for each chunk: it is slow for a command with many arguments
        if (
            not parser.at_boundary
            or self.buffered_bytes
            or flow.stall is not None
            or self._dispatcher.transactions.current is not None
        ):
            self.update_memory()

    def _take_deferred(self) -> None:
        """Parse deferred input in slices, within this turn's budget and the client's in-flight limits.

        Without these limits, one client with a long pipeline, or a thousand with short ones, would delay the
        other clients and the heartbeats, and followers would start an election. The budget counts commands,
        not bytes, because a large value is only copied.

        The parsed commands are dispatched together, as one request. In separate requests, reads would have to
        wait for the writes before them, and later writes for those reads (rule P6).
        """
        incoming, scheduler = self._input, self._registry.scheduler
        more = True
        while more:
            while incoming.deferred.length and self._flow.may_parse(self) and scheduler.has_time():
                scheduler.commands_processed += incoming.gather(INPUT_SLICE_BYTES)
            more = incoming.gathered_bytes > 0
            self.dispatch_gathered()

    def _take_deferred_slice(self) -> None:
        """Parse one time slice of deferred input. The scheduler dispatches the commands later."""
        incoming, scheduler = self._input, self._registry.scheduler
        may_parse = partial(self._flow.may_parse, self)
        scheduler.commands_processed += incoming.gather_slice(may_parse, scheduler.has_time)
        scheduler.gathers(self)
        if incoming.deferred.length and self._flow.may_parse(self):
            scheduler.schedule(self)

    def dispatch_gathered(self) -> None:
        """Dispatch the commands that were parsed from deferred input."""
        incoming, flow = self._input, self._flow
        gathered, incoming.gathered_bytes = incoming.gathered_bytes, 0
        if not gathered:
            pass  # nothing new was parsed; older undispatched commands wait for earlier replies
        elif incoming.backlog:
            if flow.stall is None:
                self.stuck_since_ms = 0
            self._dispatch(incoming.take_backlog())
        elif incoming.parser.error is not None:
            self._end_of_input()
        elif not self.stuck_since_ms and incoming.parser.buffered_bytes:
            flow.start_stuck_timer(self)
        if flow.closing:
            incoming.deferred.clear()
        if incoming.deferred.length:
            flow.pause_reading(self)
            # If parsing must wait for earlier commands, `flush` schedules the client after their replies.
            if flow.may_parse(self):
                self._registry.scheduler.schedule(self)
        elif incoming.eof and not incoming.backlog:
            self._end_of_input()
        self.update_memory()

    def _dispatch(self, commands: list[list[bytes]]) -> None:
        """Submit newly parsed commands as one request, or else add them to the backlog of groups."""
        registry = self._registry
        incoming = self._input
        is_of_clerk = commands[0][0] == b"CLERK"
        header = unwrap(commands) if is_of_clerk else None
        if (
            (is_of_clerk or self.state.allows_leases or registry.has_leases)
            and len(commands) == 1
            and self._flow.is_idle()
            and answer_at_once(registry, self, self._dispatcher, self._order, commands[0], header)
        ):
            return
        if (
            self._replies.awaited is not None
            or incoming.backlog
            or registry.monitors.clients
            or registry.key_frequency.counting
            or (request := self._dispatcher.make_request(commands, self._order)) is None
        ):
            incoming.backlog += commands
            self._advance()
            return
        request.confirmed_by = header
        self._submit_request(request)
        if incoming.eof or not incoming.parser.at_boundary:
            self._end_of_input()

    def _advance(self) -> None:
        """Dispatch the next command group from the backlog of parsed commands."""
        incoming, flow = self._input, self._flow
        barrier = incoming.barrier
        if self._replies.holds_back(incoming.backlog[0]) or (
            barrier is not None and barrier.holds_back(self.state, incoming.backlog)
        ):
            flow.pause_reading(self)
            return
        group = (
            self._dispatcher.dispatch(incoming.backlog)
            if self._gate is None
            else self._gate(incoming.backlog)
        )
        if self._registry.monitors.clients or self._registry.key_frequency.counting:
            observe(self._registry, self.state, group, incoming.backlog[: group.taken])
        if barrier is not None:
            barrier.cleared -= group.taken
        if group.taken == len(incoming.backlog) or group.closing:
            incoming.backlog = []
        else:
            del incoming.backlog[: group.taken]
        self._submit(group)
        if group.local is not None and group.local.retry and self._order.gapless:
            self._order.refuse_after(self._order.submitted)
        if incoming.backlog:
            flow.pause_reading(self)  # the remaining commands are dispatched once this group is answered
        if group.closing:
            self.close_after_replies()
        elif not incoming.backlog and (incoming.eof or not incoming.parser.at_boundary):
            self._end_of_input()

    def _end_of_input(self) -> None:
        """Handle what follows the last complete command: a protocol error, EOF or an unfinished command."""
        parser = self._input.parser
        if parser.buffered_bytes:
            self._flow.start_stuck_timer(self)
        if self._flow.closing:
            return
        if parser.error is not None:
            # No error reply for a client that speaks HTTP or has turned replies off.
            silent = parser.hostile or self.state.replies is not Replies.ALL
            self._replies.items.append(b"" if silent else b"-ERR %b\r\n" % parser.error)
        if parser.error is not None or (self._input.eof and not self._input.deferred.length):
            self.close_after_replies()

    def _submit_request(self, request: Request) -> None:
        registry = self._registry
        replies = self._replies
        self.state.last_command_ms = registry.replica.wall_ms
        self._order.allows_leases = self.state.allows_leases
        replies.items.append(request)
        replies.unanswered += request.answers
        if replies.unanswered > UNANSWERED_COMMANDS_MAX or self._order.held_bytes > UNANSWERED_BYTES_MAX:
            self._flow.pause_reading(self)
        registry.submit(request)

    def _submit(self, group: CommandGroup) -> None:
        """Queue a group's replies, and submit a request to the replica if the group needs one."""
        registry, replies = self._registry, self._replies
        self.state.last_command_ms = registry.replica.wall_ms
        local = group.local
        if local is not None and local.subscribes:
            self._ask_clock()
        if group.answers:
            request = group.request(self._order, group.readonly)
            request.tracker, request.leaving = group.tracker, self._input.eof
            if group.tracker is not None:
                registry.tracking.expect(group.tracker)
            if local is not None and local.literals:
                request.literals = replies.add_leading(local.literals)
            request.context = None if group.silent else group.resp3
            if group.then is not None:
                replies.awaited = request, group.then
            self._submit_request(request)
        elif local is not None and local.literals:
            replies.add_leading(local.literals)
            self._flush_later()
        elif isinstance(group.special, Login):
            self._log_in(group.special, group.silent)
        elif isinstance(group.special, UserChange):
            self._change_users(group, group.special.argv)
        else:
            # No reply to send, but `flush` also asks the scheduler to process the client's remaining input.
            self._flush_later()

    def _ask_clock(self) -> None:
        """Hold back the replies that follow until the leader has told its log time (`Subscriptions`)."""
        request = Request(ConnectionOrder(self), RequestKind.CLOCK, [], (), 1, 0)
        self.state.subscribed_since = request
        self._input.barrier = UnsubscribeBarrier(self, self._registry.submit, self.drop)
        self._submit_request(request)

    # ------------------------------------------------------------------- users

    def user_changed(self) -> None:
        """Apply the permissions of the connection's current user to the commands that follow."""
        registry = self._registry
        if registry.logins is not None:
            registry.user_changed(self)
            gate = dispatch_for(
                registry.logins.accounts, self.state, self._dispatcher, registry.counts, registry.acl_log
            )
            self._gate = None if self.state.user == DEFAULT else gate

    def _log_in(self, login: Login, silent: bool) -> None:
        """Start a password check. Later commands wait, and unread input stays in the kernel."""
        logins = self._registry.logins
        assert logins is not None
        request = Request(self._order, RequestKind.READ, [login.argv], [], 1, 0)
        request.context = None if silent else self.state.resp3
        self._flow.pause_reading(self)
        self._replies.wait_for(request)
        self._attempt = log_in(self, self._registry, logins, request, login)

    def _change_users(self, group: CommandGroup, argv: list[bytes]) -> None:
        logins = self._registry.logins
        assert logins is not None
        request = make_user_change(self._order, group, argv)
        self._flow.pause_reading(self)
        self._replies.wait_for(request)
        change_users(self, self._registry, logins, request)

    def _log_out(self) -> None:
        """Log out for RESET: become `default` if that needs no password, else unauthenticated."""
        logins = self._registry.logins
        assert logins is not None
        self.state.user = DEFAULT if logins.accounts.open else NO_USER
        self.user_changed()
        if self._flow.logged_out(self):
            # Input after RESET waits until all earlier commands are answered.
            self._flow.pause_reading(self)

    def _return_to_preauth(self) -> None:
        """Hand the transport and the remaining input to a new, unauthenticated protocol object."""
        transport = self.transport
        eof = self._input.eof
        data = self._input.remaining()
        assert transport is not None
        self.connection_lost(None)
        self._registry.begin_again(transport, data, eof)

    # ------------------------------------------------------------------ output

    def push(self, data: bytes | Unencoded, changes: tuple[int, int] | None = None) -> None:
        """Queue a push message after the client's earlier replies, but for those that reflect `changes`."""
        if not isinstance(data, bytes) and self._replies.unencoded_bytes > PUSHED_BYTES_MAX:
            self.drop()  # the node can't write to all subscribers as fast as the publishers send
            return
        self._replies.push(data, changes)
        stall = self._flow.stall
        if stall is not None:
            stall.queued_bytes += len(data)
            if stall.queued_bytes > PUSHED_BYTES_MAX:
                self.drop()  # the subscriber can't keep up with the publishers
            else:
                self.update_memory()
        else:  # a write-blocked client is not flushed, as that would scan its whole reply queue
            self._flush_later()

    def beat(self) -> bool:
        """Send a heartbeat if the client waits for anything; return False if it is idle."""
        state = self.state
        transport = self.transport
        if not (self._flow.has_unanswered() or state.monitoring or state.listens):
            return False
        # A client with unsent bytes has something to read, and heartbeats must not pile up behind them.
        if transport is None or transport.is_closing() or transport.get_write_buffer_size():
            return True
        if self._replies.may_interject(state.heartbeat):
            transport.write(b"-%b\r\n" % state.heartbeat)
            self._registry.counts.sent(len(state.heartbeat) + 3)
        self._registry.positions.renew(state)
        if self._replies.has_early_replies:
            self._flush_later()
        return True

    def answered(self) -> None:
        """Schedule a flush because a request of this connection has its replies."""
        self._flush_later()

    def flush(self) -> None:
        """Send the replies that are ready, in order and in one write. Called at the end of a turn."""
        incoming, flow = self._input, self._flow
        self.flush_pending = False
        transport = self.transport
        if transport is None:
            return
        out = self._replies.items
        parts: list[bytes] = []
        if out and (flow.stall is None or not flow.output_full(self)):
            try:
                size = self._replies.take(parts)
            except ViewClosed as closed:
                event_log.say("client-closed", "warning", remote=self.state.address, message=str(closed))
                self.drop()
                return
            if size > OUTPUT_BYTES_HIGH or (out and self._replies.is_partly_sent):
                # The remaining replies are sent after those of other clients.
                self._registry.scheduler.write_later(self)
            # After a reset, uvloop's `write` raises, and `connection_lost` comes only in the next iteration.
            if parts and not transport.is_closing():
                self._registry.counts.sent(size)
                transport.write(parts[0] if len(parts) == 1 else b"".join(parts))
        # Check for a write-blocked client only after the write, which may have filled the write buffer.
        stall = flow.stall
        if stall is not None:
            # Measure the reply queue's memory only during a flush. Measuring thousands of replies is slow,
            # and their size changes only when a request is answered, which causes a flush.
            stall.queued_bytes, stall.largest_bytes = unread_bytes(out)
            self.update_memory()
        if flow.closing:
            if not out and flow.stall is None:
                transport.close()
                # With TLS, asyncio's `close` never completes if the client disconnected while reading was
                # paused. The timeout for stuck clients then aborts the connection.
                flow.start_stuck_timer(self)
        elif incoming.backlog or incoming.deferred.length or flow.reading_paused:
            self._registry.scheduler.schedule(self)

    def run_slice(self) -> None:
        """Use the client's time slice from the scheduler to process deferred input or resume reading."""
        incoming, flow = self._input, self._flow
        if self.transport is None or flow.closing:
            return
        if flow.logged_out(self):
            if not self._replies.items and flow.stall is None:
                self._return_to_preauth()
                return
        elif incoming.backlog and not (incoming.gathered_bytes or incoming.looks_ahead):
            if not (self._replies.items or flow.output_full(self)):
                self._advance()
        elif incoming.deferred.length:
            self._take_deferred_slice()
        if flow.reading_paused:
            flow.maybe_resume_reading(self)

    def _flush_later(self) -> None:
        if not self.flush_pending:
            self.flush_pending = True
            self._registry.flush_later(self)

    # ---------------------------------------------------------- pause and close

    def throttle(self) -> None:
        """Stop reading from this client because the node is overloaded."""
        self._flow.pause_reading(self)
        self._flush_later()

    def close_after_replies(self) -> None:
        """Accept no more commands, and close once the earlier ones are answered."""
        self._flow.closing = True
        self._flow.pause_reading(self)
        self._flush_later()

    def discard_and_close(self) -> None:
        """Discard the commands that were parsed but not dispatched, and close after the pending replies."""
        self._input.backlog.clear()
        self.close_after_replies()

    # ------------------------------------------------- for registry and sweeper

    @property
    def awaits_answers(self) -> bool:
        """Whether the client has commands in flight."""
        return self._replies.unanswered > 0

    @property
    def is_blocked(self) -> bool:
        """Whether the client's blocking command has found nothing and waits."""
        awaited = self._replies.awaited
        return awaited is not None and self._registry.is_blocked(awaited[0])

    def keep_order(self, gapless: bool) -> None:
        """Set whether a retryable refusal also refuses all later commands (rule P9)."""
        if self.transport is None:
            return  # the requests that a closed connection leaves behind keep their order
        self._order.gapless = gapless
        if not gapless:
            self._order.refused_from = 0

    def why_stuck(self, now_ms: int) -> str | None:
        """Return the reason to close the client if it has made no progress for too long, else None."""
        return self._flow.why_stuck(self, now_ms)

    def update_memory(self) -> None:
        """Report this client's memory use to the registry if it has changed."""
        size = self._input.memory_bytes + self._dispatcher.transactions.queued_bytes
        self.command_bytes = self.largest_bytes = size - self._input.deferred.length
        if self.transport is not None:
            size += self.transport.get_write_buffer_size()
        if self._flow.stall is not None:
            size += self._flow.stall.queued_bytes
            self.largest_bytes = max(self.command_bytes, self._flow.stall.largest_bytes)
        if size != self.buffered_bytes:
            self._registry.buffers.update(self, size)

    def shed_command(self) -> bool:
        """Discard the unfinished command if it takes half the client's memory or more; return True if so."""
        parser = self._input.parser
        if 2 * parser.memory_bytes < self.buffered_bytes or not parser.shed():
            return False
        self.update_memory()
        return True

    @property
    def written(self) -> int:
        """Log index of the client's latest acknowledged write, for WAIT; 0 if there was none."""
        return self._order.written

    def unblock(self, refusal: ErrorReply | None = None) -> bool:
        """Unblock the command in flight if it is a blocking command; return whether it was blocked."""
        if self._replies.awaited is None or not self._replies.awaited[0].waits:
            return False
        return self._registry.unblock(self._replies.awaited[0], refusal)

    def _end_wait(self) -> None:
        """Unblock the command in flight, or keep it from blocking if it has not run yet."""
        if self._replies.awaited is not None:
            self._replies.awaited[0].leaving = True
            self.unblock()
