"""Stands between the proxy and its node, and cuts their connections."""

import contextlib
import re
import socket
import threading
from dataclasses import dataclass
from weakref import WeakKeyDictionary, WeakSet

from kit.relay import Relay

REQUEST, REPLY = "request", "reply"

_SESSION = re.compile(rb"\$4\r\nONCE\r\n\$\d+\r\n([^\r]+)\r\n")
_LISTENING = re.compile(rb"\r\n([PS]?SUBSCRIBE|MONITOR)\r\n")


@dataclass
class Trap:
    """One cut, on whichever connection passes on a certain piece of data."""

    direction: str
    skipped: int
    """How many pieces in that direction pass before."""
    share: float
    """How much of the piece still arrives."""


class TrappingRelay(Relay):
    def __init__(self, target):
        super().__init__(target)
        self.cuts = 0
        self.late_uses = 0
        """How often an ended session was used."""
        self._sessions, self._ended = set(), set()
        self._latest = WeakKeyDictionary()
        """The sessions of each link's latest writes."""
        self._listening = WeakSet()
        self._trap = None
        self._lock = threading.Lock()

    def arm(self, trap):
        """Replace the trap; None removes it."""
        with self._lock:
            self._trap = trap

    def take_sessions(self):
        """Return the ids of the sessions that were used since the last call, for the caller to end them."""
        with self._lock:
            sessions, self._sessions = self._sessions, set()
            self._ended |= sessions
        return sessions

    @contextlib.contextmanager
    def outage(self):
        """Cut all connections, and hold up new ones."""
        self.cut()
        try:
            with self._lock:
                self.cuts += 1
            self.reset()
            yield
        finally:
            self.heal()

    def on_request(self, link, data):
        with self._lock:
            if sessions := {*_SESSION.findall(data)}:
                self.late_uses += not sessions.isdisjoint(self._ended)
                self._latest[link] = sessions
            if _LISTENING.search(data):
                self._listening.add(link)
            self._sessions |= self._latest.get(link, set()) - self._ended
            return self._spring(link, link.far, REQUEST, data)

    def on_reply(self, link, data):
        with self._lock:
            return self._spring(link, link.near, REPLY, data)

    def _spring(self, link, sink, direction, data):
        """Return the data, unless the trap catches it."""
        trap = self._trap
        if trap is None or trap.direction != direction or self._spares(link):
            return data
        trap.skipped -= 1
        if trap.skipped >= 0:
            return data
        self._trap = None
        self.cuts += 1
        with contextlib.suppress(OSError):
            sink.send(data[: int(len(data) * trap.share)], socket.MSG_DONTWAIT)
        link.reset()  # under the lock, so that no reply to that part passes
        return None

    def _spares(self, link):
        """A listener may be closed (difference 3). A write in an ended session would end the seed (9)."""
        return link in self._listening or not self._ended.isdisjoint(self._latest.get(link, ()))
