"""Runs and measures the commands of `size_limits.py`, on nodes that are killed above a memory limit."""

from __future__ import annotations

import multiprocessing
import socket
import time
from collections.abc import Callable, Iterable, Sequence
from multiprocessing.connection import Connection as Pipe
from typing import Any

import hiredis

from balsadb.testing import LocalCluster
from harness import BenchError, pack_command, raft_fact, say, split_address
from kit.waiting import wait_until
from large_values import MIB, PATIENCE_SECONDS, Cap, expect

PROBE_SECONDS = 0.05
PROBE_VALUE = bytes(100)


class Client:
    """A connection that sends a whole pipeline before it reads, as most Redis clients do."""

    def __init__(self, address: str) -> None:
        self._socket = socket.create_connection(split_address(address), PATIENCE_SECONDS)
        self._reader = hiredis.Reader()

    def send(self, data: bytes, count: int = 1) -> list[Any]:
        """Send `count` encoded commands, and return their replies."""
        self._socket.sendall(data)
        replies: list[Any] = []
        while len(replies) < count:
            if (reply := self._reader.gets()) is not False:
                replies.append(reply)
            elif received := self._socket.recv(MIB):
                self._reader.feed(received)
            else:
                raise BenchError("the node has closed the connection")
        return replies

    def ask(self, *argv: str | bytes) -> Any:
        """Send one command, and return its reply."""
        return self.send(pack_command(*argv))[0]


def probe(address: str, pipe: Pipe) -> None:
    """Send commands at a fixed rate until told to stop; then report the longest wait, and the errors."""
    client, due, count, longest = Client(address), time.monotonic(), 0, 0.0
    errors: list[str] = []
    pipe.send(None)
    while not pipe.poll(max(0.0, due - time.monotonic())):
        try:
            reply = client.ask("GET", "probe") if count % 2 else client.ask("SET", "probe", PROBE_VALUE)
        except OSError, BenchError:  # the node is killed, which the rig notices itself
            break
        finally:
            longest = max(longest, time.monotonic() - due)
        errors += [str(reply)] if isinstance(reply, hiredis.ReplyError) else []
        due, count = due + PROBE_SECONDS, count + 1
    pipe.send((longest, errors))


class Rig:
    """A new cluster for one limit. Commands go to a follower, if there is one."""

    def __init__(self, cluster: LocalCluster, cap: Cap, rows: list[list[str]], replays: bool) -> None:
        self._cluster, self._cap, self._rows, self._replays = cluster, cap, rows, replays
        self._connect()

    def _connect(self) -> None:
        servers = self._cluster.servers
        self.address = servers[self._cluster.wait_leader(PATIENCE_SECONDS) % len(servers)]
        self.client = Client(self.address)
        self.fill([["HSET", "the feature level", "is", "raised"]])
        self._term = raft_fact(self.address, "raft_term")

    def fill(self, commands: Iterable[Sequence[str | bytes]]) -> None:
        """Run commands that prepare a row."""
        for argv in commands:
            if isinstance(reply := self.client.ask(*argv), hiredis.ReplyError):
                raise BenchError(f"{argv[0]!r}: {reply}")
        self._settle()

    def row(self, name: str, data: bytes, check: Callable[[Any], object], count: int = 1) -> None:
        """Run `count` encoded commands. `check` gets the reply, or a list of several."""
        self.measure(name, lambda: self._send(name, data, check, count))

    def write(self, name: str, data: bytes, check: Callable[[Any], object], count: int = 1) -> None:
        """Like `row`, and kill the nodes at once, so that they replay the commands and save them then."""
        self.measure(name, lambda: self._send(name, data, check, count), restarts=True)

    def refused(self, name: str, data: bytes, text: str, count: int = 1) -> None:
        """Run encoded commands, of which one of the last two must get an error with `text`."""
        self.row(f"{name}: refused", data, lambda got: text in str(got if count == 1 else got[-2:]), count)

    def _send(self, name: str, data: bytes, check: Callable[[Any], object], count: int) -> None:
        replies = self.client.send(data, count)
        if not check(replies[-1] if count == 1 else replies):
            raise BenchError(f"{name}: wrong reply {str(replies[-1])[:200]}")

    def measure(self, name: str, run: Callable[[], object], restarts: bool = False) -> None:
        """Add a row for what `run` does beside another client, up to the end of the next checkpoint."""
        restarts = restarts and self._replays
        ours, theirs = multiprocessing.Pipe()
        other = multiprocessing.Process(target=probe, args=(self.address, theirs), daemon=True)
        other.start()
        ours.recv()
        began = time.monotonic()
        run()
        seconds = time.monotonic() - began
        terms = {raft_fact(at, "raft_term") for at in self._cluster.servers if at != self.address}
        if restarts:
            self._kill()
        ours.send(None)
        longest, errors = ours.recv()
        other.join()
        expect(f"{name}: the other client's errors", errors[:3], [])
        expect(f"{name}: the terms", terms | {self._term}, {self._term})
        if restarts:
            self._start()
        self._save()
        self._add(name, f"{seconds:.2f}", f"{1000 * longest:.0f}")

    def _add(self, name: str, seconds: str, longest: str) -> None:
        self._check_alive()
        self._rows.append([name, seconds, longest, str(max(self._cap.look(anew=True)))])
        say("  ".join(self._rows[-1]))

    def _check_alive(self) -> None:
        for node in self._cluster.nodes.values():
            if not node.running:
                raise BenchError(f"node {node.id} has {node.exit_text}")

    def _kill(self) -> None:
        self._cap.look()
        self._check_alive()
        self._cluster.kill()

    def _start(self) -> None:
        self._cluster.start()
        self._cluster.wait_ready(PATIENCE_SECONDS)
        self._connect()

    def _settle(self) -> None:
        for address in self._cluster.servers:
            expect("a read", Client(address).ask("EXISTS", "absent"), 0)

    def _save(self) -> None:
        """Wait until all nodes have written a checkpoint of the changes so far."""
        self._settle()
        goal, servers = raft_fact(self.address, "raft_applied_index"), self._cluster.servers
        for address in servers:
            Client(address).ask("RAFT", "SNAPSHOT")
        wait_until(
            lambda: all(raft_fact(address, "raft_snapshot_index") >= goal for address in servers),
            PATIENCE_SECONDS,
            "a checkpoint of each node",
            every=0.1,
        )

    def restart(self, name: str) -> None:
        """Restart the nodes from their checkpoints."""
        self._save()
        keys, began = self.client.ask("DBSIZE"), time.monotonic()
        self._kill()
        self._start()
        expect("the keys after a restart", self.client.ask("DBSIZE"), keys)
        self._add(f"{name}: a restart", f"{time.monotonic() - began:.2f}", "")

    def add_node(self, name: str) -> None:
        """Add a node, which gets a snapshot or the log."""
        keys, began = self.client.ask("DBSIZE"), time.monotonic()
        added = self._cluster.join(len(self._cluster.nodes) + 1)
        self._cluster.wait_ready(PATIENCE_SECONDS)
        expect("the keys of the new node", Client(added.client_address).ask("DBSIZE"), keys)
        self._add(f"{name}: a new node", f"{time.monotonic() - began:.2f}", "")
