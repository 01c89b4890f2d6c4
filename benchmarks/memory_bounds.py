"""Each row of the memory table in docs/sizing.md at its limit: how far it raises a node's peak memory.

    python benchmarks/memory_bounds.py --only scripts aggregations

Each row begins on a node that has just started. Its cache is small unless the row is about the cache, and
limits that have a setting are lowered to save time. The exit status is 1 when a bound is broken or a reply
was wrong.
"""

from __future__ import annotations

import argparse
import random
import re
import socket
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import islice
from pathlib import Path
from typing import Any, Final

from balsadb.kv.search.replies.aggregation.values import MEMORY_BYTES_MAX
from balsadb.protocol.limits import READS_BYTES_MAX
from balsadb.replica.reads.job_memory import UNREAD_MS
from balsadb.testing import LocalCluster
from harness import BenchError, pack_command, run_main, say, split_address
from kit.waiting import wait_until
from large_values import MIB, PATIENCE_SECONDS, expect
from limit_rig import Client
from report import print_rows

SLACK_MIB: Final = 48
"""The part of a node's own 256 MiB that a row may use: the small cache, code, and a request in flight."""
SMALL_CACHE_MIB: Final = 16
SCRIPT_MIB: Final = 128
VECTOR_MIB: Final = 128
DIMENSIONS: Final = 1_536
AGGREGATION_MIB: Final = MEMORY_BYTES_MAX // MIB
SESSIONS: Final = 100_000

_ROUNDS: Final = "local page = ('x'):rep(5e4) for round = 1, 12 do (function() %s end)() end return 1"
_FILL: Final = "for n = 1, 1200 do t[n] = page .. round .. ':' .. n end"
SCRIPTS: Final = {
    "a recursive function": _ROUNDS % f"local t = {{}} local function f() {_FILL} return f end f()",
    "a table in itself": _ROUNDS % f"local t = {{}} t.t = t {_FILL}",
    "a coroutine": _ROUNDS
    % f"coroutine.wrap(function() local t = {{me = coroutine.running()}} {_FILL} coroutine.yield() end)()",
    "near its limit": "local page, t = ('x'):rep(5e4), {} "
    "for n = 1, 1e4 do local one = {page .. n} one.one = one t[n % 2600] = one end return 1",
    "small tables": "local t = {} "
    "for n = 1, 6e5 do local one = {} one.one = one t[n % 25e4] = one end return 1",
}
"""Scripts that leave several times their limit as garbage with reference cycles, or stay near the limit."""


class Node:
    """The leader of a cluster, whose peak is measured."""

    def __init__(self, cluster: LocalCluster, rows: list[list[str]]) -> None:
        self.cluster = cluster
        self._rows = rows
        self._process = cluster.nodes[cluster.wait_leader()]
        self.client = Client(self._process.client_address)

    def write(self, commands: Iterable[bytes], together: int = 100) -> None:
        """Run encoded commands, none of which may fail."""
        left = iter(commands)
        while some := list(islice(left, together)):
            for reply in self.client.send(b"".join(some), len(some)):
                if isinstance(reply, Exception):
                    raise BenchError(str(reply))

    def restart(self) -> None:
        """Empty the caches and the allocator."""
        wait_until(self._is_saved, 60, "a checkpoint")  # or the next row would write it
        self.cluster.stop(timeout=PATIENCE_SECONDS)
        self.cluster.start()
        self.cluster.wait_ready()
        self.client = Client(self._process.client_address)
        self.client.ask("SET", "started", "yes")

    def _is_saved(self) -> bool:
        self.ask("RAFT SNAPSHOT")
        stats = self.ask("MEMORY STATS")
        return all(stats[stats.index(name) + 1] < MIB for name in (b"records.changed", b"rocksdb.memtables"))

    def _peak_mib(self) -> int:
        status = Path(f"/proc/{self._process.pid}/status").read_text()
        return int(re.findall(r"VmHWM:\s+(\d+)", status)[0]) >> 10

    @contextmanager
    def row(self, name: str, stated_mib: float) -> Iterator[None]:
        """Measure by how much a block raises the peak."""
        Path(f"/proc/{self._process.pid}/clear_refs").write_text("5")
        before = self._peak_mib()
        yield
        rise = self._peak_mib() - before
        row = [name, f"{stated_mib:.0f}", str(rise), "yes" if rise <= stated_mib + SLACK_MIB else "no"]
        say("  ".join(row))
        self._rows.append(row)

    def ask(self, text: str, *more: str | bytes) -> Any:
        """Run a command, given as words and further arguments."""
        return self.client.ask(*text.split(), *more)

    def send_from_many(self, stack: ExitStack, data: Iterable[bytes], pause: float = 0) -> None:
        """Send each piece over a new connection, which reads nothing. The node may close or pause it."""
        address = split_address(self._process.client_address)
        for piece in data:
            connection = stack.enter_context(socket.create_connection(address))
            connection.settimeout(0.05)
            with suppress(ConnectionError, TimeoutError):
                connection.sendall(piece)
            time.sleep(pause)
        time.sleep(2)


@contextmanager
def started(rows: list[list[str]], nodes: int = 1, **more: object) -> Iterator[Node]:
    """Start a new cluster. `more` are settings."""
    settings = {"cache_bytes": SMALL_CACHE_MIB * MIB, "request_timeout_ms": 1_000 * PATIENCE_SECONDS, **more}
    with LocalCluster(
        nodes, settings={name.replace("_", "-"): one for name, one in settings.items()}
    ) as cluster:
        yield Node(cluster, rows)


def _values(count: int, size: int) -> Iterator[bytes]:
    chance = random.Random(1)
    return (pack_command("SET", f"key:{n}", chance.randbytes(size)) for n in range(count))


def cache(rows: list[list[str]]) -> None:
    """Read twice as much as the default cache holds, in small values. The filter has a fixed size."""
    count = 500_000
    with started(rows, cache_bytes=256 * MIB) as node:
        node.write(_values(count, 1_000), 2_000)
        node.restart()
        with node.row("`cache-bytes`: records and blocks", 256 * 5 / 8):
            node.write((pack_command("GET", f"key:{n * 7_919 % count}") for n in range(count)), 200)


def scripts(rows: list[list[str]]) -> None:
    """Run each script as a write and as a read, and the first one in the other ways too."""
    with started(rows) as node:
        expect("CONFIG SET", node.ask(f"CONFIG SET script-max-memory {SCRIPT_MIB}mb"), b"OK")
        first = next(iter(SCRIPTS.values()))
        function = f"{{function_name='f', flags={{'no-writes'}}, callback=function() {first} end}}"
        node.ask("FUNCTION LOAD", f"#!lua name=l\nredis.register_function{function}")
        ways = {
            f"`{command}`, {name}": [pack_command(command, source, "0")]
            for name, source in SCRIPTS.items()
            for command in ("EVAL", "EVAL_RO")
        }
        ways["`FCALL_RO`"] = [pack_command("FCALL_RO", "f", "0")]
        for command in "EVAL", "EVAL_RO":
            twice = [pack_command(command, first, "0")] * 2
            ways[f"`{command}` twice in `MULTI`"] = [pack_command("MULTI"), *twice, pack_command("EXEC")]
        for name, commands in ways.items():
            node.restart()
            with node.row(f"a script: {name}", 1.5 * SCRIPT_MIB):
                reply = node.client.send(b"".join(commands), len(commands))[-1]
            expect(name, reply, 1 if len(commands) == 1 else [1, 1])


def _vector(number: int) -> bytes:
    """Return numbers of FLOAT32 between 0.5 and 2."""
    data = bytearray(random.Random(number).randbytes(4 * DIMENSIONS))
    data[3::4] = b"\x3f" * DIMENSIONS
    return bytes(data)


def vectors(rows: list[list[str]]) -> None:
    """Search twice as many vectors as their cache holds."""
    with started(rows, vector_cache_bytes=VECTOR_MIB * MIB) as node:
        node.ask(f"FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC L2")
        node.write(pack_command("HSET", f"d:{n}", "v", _vector(n)) for n in range(40_000))
        node.restart()
        with node.row("vectors", VECTOR_MIB):
            for n in range(5):
                reply = node.ask(
                    "FT.SEARCH i", "*=>[KNN 1 @v $v]", "NOCONTENT", "PARAMS", "2", "v", _vector(n)
                )
                expect("the nearest", reply, [1, b"d:%d" % n])


def words(rows: list[list[str]]) -> None:
    """Search texts whose words, all different, take more than an eighth of a small budget."""
    budget_mib = 256
    chance = random.Random(1)
    with started(rows, memory_bytes=budget_mib * MIB) as node:
        node.ask("FT.CREATE i SCHEMA t TEXT NOSTEM")
        texts = ("common " + chance.randbytes(100 * 100).hex(" ", 100) for _ in range(2_500))
        node.write((pack_command("HSET", f"d:{n}", "t", text) for n, text in enumerate(texts)), 10)
        node.restart()
        with node.row("the words of indexes", budget_mib / 8):
            for _ in range(10):
                expect("the matches", node.ask("FT.SEARCH i common NOCONTENT")[0], 2_500)


def _aggregate(node: Node, name: str, text: str, count: int | None, factor: float = 1) -> None:
    """Measure an aggregation that returns `count` rows, or with None runs until it exceeds its limit."""
    node.restart()
    with node.row(f"an aggregation: {name}", factor * AGGREGATION_MIB):
        reply = node.ask(f"FT.AGGREGATE {text}")
    if count is None:
        expect(name, str(reply)[:27], "ERR an aggregation may hold")
    else:
        expect(name, reply if isinstance(reply, Exception) else len(reply) - 1, count)


def aggregations(rows: list[list[str]]) -> None:
    """Aggregate and search large documents, and keep cursors."""
    count = 4_000
    size = 64_000
    chance = random.Random(1)
    with started(rows) as node:
        node.ask("FT.CREATE hashes PREFIX 1 h: SCHEMA n NUMERIC")
        node.ask("FT.CREATE documents ON JSON PREFIX 1 j: SCHEMA $.n AS n NUMERIC")
        for n in range(count):
            text = chance.randbytes(size // 2).hex()
            document = pack_command("JSON.SET", f"j:{n}", "$", f'{{"n":{n},"v":"{text}"}}')
            node.write([pack_command("HSET", f"h:{n}", "n", str(n), "v", text), document])
        _aggregate(node, "`LOAD *`", "hashes * LOAD *", count)
        _aggregate(node, "`LOAD *` of JSON", "documents * LOAD *", count)
        _aggregate(node, "`SORTBY`", "hashes * LOAD * SORTBY 2 @n DESC", count)
        _aggregate(node, "`TOLIST`", "hashes * LOAD 1 v LIMIT 0 2000 GROUPBY 0 REDUCE TOLIST 1 @v", 1)
        node.restart()
        with node.row("all cursors", AGGREGATION_MIB):
            cursors = [
                node.ask("FT.AGGREGATE hashes * LOAD * LIMIT 0 250 WITHCURSOR COUNT 10") for _ in range(16)
            ]
            for _, cursor in cursors:
                expect("a page", len(node.ask(f"FT.CURSOR READ hashes {cursor}")[0]), 11)
        node.restart()
        with node.row("a cursor that is read at once", AGGREGATION_MIB):
            _, cursor = node.ask("FT.AGGREGATE hashes * LOAD * WITHCURSOR COUNT 1")
            expect("the rest", len(node.ask(f"FT.CURSOR READ hashes {cursor} COUNT {count}")[0]), count)
        for index in "hashes", "documents":
            node.restart()
            with node.row(f"the reply of `FT.SEARCH`, {index}", count * size / MIB):
                expect(index, len(node.ask(f"FT.SEARCH {index} * LIMIT 0 {count}")), 1 + 2 * count)


def small_rows(rows: list[list[str]]) -> None:
    """Aggregate short values, whose objects take more memory than their bytes."""
    with started(rows) as node:
        node.ask("FT.CREATE wide PREFIX 1 w: SCHEMA n NUMERIC")
        node.ask("FT.CREATE lists PREFIX 1 l: SCHEMA n NUMERIC")
        fields = [word for n in range(100) for word in (f"field{n}", f"value{n}")]
        node.write(pack_command("HSET", f"w:{n}", "n", str(n), *fields) for n in range(40_000))
        lists = (",".join(f"{n}.{at}" for at in range(1_000)) for n in range(1_000))
        node.write(pack_command("HSET", f"l:{n}", "v", text) for n, text in enumerate(lists))
        _aggregate(node, "short fields", "wide * LOAD *", 40_000)
        _aggregate(node, "`SORTBY`, short fields", "wide * LOAD * SORTBY 1 @n", None, 2)
        _aggregate(
            node, "`GROUPBY`, short values", "lists * LOAD 1 v APPLY split(@v) AS v GROUPBY 1 @v", None, 2
        )


def requests(rows: list[list[str]]) -> None:
    """Send writes from many clients to a leader whose followers have stopped."""
    with started(rows, 3, election_timeout_ms=15_000) as node, ExitStack() as stack:
        leader = node.cluster.wait_leader()
        for follower in node.cluster.nodes.keys() - {leader}:
            node.cluster.pause(follower)
            stack.callback(node.cluster.resume, follower)
        with node.row("requests and uncommitted writes", 64 + 64):
            node.send_from_many(stack, _values(1_000, MIB // 4))


def buffers(rows: list[list[str]]) -> None:
    """Leave commands unfinished and replies unread."""
    with started(rows) as node, ExitStack() as stack:
        with node.row("client buffers: unfinished commands", 128 + 2):
            node.send_from_many(stack, (command[:-100] for command in _values(400, MIB)))
        stack.close()
        node.write(_values(600, MIB), 4)
        gets = [pack_command("GET", f"key:{n}") for n in range(600)]
        node.restart()
        pipelines = [b"".join(gets[n : n + 10]) for n in range(0, 600, 10)]
        unread_mib = 128 + 2 * 10
        with node.row("client buffers: unread replies", unread_mib):
            # Each read ends before the next begins, so none holds memory in the queue of long reads.
            node.send_from_many(stack, pipelines[:30], 0.2 + UNREAD_MS / 1000)
        stack.close()
        node.restart()
        with node.row("the same at once, as long reads", unread_mib + 128 + 2 * len(pipelines)):
            node.send_from_many(stack, pipelines)
        stack.close()
        node.restart()
        with node.row("replies to one pipeline", READS_BYTES_MAX / MIB):
            node.client.send(b"".join(gets), len(gets))


def checkpoints(rows: list[list[str]]) -> None:
    """Write as fast as the node can."""
    for name, count, size in ("1 MB", 500, 1_000_000), ("500 bytes", 400_000, 500):
        with started(rows) as node, node.row(f"writes on their way to disk: values of {name}", 300):
            node.write(_values(count, size), min(2_000, 4 * MIB // size))


def sessions(rows: list[list[str]]) -> None:
    """Open sessions, each of which keeps a reply."""
    with started(rows) as node, node.row(f"{SESSIONS:,} sessions", SESSIONS * 1_000 / MIB):
        for start in range(0, SESSIONS, 1_000):
            opens = [
                pack_command("SESSION", "OPEN", f"{n:032x}", "3600000") for n in range(start, start + 1_000)
            ]
            ids = node.client.send(b"".join(opens), len(opens))
            node.write((pack_command("ONCE", one, "1", "1", "INCR", "n") for one in ids), 1_000)


PARTS: Final[dict[str, Callable[[list[list[str]]], None]]] = {
    part.__name__: part
    for part in (
        cache,
        scripts,
        vectors,
        words,
        aggregations,
        small_rows,
        requests,
        buffers,
        checkpoints,
        sessions,
    )
}


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS, help="which parts (default all)")
    rows: list[list[str]] = []
    for name in parser.parse_args().only:
        PARTS[name](rows)
    print_rows("use", ["stated, MiB", "measured, MiB", f"holds, with {SLACK_MIB} MiB for the node"], rows)
    return int(any(row[-1] == "no" for row in rows))


if __name__ == "__main__":
    run_main(main)
