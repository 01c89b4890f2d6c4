"""Confirms a lone read by asking followers for their term, while the leader runs the read (rule R10).

A connection to a follower has one question at a time, and is closed unless it gives the expected answer. So
an answer belongs to the latest read. A read that is not confirmed is sent again, for the leader to confirm.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from typing import Any, Final

from balsadb.client.core.call import Call, Close, Connect, Send
from balsadb.client.core.cluster.cursor import Cursor
from balsadb.client.core.cluster.hello import Quorum
from balsadb.client.core.connection.connection import Connection
from balsadb.client.core.context import Context
from balsadb.client.core.shard.call_queue import CallQueue
from balsadb.client.protocol.encoding import Command, Kind, bulk
from balsadb.client.protocol.handshake import ASK_FOR_TERM
from balsadb.errors import ProtocolError
from balsadb.resp.frames import ReplyFramer

WAIT_SECONDS: Final = 0.02
"""How long the leader's reply waits for the followers."""
CONNECT_SECONDS: Final = 0.25
"""How long a follower may take to accept a connection, and to answer on it for the first time."""
LATE_SECONDS: Final = 0.001
LATE_FACTOR: Final = 20
LATE_READS_MAX: Final = 5
"""Followers are late if they answer more than `LATE_SECONDS` and a round trip after the leader. They are then
not asked for `LATE_FACTOR` times as long, and are left after this many such reads in a row."""
ATTEMPTS_MAX: Final = 3
"""After this many connections without an answer, a client waits for its next login at a leader. The followers
may be out of its reach, or its password may have been changed."""
IDLE_SECONDS: Final = 60.0
"""Connections that were not used for this long are closed, so that another client may have some."""
READ_BYTES_MAX: Final = 16 * 1024

_READ: Final = Kind.READ


class _Link:
    """A connection to one follower."""

    def __init__(self, term: bytes, node: bytes) -> None:
        self.idle = b"+%b %b idle\r\n" % (term, node)
        self.busy = b"+%b %b busy\r\n" % (term, node)
        self.framer = ReplyFramer()
        self.replies_due = 0


class Followers:
    """The connections of a shard's client to the followers of one quorum."""

    def __init__(self, context: Context, cursor: Cursor, queue: CallQueue) -> None:
        self.links: dict[int, _Link] = {}
        """By the number of the connection."""
        self.awaited: set[int] = set()
        """The connections that are being opened, or owe an answer."""
        self.due_at = inf
        """When `tick` is due."""
        self._context = context
        self._cursor = cursor
        self._queue = queue
        self._logins: list[bytes] = []
        self._leader: Connection | None = None
        self._quorum: Quorum | None = None
        self._header = b""
        self._is_asked = False
        self._asked_at = 0.0
        self._replied_at = inf  # when the leader has answered the latest read
        self._held: Call | None = None
        self._reply: Any = None
        self._overdue_at = inf
        self._lone_reads = 0
        self._late_reads = 0
        self._token: object = None
        self._refused_until = -inf
        self._attempts = 0  # at connecting, since followers have last answered
        self._attempted_on = 0  # the number of the leader's connection at that time

    def set_logins(self, logins: list[bytes]) -> None:
        """Follow the user of the client."""
        if logins != self._logins:
            self.close()
            self._logins = logins

    # ------------------------------------------------------------------ asking

    def send(self, call: Call, connection: Connection) -> bool:
        """Send a call if it is a lone read of the main client that suits, and tell whether it is."""
        quorums = connection.hello.quorums
        if (
            not quorums
            or self._queue.count != 1
            or call.kind is not _READ
            or connection.sent
            or connection.shard
        ):
            return False
        now = self._context.now
        if (
            call.first_sent
            or call.then is not None
            or call.holder is not None
            or not self.suits(call.command, connection, now)
        ):
            return False
        call.header = self.ask(quorums, now)
        connection.send([call], False, False)
        if call.header:
            self._context.actions.extend([Send(number, ASK_FOR_TERM) for number in self.links])
        else:
            self._connect(quorums)
        self._leader = connection
        return True

    def hold_back(self, connections: list[Connection]) -> bool:
        """Tell whether no call may be sent, since a read may yet be sent again, or may not have to."""
        if self._leader is not None and not self._leader.is_open:
            self.close()  # first, since one of them may be the next leader, and near `maxclients`
        if self._held is not None and not self._held.done:
            return True
        if self._queue.count > 1:
            for connection in connections:
                first = connection.sent[0] if connection.sent else None
                if isinstance(first, Call) and first.header and first.ordered and not first.done:
                    return True
        return False

    def suits(self, command: Command, connection: Connection, now: float) -> bool:
        """Tell whether followers should confirm a command that is alone on an idle connection."""
        options = self._context.options
        use = self._cursor.shard.follower_use
        if (
            now < use.paused_until
            or now < self._refused_until
            or command.kind is not _READ
            or options.read_leases
        ):
            return False
        if command.led or command.seconds or command.pin is not None or command.size > READ_BYTES_MAX:
            return False
        if not (options.discover and command.touches_data) or command.moves_cursor:
            return False
        if connection.number != self._attempted_on:
            self._attempted_on = connection.number
            self._attempts = 0
        if self._attempts >= ATTEMPTS_MAX and not self.links:
            return False
        self._lone_reads += 1
        if self._token is None and self._lone_reads >= options.lone_reads_min:
            self._token = use.admit(now, options.backoff_max)
            if self._token is None:
                self._refused_until = now + options.backoff_max
        self.due_at = inf if self._token is None else now + IDLE_SECONDS
        return self._token is not None

    def ask(self, quorums: Sequence[Quorum], now: float) -> bytes:
        """Return the read's header, and await the answers to `ASK_FOR_TERM`; none if no link is ready."""
        if self.awaited or self._quorum not in quorums or self._late_reads >= LATE_READS_MAX:
            return b""
        for number, link in self.links.items():
            link.replies_due = 1
            self.awaited.add(number)
        self._is_asked = True
        self._asked_at = now
        self._replied_at = inf
        self._overdue_at = inf
        return self._header

    def _connect(self, quorums: Sequence[Quorum]) -> None:
        """Get ready for a later read."""
        context = self._context
        if self._quorum in quorums:
            # The time counts from now, because a frontend may read only while its caller waits.
            self._overdue_at = min(self._overdue_at, context.now + CONNECT_SECONDS)
            if context.now > self._overdue_at or self._late_reads >= LATE_READS_MAX:
                self.fail(context.now)
            return
        self._close_links()
        self._attempts += 1
        usable = [
            one for one in quorums if not context.is_single or all(map(self._cursor.knows, one.addresses))
        ]
        if not usable:
            self.fail(context.now)
            return
        ids = [one.ids for one in usable]
        failed = self._cursor.shard.follower_use.failed
        quorum = usable[(ids.index(failed) + 1) % len(ids) if failed in ids else 0]
        self._quorum = quorum
        self._header = b"".join([bulk(word) for word in [b"CLERK", b"READ", quorum.term, quorum.ids]])
        for node, address in zip(quorum.ids.split(b","), quorum.addresses, strict=True):
            context.last_connection += 1
            self.links[context.last_connection] = _Link(quorum.term, node)
            self.awaited.add(context.last_connection)
            context.actions.append(Connect(context.last_connection, address, -len(self.links)))

    def connected(self, number: int) -> None:
        """Log in, and try the follower before a read depends on it."""
        self.links[number].replies_due = len(self._logins) + 1
        self._context.actions.append(Send(number, b"".join([*self._logins, ASK_FOR_TERM])))

    # ------------------------------------------------------------------ answers

    @property
    def has_confirmed(self) -> bool:
        """Tell whether all followers have confirmed the latest read."""
        return self._is_asked and not self.awaited

    def replied(self, now: float) -> None:
        """Note that the leader's reply has arrived."""
        self._replied_at = now

    def hold(self, call: Call, reply: Any) -> None:
        """Queue an unconfirmed read again. It gets this reply instead if the followers answer in time."""
        self._queue.requeue([call])
        if self._is_asked:
            self.replied(self._context.now)
            self._held, self._reply, self.due_at = call, reply, self._context.now + WAIT_SECONDS

    def received(self, number: int, data: bytes, now: float) -> None:
        """Take bytes from a follower."""
        link = self.links[number]
        try:
            replies = link.framer.feed(data)
        except ProtocolError:
            self.fail(now)
            return
        link.replies_due -= len(replies)
        if link.replies_due > 0:
            return
        if link.replies_due < 0 or not replies or replies[-1] not in (link.idle, link.busy):
            self.fail(now)
            return
        if replies[-1] == link.busy:
            self._cursor.shard.follower_use.pause(now + self._context.options.backoff_max)
        self.awaited.discard(number)
        if not self.awaited:
            self._attempts = 0
        if self.has_confirmed:
            self._confirmed(now)

    def _confirmed(self, now: float) -> None:
        call = self._held
        if call is not None and not call.done and call in self._queue.ready:
            self._queue.ready.remove(call)
            self._queue.finish(call, self._reply)
        self._held, self._reply, self.due_at = None, None, now + IDLE_SECONDS
        use = self._cursor.shard.follower_use
        late = now - self._replied_at
        if late <= LATE_SECONDS or late <= self._replied_at - self._asked_at:
            self._late_reads = 0
            use.failures = 0
            return
        use.pause(now + LATE_FACTOR * late)
        self._late_reads += 1

    # ------------------------------------------------------------------ ending

    def tick(self, now: float) -> None:
        """Stop waiting for the followers, or close idle connections."""
        if self._held is not None:
            self.fail(now)
        else:
            self._lone_reads = 0
            self.close()

    def fail(self, now: float) -> None:
        """Leave these followers, and let the leader confirm reads for a while. Then ask for a new offer."""
        options = self._context.options
        shard = self._cursor.shard
        use = shard.follower_use
        use.fail(b"" if self._quorum is None else self._quorum.ids, now, options.backoff_max)
        shard.asked_at = min(shard.asked_at, use.paused_until - options.leader_interval)
        self.close()

    def gone(self, number: int) -> None:
        """Note that the frontend has no socket for a connection."""
        del self.links[number]
        self.fail(self._context.now)

    def close(self) -> None:
        """Close the connections, so that another client may have some."""
        self._close_links()
        self._leader = None
        self._token = None
        self.due_at = inf

    def _close_links(self) -> None:
        self._context.actions.extend([Close(number) for number in self.links])
        self.links = {}
        self.awaited = set()
        self._quorum = None
        self._is_asked = False
        self._held, self._reply = None, None
        self._overdue_at = inf
        self._late_reads = 0
