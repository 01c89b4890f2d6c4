"""A cluster of the last release without shards is upgraded under load, split, backed up and restored."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from balsadb import BlockingClerk
from balsadb.testing import LocalCluster
from compatibility.releases import serve_of, sources
from e2e.load import expected, wait_until
from e2e.splits import all_data, fill, restored, split
from e2e.test_backup import succeed

APPENDS = 20
"""What each client gets done, at least, between two steps."""


@pytest.mark.slow
@pytest.mark.long
def test_a_cluster_is_upgraded_split_backed_up_and_restored_with_equal_data(tmp_path):
    counts, stop = dict.fromkeys(range(3), 0), threading.Event()

    def append(database: int) -> None:
        with BlockingClerk(older.servers, db=database, timeout=60) as clerk:
            while not stop.wait(0.01):
                clerk.append("appended", f"{counts[database]},")
                counts[database] += 1

    def let_write() -> None:
        goals = {database: count + APPENDS for database, count in counts.items()}
        wait_until(lambda: all(counts[number] >= goal for number, goal in goals.items()), 60, "clients write")

    with ExitStack() as stack:
        command = serve_of(sources("0.4.0", tmp_path / "release"))
        older = stack.enter_context(LocalCluster(directory=tmp_path / "old", command=command))
        newer = stack.enter_context(closing(LocalCluster(directory=tmp_path / "old")))
        fill(older.servers, *counts)
        before = all_data(older)
        with ThreadPoolExecutor(len(counts)) as pool:
            clients = [pool.submit(append, database) for database in counts]
            try:
                for node in older.nodes:
                    let_write()
                    older.stop(node)
                    newer.start(node)
                    newer.wait_ready()
                cache = split(newer, "cache", 1, nodes=3)
                let_write()
            finally:
                stop.set()
            for client in clients:
                client.result()
        appended = {
            (number, b"appended"): (b"string", None, expected(count)) for number, count in counts.items()
        }
        assert all_data(newer, cache) == before | appended
        assert {database for database, _ in all_data(cache)} == {1}

        succeed("backup", tmp_path / "file", "--servers", cache.servers[0])
        newer.close()
        new = restored(stack, tmp_path / "file", tmp_path / "new", nodes=3)
        assert all_data(new) == before | appended
        succeed("digest", "--servers", ",".join(new.servers))
