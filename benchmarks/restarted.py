"""Nodes in the state that users have them in: restarted from a checkpoint.

A node that has begun empty knows that all its keys are in memory, and never looks for one on disk. That ends
when it starts from a checkpoint with a key, and begins again with a `FLUSHALL`, or with a `FLUSHDB` of the
only database that has keys. So one key stays in a database that no benchmark uses, and `flush` keeps it.
"""

from __future__ import annotations

from functools import partial
from typing import Self

from balsadb.testing import LocalCluster
from harness import BenchError, pack_command, raft_fact, resp_call, resp_calls
from kit.waiting import wait_until

WAIT_SECONDS = 60.0
KEEP = [pack_command("SELECT", "15"), pack_command("SET", "kept", "yes")]


class RestartedCluster(LocalCluster):
    """A cluster whose nodes have all started from a checkpoint when its `with` block begins."""

    def __enter__(self) -> Self:
        super().__enter__()
        try:
            _send(self.nodes[self.wait_leader(WAIT_SECONDS)].client_address, KEEP)
            restart(self)
        except BaseException:
            self.close()
            raise
        return self


def restart(cluster: LocalCluster) -> None:
    """Start all nodes again from a checkpoint of their present keys, of which there must be one."""
    leader = cluster.nodes[cluster.wait_leader(WAIT_SECONDS)].client_address
    if "keys=" not in str(resp_call(leader, "INFO", "keyspace", seconds=WAIT_SECONDS)):
        raise BenchError("nodes without a key would be as new after a restart")
    index = raft_fact(leader, "raft_commit_index")
    for address in cluster.servers:
        wait_until(partial(_has_checkpoint, address, index), WAIT_SECONDS, f"a checkpoint of {address}")
    cluster.kill()
    cluster.start()
    cluster.wait_ready(WAIT_SECONDS)


def flush(address: str) -> None:
    """Empty database 0 of BalsaDB or Redis. The kept key is written again, since it may have been evicted."""
    _send(address, [*KEEP, pack_command("SELECT", "0"), pack_command("FLUSHDB")])


def _has_checkpoint(address: str, index: int) -> bool:
    resp_call(address, "RAFT", "SNAPSHOT", seconds=WAIT_SECONDS)
    return raft_fact(address, "raft_snapshot_index") >= index


def _send(address: str, commands: list[bytes]) -> None:
    for reply in resp_calls(address, commands, WAIT_SECONDS):
        if isinstance(reply, Exception):
            raise BenchError(f"{address}: {reply}")
