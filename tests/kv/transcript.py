"""Transcripts of commands with the replies and keyspace events of a real server, in `transcripts/`.

    PYTHONPATH=tests python tests/kv/transcript.py PORT < tests/kv/transcripts/redis_8.8.txt

flushes the server on that port of this machine, and prints the transcript with its answers. A line has a
command, ` -> `, the reply in RESP3 with spaces for line ends, and the events after ` !`. Each paragraph
begins with an empty database.
"""

from __future__ import annotations

import shlex
import socket
import sys
from collections.abc import Callable
from pathlib import Path

from balsadb.protocol.reply import Blocked
from balsadb.resp.decode import encode_command
from balsadb.resp.encode import encode_reply
from kv.commands.test_against_redis import Upgraded

FOLDER = Path(__file__).parent / "transcripts"
_END = b"$7\r\nthe end\r\n"

Answer = tuple[bytes, list[bytes]]
"""An encoded reply, and each keyspace event as `key:event`."""


class Real:
    """A connection to a real server, and another that receives its keyspace events."""

    def __init__(self, port: int) -> None:
        self._commands, self._events = (socket.create_connection(("127.0.0.1", port), 20) for _ in range(2))
        _ask(self._commands, b"HELLO 3".split(), b"CONFIG SET notify-keyspace-events KAn".split())
        _ask(self._events, b"HELLO 3".split(), b"PSUBSCRIBE __keyspace@0__:*".split())

    def __call__(self, argv: list[bytes]) -> Answer:
        reply, lines = _ask(self._commands, argv), _ask(self._events).split(b"\r\n")
        pairs = zip(lines[6::9], lines[8::9], strict=True)
        return reply, [channel.partition(b":")[2] + b":" + event for channel, event in pairs]


def _ask(connection: socket.socket, *commands: list[bytes]) -> bytes:
    connection.sendall(b"".join(map(encode_command, [*commands, [b"ECHO", b"the end"]])))
    received = b""
    while not received.endswith(_END):
        piece = connection.recv(1 << 20)
        assert piece
        received += piece
    return received.removesuffix(_END)


class Machine(Upgraded):
    """The state machine, answering as `Real` does."""

    def __init__(self) -> None:
        super().__init__()
        self.ask([[b"CONFIG.EVENTS", b"KAn"]], [])

    def __call__(self, argv: list[bytes]) -> Answer:
        messages = self.machine.observed.messages
        messages.clear()
        [reply] = self.ask([argv], []) if argv[0] != b"ZSCAN" else [self.machine.read(argv)]
        assert not isinstance(reply, Blocked)
        events = [one.channel.partition(b":")[2] + b":" + one.content for one in messages]
        return encode_reply(reply, True), events


def answered(server: Callable[[list[bytes]], Answer], lines: list[str]) -> list[str]:
    """Return the lines of a transcript with the answers of a server."""
    found = []
    server([b"FLUSHALL"])
    for line in lines:
        if not line:
            server([b"FLUSHALL"])
        elif not line.startswith("#"):
            command = line.partition(" -> ")[0]
            reply, events = server([word.encode() for word in shlex.split(command)])
            words = [reply.removesuffix(b"\r\n").replace(b"\r\n", b" "), *[b"!" + one for one in events]]
            line = f"{command} -> {repr(b' '.join(words))[2:-1]}".rstrip()
        found.append(line)
    return found


if __name__ == "__main__":
    print(*answered(Real(int(sys.argv[1])), sys.stdin.read().splitlines()), sep="\n")
