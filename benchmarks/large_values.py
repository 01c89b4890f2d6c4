"""The memory of nodes while gigabytes of large values are written, read, scanned, deleted and expire.

    python benchmarks/large_values.py --values 5120 --nodes 3

Nodes have their default settings but for a longer request timeout, and each is killed when it exceeds
`--cap-mib`, as a container's limit does. The table has the peak resident memory of each node in each phase.
The exit status is 1 when a node has died or a reply was wrong.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import signal
import socket
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import hiredis

from balsadb.testing import LocalCluster
from harness import BenchError, Machine, pack_command, run_main, say, split_address
from kit.waiting import wait_until
from report import print_rows

MIB = 1024 * 1024
POLL_SECONDS = 0.02
PATIENCE_SECONDS = 600
TOGETHER = 48
"""Values per reply or log entry, both of which are limited to 64 MiB."""
READERS = 16
PARTS = ("read", "delete", "expire")
DELETE = b"return redis.call('DEL', unpack(KEYS))"
MEASURE = b"local n = 0 for _, key in ipairs(KEYS) do n = n + redis.call('STRLEN', key) end return n"
type Command = tuple[bytes | int, ...]


class Cap:
    """Kills nodes that exceed a memory limit, and tracks each node's peak resident memory."""

    def __init__(self, cluster: LocalCluster, mib: int) -> None:
        self._cluster, self._mib = cluster, mib
        self._lock = threading.Lock()
        self._peaks = dict.fromkeys(cluster.nodes, 0)
        self._closed = threading.Event()
        threading.Thread(target=self._watch, daemon=True).start()

    def close(self) -> None:
        """Stop watching the nodes."""
        self._closed.set()

    def _watch(self) -> None:
        while not self._closed.wait(POLL_SECONDS):
            self.look()

    def look(self, *, anew: bool = False) -> list[int]:
        """Return each node's peak in MiB. With `anew`, also reset the peaks."""
        with self._lock:
            for node in list(self._cluster.nodes.values()):
                if node.running and (pid := node.pid) is not None:
                    with contextlib.suppress(OSError):  # the process has exited
                        self._look_at(node.id, pid, anew)
            peaks = list(self._peaks.values())
            if anew:
                self._peaks = dict.fromkeys(self._peaks, 0)
        return peaks

    def _look_at(self, node: int, pid: int, anew: bool) -> None:
        found = re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())
        peak = int(found[1]) >> 10 if found else 0
        self._peaks[node] = max(self._peaks.get(node, 0), peak)
        if peak > self._mib:
            os.kill(pid, signal.SIGKILL)
        elif anew:
            Path(f"/proc/{pid}/clear_refs").write_text("5")


def _packed(command: Command) -> bytes:
    return pack_command(*(b"%d" % word if isinstance(word, int) else word for word in command))


def replies_to(address: str, commands: Sequence[Command]) -> Iterator[Any]:
    """Send commands as one pipeline, and yield their replies."""
    reader = hiredis.Reader()
    with socket.create_connection(split_address(address), PATIENCE_SECONDS) as connection:
        connection.sendall(b"".join(_packed(command) for command in commands))
        for _ in commands:
            while (reply := reader.gets()) is False:
                data = connection.recv(MIB)
                if not data:
                    raise ConnectionResetError("the node has closed the connection")
                reader.feed(data)
            yield reply


def expect(what: str, found: object, wanted: object) -> None:
    """End the run when a reply is wrong."""
    if found != wanted:
        raise BenchError(f"{what}: {str(found)[:200]} instead of {str(wanted)[:200]}")


class Phases:
    """The phases of the benchmark."""

    def __init__(self, cluster: LocalCluster, count: int) -> None:
        self.cluster = cluster
        self.keys = [b"frame:%06d" % number for number in range(count)]
        self.address = cluster.servers[0]
        self._write_seconds = 0.0

    def of(self, part: str) -> list[tuple[str, Callable[[], None]]]:
        """Return the phases of a part with their names. Each part begins and ends without keys."""
        behind: dict[str, list[tuple[str, Callable[[], None]]]] = {
            "read": [
                ("GET in pipelines, MGET", self.read),
                ("one pipeline of all GETs, one MGET of all", self.read_too_much),
                (f"{READERS} clients that do not read", self.leave_unread),
                ("EXISTS, TOUCH, TTL, TYPE, STRLEN, a script", self.look),
                ("SCAN with MATCH and TYPE, KEYS, RANDOMKEY", self.scan),
                ("one DEL of all", self.delete),
                ("restart, which replays the DEL", self.restart),
            ],
            "delete": [("UNLINK, pipeline, MULTI, script", self.delete_in_other_ways)],
            "expire": [
                ("PEXPIREAT, all at one moment", self.expire),
                ("restart, which replays the expiry", self.restart),
            ],
        }
        return [("write", self.write), *behind[part]]

    def ask(self, *commands: Command) -> list[Any]:
        """Return the replies to a pipeline."""
        return list(replies_to(self.address, commands))

    def _groups(self) -> list[list[bytes]]:
        return [self.keys[start : start + TOGETHER] for start in range(0, len(self.keys), TOGETHER)]

    def settle(self) -> None:
        """Wait until every node has applied everything."""
        for address in self.cluster.servers:

            def answers(address: str = address) -> bool:
                return list(replies_to(address, [(b"EXISTS", b"absent")])) == [0]

            wait_until(answers, PATIENCE_SECONDS, f"an answer of {address}")

    def write(self) -> None:
        """Create each value with SETRANGE, so that the log stays small and a restart replays many values."""
        began = time.monotonic()
        for keys in self._groups():
            expect(
                "SETRANGE", self.ask(*((b"SETRANGE", key, MIB - 1, b"x") for key in keys)), [MIB] * len(keys)
            )
        self._write_seconds = time.monotonic() - began

    def read(self) -> None:
        """Read every value, in batches that fit into a reply."""
        value = bytes(MIB - 1) + b"x"
        for number, keys in enumerate(self._groups()):
            found = (
                self.ask((b"MGET", *keys))[0] if number % 2 else self.ask(*((b"GET", key) for key in keys))
            )
            expect("values", found == [value] * len(keys), True)

    def read_too_much(self) -> None:
        """Request all values at once, which the node may reject."""
        self.ask((b"MGET", *self.keys))
        for first in ([], [(b"DEL", b"absent")]):
            with contextlib.suppress(ConnectionResetError):
                for _ in replies_to(self.address, [*first, *((b"GET", key) for key in self.keys)]):
                    pass

    def leave_unread(self) -> None:
        """Let several clients request large replies at once and never read them."""
        with contextlib.ExitStack() as stack:
            for keys in self._groups()[:READERS]:
                connection = stack.enter_context(socket.create_connection(split_address(self.address)))
                connection.sendall(pack_command(b"MGET", *keys))
            self.settle()

    def look(self) -> None:
        """Run commands that need only a key's metadata."""
        keys, count = self.keys, len(self.keys)
        expect("EXISTS, TOUCH", self.ask((b"EXISTS", *keys), (b"TOUCH", *keys)), [count, count])
        for name, reply in ((b"TTL", -1), (b"TYPE", b"string"), (b"STRLEN", MIB)):
            expect(name.decode(), self.ask(*((name, key) for key in keys)), [reply] * count)
        expect("EVAL", self.ask((b"EVAL", MEASURE, count, *keys)), [count * MIB])

    def scan(self) -> None:
        """Enumerate all keys."""
        cursor = b"0"
        found: list[bytes] = []
        while cursor != b"0" or not found:
            [[cursor, keys]] = self.ask(
                (b"SCAN", cursor, b"MATCH", b"frame:*", b"COUNT", 1000, b"TYPE", b"string")
            )
            found += keys
        expect("SCAN", found, self.keys)
        expect("KEYS", self.ask((b"KEYS", b"*")), [self.keys])
        expect("RANDOMKEY", set(self.ask(*[(b"RANDOMKEY",)] * 100)) - set(self.keys), set())

    def delete(self) -> None:
        """Delete all keys with one command, after a restart so that none is cached."""
        self._restart()
        expect("DEL", self.ask((b"DEL", *self.keys)), [len(self.keys)])

    def delete_in_other_ways(self) -> None:
        """Delete a quarter of the keys each with UNLINK, a pipeline, a transaction and a script."""
        first, second, third, fourth = (self.keys[start::4] for start in range(4))
        expect("UNLINK", self.ask((b"UNLINK", *first)), [len(first)])
        expect("pipeline", self.ask(*((b"DEL", key) for key in second)), [1] * len(second))
        expect(
            "EXEC", self.ask((b"MULTI",), *((b"DEL", key) for key in third), (b"EXEC",))[-1], [1] * len(third)
        )
        expect("EVAL", self.ask((b"EVAL", DELETE, len(fourth), *fourth)), [len(fourth)])

    def expire(self) -> None:
        """Give all keys the same expiry time, and wait until they are gone."""
        moment = time.time() + 2 * self._write_seconds  # after the last PEXPIREAT
        for keys in self._groups():
            replies = self.ask(*((b"PEXPIREAT", key, int(moment * 1000)) for key in keys))
            expect("PEXPIREAT", replies, [1] * len(keys))
        say(f"all keys expire in {moment - time.time():.0f} s")
        wait_until(
            lambda: self.ask((b"DBSIZE",)) == [0], moment - time.time() + PATIENCE_SECONDS, "the expiry"
        )

    def _restart(self) -> None:
        self.cluster.kill()
        self.cluster.start()
        self.cluster.wait_ready(PATIENCE_SECONDS)
        self.settle()

    def restart(self) -> None:
        """Kill and restart all nodes, and check that no key is left."""
        self._restart()
        expect("DBSIZE", self.ask((b"DBSIZE",)), [0])


def measure(cluster: LocalCluster, values: int, cap_mib: int, parts: Sequence[str]) -> Iterator[list[str]]:
    """Yield a row for each phase."""
    cap, phases = Cap(cluster, cap_mib), Phases(cluster, values)
    for name, phase in [one for part in parts for one in phases.of(part)]:
        began = time.monotonic()
        try:
            phase()
            phases.settle()
        except OSError as error:
            raise BenchError(f"{name}: {error}; the nodes took {cap.look()} MiB") from None
        row = [name, f"{time.monotonic() - began:.0f}", *map(str, cap.look(anew=True))]
        say("  ".join(row))
        yield row


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument(
        "--values", type=int, default=5120, help="how many of 1 MiB, 4 to 8,000 (default 5,120)"
    )
    parser.add_argument("--nodes", type=int, default=3, help="how many (default 3)")
    parser.add_argument("--cap-mib", type=int, default=1024, help="memory of a node (default 1,024)")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS, help="which parts (default all)")
    options = parser.parse_args()
    if not 4 <= options.values <= 8000:
        parser.error("--values must be 4 to 8,000: KEYS and `unpack` take no more")
    settings = {"request-timeout-ms": PATIENCE_SECONDS * 1000}
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name:
        for line in Machine.inspect(Path(name)).lines():
            print(line)
        with LocalCluster(options.nodes, directory=name, settings=settings) as cluster:
            rows = list(measure(cluster, options.values, options.cap_mib, options.only))
    print_rows(f"{options.values:,} MiB", ["seconds", *(f"node {node} MiB" for node in cluster.nodes)], rows)


if __name__ == "__main__":
    run_main(main)
