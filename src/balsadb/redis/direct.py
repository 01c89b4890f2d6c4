"""The commands of a connection that subscribes, monitors, or has sent MULTI on its own. There is no I/O here.

Such a connection accepts no session, so its commands bypass `ClerkCore`, which only watches the heartbeats
and picks the next server. One thread or task may send while another reads, as with `PubSub.run_in_thread`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from threading import Lock
from typing import Any, Final

import redis

from balsadb.client.connection_state import SUBSCRIBING, ConnectionState
from balsadb.resp.decode import encode_command

BEGINS: Final = frozenset([*SUBSCRIBING, b"MONITOR", b"MULTI"])
"""The commands that make a connection direct."""
_REPEATABLE: Final = frozenset([*SUBSCRIBING, b"MONITOR", b"PING"])
_MESSAGES: Final = b"message", b"pmessage", b"smessage", b"invalidate"


class Direct:
    """Tracks the unanswered commands and the subscriptions, to repeat both on another server."""

    def __init__(self, deadline: float) -> None:
        self.inbox: deque[Any] = deque()
        """The replies and messages that the program has yet to read."""
        self.deadline = deadline
        """When to give up if there is still no server."""
        self.is_broken = False
        """True once a socket was lost with something that can't be repeated, such as an open MULTI."""
        self.has_gap = False
        """Set when another server has confirmed all subscriptions. Messages before that may be lost."""
        self.has_ended = False
        """True after the reply that makes this an ordinary connection again."""
        self.changes: list[list[bytes]] = []
        """The commands that have changed the connection for good, such as a SELECT in a transaction."""
        self._state = ConnectionState()
        self._queued: list[list[bytes]] | None = None
        """The commands of the open transaction; None outside one."""
        self._unanswered: deque[list[bytes]] = deque()
        self._replies_left = 0
        """Number of replies still due to the first of `_unanswered`; 0 before its first reply."""
        self._restoring = 0
        """Number of commands at the start of `_unanswered` that restore the subscriptions."""
        self._has_moved = False
        self._until_gap = 0
        """Number of commands that the new server must answer before `has_gap` is set."""
        self._write: Callable[[bytes], None] | None = None
        self._lock = Lock()

    @property
    def is_attached(self) -> bool:
        """Tell whether the commands are sent to a server."""
        return self._write is not None

    @property
    def waits(self) -> bool:
        """Tell whether the server owes this connection heartbeats."""
        return bool(self._unanswered) or self._state.listens

    def send(self, argv: list[bytes]) -> None:
        """Send a command now, or once there is a server."""
        with self._lock:
            self._unanswered.append(argv)
            if self._write is not None:
                self._write(encode_command(argv))

    def attach(self, write: Callable[[bytes], None]) -> None:
        """Start using a socket, and send it all unanswered commands."""
        with self._lock:
            self._write, self._until_gap = write, len(self._unanswered) if self._has_moved else 0
            write(b"".join(map(encode_command, self._unanswered)))

    def detach(self, deadline: float) -> None:
        """Stop using the socket, and queue the commands that restore its subscriptions."""
        with self._lock:
            if self._write is None:
                return
            self._write, self.deadline, self._replies_left = None, deadline, 0
            names = {argv[0].upper() for argv in self._unanswered}
            self.is_broken = self._queued is not None or not names <= _REPEATABLE
            restore = [[kind, *held] for kind, held in self._state.subscriptions.items()]
            restore += [[b"MONITOR"]] * self._state.monitors
            self._state = ConnectionState()
            self._unanswered.extendleft(restore)
            self._restoring, self._has_moved = self._restoring + len(restore), True

    def take(self, reply: Any) -> None:
        """Take a reply or a message from the server."""
        if not self._unanswered or self._is_message(reply):
            self.inbox.append(reply)
            return
        argv, failed = self._unanswered[0], isinstance(reply, redis.RedisError)
        name = argv[0].upper()
        if not (self._restoring and name == b"MONITOR") or failed:
            self.inbox.append(reply)
        if not self._replies_left:
            confirms = name in SUBSCRIBING and not failed and self._queued is None
            self._replies_left = self._state.confirmations(argv) if confirms else 1
        self._replies_left -= 1
        if self._replies_left:
            return
        self._follow(name, argv, reply, failed)
        with self._lock:
            self._unanswered.popleft()
        self.has_gap = self.has_gap or self._until_gap == 1
        self._restoring, self._until_gap = max(0, self._restoring - 1), max(0, self._until_gap - 1)

    def _is_message(self, reply: Any) -> bool:
        if isinstance(reply, bytes):
            return self._state.monitors and reply[:1].isdigit()
        return self._queued is None and isinstance(reply, list) and bool(reply) and reply[0] in _MESSAGES

    def _follow(self, name: bytes, argv: list[bytes], reply: Any, failed: bool) -> None:
        queued = self._queued
        if name == b"RESET" or (queued is not None and name in (b"EXEC", b"DISCARD")):
            self._queued = None
            if name == b"RESET":
                self._state = ConnectionState()
                self.changes.append(argv)
            elif queued and isinstance(reply, list):
                ran = zip(queued, reply, strict=False)
                self.changes += [one for one, said in ran if one[0].upper() == b"SELECT" and said == b"OK"]
            self.has_ended = not self._state.listens
        elif failed:
            self.has_ended = name == b"MULTI" and queued is None and not self._state.listens
        elif queued is not None:
            queued.append(argv)
        elif name == b"MULTI":
            self._queued, self.has_ended = [], False
        elif name in BEGINS:
            self._state.apply(argv)
            self.has_ended = False
