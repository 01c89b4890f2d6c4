"""Which connection of a shard's client takes new calls.

New calls are pipelined on one connection at a time; an older one stays open only until its replies are in.
After a node has refused a command, it refuses all later ones of that connection. The client sends nothing
more until that connection has drained, and then resends in the order of submission (rule P9).
"""

from __future__ import annotations

from typing import Final

from balsadb.client.core.call import Address, Call, Listener
from balsadb.client.core.cluster.cursor import Cursor
from balsadb.client.core.connection.connection import Connection
from balsadb.client.core.connection.states import State
from balsadb.client.core.context import Context
from balsadb.client.core.shard.retry_rule import RetryRule
from balsadb.client.core.shard.session_keeper import SessionKeeper
from balsadb.errors import CommandError
from balsadb.util.address import format_address

JUST_HEARD_SECONDS: Final = 0.25
"""A pinned connection that has answered within this time is kept, as between the commands of a set-up."""

_REFUSED: Final = State.REFUSED
_NO_VERSION: Final = -1


class Connections:
    """Opens connections where the map says, moves to the leader, and fails over."""

    def __init__(
        self,
        context: Context,
        cursor: Cursor,
        keeper: SessionKeeper,
        rule: RetryRule,
        index: int,
        by_number: dict[int, Connection],
    ) -> None:
        """`index` is that of the client in its router, and `by_number` has the connections of all clients."""
        self.all: list[Connection] = []
        """Replaced, never modified."""
        self.current: Connection | None = None
        """The connection for new calls, which may not be open yet."""
        self.draining: Connection | None = None
        """A connection whose calls in flight must end before any other call is sent."""
        self.moves = 0
        """Number of times that another connection was chosen for new calls."""
        self.listener: Listener | None = None
        self.listens = False
        self.rejections: dict[Address, CommandError] = {}
        """The servers that have rejected the handshake, since one has accepted it."""
        self.version = _NO_VERSION
        """The version of the map that was last followed."""
        self._context = context
        self._cursor = cursor
        self._keeper = keeper
        self._rule = rule
        self._index = index
        self._by_number = by_number
        self._to_leader: list[Connection] = []  # those that replace the current one once they are open
        self._is_pinned = False

    def set_listener(self, listener: Listener | None) -> None:
        """See `Router.set_listener`."""
        self.listener = listener

    def listen(self, listens: bool) -> None:
        """See `Router.listen`."""
        self.listens = listens

    def pin(self, is_pinned: bool) -> None:
        """See `Router.pin`."""
        self._is_pinned = is_pinned

    def in_flight(self) -> list[Call]:
        """Return the calls that await replies, including those that were given up."""
        return [call for connection in self.all for call in connection.calls()]

    # ------------------------------------------------------------------ following the map

    def aim(self, database: int, slot: int) -> None:
        """Go to the shard of a database and a slot with the next call."""
        if self._cursor.aim(database, slot):
            self.version = _NO_VERSION

    def follow_map(self) -> None:
        """Act on the map's news: change the shard, or begin to connect to a new leader in the background."""
        cursor = self._cursor
        if not ((self.current is None and self.change_shard()) or self.version != cursor.cluster.version):
            return
        was_aimed = self.version == _NO_VERSION
        self.version = cursor.cluster.version
        for old in self.all:
            if old.history is not None and old.history.is_over:
                self.close(old, "the cluster was restored or replaced")
        if was_aimed or not (self.listens and self.current is not None and self.current.is_open):
            self.change_shard()  # a listener is sent away by its node, after the last of its messages
        members = cursor.shard.members
        if members and self._context.options.discover:
            cursor.take_members(members)
        if not (members and self._may_move_to(members[0])):
            return
        if self.current is None:
            if not self.moves:
                cursor.take_leader(members[0])
        elif members[0] != self.current.address and not self._context.is_single:
            connection = self._connect(members[0], to_leader=True)
            if connection.is_open:
                self._use(connection)

    def change_shard(self) -> bool:
        """Leave a shard that does not have the database, once the calls in flight there have ended."""
        old = self._cursor.shard
        if not self._cursor.change_shard():
            return False
        self._keeper.change_shard(old, self._cursor.shard)
        self.version = _NO_VERSION
        self._to_leader = []
        self._retire_current()
        for connection in self.all:
            if not connection.sent:
                self.close(connection)
        return True

    def _may_move_to(self, leader: Address) -> bool:
        """Tell whether the client may go to the leader. Before it has a connection, nothing pins it."""
        if not self._context.options.prefer_leader or self.listens or leader in self.rejections:
            return False
        return self._cursor.may_move_to(leader) and not (self._is_pinned and self.current is not None)

    # ------------------------------------------------------------------ the current connection

    def choose(self) -> Connection | None:
        """Return the connection for new calls if it is open. Without one, connect after the backoff."""
        if self.current is not None and self.current.is_open and not self.current.sent:
            self._reconsider(self.current)
        if self.current is None:
            if self._context.now < self._cursor.paused_until or self.draining is not None:
                return None
            self.current = self._connect(self._cursor.next_server())
        return self.current if self.current.is_open else None

    def _reconsider(self, idle: Connection) -> None:
        """Leave an idle connection if another one has found its server silent, or to move to the leader."""
        cursor = self._cursor
        members = cursor.shard.members
        if cursor.cluster.silent and cursor.silent_at(idle.address) > idle.heard_at:
            if not (self._is_pinned and self._context.now < idle.heard_at + JUST_HEARD_SECONDS):
                self.fail(idle, "it has not answered another connection")
        elif self._context.is_single and members and members[0] != cursor.leader:
            leader = members[0]
            if self._may_move_to(leader) and cursor.take_leader(leader) and leader != idle.address:
                self._retire_current()
                self.moves += 1

    def _connect(self, address: Address, to_leader: bool = False) -> Connection:
        """Return the one connection to a server, starting to connect if there is none."""
        for connection in self.all:
            if connection.address == address:
                return connection
        connection = Connection(self._context, address, self._index)
        self.all = [*self.all, connection]
        self._by_number[connection.number] = connection
        if to_leader:
            self._to_leader.append(connection)
        return connection

    def opened(self, connection: Connection) -> None:
        """Take a connection whose handshake has succeeded."""
        self.rejections.clear()
        replaces = connection in self._to_leader and connection is not self.current
        if replaces and self.current is not None and (self._is_pinned or self.listens):
            self.close(connection)
            return
        connection.enter(State.OPEN)
        if replaces:
            self._use(connection)

    def _use(self, connection: Connection) -> None:
        self._retire_current()
        self.current = connection
        self.moves += 1
        self._cursor.prefer(connection.address)

    def move_on(self, address: Address, again: bool = False) -> None:
        """Fail over from the current connection to the next server, or to the same one if `again`."""
        self._retire_current()
        self.moves += 1
        self._cursor.failed(address, again)
        for connection in self._to_leader:
            self._cursor.prefer(connection.address)

    def _retire_current(self) -> None:
        """Stop sending on the current connection, which stays open until its pending replies arrive."""
        connection = self.current
        self.current = None
        if connection is None:
            return
        if not connection.sent:
            self.close(connection)
        elif connection.dialect.keeps_order:
            self.draining = connection

    # ------------------------------------------------------------------ the end of a connection

    def drain(self, connection: Connection) -> None:
        """Hold a retry back until the calls that were sent behind its attempt have their replies."""
        if connection.sent and connection.dialect.keeps_order:
            self.draining = connection
            if connection.state is not _REFUSED:
                connection.enter(_REFUSED)

    def drained(self, connection: Connection) -> None:
        """Note that an open connection awaits no more replies."""
        if connection.state is _REFUSED:
            connection.enter(State.OPEN)
        if connection is self.draining:
            self.draining = None
        if connection is not self.current:
            self.close(connection)

    def fail(self, connection: Connection, reason: str, is_gone: bool = False, again: bool = False) -> None:
        """Close an unusable connection, and fail over if it was the current one."""
        was_current = connection is self.current
        self.close(connection, f"{format_address(*connection.address)}: {reason}", is_gone)
        if was_current:
            self.move_on(connection.address, again)

    def close(self, connection: Connection, reason: str = "", is_gone: bool = False) -> None:
        """Close a connection. The calls in flight on it have an unknown outcome, for `reason`."""
        if self._by_number.pop(connection.number, None) is None:
            return
        was_open = connection.is_open
        connection.close(is_gone)
        self.all = [one for one in self.all if one is not connection]
        self._to_leader = [one for one in self._to_leader if one is not connection]
        if connection is self.current:
            self.current = None
        if connection is self.draining:
            self.draining = None
        self._rule.unanswered(connection.take_calls(), reason)
        if was_open and self.listener is not None:
            self.listener.disconnected()

    def close_all(self, reason: str) -> None:
        """Close all connections. The next call opens another."""
        for connection in self.all:
            self.close(connection, reason)
