"""Long reads of collections that keep changing: each is complete and of one moment, or fails."""

from __future__ import annotations

import contextlib
import socket
from typing import Any

import hiredis

from balsadb import BlockingClerk
from balsadb.util.address import parse_address
from soak.deployment import PATIENCE_SECONDS
from soak.loads.load import Load
from soak.results import check_window, number_of, payload

LENGTH = 3000
LIST_BYTES = 2500
"""Size of a list element. The list is too large for the kernel's socket buffers."""
SMALL_BYTES = 40
FILL_BATCH = 100
READS = {
    "list": ("LRANGE", "window:list", 0, -1),
    "hash": ("HVALS", "window:hash"),
    "sorted set": ("ZRANGE", "window:zset", 0, -1),
}
RECEIVE_BYTES = 64 * 1024


def check_read(kind: str, values: list[bytes], first_min: int) -> None:
    numbers = [number_of(value, LIST_BYTES if kind == "list" else SMALL_BYTES) for value in values]
    check_window(sorted(numbers) if kind == "hash" else numbers, LENGTH, first_min)


class SlidingWindows(Load):
    """Keeps LENGTH consecutive numbers in a list, a hash and a sorted set, and moves them on atomically."""

    first = 0
    """The lowest number that the collections can hold by now."""

    def prepare(self) -> None:
        self._clerk = self.clerk()
        for start in range(0, LENGTH, FILL_BATCH):
            self._adding(range(start, start + FILL_BATCH)).run()

    def step(self) -> None:
        batch = self._adding(range(self.first + LENGTH, self.first + LENGTH + 1))
        batch.lpop("window:list").hdel("window:hash", self.first).zpopmin("window:zset")
        with self.timed():
            batch.run()
        self.first = self.checked = self.first + 1

    def conclude(self) -> None:
        self.check_all(self._clerk, self.first)

    def check_all(self, clerk: BlockingClerk, first_min: int) -> None:
        for kind, command in READS.items():
            check_read(kind, clerk.execute(*command), first_min)

    def _adding(self, numbers: range) -> Any:
        batch = self._clerk.transaction()
        batch.rpush("window:list", *[payload(number, LIST_BYTES) for number in numbers])
        batch.hset("window:hash", mapping={number: payload(number, SMALL_BYTES) for number in numbers})
        return batch.zadd("window:zset", {payload(number, SMALL_BYTES): number for number in numbers})


class LongReader(Load):
    """Reads at full speed, with the Clerk and through the proxy, which must hide every fault."""

    rate = 0.3

    def __init__(self, name, deployment, seed, windows: SlidingWindows) -> None:
        super().__init__(name, deployment, seed)
        self._windows = windows

    def prepare(self) -> None:
        self._clients = [self.clerk().execute, self.proxied().execute_command]

    def step(self) -> None:
        kind, first_min = self.random.choice(list(READS)), self._windows.first
        with self.timed():
            values = self.random.choice(self._clients)(*READS[kind])
        check_read(kind, values, first_min)
        self.checked += 1


class SlowReader(Load):
    """Takes about one interval between faults to read the list, so that faults strike in mid-reply."""

    def __init__(self, name, deployment, seed, windows: SlidingWindows, node: int | None, seconds: float):
        super().__init__(name, deployment, seed)
        self._windows = windows
        self._is_proxied = node is None
        self._address = deployment.cluster.nodes[node].client_address if node else deployment.proxy_address
        self._seconds = seconds

    def step(self) -> None:
        first_min = self._windows.first
        values = self._read()
        if isinstance(values, list):
            check_read("list", values, first_min)
            self.checked += 1
        elif self._is_proxied:
            raise ConnectionError(f"the proxy did not hide a fault: {values!r}")
        else:
            self.cut_off += 1

    def conclude(self) -> None:
        self.wait_for(lambda: self.checked or self.step())

    def _read(self) -> object:
        """Return the reply, or None if the connection fails."""
        seconds_a_byte = self.random.uniform(0.5, 1.5) * self._seconds / (LENGTH * LIST_BYTES)
        with contextlib.suppress(OSError), socket.socket() as connection:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BYTES)
            connection.settimeout(PATIENCE_SECONDS)
            connection.connect(parse_address(self._address))
            connection.sendall(hiredis.pack_command(READS["list"]))
            reader = hiredis.Reader()
            while data := connection.recv(RECEIVE_BYTES):
                reader.feed(data)
                if (reply := reader.gets()) is not False:
                    return reply
                self.stopping.wait(len(data) * seconds_a_byte)
        return None
