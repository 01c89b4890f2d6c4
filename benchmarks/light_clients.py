"""Clients that heavy readers must not disturb: some time GET and SET, and one holds a lock.

They run in a process of their own, which answers each line of its input with what they have seen since the
previous one.
"""

from __future__ import annotations

import asyncio
import subprocess
import sys
import time
from collections.abc import Sequence

import msgspec

from harness import BenchError, pack_command, split_address

PAUSE_SECONDS = 0.01
LOCK_MS = 2000
RENEWAL_SECONDS = 0.5
OK = b"+OK\r\n"
NIL = b"$-1\r\n"


class Seen(msgspec.Struct):
    """What the clients have seen in some period."""

    waits_ms: dict[str, list[float]] = msgspec.field(default_factory=dict)
    """By command and node."""
    failures: int = 0
    locks_lost: int = 0

    def add(self, other: Seen) -> None:
        """Include another period."""
        for name, waits in other.waits_ms.items():
            self.waits_ms.setdefault(name, []).extend(waits)
        self.failures += other.failures
        self.locks_lost += other.locks_lost

    def quantile_ms(self, share: float) -> float:
        """Return a quantile of the waits, for the command and node where it is highest."""
        series = map(sorted, self.waits_ms.values())
        return max(waits[min(len(waits) - 1, int(len(waits) * share))] for waits in series)


class LightClients:
    """The process of the clients. The lock is held through the first address."""

    def __init__(self, addresses: Sequence[str]) -> None:
        command = [sys.executable, __file__, *addresses]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.take()

    def take(self) -> Seen:
        """Wait for the commands in progress, and return what was seen since the last call."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(b"\n")
        self._process.stdin.flush()
        if not (line := self._process.stdout.readline()):
            raise BenchError("the process of the light clients has ended")
        return msgspec.json.decode(line, type=Seen)

    def close(self) -> None:
        """End the process."""
        self._process.kill()
        self._process.communicate()


class _Client:
    """A connection that is opened again after a failure."""

    PATIENCE_SECONDS = 60

    def __init__(self, address: str) -> None:
        self._address = address
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def call(self, command: str) -> bytes:
        """Return the last line of a short reply, or nothing if the connection failed."""
        try:
            async with asyncio.timeout(self.PATIENCE_SECONDS):
                self._streams = self._streams or await asyncio.open_connection(*split_address(self._address))
                reader, writer = self._streams
                writer.write(pack_command(*command.split()))
                line = await reader.readuntil()
                return await reader.readuntil() if line.startswith(b"$") and line != NIL else line
        except OSError, asyncio.IncompleteReadError:
            if self._streams:
                self._streams[1].close()
            self._streams = None
            return b""

    async def time_commands(self, seen: Seen, end: asyncio.Future[str]) -> None:
        """Time SET and GET in turns, at least once, until the period ends."""
        while True:
            for command, expected in (("SET probe value", OK), ("GET probe", b"value\r\n")):
                began = time.perf_counter()
                reply = await self.call(command)
                waits = seen.waits_ms.setdefault(f"{command} at {self._address}", [])
                waits.append((time.perf_counter() - began) * 1000)
                seen.failures += reply != expected
                await asyncio.sleep(PAUSE_SECONDS)
            if end.done():
                return

    async def hold_lock(self, seen: Seen, end: asyncio.Future[list[None]]) -> None:
        """Renew the lock until the period ends, and take it again whenever it is not held."""
        while not end.done():
            await asyncio.wait([end], timeout=RENEWAL_SECONDS)
            reply = await self.call(f"SET lock holder XX PX {LOCK_MS}")
            if reply == NIL:
                seen.locks_lost += 1
                reply = await self.call(f"SET lock holder PX {LOCK_MS}")
            seen.failures += reply != OK


async def _serve(addresses: Sequence[str]) -> None:
    holder = _Client(addresses[0])
    clients = [_Client(address) for address in addresses]
    while True:
        seen = Seen()
        line = asyncio.create_task(asyncio.to_thread(sys.stdin.readline))
        timed = asyncio.gather(*(client.time_commands(seen, line) for client in clients))
        await holder.hold_lock(seen, timed)
        await timed
        if not await line:
            return
        print(msgspec.json.encode(seen).decode(), flush=True)


if __name__ == "__main__":
    asyncio.run(_serve(sys.argv[1:]))
