"""Stands between the proxy and its node, and cuts their connections."""

import contextlib
import re
import socket
import threading
from dataclasses import dataclass, field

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


@dataclass(eq=False)
class _Link:
    near: socket.socket
    far: socket.socket
    listens: bool = False
    sessions: set = field(default_factory=set)
    """The sessions of its latest writes."""


class Relay:
    def __init__(self):
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self.cuts = 0
        self.late_uses = 0
        """How often an ended session was used."""
        self._sessions, self._ended = set(), set()
        self._trap = None
        self._links = set()
        self._lock = threading.Lock()
        self._gate = threading.Lock()

    def start(self, port):
        threading.Thread(target=self._accept, args=(port,), daemon=True).start()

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
        with self._gate:
            with self._lock:
                self.cuts += 1
                for link in self._links:
                    _shut(link.near, link.far)
            yield

    def close(self):
        _shut(self._listener)
        with self.outage():
            self._listener.close()

    def _accept(self, port):
        with contextlib.suppress(OSError):
            while True:
                near = self._listener.accept()[0]
                threading.Thread(target=self._serve, args=(near, port), daemon=True).start()

    def _serve(self, near, port):
        with near, socket.socket() as far, contextlib.suppress(OSError):
            link = _Link(near, far)
            for one in near, far:
                one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with self._gate:
                far.connect(("127.0.0.1", port))
                with self._lock:
                    self._links.add(link)
            replies = threading.Thread(target=self._carry, args=(link, far, near, REPLY), daemon=True)
            replies.start()
            self._carry(link, near, far, REQUEST)
            replies.join()
            with self._lock:
                self._links.remove(link)

    def _carry(self, link, source, sink, direction):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 18):
                if self._is_cut(link, sink, direction, data):
                    return
                sink.sendall(data)
            if direction == REQUEST:
                sink.shutdown(socket.SHUT_WR)
                return
        _shut(source, sink)

    def _is_cut(self, link, sink, direction, data):
        with self._lock:
            if direction == REQUEST:
                sessions = {*_SESSION.findall(data)}
                self.late_uses += not sessions.isdisjoint(self._ended)
                link.sessions = sessions or link.sessions
                link.listens |= bool(_LISTENING.search(data))
                self._sessions |= link.sessions - self._ended
            trap = self._trap
            if trap is None or trap.direction != direction or self._spares(link):
                return False
            trap.skipped -= 1
            if trap.skipped >= 0:
                return False
            self._trap = None
            self.cuts += 1
            with contextlib.suppress(OSError):
                sink.send(data[: int(len(data) * trap.share)], socket.MSG_DONTWAIT)
            _shut(link.near, link.far)
            return True

    def _spares(self, link):
        """A listener would be closed (difference 3). A write in an ended session would end the seed (9)."""
        return link.listens or not link.sessions.isdisjoint(self._ended)


def _shut(*sockets):
    for one in sockets:
        with contextlib.suppress(OSError):
            one.shutdown(socket.SHUT_RDWR)
