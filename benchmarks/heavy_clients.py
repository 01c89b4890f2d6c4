"""Clients that send heavy reads. They discard replies unparsed, to leave the CPU to the nodes."""

from __future__ import annotations

import asyncio
import random
import re
import socket
from collections import Counter
from dataclasses import dataclass, field
from enum import Enum

from harness import pack_command, split_address
from heavy_reads import CURSOR, HeavyRead

SENTINEL = b"end of the replies"
END = b"$%d\r\n%s\r\n" % (len(SENTINEL), SENTINEL)
ERROR = re.compile(rb"\r\n-([A-Z]{3,} [ -~]*)\r\n")
TAIL_BYTES = 1024
"""How much of the received bytes is kept, since an error or the sentinel may span two chunks."""
CHUNK_BYTES = 1 << 18
SLOW_CHUNK_BYTES = 1 << 16
PAUSE_SECONDS = 0.25
"""The pause of a slow reader after each chunk, and the mean pause of any reader after each read."""
DISCONNECTED = "disconnected"


class Manner(Enum):
    """How a client treats its replies."""

    PROMPT = 1
    SLOW = 2
    HANGS_UP = 3


@dataclass
class Outcomes:
    """What became of the reads, by their names."""

    sent: Counter[str] = field(default_factory=Counter)
    answered: Counter[str] = field(default_factory=Counter)
    errors: dict[str, Counter[str]] = field(default_factory=dict)
    """By the error's text, without its numbers."""

    @property
    def failed(self) -> int:
        """The number of reads that ended with an error."""
        return sum(names.total() for names in self.errors.values())


class Request:
    """A heavy read that is encoded once for all its clients."""

    def __init__(self, read: HeavyRead, outcomes: Outcomes) -> None:
        self._read = read
        self._outcomes = outcomes
        self._first = b"".join(pack_command(*argv) for argv in read.commands if CURSOR not in argv)
        self._later = [argv for argv in read.commands if CURSOR in argv]

    async def repeat(self, address: str, manner: Manner, chance: random.Random) -> None:
        """Send the read again and again, until the task is cancelled."""
        while True:
            patience = chance.uniform(0.05, 3) if manner is Manner.HANGS_UP else None
            await self.send(address, patience, is_slow=manner is Manner.SLOW)
            await asyncio.sleep(chance.uniform(0, 2 * PAUSE_SECONDS))

    async def send(self, address: str, patience: float | None, *, is_slow: bool = False) -> None:
        """Send the read on a new connection and count its outcome. Hang up after `patience` seconds."""
        name = self._read.name
        self._outcomes.sent[name] += 1
        try:
            async with asyncio.timeout(patience):
                error = await self._converse(address, is_slow)
        except TimeoutError:
            return
        except ConnectionRefusedError:
            error = f"{DISCONNECTED}: the node is down"
        except OSError:
            error = DISCONNECTED
        if error:
            self._outcomes.errors.setdefault(re.sub(r"\d+", "N", error), Counter())[name] += 1
        else:
            self._outcomes.answered[name] += 1

    async def _converse(self, address: str, is_slow: bool) -> str:
        with socket.socket() as connection:
            connection.setblocking(False)
            await asyncio.get_running_loop().sock_connect(connection, split_address(address))
            error, tail = await self._exchange(connection, self._first, is_slow)
            for argv in self._later:
                if error:
                    break
                cursor = tail.removesuffix(END).rpartition(b":")[2].strip()
                packed = pack_command(*(cursor if word == CURSOR else word for word in argv))
                error, tail = await self._exchange(connection, packed, is_slow)
            return error

    async def _exchange(self, connection: socket.socket, packed: bytes, is_slow: bool) -> tuple[str, bytes]:
        """Send commands, and return the first error among their replies, if any, and the last bytes."""
        loop = asyncio.get_running_loop()
        await loop.sock_sendall(connection, packed + pack_command(b"ECHO", SENTINEL))
        error = ""
        tail = b"\r\n"
        while not tail.endswith(END):
            chunk = await loop.sock_recv(connection, SLOW_CHUNK_BYTES if is_slow else CHUNK_BYTES)
            if not chunk:
                return error or DISCONNECTED, tail
            may_fail = len(tail) < TAIL_BYTES or len(self._read.commands) > 1
            if may_fail and not error and (found := ERROR.search(tail + chunk)):
                error = found[1].decode()
            tail = (tail + chunk[-TAIL_BYTES:])[-TAIL_BYTES:]
            await asyncio.sleep(PAUSE_SECONDS if is_slow else 0)
        return error, tail
