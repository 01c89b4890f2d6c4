"""Clients that see every command that clients give to this node, by MONITOR.

Commands are shown as they come, those of a transaction when they are queued. A client that reads its lines
too slowly is closed, as one that reads messages too slowly is (`connection.PUSHED_BYTES_MAX`).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import Final

from balsadb.server.auth.passwords import DEFAULT
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.services.redaction import disclose, is_for_operators, shorten
from balsadb.server.clients.services.subscriptions import Deliver, MayHear

WORDS_MAX: Final = 128
WORD_BYTES_MAX: Final = 1_024
"""What is shown of a command: to write out a value of megabytes would keep all clients waiting."""

_ODD: Final = re.compile(rb'[^ -~]|["\\]')
_ESCAPED: Final = {bytes([byte]): b"\\x%02x" % byte for byte in range(256)} | {
    b'"': b'\\"',
    b"\\": b"\\\\",
    b"\n": b"\\n",
    b"\r": b"\\r",
    b"\t": b"\\t",
    b"\a": b"\\a",
    b"\b": b"\\b",
}


class Monitors:
    """The clients of one node that watch."""

    def __init__(
        self, deliver: Deliver, may_hear: MayHear, may_give: MayHear, wall_us: Callable[[], int]
    ) -> None:
        """`may_hear` tells whether a client may still watch, `may_give` whether it may give a command."""
        self.clients: dict[ClientState, None] = {}
        self._deliver, self._may_hear, self._may_give = deliver, may_hear, may_give
        self._wall_us = wall_us

    def add(self, client: ClientState) -> None:
        """Let a client watch."""
        client.monitoring = True
        self.clients[client] = None

    def forget(self, client: ClientState) -> None:
        """Let a client watch no more."""
        client.monitoring = False
        self.clients.pop(client, None)

    def tell(self, giver: ClientState, database: int, commands: Sequence[list[bytes]]) -> None:
        """Show commands that a client has sent to a database."""
        seconds, micros = divmod(self._wall_us(), 1_000_000)
        begin = b"+%d.%06d [%d %b]" % (seconds, micros, database, giver.address.encode())
        lines: list[tuple[list[bytes], bytes]] = []
        for argv in commands:
            words = disclose(argv)
            if words is not None and not is_for_operators(words):
                shown = map(quote, shorten(words, WORDS_MAX, WORD_BYTES_MAX))
                lines.append((argv, b" ".join([begin, *shown]) + b"\r\n"))
        for client in [*self.clients] if lines else ():
            if self._may_hear(client, [b"MONITOR"]):
                free = client.user == DEFAULT
                text = b"".join([line for argv, line in lines if free or self._may_give(client, argv)])
                self._deliver(client, text)


def quote(word: bytes) -> bytes:
    """Write a word as Redis does, so that it stays on its line."""
    return b'"%b"' % _ODD.sub(lambda found: _ESCAPED[found[0]], word)
