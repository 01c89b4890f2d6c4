"""One socket to a node or the proxy. Tells the replies to commands from push messages."""

import contextlib
import select
import socket
import time
from collections import deque

from balsadb.resp.frames import ReplyFramer, decode_frame

CLOSED = b"(closed)"
NOTHING = b"(nothing in time)"
OK = b"+OK\r\n"
QUEUED = b"+QUEUED\r\n"

_MESSAGES = b"*3\r\n$7\r\nmessage\r\n", b"*4\r\n$8\r\npmessage\r\n", b"*3\r\n$8\r\nsmessage\r\n"
_KINDS = b"", b"P", b"S"
_SUBSCRIBING = {kind + verb: kind for kind in _KINDS for verb in (b"SUBSCRIBE", b"UNSUBSCRIBE")}


class Connection:
    def __init__(self, port, patience):
        self.socket = socket.create_connection(("127.0.0.1", port), patience)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.pushes = deque()
        self.resp3 = self.monitors = self.has_ended = False
        self._subscriptions = {kind: set() for kind in _KINDS}
        self._framer, self._frames = ReplyFramer(), deque()

    @property
    def subscribes(self):
        return any(self._subscriptions.values())

    def send(self, data):
        with contextlib.suppress(OSError):  # the replies show what has happened
            self.socket.sendall(data)

    def half_close(self):
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_WR)

    def reply_to(self, command):
        """Read the reply to a command, with all confirmations if it changes subscriptions."""
        reply, name = self.read(), command.name
        if name in _SUBSCRIBING and reply[:1] in b"*>":
            names = self._subscriptions[_SUBSCRIBING[name]]
            frames = [reply]
            for left in reversed(range(len(command.words) - 1 or len(names) or 1)):
                if frames[-1][:1] not in b"*>":
                    break
                (names.discard if b"UN" in name else names.add)(_elements(frames[-1])[1])
                frames += [self.read()] if left else []
            return b"".join(frames)
        if name == b"HELLO" and reply[:1] in b"*%":
            self.resp3 = reply.startswith(b"%")
        elif name == b"MONITOR" and reply == OK:
            self.monitors = True
        elif name == b"RESET" and reply == b"+RESET\r\n":
            self.resp3 = self.monitors = False
            self._subscriptions = {kind: set() for kind in _KINDS}
        return reply

    def read(self):
        """Return the next frame that is no push message, or `CLOSED` or `NOTHING`."""
        if not self.wait(lambda: self._frames):
            return CLOSED if self.has_ended else NOTHING
        return self._frames.popleft()

    def wait(self, condition):
        """Read until a condition holds; return False if the connection ends or the time is up before."""
        self._take_pushes()
        # The socket's timeout is not enough: a monitor keeps receiving the PINGs of `Stalls`.
        deadline = time.monotonic() + self.socket.gettimeout()
        while not condition():
            if time.monotonic() > deadline or not self._receive():
                return False
        return True

    def poll(self):
        """Read what has arrived; tell whether `read` would return at once."""
        self._take_pushes()
        while select.select([self.socket], [], [], 0)[0] and self._receive():
            pass
        return bool(self._frames) or self.has_ended

    def _receive(self):
        try:
            data = self.socket.recv(1 << 18)
        except TimeoutError:
            return False
        except ConnectionError:
            data = b""
        self.has_ended = not data
        for frame in self._framer.feed(data):
            self._frames.append(frame if isinstance(frame, bytes) else b"-%b\r\n" % frame.text)
        self._take_pushes()
        return bool(data)

    def _take_pushes(self):
        # Only leading frames, since a reply may change what the frames after it mean.
        while self._frames and self._is_push(self._frames[0]):
            self.pushes.append(self._frames.popleft())

    def _is_push(self, frame):
        if frame.startswith(b">"):
            return not frame[:64].split(b"\r\n")[2].endswith(b"subscribe")
        if self.monitors and frame.startswith(b"+"):
            return frame[1:2].isdigit()
        return self.subscribes and not self.resp3 and frame.startswith(_MESSAGES)


def _elements(frame):
    return decode_frame(b"*" + frame[1:])
