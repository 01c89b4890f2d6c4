"""The maximum client latency while millions of keys are loaded, flushed and loaded again.

    python benchmarks/waits.py --keys 3000000

This finds stalls that grow with the number of keys, including unforeseen ones. At each node, one client sets
a key and another reads it continuously, while others fill the cluster, overwrite a random eighth, run
FLUSHALL and fill it again. The exit status is 1 if a client got an error or waited longer than an election
timeout, in which case the cluster may also have lost its leader.
"""

from __future__ import annotations

import argparse
import random
import socket
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from harness import Machine, pack_command, resp_call, run_main, split_address
from loads import fill
from report import print_rows
from systems import Ours

KEYS = 3_000_000
VALUE_BYTES = 64
CACHE_MIB = 2_048
WAIT_SECONDS_MAX = 0.5
"""The election timeout."""
ANSWER_SECONDS = 10.0
PAUSE_SECONDS = 0.002
AFTER_SECONDS = 5.0
"""Time to keep measuring after FLUSHALL, while the flushed data is freed in the background."""


class Witness(threading.Thread):
    """A client that repeats one command and records its maximum latency."""

    def __init__(self, address: str, *command: str) -> None:
        super().__init__(daemon=True)
        self._longest = 0.0
        self._since: float | None = None
        """When the command in flight was sent; None between commands."""
        self.error = ""
        self._address = address
        self._command = pack_command(*command)
        self.start()

    def take_longest(self) -> float:
        """Return and reset the maximum latency in seconds, including that of a command in flight."""
        since = self._since
        longest, self._longest = self._longest, 0.0
        return longest if since is None else max(longest, time.monotonic() - since)

    def run(self) -> None:
        """Repeat the command until an error occurs."""
        try:
            with socket.create_connection(split_address(self._address), ANSWER_SECONDS) as connection:
                while not self.error:
                    self._since = began = time.monotonic()
                    connection.sendall(self._command)
                    answer = connection.recv(1024)
                    self._longest, self._since = max(self._longest, time.monotonic() - began), None
                    if not answer or answer.startswith(b"-"):
                        self.error = f"{self._address} answered {answer!r}"
                    time.sleep(PAUSE_SECONDS)
        except OSError as error:
            self.error = f"{self._address}: {error}"


def phases(ours: Ours, keys: int) -> dict[str, Callable[[], object]]:
    """Return the phases by name, in order."""
    address, value = ours.leader_address(), "x" * VALUE_BYTES
    some = random.Random(keys).choices(range(keys), k=keys // 8)
    return {
        "fill": lambda: fill(address, range(keys), value),
        "overwrite an eighth": lambda: fill(address, some, value),
        "FLUSHALL": lambda: resp_call(address, "FLUSHALL", seconds=ANSWER_SECONDS),
        "after it": lambda: time.sleep(AFTER_SECONDS),
        "fill again": lambda: fill(address, range(keys), value),
    }


def watch(ours: Ours, keys: int) -> tuple[list[list[str]], list[str]]:
    """Run the phases, and return the table rows and the failures."""
    setting = [Witness(address, "SET", "witness", "here") for address in ours.cluster.servers]
    reading = [Witness(address, "GET", "witness") for address in ours.cluster.servers]
    rows: list[list[str]] = []
    wrong: list[str] = []
    for name, act in phases(ours, keys).items():
        began = time.monotonic()
        act()
        took = time.monotonic() - began
        waits = [max([witness.take_longest() for witness in some]) for some in (setting, reading)]
        rows.append([name, f"{took:.1f}", *(f"{wait * 1e3:.0f}" for wait in waits)])
        wrong += [f"{name}: {witness.error}" for witness in (*setting, *reading) if witness.error]
        if max(waits) > WAIT_SECONDS_MAX:
            wrong.append(f"{name}: a client waited for {max(waits):.2f} s")
        if wrong:
            break
    return rows, wrong


def parse_options(arguments: Sequence[str] | None = None) -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--keys", type=int, default=KEYS, help=f"how many (default {KEYS:,})")
    parser.add_argument(
        "--cache-mib",
        type=int,
        default=CACHE_MIB,
        help=f"cache-bytes of a node, in MiB (default {CACHE_MIB:,})",
    )
    options = parser.parse_args(arguments)
    if min(options.keys, options.cache_mib) <= 0:
        parser.error("numbers must be positive")
    return options


def main() -> int:
    """Run the benchmark. The exit status is 1 if a client waited too long."""
    options = parse_options()
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name:
        for line in Machine.inspect(Path(name)).lines():
            print(line)
        settings = {"cache-bytes": options.cache_mib * 1024 * 1024}
        with Ours(Path(name) / "ours", settings=settings) as ours:
            rows, wrong = watch(ours, options.keys)
    headings = ("seconds", "longest SET ms", "longest GET ms")
    print_rows(f"{options.keys:,} keys", headings, rows)
    for sentence in wrong:
        print(f"WRONG: {sentence}")
    return 1 if wrong else 0


if __name__ == "__main__":
    run_main(main)
