"""The CPU instructions of a SET and a GET, beside other builds. Needs valgrind, and no quiet machine.

    python benchmarks/instructions.py OTHER/bin/python ...

One node runs in one process without sockets, disk or timers, so the counts repeat. They include parsing,
dispatch, Raft, the state machine and the reply, but not the event loop, the WAL or checkpoints.
"""

from __future__ import annotations

import gc
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import Any

COMMANDS = {
    "SET": (b"*3\r\n$3\r\nSET\r\n$8\r\nkey%05d\r\n$256\r\n" + b"x" * 256 + b"\r\n", b"+OK\r\n"),
    "GET": (b"*2\r\n$3\r\nGET\r\n$8\r\nkey%05d\r\n", b"$256\r\n" + b"x" * 256 + b"\r\n"),
}
LOADS = [(name, clients, depth) for name in COMMANDS for clients, depth in ((1, 1), (64, 1), (64, 16))]
"""The command, the number of clients, and how many commands each sends at a time."""
COUNT = 1_024
"""Commands of each load, each on a key of its own."""
WALL_MS = 1_700_000_000_000


class Transport:
    """A client's socket, which counts the bytes of replies."""

    received = 0

    def write(self, data: bytes) -> None:
        """Take replies."""
        self.received += len(data)

    def is_closing(self) -> bool:
        """Stay open."""
        return False

    def __getattr__(self, name: str) -> object:
        return lambda *_, **__: 0 if name == "get_write_buffer_size" else None


class Node:
    """A cluster of one, whose log writes are durable at once."""

    def __init__(self) -> None:
        from balsadb.kv.apply.machine import StateMachine
        from balsadb.raft.node import Node, Options, Recovered
        from balsadb.raft.types import Configuration, Member
        from balsadb.replica.limits import ReplicaOptions
        from balsadb.replica.replica import Replica
        from balsadb.server.clients.net.connection import ClientConnection
        from balsadb.server.clients.net.registry import ClientRegistry

        members = Configuration(voters=(1,), members=(Member(1, "h:1", "c:1", b"store"),), cluster_id=b"c")
        raft = Node(1, members, Recovered(), Options(), Random(1), WALL_MS, boot=1)
        options = ReplicaOptions(collect_commands_min=1)
        self.replica = Replica(raft, StateMachine([1]), 1, options, store_id=b"store", client_address="c:1")
        self.now_ms = 0
        clock: Any = SimpleNamespace(monotonic_ms=lambda: self.now_ms, wall_ms=lambda: WALL_MS, wall_us=int)
        driver: Any = SimpleNamespace(replica=self.replica, wake=int, wake_to_end=int)
        view: Any = None
        self.registry = ClientRegistry(driver, view, clock, 100)
        while not self.replica.machine.level:
            self.now_ms += 10
            self.replica.tick(self.now_ms, WALL_MS + self.now_ms)
            self.turn()
        self.clients = [ClientConnection(self.registry) for _ in range(64)]
        self.transports: list[Any] = [Transport() for _ in self.clients]
        for client, transport in zip(self.clients, self.transports, strict=True):
            client.connection_made(transport)

    def turn(self) -> None:
        """Do what the driver does, until nothing is left."""
        replica = self.replica
        while replica.has_work:
            effects = replica.turn(self.now_ms, WALL_MS + self.now_ms, True)
            self.registry.finished(effects.finished)
            self.registry.flush()
            if effects.write is not None:
                replica.persisted(effects.write.number)
            self.now_ms += effects.soon

    def run(self, name: str, clients: int, depth: int) -> None:
        """Run a load, and check the size of its replies."""
        command, reply = COMMANDS[name]
        due = sum(one.received for one in self.transports) + COUNT * len(reply)
        for first in range(0, COUNT, clients * depth):
            for place, client in enumerate(self.clients[:clients]):
                start = first + place * depth
                client.data_received(b"".join([command % key for key in range(start, start + depth)]))
            self.turn()
        assert sum(one.received for one in self.transports) == due


def run_loads() -> None:
    """Under valgrind: fork once without a load and once for each, and print the children's process ids."""
    node = Node()
    for load in LOADS:
        node.run(*load)
    gc.disable()
    for measured in [None, *LOADS]:
        if not (child := os.fork()):
            if measured is not None:
                node.run(*measured)
            os._exit(0)
        assert os.waitpid(child, 0)[1] == 0
        print(child, flush=True)


def count(python: str) -> list[float]:
    """Return the instructions for a command of each load."""
    with tempfile.TemporaryDirectory() as directory:
        valgrind = ["valgrind", "-q", "--tool=cachegrind", "--cache-sim=no"]
        line = [*valgrind, f"--cachegrind-out-file={directory}/%p", python, "-P", __file__, "--run"]
        children = subprocess.check_output(line, env={**os.environ, "PYTHONHASHSEED": "0"}, text=True).split()
        files = [Path(directory, child).read_text() for child in children]
    empty, *totals = [int(re.findall(r"^summary: (\d+)", text, re.MULTILINE)[0]) for text in files]
    return [(total - empty) / COUNT for total in totals]


def main() -> None:
    """Print a row for each load: this build's count, and each other's with this build's ratio to it."""
    ours, *others = [count(python) for python in (sys.executable, *sys.argv[1:])]
    for row, (name, clients, depth) in enumerate(LOADS):
        compared = "".join(f"{other[row]:12,.0f} {ours[row] / other[row]:6.3f}" for other in others)
        print(f"{name}, {clients:2} clients, {depth:2} at a time {ours[row]:12,.0f}{compared}")


if __name__ == "__main__":
    run_loads() if sys.argv[1:] == ["--run"] else main()
