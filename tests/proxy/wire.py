"""A client that shows replies as their bytes."""

import shlex
import socket
from collections import deque

from balsadb.resp.decode import encode_command
from balsadb.resp.frames import ReplyFramer


def encoded(*commands):
    """Encode commands, each a line or a list of bytes."""
    return b"".join(
        encode_command([word.encode() for word in shlex.split(one)] if isinstance(one, str) else one)
        for one in commands
    )


class Wire:
    def __init__(self, where):
        self.socket = socket.socket(socket.AF_INET if isinstance(where, int) else socket.AF_UNIX)
        self.socket.settimeout(60)
        self.socket.connect(("127.0.0.1", where) if isinstance(where, int) else where)
        self._framer, self._replies = ReplyFramer(), deque()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()

    def send(self, *commands):
        self.socket.sendall(encoded(*commands))

    def read(self):
        """Return the next reply; empty once the connection is closed."""
        while not self._replies:
            try:
                data = self.socket.recv(1 << 18)
            except ConnectionResetError:
                return b""
            if not data:
                return b""
            self._replies += self._framer.feed(data)
        reply = self._replies.popleft()
        return reply if isinstance(reply, bytes) else b"-%b\r\n" % reply.text

    def ask(self, command):
        self.send(command)
        return self.read()

    def ask_all(self, *commands):
        self.send(*commands)
        return [self.read() for _ in commands]
