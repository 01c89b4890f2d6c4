"""A data directory was copied, and runs on two machines: the second process ends, and all nodes say why."""

from __future__ import annotations

import shutil
import subprocess
import sys

import msgspec
import pytest

from balsadb.storage.directory.meta import decode_meta, encode_meta
from e2e.load import call
from e2e.test_doctor import until
from real_redis import free_port

pytestmark = pytest.mark.long


@pytest.mark.parametrize("more_starts", [0, 5])
def test_a_copy_of_a_node_is_sent_away_and_does_not_disturb_the_cluster(cluster, tmp_path, more_starts):
    leader = cluster.wait_leader()
    node = cluster.nodes[leader % 3 + 1]
    cluster.stop(node.id)
    copy = tmp_path / "copy"
    shutil.copytree(node.data_dir, copy)
    meta = decode_meta("META", (copy / "META").read_bytes())
    (copy / "META").write_bytes(encode_meta(msgspec.structs.replace(meta, boot=meta.boot + more_starts)))
    cluster.start(node.id)
    cluster.wait_ready()
    others = [other for other in cluster.nodes.values() if other is not node]
    lost = sum(other.log_path.read_text().count("event=peer-lost") for other in others)
    addresses = [f"--{name}=127.0.0.1:{free_port()}" for name in ("listen", "peer-listen", "http-listen")]
    second = subprocess.run(
        [
            sys.executable,
            "-m",
            "balsadb",
            "serve",
            "--config",
            node.config_path,
            "--data-dir",
            copy,
            *addresses,
        ],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert second.returncode == 3, second.stderr
    assert f"node {node.id} runs twice, or an old copy was put back" in second.stderr
    assert "Remove the copy" in until(cluster, 1, f"node {node.id} runs twice")["remedy"]
    assert cluster.leader() == leader
    assert call(node, b"SET", b"k", b"v") in (b"OK", "OK")
    assert node.running
    more_lost = sum(other.log_path.read_text().count("event=peer-lost") for other in others) - lost
    assert more_lost <= (2 if more_starts else 0), "each calls the node once more, to see which one lives"
