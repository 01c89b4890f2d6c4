"""Three nodes at each limit on the size of a command and just past it, while other clients go on.

    python benchmarks/size_limits.py --only values arguments

Nodes have their default settings, and each is killed when it exceeds `--cap-mib`. Another process sends a SET
or a GET to the same node every 50 ms; its latency counts from when the command was due. The exit status is 1
when a reply was wrong, the other client got an error, the term changed, a node died or the digests differ.
"""

from __future__ import annotations

import argparse
import multiprocessing
import socket
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from multiprocessing.connection import Connection as Pipe
from pathlib import Path
from typing import Any

import hiredis

from balsadb.kv.protocol.limits import CURRENT, SCRIPTS_MAX
from balsadb.kv.state.scan_cursors import CURSORS_MAX
from balsadb.resp.parser import ARGUMENTS_MAX
from balsadb.server.clients.dispatch.transaction import QUEUED_COMMANDS_MAX
from balsadb.testing import LocalCluster
from harness import BenchError, Machine, pack_command, raft_fact, run_main, say, split_address
from kit.waiting import wait_until
from large_values import MIB, PATIENCE_SECONDS, Cap, expect
from report import print_rows

PROBE_SECONDS = 0.05
PROBE_VALUE = bytes(100)
REFUSAL_SECONDS_MAX = 1.0
FILL_ITEMS = 10_000
SPIN = b"local n = 0 for i = 1, tonumber(ARGV[1]) do n = n + i % 7 end return redis.call('INCR', 'spun')"


class Client:
    """A connection that sends a whole pipeline before it reads, as most Redis clients do."""

    def __init__(self, address: str) -> None:
        self._socket = socket.create_connection(split_address(address), PATIENCE_SECONDS)
        self._reader = hiredis.Reader()
        self.sent_at = 0.0

    def send(self, data: bytes, count: int = 1) -> list[Any]:
        """Send `count` encoded commands, and return their replies."""
        self._socket.sendall(data)
        self.sent_at = time.monotonic()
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
    """Send commands at a fixed rate until told to stop; then report their latencies and errors."""
    client, due = Client(address), time.monotonic()
    latencies: list[float] = []
    errors: list[str] = []
    while not pipe.poll(max(0.0, due - time.monotonic())) or not latencies:
        reply = client.ask("GET", "probe") if len(latencies) % 2 else client.ask("SET", "probe", PROBE_VALUE)
        latencies.append(time.monotonic() - due)
        errors += [str(reply)] if isinstance(reply, hiredis.ReplyError) else []
        due += PROBE_SECONDS
    pipe.send((sorted(latencies), errors))


class Rows:
    """The measurements. Commands go to a follower, so that they cross the network once more."""

    def __init__(self, cluster: LocalCluster, cap_mib: int, scale: float) -> None:
        self._cluster, self._scale = cluster, scale
        self._cap = Cap(cluster, cap_mib)
        Client(cluster.servers[0]).ask("HSET", "the feature level", "is", "raised")
        self._term = raft_fact(cluster.servers[0], "raft_term")
        self._address = cluster.servers[raft_fact(cluster.servers[0], "raft_leader") % len(cluster.servers)]
        self._client = Client(self._address)
        self._last: Any = None
        self.rows: list[list[str]] = []

    def _row(self, name: str, data: bytes, check: Callable[[Any], object], count: int = 1) -> float:
        """Run encoded commands beside the other client; return the seconds since their last byte was sent."""
        self._cap.look(anew=True)
        ours, theirs = multiprocessing.Pipe()
        other = multiprocessing.Process(target=probe, args=(self._address, theirs), daemon=True)
        other.start()
        began = time.monotonic()
        replies = self._client.send(data, count)
        ended, self._last = time.monotonic(), replies[-1]
        ours.send(None)
        latencies, errors = ours.recv()
        other.join()
        if not check(replies[-1] if count == 1 else replies):
            raise BenchError(f"{name}: wrong reply {str(replies[-1])[:200]}")
        expect(f"{name}: the other client's errors", errors[:3], [])
        self._settle()
        expect(
            f"{name}: the terms", {raft_fact(at, "raft_term") for at in self._cluster.servers}, {self._term}
        )
        waits = latencies[len(latencies) * 99 // 100], latencies[-1]
        row = [
            name,
            f"{ended - began:.2f}",
            *(f"{1000 * wait:.0f}" for wait in waits),
            str(max(self._cap.look())),
        ]
        say("  ".join(row))
        self.rows.append(row)
        return ended - self._client.sent_at

    def _refused(
        self, name: str, data: bytes, text: str, count: int = 1, seconds: float = REFUSAL_SECONDS_MAX
    ) -> None:
        self._await_checkpoints()
        took = self._row(
            f"{name}: refused", data, lambda reply: text in str(reply if count == 1 else reply[-2:]), count
        )
        if took > seconds:
            raise BenchError(f"{name}: the refusal came {took:.1f} s after the last byte")

    def _settle(self) -> None:
        for address in self._cluster.servers:
            expect("a read", Client(address).ask("EXISTS", "absent"), 0)

    def _await_checkpoints(self) -> None:
        """Wait until all nodes have written the earlier changes, so that a row shows its own cost."""
        goal = raft_fact(self._address, "raft_applied_index")
        for address in self._cluster.servers:
            Client(address).ask("RAFT", "SNAPSHOT")
        wait_until(
            lambda: all(
                raft_fact(address, "raft_snapshot_index") >= goal for address in self._cluster.servers
            ),
            PATIENCE_SECONDS,
            "a checkpoint of each node",
            every=0.1,
        )

    def _fill(self, commands: Iterable[Sequence[str | bytes]]) -> None:
        for argv in commands:
            reply = self._client.ask(*argv)
            if isinstance(reply, hiredis.ReplyError):
                raise BenchError(f"{argv[0]!r}: {reply}")
        self._settle()

    def _numbers(self, start: int, stop: int) -> Iterator[range]:
        return (range(first, min(stop, first + FILL_ITEMS)) for first in range(start, stop, FILL_ITEMS))

    def compare_digests(self) -> None:
        """Check that all nodes have the same state, and empty it."""
        self._await_checkpoints()
        self._row("RAFT DIGEST", pack_command("RAFT", "DIGEST"), lambda reply: isinstance(reply, list))
        found = self._last
        for address in self._cluster.servers:
            expect("the digest", Client(address).ask("RAFT", "DIGEST", str(found[0])), found)
        self._fill([["FLUSHALL"]])

    def values(self) -> None:
        """The size of a value and of an element."""
        value = b"0123456789abcdef" * (CURRENT.value_bytes // 16)
        self._row("SET of 128 MiB", pack_command("SET", "value", value), b"OK".__eq__)
        self._row("GET of 128 MiB", pack_command("GET", "value"), lambda reply: reply == value)
        self._refused(
            "SET of 1 byte more", pack_command("SET", "value", value + b"x"), "at most 134217728 bytes"
        )
        # This refusal depends on the stored value, which may have to be read from disk first.
        append = pack_command("APPEND", "value", "x")
        self._refused("APPEND of 1 byte", append, "maximum allowed size", seconds=PATIENCE_SECONDS)
        self._row("RPUSH of 128 MiB", pack_command("RPUSH", "list", "first", value), lambda reply: reply == 2)
        self._row("RPOP of 128 MiB", pack_command("RPOP", "list"), lambda reply: reply == value)

    def arguments(self) -> None:
        """The arguments of a command, and the commands of a transaction."""
        members = [b"%d" % number for number in range(ARGUMENTS_MAX - 2)]
        self._row(
            f"SADD with {ARGUMENTS_MAX:,} arguments",
            pack_command("SADD", "set", *members),
            lambda reply: reply == len(members),
        )
        self._refused(
            "SADD with 1 more", pack_command("SADD", "set", "x", *members), "at most 2097152 arguments"
        )
        multi, incr, end, most = (
            pack_command("MULTI"),
            pack_command("INCR", "n"),
            pack_command("EXEC"),
            QUEUED_COMMANDS_MAX,
        )
        self._row(
            f"MULTI of {most:,} INCRs",
            multi + incr * most + end,
            lambda replies: replies[-1][-1] == most,
            most + 2,
        )
        self._refused(
            "MULTI of 1 more", multi + incr * (most + 1) + end, "transaction is too large", most + 3
        )
        expect("the counter", self._client.ask("GET", "n"), b"%d" % most)

    def elements(self) -> None:
        """The elements that a command reads, sorts, stores and removes."""
        count, fields = int(CURRENT.items * self._scale), int(2_000_000 * self._scale)
        self._fill(
            ["HSET", "hash", *(b"%d" % n for n in some for _ in "fv")] for some in self._numbers(0, fields)
        )
        self._row(
            f"HGETALL of {fields:,} fields",
            pack_command("HGETALL", "hash"),
            lambda reply: len(reply) == 2 * fields,
        )
        self._fill(
            ["RPUSH", "list", *(b"%d" % (n * 7919 % count) for n in some)] for some in self._numbers(0, count)
        )
        self._row(
            f"LRANGE of {count:,}",
            pack_command("LRANGE", "list", "0", "-1"),
            lambda reply: len(reply) == count,
        )
        sort = pack_command("SORT", "list", "STORE", "sorted")
        self._row(f"SORT STORE of {count:,}", sort, lambda reply: reply == count)
        expect("the last element", self._client.ask("LINDEX", "sorted", "-1"), b"%d" % (count - 1))
        if count == CURRENT.items:
            self._fill([["RPUSH", "list", "0"]])
            self._refused("SORT of 1 more", sort, "more than 10000000 elements")
        self._row("LTRIM of half of them", pack_command("LTRIM", "list", str(count // 2), "-1"), b"OK".__eq__)

    def keys(self) -> None:
        """The keys that KEYS returns."""
        done, ask = 0, pack_command("KEYS", "k*")
        for count in int(CURRENT.items * self._scale) // 2, int(CURRENT.items * self._scale):
            self._fill(
                ["MSET", *(word for n in some for word in (b"k%08d" % n, b"v"))]
                for some in self._numbers(done, count)
            )
            done = count
            self._row(f"KEYS of {count:,}", ask, lambda reply: len(reply) == done)  # noqa: B023
        self._fill([["SET", "k", "v"]])
        self._row("KEYS of 1 more", ask, lambda reply: len(reply) == done + 1)

    def cursors(self) -> None:
        """The unfinished scans that a node remembers. Past the limit the oldest scan repeats keys."""
        self._fill(
            ["MSET", *(word for n in some for word in (b"key%06d" % n, b"v"))]
            for some in self._numbers(0, 3 * CURSORS_MAX)
        )
        first, second = self._client.ask("SCAN", "0", "COUNT", "1")[0], self._client.ask("SCAN", "0")[0]
        cursor = self._client.ask("SCAN", "0", "COUNT", "20")[0]
        for left in range(CURSORS_MAX - 2, 0, -8):  # each round leaves up to 8 more scans unfinished
            counts = range(1, min(left, 8) + 2)
            scans = b"".join(pack_command("SCAN", cursor, "COUNT", str(count)) for count in counts)
            cursor = self._client.send(scans, len(counts))[-1][0]
        self._row(
            f"SCAN, the oldest of {CURSORS_MAX:,}",
            pack_command("SCAN", second, "COUNT", "1"),
            lambda reply: reply[1] == [b"key000010"],
        )
        self._row(
            "SCAN, one older: starts over",
            pack_command("SCAN", first, "COUNT", "1"),
            lambda reply: reply[1] == [b"key000000"],
        )

    def scripts(self) -> None:
        """The work of a script, the number of scripts, and scans inside one."""
        self._refused(
            "an endless script", pack_command("EVAL", "while true do end", "0"), "steps", seconds=30
        )
        text = b"[%b]" % b",".join([b'{"id":%d,"name":"%b"}' % (n, b"x" * 80) for n in range(200_000)])
        round_trip = pack_command("EVAL", "return #cjson.encode(cjson.decode(ARGV[1]))", "0", text)
        self._row("cjson of 20 MB", round_trip, lambda reply: reply == len(text))
        began = time.monotonic()
        self._fill([["EVAL", SPIN, "0", "1000000"]])
        rounds = int(1_000_000 * 10 * self._scale / (time.monotonic() - began))
        self._fill([["CONFIG", "SET", "script-max-steps", "1000000000"]])
        self._row(
            "a script of about 10 s", pack_command("EVAL", SPIN, "0", str(rounds)), lambda reply: reply == 2
        )
        many = b"".join(pack_command("EVAL", f"return {n}", "0") for n in range(2 * SCRIPTS_MAX))
        self._row(
            f"{2 * SCRIPTS_MAX:,} different scripts",
            many,
            list(range(2 * SCRIPTS_MAX)).__eq__,
            2 * SCRIPTS_MAX,
        )
        self._fill(
            ["MSET", *(word for n in some for word in (b"k%d" % n, b"v"))]
            for some in self._numbers(0, 100_000)
        )
        scan = pack_command("EVAL", "return #redis.call('SCAN', 0, 'MATCH', 'k*')[2]", "0")
        self._row("SCAN of 100,000 keys in a script", scan, lambda reply: reply == 100_000)


PARTS = ("values", "arguments", "elements", "keys", "cursors", "scripts")


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--cap-mib", type=int, default=3072, help="memory of a node (default 3,072)")
    parser.add_argument("--scale", type=float, default=1, help="share of the elements and keys (default 1)")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS, help="which parts (default all)")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name:
        for line in Machine.inspect(Path(name)).lines():
            print(line)
        with LocalCluster(3, directory=name) as cluster:
            rows = Rows(cluster, options.cap_mib, options.scale)
            for part in options.only:
                getattr(rows, part)()
                rows.compare_digests()
    print_rows("command", ["seconds", "others' p99, ms", "longest, ms", "peak MiB"], rows.rows)


if __name__ == "__main__":
    run_main(main)
