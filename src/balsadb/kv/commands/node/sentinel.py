"""SENTINEL, with which clients of Redis Sentinel find a node. The receiving node answers it itself."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family, sub
from balsadb.kv.protocol.features import UNSHARED

_sentinel = Family("sentinel", level=1)

SENTINEL: Final = (
    sub("CKQUORUM", 3, "", "Check whether this node reaches enough voters to elect a leader"),
    sub("GET-MASTER-ADDR-BY-NAME", 3, "", "Return the host and port of the master, normally the leader"),
    sub("HELP", 2, "loading stale", "Print the subcommands"),
    sub(
        "IS-MASTER-DOWN-BY-ADDR", 6, "", "Return whether the node at an address is unreachable from this node"
    ),
    sub("MASTER", 3, "", "Describe the master, normally the leader"),
    sub("MASTERS", 2, "", "Describe the master once for each configured master name"),
    sub("MYID", 2, "", "Return this node's Sentinel id"),
    sub("REPLICAS", 3, "", "Describe all nodes except the master as replicas"),
    sub("SENTINELS", 3, "", "Describe the other nodes as Sentinels"),
    sub("SLAVES", 3, "", "Describe the master's replicas; alias of REPLICAS"),
)

_sentinel.command(
    "SENTINEL",
    -2,
    "2.8.4",
    "noscript stale",
    summary="Describe the cluster to Redis Sentinel clients",
    level=UNSHARED,
    subcommands=SENTINEL,
)

COMMANDS: Final = _sentinel.commands
