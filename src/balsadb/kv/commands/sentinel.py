"""SENTINEL: how clients of Redis Sentinel find a node, answered by the node that gets it."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.local import local, sub
from balsadb.kv.protocol.features import UNSHARED

SENTINEL: Final = (
    sub(b"CKQUORUM", 3, b"", b"Say whether enough nodes are there to elect a leader"),
    sub(b"GET-MASTER-ADDR-BY-NAME", 3, b"", b"Return host and port of the node to connect to"),
    sub(b"HELP", 2, b"loading stale", b"Print the subcommands"),
    sub(b"IS-MASTER-DOWN-BY-ADDR", 6, b"", b"Return whether a node is out of reach, without a vote"),
    sub(b"MASTER", 3, b"", b"Describe the node to connect to"),
    sub(b"MASTERS", 2, b"", b"Describe it under each of its names"),
    sub(b"MYID", 2, b"", b"Return the node's id"),
    sub(b"REPLICAS", 3, b"", b"Describe the other nodes as replicas"),
    sub(b"SENTINELS", 3, b"", b"Describe the other nodes as Sentinels"),
    sub(b"SLAVES", 3, b"", b"Old name of REPLICAS"),
)

COMMANDS: Final = (
    local(
        b"SENTINEL",
        -2,
        b"noscript stale",
        b"Tell clients of Redis Sentinel where the cluster is",
        group=b"sentinel",
        since=b"2.8.4",
        categories=b"slow",
        subcommands=SENTINEL,
        level=UNSHARED,
    ),
)
