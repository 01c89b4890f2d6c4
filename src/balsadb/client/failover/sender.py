"""Hands one client's commands to its own core, or to a connection that it shares."""

from __future__ import annotations

from math import inf
from typing import Any, Final, Protocol

from balsadb.client.core.call import Call, Listener
from balsadb.client.core.router import Router
from balsadb.client.failover.bindings import Bindings
from balsadb.client.failover.outages import Outage, RemoteClient
from balsadb.client.failover.state import ConnectionState, Identity
from balsadb.client.protocol.encoding import Command

SHARED_BYTES_MAX: Final = 16 * 1024
"""A larger command never goes to a shared connection."""
WORKER_SESSION_SECONDS: Final = 3600.0
"""The TTL of a worker's session. A write in flight has an unknown outcome if nodes are frozen for longer."""


class Sharing(Protocol):
    """Connections that serve many clients, one quick command of each at a time."""

    @property
    def outage(self) -> Outage:
        """What those clients have met."""
        ...

    @property
    def bindings(self) -> Bindings:
        """The bindings that they have declared."""
        ...

    def share(self, identity: Identity, command: Command, owner: Any, own: Router) -> Call | None:
        """Submit a command, or return None. `own` is the client's own connection."""
        ...


class Sender:
    """The only part of a `FailoverConnection` that gives orders to its core."""

    def __init__(
        self,
        core: Router,
        state: ConnectionState,
        timeout: float,
        sharing: Sharing | None,
        remote: RemoteClient | None,
        owner: Any,
    ) -> None:
        self.core = core
        self.remote = remote
        self.timeout = timeout
        self.now = 0.0
        self._state = state
        self._sharing = sharing
        self._owner = owner
        self._identity: Identity | None = None
        self._has_long_sessions = False

    @property
    def patience(self) -> float:
        """How long a worker's command waits."""
        return max(self.timeout, 0.0 if self.remote is None else self.remote.signs.patience)

    def set_time(self, now: float) -> None:
        """Set the time from which the timeouts of further calls count."""
        self.now = now

    def set_timeout(self, seconds: float) -> None:
        """Set the timeout of further calls."""
        self.timeout = seconds

    # ------------------------------------------------------------------ calls

    def submit(self, command: Command, once: bool = False, timeout: float = 0.0) -> Call:
        """Send a command on the client's own connection. With `once` even a read runs in the session."""
        remote = self.remote
        if remote is not None and remote.resends.writes and (call := remote.refuse_resend(command, self.now)):
            return call
        seconds = (timeout or self.timeout) + (command.seconds and self.core.options.first_wait(command))
        if remote is None:
            return self.core.submit(command, self.now + seconds, self._owner, True, once)
        if remote.signs.patience and not remote.has_left:
            seconds = max(seconds, min(command.seconds or inf, remote.signs.patience))
            self._lengthen_sessions()
        call = self.core.submit(command, self.now + seconds, self._owner, True, once)
        if remote.has_left or command.seconds or remote.is_returning:
            remote.limit_attempts(call, self.now)
        return call

    def insist(self, command: Command, seconds_min: float = 0.0) -> Call:
        """Send a command whose attempts go on even if its client leaves."""
        self._lengthen_sessions()
        call = self.core.submit(command, self.now + max(self.patience, seconds_min), self._owner, True, False)
        if self.remote is not None:
            self.remote.exempt(call)
        return call

    def _lengthen_sessions(self) -> None:
        if not self._has_long_sessions:
            self._has_long_sessions = True
            self.core.lengthen_sessions(WORKER_SESSION_SECONDS)
            self.end_session()

    def repeat(self, command: Command) -> Call:
        """Send a command again, as a new call."""
        if command.older is not None and self.core.status.user is None:
            self.disconnect("an EXEC has used up its watches")  # an older node gets no revisions with it
        return self.submit(command)

    def share(self, command: Command) -> Call | None:
        """Send a command on a shared connection, if the client can't tell that from its own."""
        if self._sharing is None or self._identity is None or command.size > SHARED_BYTES_MAX:
            return None
        if self.remote is not None and not self.remote.may_share(command, self.now):
            return None
        return self._sharing.share(self._identity, command, self._owner, self.core)

    def share_no_more(self) -> None:
        """Send all further commands on the client's own connection."""
        self._sharing = None

    def abandon(self, call: Call) -> None:
        """Give up a call of the client's own connection."""
        self.core.abandon(call)

    def end_wait(self, call: Call, retries_until: float) -> None:
        """Make a blocking call finish as if its timeout had passed."""
        self.core.end_wait(call, max(retries_until, self.now + self.core.options.answer_timeout))

    # ------------------------------------------------------------------ the own connection

    def attach(self, listener: Listener) -> None:
        """Pass what nodes send unasked to `listener`."""
        self.core.set_listener(listener)

    def detach(self) -> None:
        """Leave the core to its owner."""
        self.core.listen(False)
        self.core.set_listener(None)

    def follow_state(self, may_listen: bool) -> None:
        """Make the core restore the present state whenever it moves."""
        self._identity = self._state.identity()
        self.core.listen(may_listen and self._state.listens)
        self.pin(False)
        self.core.set_handshake(self._state.handshake())

    def pin(self, for_command: bool) -> None:
        """Keep the core from moving to the leader, if a command or the state needs that."""
        self.core.pin(for_command or self._state.is_pinned)

    def route_setting(self, argv: list[bytes]) -> None:
        """Let any shard answer the next command, if that only sets up the connection."""
        self.core.allow_any_shard(self._state.suits_any_shard(argv))

    def route_subscription(self, argv: list[bytes]) -> None:
        """Go to the shard that has the channels of the next command."""
        self.core.listen_at(self._state.slot_of_channels(argv))

    def end_session(self) -> None:
        """Close the session. The next write opens another."""
        self.core.end_session(self.now)

    def disconnect(self, reason: str) -> None:
        """Close the connection. The next call opens another."""
        self.core.disconnect(reason)

    def reset(self) -> None:
        """Close the connection, and drop the session, which belongs to a user and expires by itself."""
        self.core.disconnect("RESET", drop_session=True)
