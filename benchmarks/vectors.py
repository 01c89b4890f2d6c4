"""Measures vector search beside pgvector, and writes the table into docs/performance.md.

    .venv-native/bin/python benchmarks/vectors.py --postgres ENVIRONMENT/bin
    .venv-native/bin/python benchmarks/vectors.py --million

ENVIRONMENT has conda-forge's `postgresql` and `pgvector`. Each column is one server with the same real
embeddings. The exit status is 1 if our recall is below 0.95, or another client's p99 is above 50 ms.
"""

from __future__ import annotations

import argparse
import contextlib
import statistics
import struct
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Protocol

import msgspec
import numpy as np
import redis

import postgres
from embeddings import embeddings
from harness import answers, cpu_seconds, memory_mib, run_main, say
from kit.waiting import wait_until
from restarted import RestartedCluster
from tables import PAGE, Runs, table, written

NEAREST = 10
GROUPS = 100
"""The filter asks for one of this many groups."""
QUERIES = 200
WARMING = 20
"""This many other queries come before those that are measured."""
BATCH = 100
SEARCHERS = 2
RECALL_MIN = 0.95
P99_MS_MAX = 50.0
FILTERS = {"": False, ", with a filter of 1 %": True}
P99 = f"p99 of another client's write and read beside {SEARCHERS} that search, ms"


class Store(Protocol):
    """A running server."""

    def connect(self) -> Any: ...

    def load(self, client: Any, vectors: Any) -> None: ...

    def nearest(self, client: Any, vector: Any, group: int | None) -> list[int]: ...

    def write_and_read(self, client: Any) -> None: ...

    def restart(self) -> None: ...

    def memory_mib(self) -> float: ...

    def cpu_seconds(self) -> float: ...


class Node:
    """One node of ours."""

    def __init__(self, cluster: RestartedCluster, algorithm: str) -> None:
        self._cluster, self._algorithm = cluster, algorithm

    def connect(self) -> Any:
        [address] = self._cluster.servers
        wait_until(lambda: answers(address, "FT._LIST"), 600, "the node to serve")
        return redis.Redis.from_url(f"redis://{address}", protocol=2, socket_timeout=600)

    def load(self, client: Any, vectors: Any) -> None:
        field = f"VECTOR {self._algorithm} 6 TYPE FLOAT32 DIM {vectors.shape[1]} DISTANCE_METRIC COSINE"
        client.execute_command(*f"FT.CREATE texts PREFIX 1 t: SCHEMA group TAG v {field}".split())
        for start in range(0, len(vectors), BATCH):
            pipeline = client.pipeline(transaction=False)
            for at, vector in enumerate(vectors[start : start + BATCH], start):
                pipeline.execute_command("HSET", f"t:{at}", "group", at % GROUPS, "v", vector.tobytes())
            pipeline.execute()

    def nearest(self, client: Any, vector: Any, group: int | None) -> list[int]:
        query = ("*" if group is None else f"@group:{{{group}}}") + f"=>[KNN {NEAREST} @v $v]"
        reply = client.execute_command(
            b"FT.SEARCH", "texts", query, "NOCONTENT", "PARAMS", 2, "v", vector.tobytes()
        )
        return [int(key[2:]) for key in reply[1:]]

    def write_and_read(self, client: Any) -> None:
        client.incr("other")
        client.get("other")

    def restart(self) -> None:
        self._cluster.kill(1)
        self._cluster.start(1)

    def memory_mib(self) -> float:
        return memory_mib(self._cluster.nodes[1].pid or 0)

    def cpu_seconds(self) -> float:
        return cpu_seconds(self._cluster.nodes[1].pid or 0)


class Table:
    """A `vector` column and a B-tree on the group, loaded by COPY. The graph is built afterwards."""

    def __init__(self, server: postgres.Postgres, has_graph: bool) -> None:
        self.connect, self.memory_mib = server.connect, server.memory_mib
        self.cpu_seconds = server.cpu_seconds
        self._server, self._has_graph = server, has_graph

    def load(self, client: Any, vectors: Any) -> None:
        width = vectors.shape[1]
        client.execute("CREATE EXTENSION vector; CREATE TABLE other AS SELECT 0 AS n")
        client.execute(f"CREATE TABLE texts (id int PRIMARY KEY, grouped int, v vector({width}))")
        with client.cursor().copy("COPY texts FROM STDIN (FORMAT binary)") as copy:
            copy.write(b"PGCOPY\n\xff\r\n\0" + bytes(8))
            for at, vector in enumerate(vectors):
                header = struct.pack(">h5i2h", 3, 4, at, 4, at % GROUPS, 4 + 4 * width, width, 0)
                copy.write(header + vector.astype(">f4").tobytes())
            copy.write(b"\xff\xff")
        client.execute("CREATE INDEX ON texts (grouped); ANALYZE texts")
        if self._has_graph:
            client.execute("CREATE INDEX ON texts USING hnsw (v vector_cosine_ops)")

    def nearest(self, client: Any, vector: Any, group: int | None) -> list[int]:
        where, text = (
            "" if group is None else f"WHERE grouped = {group}",
            msgspec.json.encode(vector.tolist()).decode(),
        )
        rows = client.execute(
            f"SELECT id FROM texts {where} ORDER BY v <=> %s::vector LIMIT {NEAREST}", [text]
        )
        return [id for (id,) in rows]

    def write_and_read(self, client: Any) -> None:
        client.execute("UPDATE other SET n = n + 1")
        client.execute("SELECT n FROM other").fetchall()

    def restart(self) -> None:
        self._server.crash()
        self._server.server.start()


@contextlib.contextmanager
def started(column: str, programs: Path | None, cache: str) -> Iterator[Store]:
    """Run the server of a column."""
    if column.startswith("BalsaDB"):
        with RestartedCluster(nodes=1, settings={"vector-cache-bytes": cache}) as cluster:
            yield Node(cluster, column.split()[-1])
        return
    settings = {"shared_buffers": "1GB", "maintenance_work_mem": "1GB"}
    graph = {"hnsw.ef_search": "64", "hnsw.iterative_scan": "relaxed_order"}
    with postgres.running(postgres.programs_in(programs), **settings, **graph) as server:
        yield Table(server, column.endswith("HNSW"))


def others_p99_ms(store: Store, queries: Any, seconds: float) -> float:
    """Return the p99 of a write and a read, while other clients search without a pause."""
    stop = threading.Event()
    took: list[float] = []

    def search() -> None:
        with store.connect() as client:
            while not stop.is_set():
                store.nearest(client, queries[len(took) % len(queries)], None)

    with ThreadPoolExecutor(SEARCHERS) as pool, store.connect() as client:
        searchers, end = [pool.submit(search) for _ in range(SEARCHERS)], time.perf_counter() + seconds
        try:
            while (began := time.perf_counter()) < end:
                store.write_and_read(client)
                took.append(time.perf_counter() - began)
        finally:
            stop.set()
        for searcher in searchers:
            searcher.result()
    return 1e3 * statistics.quantiles(took, n=100)[-1]


def timed(store: Store, client: Any, queries: Any, groups: list[Any]) -> tuple[list[list[int]], float, float]:
    """Return the answers to some queries, and the mean time and the server's CPU time in seconds."""
    cpu = store.cpu_seconds()
    began = time.perf_counter()
    answered = [store.nearest(client, *one) for one in zip(queries, groups, strict=True)]
    return answered, (time.perf_counter() - began) / len(queries), (store.cpu_seconds() - cpu) / len(queries)


def measure(store: Store, vectors: Any, queries: Any) -> dict[str, float]:
    """Return the rows of one column."""
    found = {}
    similarities = queries @ vectors.T
    with store.connect() as client:
        began = time.perf_counter()
        store.load(client, vectors)
        found["loading, s"] = time.perf_counter() - began
        found["the first query after that, s"] = timed(store, client, vectors[:1], [None])[1]
        timed(store, client, vectors[:WARMING], [None] * WARMING)
        for name, is_filtered in FILTERS.items():
            groups = [at % GROUPS if is_filtered else None for at in range(len(queries))]
            answered, seconds, cpu = timed(store, client, queries, groups)
            found[f"queries a second{name}"] = 1 / seconds
            found[f"CPU time of a query{name}, ms"] = 1e3 * cpu
            hits = 0
            for row, group, ids in zip(similarities, groups, answered, strict=True):
                least = np.partition(row if group is None else row[group::GROUPS], -NEAREST)[-NEAREST]
                hits += sum(row[id] >= least - 1e-6 and group in (None, id % GROUPS) for id in set(ids))
            found[f"recall{name}"] = hits / (NEAREST * len(queries))
        found[P99] = others_p99_ms(store, queries, 4)
        found["memory, MiB"] = store.memory_mib()
    began = time.perf_counter()
    store.restart()
    with store.connect() as client:
        _, seconds, cpu = timed(store, client, queries[:1], [None])
        found["from a crash to the first answer, s"] = time.perf_counter() - began
        found["that first query, s"] = seconds
        found["its CPU time, s"] = cpu
        _, seconds, _ = timed(store, client, queries[-WARMING:], [None] * WARMING)
    return {**found, f"each of the next {WARMING} queries, ms": 1e3 * seconds}


def main() -> int:
    """Run the benchmark."""
    columns = ["BalsaDB, FLAT", "BalsaDB, HNSW", "pgvector, exact", "pgvector, HNSW"]
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--vectors", type=int, default=100_000, help="others than 100,000 are only printed")
    parser.add_argument("--only", nargs="+", choices=columns, default=columns, help="these are only printed")
    parser.add_argument("--vector-cache-bytes", default="1GiB", metavar="SIZE", help="of our node")
    parser.add_argument("--postgres", type=Path, metavar="FOLDER", help="its programs (default: Debian's)")
    parser.add_argument("--million", action="store_true", help="write the table for a million, without peers")
    options = parser.parse_args()
    if options.million:
        options.vectors = 1_000_000
        options.only = ["BalsaDB, HNSW"]
    results = Runs()
    excess = []
    vectors, queries = embeddings(options.vectors, QUERIES)
    for column in options.only:
        say(f"measuring {column}")
        with started(column, options.postgres, options.vector_cache_bytes) as store:
            rows = measure(store, vectors, queries)
        results.update({(row, column): [value] for row, value in rows.items()})
        if column.startswith("BalsaDB"):
            excess += [f"{column}: recall{name}" for name in FILTERS if rows[f"recall{name}"] < RECALL_MIN]
            excess += [f"{column}: {P99}"] * (rows[P99] > P99_MS_MAX)
    print(text := table(f"{options.vectors:,} vectors", results))
    if options.million or (options.vectors, options.only) == (100_000, columns):
        PAGE.write_text(written(PAGE.read_text(), "million-vectors" if options.million else "vectors", text))
    for one in excess:
        print(f"out of bounds: {one}", file=sys.stderr)
    return int(bool(excess))


if __name__ == "__main__":
    run_main(main)
