"""SENTINEL, with which clients of Redis Sentinel find a node. The receiving node answers it itself."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family, sub
from balsadb.kv.protocol.features import PLAIN, UNSHARED

_sentinel = Family("sentinel", level=PLAIN)

SENTINEL: Final = (
    sub("CKQUORUM", 3, "", "Say whether enough nodes are there to elect a leader"),
    sub("GET-MASTER-ADDR-BY-NAME", 3, "", "Return host and port of the node to connect to"),
    sub("HELP", 2, "loading stale", "Print the subcommands"),
    sub("IS-MASTER-DOWN-BY-ADDR", 6, "", "Return whether a node is out of reach, without a vote"),
    sub("MASTER", 3, "", "Describe the node to connect to"),
    sub("MASTERS", 2, "", "Describe it under each of its names"),
    sub("MYID", 2, "", "Return the node's id"),
    sub("REPLICAS", 3, "", "Describe the other nodes as replicas"),
    sub("SENTINELS", 3, "", "Describe the other nodes as Sentinels"),
    sub("SLAVES", 3, "", "Old name of REPLICAS"),
)

_sentinel.command(
    "SENTINEL",
    -2,
    "2.8.4",
    "noscript stale",
    summary="Tell clients of Redis Sentinel where the cluster is",
    level=UNSHARED,
    subcommands=SENTINEL,
)

COMMANDS: Final = _sentinel.commands
