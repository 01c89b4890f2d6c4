"""One client connection: bytes in, requests to the replica, replies out in order.

No task, future or exception per command. A piece of input becomes at most one `Request`; replies that
need no replica (PING, errors, QUEUED) stand in line with it as ready-made bytes. Replies leave in the
order of the commands, with one write per connection and turn.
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
from balsadb.server.clients.dispatch.acl_gate import Sorter, sorter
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
"""Past this many unanswered commands a connection is not read until half of them are answered. They are
answered together, and how long the answers are is not known before."""
UNANSWERED_BYTES_MAX: Final = 4 * 1024 * 1024
"""The same for the bytes of unanswered commands."""
UNSENT_BYTES_HIGH: Final = 64 * 1024
"""With more that the kernel does not take, a client is behind: nothing more is encoded for it, and what it
holds counts. Small, because there may be thousands of them."""
INPUT_AHEAD_BYTES: Final = 1024 * 1024
"""Many clients write a whole pipeline before they read. So one that is behind is still read, but its commands
wait, which as a rule take less memory than their replies. With more of them than this some are run."""
COMMANDS_AHEAD_MAX: Final = 256
"""How many of them at a time."""
REPLIES_AHEAD_BYTES: Final = 8 * 1024 * 1024
"""Bytes of replies that are encoded for it then: those to a million and a half of SETs."""
INPUT_SLICE_BYTES: Final = 16 * 1024
"""Input is parsed in slices of this. 256 KiB of the shortest commands, which is what one read may give, would
keep all other clients waiting for 50 ms."""
LATE_SLICE_BYTES: Final = 2 * 1024
"""The same for input that had to wait: one slice with commands, then the next client has its turn."""
FULL_MS_MAX: Final = 5_000
"""A client that holds `PIPELINE_BYTES_MAX` and reads nothing is closed after this time."""
STUCK_MS_MAX: Final = 30_000
"""A client with an incomplete command, or one that takes no reply, is closed after this."""
WAITING_INPUT_BYTES: Final = 64 * 1024
"""Bytes that are read of a client whose command waits: without reading, its end would not be noticed."""
SMALL_INPUT_BYTES: Final = 512
"""A client that sends no more than this at a time need not wait behind clients that send much."""

PUSHED_BYTES_MAX: Final = 8 * 1024 * 1024
"""Messages that a subscriber may leave unread; one that leaves more is closed, as in Redis."""


class ClientConnection(Client):
    """The protocol object of one client.

    It has the callbacks of `asyncio.Protocol` without being one: the compiler makes a fast class only of one
    whose bases it knows (docs/architecture/native.md).
    """

    __slots__ = (
        "_attempt",
        "_behind",
        "_closing",
        "_dispatcher",
        "_eof",
        "_gathered",
        "_given",
        "_guard",
        "_late",
        "_order",
        "_parser",
        "_reading_paused",
        "_registry",
        "_replies",
        "_taken",
        "_todo",
        "_unread",
    )

    def __init__(self, registry: ClientRegistry) -> None:
        super().__init__()
        self._registry = registry
        self._parser = CommandParser()
        self._order = ConnectionOrder(self)
        self._replies = ReplyQueue(registry.counts)
        self._attempt: Attempt | None = None
        """The log-in that was last begun."""
        self._todo: list[list[bytes]] = []
        """Commands that were read and belong to a later group."""
        self._late = InputBuffer()
        """While there is any, or anything in `_todo`, only a client that is behind is read."""
        self._gathered = 0
        """Bytes of it whose commands are in `_todo` and were not passed on yet."""
        self._eof = False
        """True when the client has closed its sending side."""
        self._closing = False
        """True when the connection closes as soon as everything in `_out` was written."""
        self._reading_paused = False
        self._behind = False
        """True while the client does not read its replies."""
        self._given = self._taken = 0
        """Bytes of all replies, and how many of them the kernel had taken when the sweeper looked last."""
        self._unread = 0
        """Bytes of the replies that wait because the client does not read."""
        self._dispatcher = Dispatcher(self.state, registry.view, registry.counts)
        self._guard: Sorter | None = None
        """What stands before the dispatcher, unless the user may do everything."""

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
        """Forget the client. Writes under way may still happen; their replies go nowhere."""
        self._let_go()
        self._registry.closed(self)

    def drop(self) -> None:
        """Close at once, and give up everything that is kept for this client."""
        if self.transport is not None:
            self.transport.abort()
        self._let_go()

    def fail(self, error: Exception) -> None:
        """Close a client at which the node failed, so that all the others are served."""
        event_log.unexpected("a client's connection failed and is closed", error)
        self.drop()

    @property
    def written(self) -> int:
        """Log index of the newest write of the client that was answered; 0 for none."""
        return self._order.written

    def unblock(self, refusal: ErrorReply | None = None) -> bool:
        """End the wait of the command under way, if it is one that waits; tell whether it was."""
        if self._replies.awaited is None or not self._replies.awaited[0].waits:
            return False
        return self._registry.unblock(self._replies.awaited[0], refusal)

    @property
    def _waits(self) -> bool:
        """Tell whether the command under way may wait for long."""
        return self._replies.awaited is not None and self._replies.awaited[0].waits

    def _end_wait(self) -> None:
        """End the wait of the command under way, also if it has yet to begin."""
        if self._replies.awaited is not None:
            self._replies.awaited[0].leaving = True
            self.unblock()

    def _let_go(self) -> None:
        self._end_wait()
        self._registry.forget(self.state)
        self.transport = None
        self._closing = True
        self._replies = ReplyQueue(self._registry.counts)
        self._todo.clear()
        self._late.clear()
        self._unread = 0
        # The connection and its order know each other, so this object would stay until the next collection of
        # garbage. Requests under way keep the order, and find their way here by it.
        self._order = ConnectionOrder()
        self._parser = CommandParser()  # what it has buffered goes now
        self._dispatcher = Dispatcher(self.state, self._registry.view, self._registry.counts)
        self._guard = None
        if self._attempt is not None:
            self._attempt.cancel()

    def eof_received(self) -> bool:
        """Finish the replies of a client that closed its sending side, then close."""
        self._eof = True
        self._end_wait()
        if not (self._todo or self._late.length):
            self.close_after_replies()
        # A connection with TLS can't be half open: it closes, whatever is said here.
        return self.transport is not None and self.transport.get_extra_info("ssl_object") is None

    def pause_writing(self) -> None:
        """Note that the client does not read. It may have to write more before it can."""
        assert self.transport is not None
        self._behind = True
        self._taken = self._given - self.transport.get_write_buffer_size()
        self._begin_stuck()
        self._registry.buffers.fell_behind(self)

    def resume_writing(self) -> None:
        """Go on when the client has read."""
        self._behind = False
        self._unread = 0
        self.stuck_since_ms = 0
        self._registry.buffers.caught_up(self)
        if self._todo or self._late.length:
            self._throttle()
        elif self._parser.buffered_bytes:
            self._begin_stuck()
        self.weigh()
        self._mark()

    def data_received(self, data: bytes) -> None:
        """Parse a piece of input and pass it on, now or when its turn comes."""
        if self._closing:
            return
        registry = self._registry
        if (
            # What belongs to an argument under way is no more than kept, however much it is.
            (len(data) > INPUT_SLICE_BYTES and len(data) > self._parser.bulk_left)
            or self._late.length
            or self._behind
            or (self._replies.awaited is not None and self._waits)
            or (
                registry.scheduler.commands_processed >= registry.scheduler.commands_processed_max
                and (len(data) > SMALL_INPUT_BYTES or not registry.scheduler.has_room_for_small)
            )
        ):
            self._late.add(data)
            if not self._reading_paused:
                self._take_late(all_of_it=True)
                if self._late.length:
                    self._mark()  # there must be a next turn
            else:
                self.weigh()
        else:
            self._take(data)

    def _take_late(self, *, all_of_it: bool) -> None:
        """Parse what waits, slice by slice, as far as this turn and what the client may have pending allow.

        Else one client with a full pipeline, or a thousand with half of one, would keep the others waiting,
        and above all the other servers, which hold a silent leader for dead. What costs time is commands: a
        large value is no more than copied.

        The commands are gathered and passed on together at the end of the turn: a request of reads alone
        would have to wait for the writes before it, and they for that (rule P6).
        """
        registry, late = self._registry, self._late
        if not all_of_it:
            before = registry.scheduler.commands_processed
            while late.length and not self._occupied and registry.scheduler.commands_processed == before:
                self._gather(LATE_SLICE_BYTES)
            registry.scheduler.gathers(self)
            if late.length and not self._occupied:
                registry.scheduler.go_on_later(self)
            return
        more = True
        while more:
            while late.length and not self._occupied and registry.scheduler.has_time():
                self._gather(INPUT_SLICE_BYTES)
            more = self._gathered > 0
            self.pass_on_gathered()

    def _gather(self, size: int) -> None:
        """Parse a slice of what waits."""
        data = self._late.cut(max(size, self._parser.bulk_left))
        commands = self._parser.feed(data)
        self._registry.scheduler.commands_processed += len(commands)
        self._todo += commands
        self._gathered += len(data)

    def pass_on_gathered(self) -> None:
        """Pass on what was parsed of the input that had to wait."""
        gathered, self._gathered = self._gathered, 0
        if not gathered:
            pass  # what is in `_todo` has its turn when the commands before it are answered
        elif self._todo:
            if not self._behind:
                self.stuck_since_ms = 0
            self._advance()
        elif self._parser.error is not None:
            self._end_of_input()
        elif not self.stuck_since_ms and self._parser.buffered_bytes:
            self._begin_stuck()
        if self._closing:
            self._late.clear()  # of no interest any more
        if self._late.length:
            self._throttle()
            if not self._occupied:  # else what it waits for brings us here again
                self._registry.scheduler.go_on_later(self)
        elif self._eof and not self._todo:
            self._end_of_input()
        self.weigh()

    @property
    def _occupied(self) -> bool:
        """Tell whether what came before must be done first."""
        pending = self._replies.unanswered + len(self._todo)
        return (
            self._closing
            or self._logged_out
            or (self._behind and self._full)
            or (bool(self._todo) and not self._gathered)
            or self._replies.awaited is not None
            or pending > (COMMANDS_AHEAD_MAX if self._behind else UNANSWERED_COMMANDS_MAX)
            or self._order.held_bytes + self._gathered > UNANSWERED_BYTES_MAX
        )

    @property
    def _full(self) -> bool:
        """Tell whether a client that is behind has enough replies, so that no more are encoded for it."""
        if self.transport is None:
            return False
        ahead = self._late.length > INPUT_AHEAD_BYTES
        limit = REPLIES_AHEAD_BYTES if ahead else UNSENT_BYTES_HIGH
        return self.transport.get_write_buffer_size() > limit

    def _take(self, data: bytes) -> None:
        parser = self._parser
        commands = parser.feed(data)
        if commands:
            if not self._behind:
                self.stuck_since_ms = 0
            self._registry.scheduler.commands_processed += len(commands)
            if self._todo:
                self._todo += commands
            else:
                self._todo = commands
            self._advance()
        elif parser.error is not None:
            self._end_of_input()
        # The second question takes time when an unfinished command has many arguments.
        elif not self.stuck_since_ms and parser.buffered_bytes:
            self._begin_stuck()
        if (
            not parser.at_boundary
            or self.buffered_bytes
            or self._behind
            or self._dispatcher.transactions.current is not None
        ):
            self.weigh()

    @property
    def awaits_answers(self) -> bool:
        """Tell whether the node owes this client something."""
        return self._replies.unanswered > 0

    def why_stuck(self, now_ms: int) -> str | None:
        """Return why a stuck client must be closed, or None."""
        if self._behind and self.transport is not None:
            taken = self._given - self.transport.get_write_buffer_size()
            if taken != self._taken:  # it reads, however slowly
                self._taken, self.stuck_since_ms = taken, now_ms
        halted_ms = now_ms - self.stuck_since_ms if self.stuck_since_ms else 0
        writes_on = self._behind and self._late.length > INPUT_AHEAD_BYTES
        if writes_on and self.buffered_bytes > PIPELINE_BYTES_MAX and halted_ms > FULL_MS_MAX:
            # It waits until that is read, and the node until it reads: nothing else can end this.
            return f"it wrote commands and read no replies until both took {self.buffered_bytes} bytes"
        if halted_ms <= STUCK_MS_MAX:
            return None
        if self._closing:
            return "it did not take the end of its connection"
        return "it did not read its replies" if self._behind else "it did not finish a command"

    def _begin_stuck(self) -> None:
        self.stuck_since_ms = self._registry.now_ms
        self._registry.sweeper.lively.add(self)

    def weigh(self) -> None:
        """Tell the registry how much memory this client takes, when that has changed."""
        size = self._parser.arrived_bytes + self._dispatcher.transactions.queued_bytes + self._late.length
        if self.transport is not None:
            size += self.transport.get_write_buffer_size()
        size += self._unread
        if size != self.buffered_bytes:
            self._registry.buffers.weigh(self, size)

    def _advance(self) -> None:
        """Pass on a group of what was read."""
        if self._replies.awaited is not None:
            self._throttle()
            return
        group = self._dispatcher.sort(self._todo) if self._guard is None else self._guard(self._todo)
        if self._registry.monitors.clients:
            commands = self._todo[: group.taken]
            # A lone command that got an error is not shown: its user may lack the permission for it.
            if group.refusal is None or group.answers or len(commands) != 1:
                self._registry.monitors.tell(self.state, group.database, commands)
        if self._registry.uses.counting and (group.answers or group.refusal is None):
            self._registry.uses.count(group.database, self._todo[: group.taken])
        if group.taken == len(self._todo) or group.closing:
            self._todo = []
        else:
            del self._todo[: group.taken]
        self._pass_on(group)
        if self._todo:
            self._throttle()  # the rest has its turn when this group is answered
        if group.closing:
            self.close_after_replies()
        elif not self._todo and ((self._eof and not self._late.length) or not self._parser.at_boundary):
            self._end_of_input()
            if self._parser.error is None and self._parser.buffered_bytes:
                self._begin_stuck()

    def _end_of_input(self) -> None:
        """Close after everything before is answered, if there is a reason to."""
        parser = self._parser
        if self._closing:
            return
        if parser.error is not None:
            # A client that speaks HTTP gets no word, nor one that wants none.
            hushed = parser.hostile or self.state.replies is not Replies.ALL
            self._replies.items.append(b"" if hushed else b"-ERR %b\r\n" % parser.error)
        if parser.error is not None or (self._eof and not self._late.length):
            self.close_after_replies()

    def _pass_on(self, group: CommandGroup) -> None:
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
            self._mark()
        elif group.login is not None:
            self._log_in(group.login, group.silent)
        elif group.users is not None:
            self._change_users(group, group.users)
        else:
            self._mark()  # no reply is written, and there may be more to do

    # ------------------------------------------------------------------- users

    def user_changed(self) -> None:
        """Have the commands that follow taken as the connection's user may give them."""
        registry = self._registry
        if registry.logins is not None:
            registry.user_changed(self)
            guard = sorter(registry.logins.accounts, self.state, self._dispatcher, registry.counts)
            self._guard = None if self.state.user == DEFAULT else guard

    def _log_in(self, login: Login, silent: bool) -> None:
        """Have a password checked. What follows waits; that which was not read waits in the kernel."""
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
        # Named even if it is `default`, so that nodes that know no users stop here (`kv.protocol.batch`).
        request.asker = group.asker or (DEFAULT, 0, 0)
        self._wait_for(request)
        change_users(self, self._registry, logins, request)

    def _wait_for(self, request: Request) -> None:
        """Look at nothing that follows until a request has its answer."""
        self._throttle()
        replies = self._replies
        replies.awaited = request, None
        replies.items.append(request)
        replies.unanswered += 1

    def _log_out(self) -> None:
        """Be what a new connection is. Called by the dispatcher at a RESET."""
        logins = self._registry.logins
        assert logins is not None
        self.state.user = DEFAULT if logins.accounts.open else NO_USER
        self.user_changed()
        if self._logged_out:
            self._throttle()  # until `go_on` finds that everything before is answered

    @property
    def _logged_out(self) -> bool:
        """Tell whether this has to become a stranger's connection, which has other limits."""
        return self.state.user == NO_USER and self._parser.error is None

    def _become_stranger(self) -> None:
        """Hand the connection over, with all input that is left."""
        transport, eof = self.transport, self._eof
        assert transport is not None
        data = b"".join(map(encode_command, self._todo)) + self._parser.unfinished() + self._late.joined()
        self.connection_lost(None)
        self._registry.begin_again(transport, data, eof)

    # ------------------------------------------------------------------ output

    def push(self, data: bytes) -> None:
        """Send the client something that it has subscribed to, behind what it was sent before."""
        self._replies.push(data)
        if self._behind:
            self._unread += len(data)
            if self._unread > PUSHED_BYTES_MAX:
                self.drop()  # it reads more slowly than others publish
            else:
                self.weigh()
        else:  # or it is written when the client has read: each try would look at all that waits
            self._mark()

    def answered(self) -> None:
        """Note that a request of this connection has its replies."""
        self._mark()

    def flush(self) -> None:
        """Write what is ready, in order, with one write. Called by the registry at the end of a turn."""
        self.marked = False
        transport = self.transport
        if transport is None:
            return
        out = self._replies.items
        parts: list[bytes] = []
        size = 0
        if out and not (self._behind and self._full):
            size = self._replies.take(parts)
            if size > OUTPUT_BYTES_HIGH:
                self._registry.scheduler.write_later(self)  # others have their turn now
        self._given += size
        if parts:
            transport.write(parts[0] if len(parts) == 1 else b"".join(parts))
        if self._behind:
            # Only here: there may be thousands of them, and only an answer changes what they come to.
            self._unread = unread_bytes(out)
            self.weigh()
        if self._closing:
            if not (out or self._behind):
                transport.close()
                # With TLS under asyncio this does nothing when the other end has left while it was not read.
                self._begin_stuck()
        elif self._todo or self._late.length or self._reading_paused:
            self._registry.scheduler.go_on_later(self)

    def go_on(self) -> None:
        """Take more of what has come, or read again. Called by the scheduler in this client's turn."""
        if self.transport is None or self._closing:
            return
        if self._logged_out:
            if not (self._replies.items or self._behind):
                self._become_stranger()  # the connection belongs to the next user from now on
                return
        elif self._todo and not self._gathered:
            if not (self._replies.items or (self._behind and self._full)):
                self._advance()
        elif self._late.length:
            self._take_late(all_of_it=False)
        if self._reading_paused:
            self._maybe_resume_reading()

    def _mark(self) -> None:
        if not self.marked:
            self.marked = True
            self._registry.mark(self)

    # ----------------------------------------------------------- back-pressure

    def _throttle(self) -> None:
        """Read no more for now, unless the client is behind and has to end what it writes."""
        if self._reading_paused or self.transport is None:
            return
        if self._waits and self._late.length <= WAITING_INPUT_BYTES and not self._closing:
            return
        if not self._behind or self._closing or not self._registry.buffers.may_hold(self):
            self._reading_paused = True
            self.transport.pause_reading()

    def _maybe_resume_reading(self) -> None:
        """Read again when half of what was too much is answered (rule B1: this acts on clients only)."""
        transport, registry = self.transport, self._registry
        if transport is None or self._closing:
            return
        if self._behind:
            ready = not self._eof and registry.buffers.may_hold(self)
        else:
            ready = (
                not (self._todo or self._late.length or self._logged_out)
                and self._replies.unanswered <= UNANSWERED_COMMANDS_MAX // 2
                and self._order.held_bytes <= UNANSWERED_BYTES_MAX // 2
            )
        if not ready:
            return
        if registry.scheduler.overloaded or not registry.scheduler.may_resume():
            # Nothing of this client may be left that would bring us here again.
            registry.scheduler.go_on_later(self)
        else:
            self._reading_paused = False
            transport.resume_reading()

    def throttle(self) -> None:
        """Stop reading from this client, because the node as a whole holds too much."""
        self._throttle()
        self._mark()

    def close_after_replies(self) -> None:
        """Take no more commands, and close when those before have their replies."""
        self._closing = True
        self._throttle()
        self._mark()

    def take_no_more(self) -> None:
        """Forget what was read and has not begun, and close."""
        self._todo.clear()
        self.close_after_replies()
