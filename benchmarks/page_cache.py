"""One node as a cache of rendered pages that is much larger than its memory.

    python benchmarks/page_cache.py --gigabytes 10 --server .venv-native/bin/balsadb

The node has default settings, except for its request timeout. The values are distinct and incompressible, and
the keys are random. Each command runs once for each key, in pipelines of one client. Its CPU time and bytes
include the checkpoints and compactions that follow.

Reads and writes are those of system calls, so the page cache does not hide them.
"""

from __future__ import annotations

import argparse
import random
import re
import socket
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import hiredis

from harness import BenchError, Machine, cpu_seconds, pack_command, run_main, run_output, say, split_address
from restarted import RestartedCluster
from tables import PAGE, written

VALUE_BYTES = 50_000
PIPELINE = 50
PATIENCE_SECONDS = 600
SETTINGS = {"request-timeout-ms": 1_000 * PATIENCE_SECONDS}
"""On a busy machine, writes may wait long for compaction."""
QUIET_SECONDS = 3
QUIET_BYTES = 1_000_000
"""Background work has ended when the node moves fewer bytes than this in `QUIET_SECONDS`."""
HEADINGS = [
    "keys/s",
    "CPU, µs/key",
    "read per byte stored",
    "written per byte stored",
    "disk, GB",
    "peak memory, MiB",
]


class Load:
    """The client. It counts its traffic, which is not the node's work on the disk."""

    def __init__(self, connection: socket.socket, count: int) -> None:
        self._connection = connection
        self._reader = hiredis.Reader()
        self._random = random.Random(1)
        self.keys = [b"page:%016x" % self._random.getrandbits(64) for _ in range(count)]
        self._noise = self._random.randbytes(1 << 26)
        self.sent = 0
        self.received = 0

    def _value(self, key: bytes) -> bytes:
        start = int(key[-8:], 16) % (len(self._noise) - VALUE_BYTES)
        return key + self._noise[start : start + VALUE_BYTES - len(key)]

    def ask(self, commands: list[bytes]) -> Iterator[Any]:
        """Send a pipeline, and yield its replies."""
        self._connection.sendall(b"".join(commands))
        self.sent += sum(map(len, commands))
        for _ in commands:
            while (reply := self._reader.gets()) is False:
                data = self._connection.recv(1 << 20)
                if not data:
                    raise BenchError("the node has closed the connection")
                self.received += len(data)
                self._reader.feed(data)
            yield reply

    def _each(self, command: Callable[[bytes], bytes], is_right: Callable[[bytes, Any], bool]) -> None:
        self._random.shuffle(self.keys)
        for first in range(0, len(self.keys), PIPELINE):
            keys = self.keys[first : first + PIPELINE]
            for key, reply in zip(keys, self.ask([command(key) for key in keys]), strict=True):
                if isinstance(reply, Exception) or not is_right(key, reply):
                    raise BenchError(f"{key!r}: the reply is {str(reply)[:200]}")

    def set(self) -> None:
        """Write every value, with a TTL."""
        self._each(lambda key: pack_command("SET", key, self._value(key), "EX", "99999"), lambda *_: True)

    def get(self) -> None:
        """Read and check every value."""
        self._each(lambda key: pack_command("GET", key), lambda key, reply: reply == self._value(key))

    def scan(self) -> None:
        """List all keys."""
        cursor = b""
        found = 0
        while cursor != b"0":
            [(cursor, keys)] = self.ask([pack_command("SCAN", cursor or "0", "COUNT", "1000")])
            found += len(keys)
        if found < len(self.keys):
            raise BenchError(f"SCAN has found {found} of {len(self.keys)} keys")

    def ttl(self) -> None:
        """Read every TTL."""
        self._each(lambda key: pack_command("TTL", key), lambda _, reply: reply > 0)

    def expire(self) -> None:
        """Renew every TTL."""
        self._each(lambda key: pack_command("EXPIRE", key, "99999"), lambda _, reply: reply == 1)

    def delete(self) -> None:
        """Delete every key."""
        self._each(lambda key: pack_command("DEL", key), lambda _, reply: reply == 1)


def _fact(pid: int, file: str, name: str) -> int:
    return int(re.findall(rf"{name}:\s+(\d+)", Path(f"/proc/{pid}/{file}").read_text())[0])


def settled(pid: int, load: Load) -> list[float]:
    """Wait for the end of background work. Return the node's CPU time, and its bytes read and written."""
    before = -QUIET_BYTES
    while True:
        read = _fact(pid, "io", "rchar")
        wrote = _fact(pid, "io", "wchar")
        if read + wrote - before < QUIET_BYTES:
            return [cpu_seconds(pid), read - load.sent, wrote - load.received]
        before = read + wrote
        time.sleep(QUIET_SECONDS)


def disk_bytes(directory: Path) -> int:
    """Return the space that the files in a directory take."""
    size = 0
    for path in directory.rglob("*"):
        with suppress(FileNotFoundError):
            size += path.stat().st_blocks * 512
    return size


def measure(pid: int, load: Load, directory: Path) -> Iterator[list[str]]:
    """Yield a row for each command."""
    phases = {"SET": load.set, "GET": load.get, "SCAN": load.scan, "TTL": load.ttl}
    count = len(load.keys)
    before = settled(pid, load)
    for name, phase in (phases | {"EXPIRE": load.expire, "DEL": load.delete}).items():
        Path(f"/proc/{pid}/clear_refs").write_text("5")
        began = time.monotonic()
        phase()
        rate = count / (time.monotonic() - began)
        after = settled(pid, load)
        cpu, *moved = (new - old for new, old in zip(after, before, strict=True))
        before = after
        row = [f"`{name}`", f"{float(f'{rate:.3g}'):,.0f}", f"{1e6 * cpu / count:,.1f}"]
        row += [f"{size / count / VALUE_BYTES:.3f}" for size in moved]
        row += [f"{disk_bytes(directory) / 1e9:.1f}", f"{_fact(pid, 'status', 'VmHWM') >> 10:,}"]
        say("  ".join(row))
        yield row


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--gigabytes", type=float, default=10, help="of all values (default 10)")
    parser.add_argument("--server", default=Path(sys.executable).with_name("balsadb"), help="a `balsadb`")
    parser.add_argument("--write", action="store_true", help="write the table into docs/performance.md")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name:
        facts = [line for line in Machine.inspect(Path(name)).lines() if not line.startswith("BalsaDB")]
        print(*facts, run_output([str(options.server), "--version"], PATIENCE_SECONDS), sep="\n")
        with (
            RestartedCluster(
                1, directory=name, command=[str(options.server), "serve"], settings=SETTINGS
            ) as cluster,
            socket.create_connection(split_address(cluster.servers[0]), PATIENCE_SECONDS) as connection,
        ):
            load = Load(connection, int(options.gigabytes * 1e9) // VALUE_BYTES)
            try:
                rows = list(measure(cluster.nodes[1].pid or 0, load, Path(name)))
            except BenchError, OSError:
                say(cluster.nodes[1].log_tail())
                raise
    head = [f"{options.gigabytes:g} GB, one run", *HEADINGS]
    table = "\n".join(f"| {' | '.join(row)} |" for row in [head, ["---"] * len(head), *rows])
    print(table)
    if options.write:
        PAGE.write_text(written(PAGE.read_text(), "large-values", table))


if __name__ == "__main__":
    run_main(main)
