"""CLUSTER, READONLY and READWRITE, for cluster-aware clients. The receiving node answers them itself."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family, sub

_cluster = Family("cluster", level=1)

_STALE: Final = "stale"
_DANGEROUS: Final = "admin slow dangerous"

CLUSTER: Final = (
    sub(
        "COUNT-FAILURE-REPORTS", 3, "admin stale", "Return 0, since nodes send no failure reports", _DANGEROUS
    ),
    sub("COUNTKEYSINSLOT", 3, _STALE, "Return the number of keys in a hash slot"),
    sub("GETKEYSINSLOT", 4, _STALE, "Return up to the given number of keys in a hash slot"),
    sub("HELP", 2, "loading stale", "Print the subcommands"),
    sub("INFO", 2, _STALE, "Return the state of the cluster"),
    sub("KEYSLOT", 3, _STALE, "Return the hash slot of a key"),
    sub("MYID", 2, _STALE, "Return this node's id in Redis Cluster format"),
    sub("NODES", 2, _STALE, "List the nodes with their ids, addresses and roles"),
    sub("REPLICAS", 3, "admin stale", "List the replicas of the given master (the leader)", _DANGEROUS),
    sub("SHARDS", 2, _STALE, "Return each shard with its slots and nodes, the leader first"),
    sub("SLAVES", 3, "admin stale", "List the replicas of a master; alias of REPLICAS", _DANGEROUS),
    sub("SLOTS", 2, _STALE, "Return each range of hash slots with its nodes, the leader first"),
)

_cluster.command(
    "CLUSTER", -2, "3.0.0", "", summary="Describe the cluster to cluster-aware clients", subcommands=CLUSTER
)
_cluster.command(
    "READONLY",
    1,
    "3.0.0",
    "loading stale fast",
    summary="Serve this connection's reads from the node's local state, which may be stale",
    categories="connection",
)
_cluster.command(
    "READWRITE",
    1,
    "3.0.0",
    "loading stale fast",
    summary="Make this connection's reads linearizable again after READONLY",
    categories="connection",
)

COMMANDS: Final = _cluster.commands
