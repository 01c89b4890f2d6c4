"""MONITOR: streams the commands that this node receives to the monitoring clients.

Commands are shown when they arrive, so a transaction's commands appear when they are queued, not at EXEC.
Like a subscriber, a monitor that reads too slowly is closed (`connection.PUSHED_BYTES_MAX`).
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
"""MONITOR shows at most `WORDS_MAX` arguments of a command, and this many bytes of each. Formatting a value
of megabytes would stall all clients."""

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

_OF_OUR_CLIENTS: Final = b"CLERK", b"HEARTBEAT"


class Monitors:
    """The monitoring clients of one node."""

    def __init__(
        self, deliver: Deliver, may_hear: MayHear, may_run: MayHear, wall_us: Callable[[], int]
    ) -> None:
        """`may_hear` checks a monitor's ACL permission for MONITOR itself.

        `may_run` checks its permission for a monitored command: a monitor sees only commands it may run.
        """
        self.clients: dict[ClientState, None] = {}
        self._deliver, self._may_hear, self._may_run = deliver, may_hear, may_run
        self._wall_us = wall_us

    def add(self, client: ClientState) -> None:
        """Start sending commands to a client."""
        client.monitoring = True
        self.clients[client] = None

    def forget(self, client: ClientState) -> None:
        """Stop sending commands to a client."""
        client.monitoring = False
        self.clients.pop(client, None)

    def tell(self, sender: ClientState, database: int, commands: Sequence[list[bytes]]) -> None:
        """Send the monitoring clients a line for each command that `sender` has sent."""
        seconds, micros = divmod(self._wall_us(), 1_000_000)
        begin = b"%d.%06d [%d %b]" % (seconds, micros, database, sender.address.encode())
        lines: list[tuple[list[bytes], bytes]] = []
        for argv in commands:
            words = disclose(argv)
            if words is not None and not is_for_operators(words) and words[0].upper() not in _OF_OUR_CLIENTS:
                shown = map(quote, shorten(words, WORDS_MAX, WORD_BYTES_MAX))
                lines.append((argv, b" ".join([begin, *shown]) + b"\r\n"))
        for client in [*self.clients] if lines else ():
            if self._may_hear(client, [b"MONITOR"]):
                free = client.user == DEFAULT
                start = b"+" + client.tag  # the tag tells these lines from a script's status reply
                seen = [start + line for argv, line in lines if free or self._may_run(client, argv)]
                self._deliver(client, b"".join(seen))


def quote(word: bytes) -> bytes:
    """Quote and escape an argument as Redis does, so that it stays on one line."""
    return b'"%b"' % _ODD.sub(lambda found: _ESCAPED[found[0]], word)
