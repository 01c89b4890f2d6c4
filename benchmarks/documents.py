"""Measures JSON documents with an index beside PostgreSQL, and writes the tables into docs/performance.md.

    .venv-native/bin/python benchmarks/documents.py

One node and one PostgreSQL take turns, and both sync before they answer. The exit status is 1 if an answer is
wrong, if the query takes more than twice as long at the largest size, or if the node takes too much memory.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import random
import statistics
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, Protocol

import redis

import postgres
from checkpoints import checkpoint_rates
from harness import BenchError, answers, memory_mib, run_main, say
from kit.waiting import wait_until
from restarted import RestartedCluster
from tables import PAGE, Runs, table, written

BATCH = 100
CLIENTS = 4
OF_A_USER = 10
STATES = "open", "paid"
QUERIES = 300
WARM_UP = 2_000
SLOWDOWN_MAX = 2.0
MEMORY_MIB_MAX = 1_024
"""Half of what docs/sizing.md asks for a node."""


def document(number: int, size: int) -> tuple[str, str]:
    """Return the key and text of one of `size` orders. Those of a user are far from each other."""
    users = size // OF_A_USER
    user = number * 7_919 % users
    body = {"user": f"u{user}", "state": STATES[number // users % 2], "total": number * 31 % 10_000}
    return f"order:{number}", json.dumps({**body, "note": random.Random(number).randbytes(60).hex()})


class Store(Protocol):
    """A running server."""

    def connect(self) -> Any: ...

    def write(self, client: Any, documents: list[tuple[str, str]]) -> None: ...

    def find(self, client: Any, user: int) -> int:
        """Fetch the open orders of a user, and return their number."""

    def restart(self) -> None: ...

    def memory_mib(self) -> float: ...


class Node:
    """One node of ours."""

    def __init__(self, cluster: RestartedCluster) -> None:
        self._cluster = cluster
        schema = "$.user AS user TAG $.state AS state TAG $.total AS total NUMERIC"
        self.connect().execute_command(*f"FT.CREATE orders ON JSON PREFIX 1 order: SCHEMA {schema}".split())

    def connect(self) -> Any:
        [address] = self._cluster.servers
        wait_until(lambda: answers(address, "FT._LIST"), 600, "the node to serve")
        return redis.Redis.from_url(f"redis://{address}", protocol=2, socket_timeout=600)

    def write(self, client: Any, documents: list[tuple[str, str]]) -> None:
        pipeline = client.pipeline(transaction=False)
        for key, text in documents:
            pipeline.execute_command("JSON.SET", key, "$", text)
        pipeline.execute()

    def find(self, client: Any, user: int) -> int:
        return len(client.execute_command(b"FT.SEARCH", "orders", f"@user:{{u{user}}} @state:{{open}}")) // 2

    def restart(self) -> None:
        self._cluster.kill(1)
        self._cluster.start(1)

    def memory_mib(self) -> float:
        return memory_mib(self._cluster.nodes[1].pid or 0)


class Table:
    """A `jsonb` column with a B-tree on each of the three fields."""

    def __init__(self, server: postgres.Postgres) -> None:
        self.connect, self.memory_mib, self._server = server.connect, server.memory_mib, server
        with server.connect() as client:
            client.execute("CREATE TABLE orders (key text PRIMARY KEY, body jsonb)")
            for value in "body->>'user'", "body->>'state'", "(body->>'total')::numeric":
                client.execute(f"CREATE INDEX ON orders (({value}))")

    def write(self, client: Any, documents: list[tuple[str, str]]) -> None:
        insert = "INSERT INTO orders SELECT * FROM unnest(%s::text[], %s::jsonb[])"
        client.execute(
            f"{insert} ON CONFLICT (key) DO UPDATE SET body = excluded.body",
            list(map(list, zip(*documents, strict=True))),
        )

    def find(self, client: Any, user: int) -> int:
        query = "SELECT key, body::text FROM orders WHERE body->>'user' = %s AND body->>'state' = 'open'"
        return len(client.execute(query, [f"u{user}"]).fetchall())

    def restart(self) -> None:
        self._server.crash()
        self._server.server.start()


def timed(work: Callable[[], object]) -> float:
    """Return the seconds that some work takes."""
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


def load(store: Store, size: int) -> None:
    """Write all documents, with several clients."""

    def run(first: int) -> None:
        with store.connect() as client:
            for start in range(first * BATCH, size, CLIENTS * BATCH):
                store.write(client, [document(number, size) for number in range(start, start + BATCH)])

    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(run, range(CLIENTS)))


def ask(store: Store, client: Any, user: int) -> None:
    """Run the selective query, and check its answer."""
    if (count := store.find(client, user)) != OF_A_USER // len(STATES):
        raise BenchError(f"user {user} has {count} open orders")


def measure(stores: dict[str, tuple[Store, int]], runs: int) -> Runs:
    """Fill each store to its size, then let them take turns."""
    results: Runs = {}
    rng = random.Random(1)

    def note(row: str, column: str, value: float) -> None:
        results.setdefault((row, column), []).append(value)

    for column, (store, size) in stores.items():
        say(f"loading {column}")
        note(
            f"writes a second, {CLIENTS} clients with batches of {BATCH}",
            column,
            size / timed(partial(load, store, size)),
        )
        if isinstance(store, Table):
            with store.connect() as client:
                client.execute("VACUUM ANALYZE")
    for store, size in stores.values():
        with store.connect() as client:
            for _ in range(WARM_UP):
                ask(store, client, rng.randrange(size // OF_A_USER))
    for _ in range(runs):
        for column, (store, size) in stores.items():
            with store.connect() as client:
                changed = [[document(rng.randrange(size), size)] for _ in range(QUERIES)]
                changed = [
                    [(key, text.replace('"total": ', f'"total": {rng.randrange(1, 99)}'))]
                    for [(key, text)] in changed
                ]
                note(
                    "updates a second, 1 client",
                    column,
                    1 / statistics.mean(timed(partial(store.write, client, one)) for one in changed),
                )
                took = [
                    timed(partial(ask, store, client, rng.randrange(size // OF_A_USER)))
                    for _ in range(QUERIES)
                ]
                note("the query, p50 in µs", column, 1e6 * statistics.median(took))
                note("memory, MiB", column, store.memory_mib())
    for column, (store, _) in stores.items():
        began = time.perf_counter()
        store.restart()
        with store.connect() as client:
            ask(store, client, 0)
        note("from a crash to the first answer, s", column, time.perf_counter() - began)
    return results


def find_excess(results: Runs, columns: Sequence[str]) -> list[str]:
    """Return the bounds that our nodes, from the smallest to the largest, have broken."""
    first, *_, last = (statistics.median(results["the query, p50 in µs", one]) for one in columns)
    memory = max(max(results["memory, MiB", one]) for one in columns)
    slower = [f"the query takes {last / first:.1f} times as long"] * (last > SLOWDOWN_MAX * first)
    return slower + [f"a node takes {memory:.0f} MiB"] * (memory > MEMORY_MIB_MAX)


def write(name: str, text: str) -> None:
    """Print a table, and write it into the page."""
    print(text, end="\n\n", flush=True)
    PAGE.write_text(written(PAGE.read_text(), name, text))


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--documents", type=int, nargs=2, default=[100_000, 1_000_000], metavar="COUNT")
    parser.add_argument("--runs", type=int, default=5, help="of each figure that can be repeated (default 5)")
    parser.add_argument("--postgres", type=Path, metavar="FOLDER", help="its programs (default: Debian's)")
    options = parser.parse_args()
    stores: dict[str, tuple[Store, int]] = {}
    programs = postgres.programs_in(options.postgres)
    with contextlib.ExitStack() as stack:
        for size in options.documents:
            cluster = RestartedCluster(nodes=1, settings={"memory-bytes": "2GiB"})
            stores[f"BalsaDB, {size:,}"] = Node(stack.enter_context(cluster)), size
        ours = list(stores)
        for size in options.documents:
            server = stack.enter_context(postgres.running(programs, shared_buffers="256MB"))
            stores[f"PostgreSQL {server.version}, {size:,}"] = Table(server), size
        results = measure(stores, options.runs)
    write("documents", table("documents", results))
    write("checkpoints", table("", checkpoint_rates(3)))
    for excess in (too_much := find_excess(results, ours)):
        print(excess, file=sys.stderr)
    return int(bool(too_much))


if __name__ == "__main__":
    run_main(main)
