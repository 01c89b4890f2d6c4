"""The least that a replicated write and a confirmed read cost in plain Python on uvloop.

A leader and a follower append each SET to a file and sync it. For a GET, the leader only asks the follower.
There are no terms, checksums, timers or batches, and the sync blocks the event loop, so this is a baseline
for one client and no database.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from signal import SIGCONT, SIGSTOP
from typing import cast

import hiredis
import uvloop

from harness import Server, answers, free_ports, pack_command
from kit.waiting import wait_until
from systems import START_SECONDS, System

BASELINE = "baseline"
HOST = "127.0.0.1"
LOG_BYTES = 4 << 20
CONFIRM = pack_command("CONFIRM")
DONE = pack_command("DONE")


class Log:
    """A ring that is filled with zeros in advance, like a segment of ours, so a sync writes no metadata."""

    def __init__(self) -> None:
        self._file = os.open("log", os.O_WRONLY | os.O_CREAT, 0o600)
        self._end = 0
        for _ in range(LOG_BYTES // 4096):
            os.write(self._file, bytes(4096))
        os.fsync(self._file)

    def append(self, entry: bytes) -> None:
        """Write an entry and sync it."""
        if self._end + len(entry) > LOG_BYTES:
            self._end = 0
        self._end += os.pwrite(self._file, entry, self._end)
        os.fdatasync(self._file)


class Connection(asyncio.Protocol):
    """Parses commands, and passes each to a function."""

    def __init__(self, handle: Callable[[asyncio.Transport, list[bytes]], None]) -> None:
        self._handle = handle
        self._reader = hiredis.Reader()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._reader.feed(data)
        while argv := self._reader.gets():
            self._handle(self._transport, argv)


class Node:
    """The handlers of both roles."""

    follower: asyncio.Transport

    def __init__(self) -> None:
        self._log = Log()
        self._values: dict[bytes, bytes] = {}
        self._waiting: deque[tuple[asyncio.Transport, list[bytes]]] = deque()

    def lead(self, client: asyncio.Transport, argv: list[bytes]) -> None:
        """Take a client's command. Both nodes sync at the same time."""
        self._waiting.append((client, argv))
        if argv[0] == b"SET":
            entry = pack_command(*argv)
            self.follower.write(entry)
            self._log.append(entry)
        else:
            self.follower.write(CONFIRM)

    def follow(self, leader: asyncio.Transport, argv: list[bytes]) -> None:
        """Acknowledge a message of the leader."""
        if argv[0] == b"SET":
            self._log.append(pack_command(*argv))
        leader.write(DONE)

    def answer(self, _follower: asyncio.Transport, _done: list[bytes]) -> None:
        """Run the oldest command, which the follower has acknowledged."""
        client, argv = self._waiting.popleft()
        if argv[0] == b"SET":
            self._values[argv[1]] = argv[2]
            client.write(b"+OK\r\n")
        else:
            value = self._values.get(argv[1], b"")
            client.write(b"$%d\r\n%b\r\n" % (len(value), value))


async def serve(port: int, follower_port: int = 0) -> None:
    """Run a follower, or the leader of one."""
    loop = asyncio.get_running_loop()
    node = Node()
    if follower_port:
        node.follower, _ = await loop.create_connection(partial(Connection, node.answer), HOST, follower_port)
    handle = node.lead if follower_port else node.follow
    server = await loop.create_server(lambda: Connection(handle), HOST, port)
    await server.serve_forever()


class Baseline(System):
    """The two processes."""

    name = BASELINE
    version = ""
    durability = "fdatasync has returned on both nodes"

    def __init__(self, directory: Path, prefix: Sequence[str] = ()) -> None:
        ports = [str(port) for port in free_ports(2)]
        command = [*prefix, sys.executable, __file__]
        self.address = f"{HOST}:{ports[0]}"
        self._servers = {
            f"{HOST}:{ports[1]}": Server("follower", [*command, ports[1]], directory / "follower"),
            self.address: Server("leader", [*command, *ports], directory / "leader"),
        }

    def start(self) -> None:
        for address, server in self._servers.items():
            server.start()
            wait_until(
                partial(answers, address, "GET", "key"), START_SECONDS, f"the baseline's {server.name}"
            )

    def close(self) -> None:
        for server in self._servers.values():
            server.kill()

    def sleep(self) -> None:
        for server in self._servers.values():
            server.signal(SIGSTOP)

    def wake(self) -> None:
        for server in self._servers.values():
            server.signal(SIGCONT)

    def pids(self) -> dict[str, list[int]]:
        return {server.name: [server.pid] for server in self._servers.values()}

    def leader_address(self) -> str:
        """Return the address for clients."""
        return self.address


if __name__ == "__main__":
    uvloop.run(serve(*map(int, sys.argv[1:])))
