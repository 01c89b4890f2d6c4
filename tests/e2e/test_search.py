"""Documents and indexes on real processes: backfill, a split, a restart, backup, export and import."""

import subprocess
import sys

import pytest

from balsadb import BlockingClerk
from balsadb.testing import LocalCluster
from e2e.test_shards import shard
from e2e.test_spreading import command_line
from kit.waiting import wait_until

DOCUMENTS = 1_500
CREATE = "FT.CREATE orders ON JSON SCHEMA $.n AS n NUMERIC $.kind AS kind TAG"


def search(cluster):
    with BlockingClerk(cluster.servers, db=1, timeout=60) as clerk:
        return clerk.execute("FT.SEARCH", "orders", "@kind:{odd} @n>=100", "SORTBY", "n", "LIMIT", 0, 1)


@pytest.mark.extra
def test_an_index_goes_wherever_its_database_goes(tmp_path):
    found = [(DOCUMENTS - 100) // 2, b"order:101", [b"n", b"101", b"$", b'{"n":101,"kind":"odd"}']]
    with LocalCluster(nodes=1) as cluster, BlockingClerk(cluster.servers, db=1, timeout=60) as clerk:
        texts = [f'{{"n": {n}, "kind": "{"odd" if n % 2 else "even"}"}}' for n in range(DOCUMENTS)]
        clerk.execute(
            "JSON.MSET", *[word for n, text in enumerate(texts) for word in (f"order:{n}", "$", text)]
        )
        clerk.execute(*CREATE.split())
        assert search(cluster) == found
        wait_until(lambda: DOCUMENTS in clerk.execute("FT.INFO", "orders"))
        new = cluster.start_shard("orders", 1)
        refused = shard(cluster, "spread", "orders", "--database=1", "--force", "--nodes=1")
        assert (refused.returncode, "search index" in refused.stderr) == (1, True)
        command_line(cluster, "shard", "split", "orders", "--database=1", "--force", "--nodes=1")
        new.kill()
        new.start(1)
        assert search(cluster) == found
        command_line(cluster, "backup", tmp_path / "backup")
        assert "1,500 keys are JSON documents" in command_line(cluster, "export", tmp_path / "dump.rdb")

    restored = LocalCluster(nodes=1, directory=tmp_path / "restored")
    (node,) = restored.nodes.values()
    flags = ["--data-dir", node.data_dir, "--id", "1", "--cluster", f"1={node.peer_address}"]
    subprocess.run([sys.executable, "-m", "balsadb", "restore", tmp_path / "backup", *flags], check=True)
    with restored, BlockingClerk(restored.servers, db=1) as clerk:
        assert search(restored) == found
        clerk.execute("FLUSHDB")
        command_line(restored, "import", tmp_path / "dump.rdb")
        clerk.execute(*CREATE.split())
        assert search(restored) == found
