"""CLUSTER, READONLY and READWRITE, for cluster-aware clients. The receiving node answers them itself."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family, sub
from balsadb.kv.protocol.features import PLAIN

_cluster = Family("cluster", level=PLAIN)

_STALE: Final = "stale"
_DANGEROUS: Final = "admin slow dangerous"

CLUSTER: Final = (
    sub("COUNT-FAILURE-REPORTS", 3, "admin stale", "Return 0: nodes don't report each other", _DANGEROUS),
    sub("COUNTKEYSINSLOT", 3, _STALE, "Return the number of keys in a hash slot"),
    sub("GETKEYSINSLOT", 4, _STALE, "Return keys of a hash slot"),
    sub("HELP", 2, "loading stale", "Print the subcommands"),
    sub("INFO", 2, _STALE, "Say how the cluster is"),
    sub("KEYSLOT", 3, _STALE, "Return the hash slot of a key"),
    sub("MYID", 2, _STALE, "Return the node's id as cluster clients know it"),
    sub("NODES", 2, _STALE, "Return the members, a line each"),
    sub("REPLICAS", 3, "admin stale", "Return the members that don't lead", _DANGEROUS),
    sub("SHARDS", 2, _STALE, "Return the one shard with its members, the leader first"),
    sub("SLAVES", 3, "admin stale", "Old name of REPLICAS", _DANGEROUS),
    sub("SLOTS", 2, _STALE, "Return all hash slots with the members, the leader first"),
)

_cluster.command(
    "CLUSTER", -2, "3.0.0", "", summary="Describe the cluster to cluster-aware clients", subcommands=CLUSTER
)
_cluster.command(
    "READONLY",
    1,
    "3.0.0",
    "loading stale fast",
    summary="Let reads of this connection be answered from the node's own, possibly older, data",
    categories="connection",
)
_cluster.command(
    "READWRITE",
    1,
    "3.0.0",
    "loading stale fast",
    summary="Let reads of this connection be linearizable again",
    categories="connection",
)

COMMANDS: Final = _cluster.commands
