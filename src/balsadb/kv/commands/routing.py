"""The tips of COMMAND INFO that tell a client for Redis Cluster to send a command to several nodes."""

from __future__ import annotations

from typing import Final

_POLICIES: Final = {
    (b"all_nodes", b""): b"SLOWLOG|GET",
    (b"all_nodes", b"agg_sum"): b"SLOWLOG|LEN",
    (b"all_nodes", b"all_succeeded"): b"CONFIG|SET LATENCY|RESET SCRIPT|FLUSH SCRIPT|LOAD SLOWLOG|RESET",
    (b"all_nodes", b"special"): (
        b"LATENCY|DOCTOR LATENCY|GRAPH LATENCY|HISTOGRAM LATENCY|HISTORY LATENCY|LATEST"
    ),
    (b"all_shards", b""): b"KEYS RANDOMKEY",
    (b"all_shards", b"agg_logical_and"): b"SCRIPT|EXISTS",
    (b"all_shards", b"agg_min"): b"WAIT WAITAOF",
    (b"all_shards", b"agg_sum"): b"DBSIZE",
    (b"all_shards", b"all_succeeded"): (
        b"FLUSHALL FLUSHDB FUNCTION|DELETE FUNCTION|FLUSH FUNCTION|LOAD FUNCTION|RESTORE PING"
    ),
    (b"all_shards", b"one_succeeded"): b"FUNCTION|KILL SCRIPT|KILL",
    (b"all_shards", b"special"): b"FUNCTION|STATS INFO MEMORY|DOCTOR MEMORY|STATS",
    (b"multi_shard", b""): b"MGET",
    (b"multi_shard", b"agg_min"): b"MSETNX",
    (b"multi_shard", b"agg_sum"): b"DEL EXISTS TOUCH UNLINK",
    (b"multi_shard", b"all_succeeded"): b"MSET",
    (b"special", b""): b"SCAN",
}
"""The commands for each request policy and response policy."""
_BY_NAME: Final = {name: policies for policies, names in _POLICIES.items() for name in names.split()}


def routing_tips(name: bytes) -> list[bytes]:
    """Return the tips of a command, or of a subcommand such as `SCRIPT|LOAD`."""
    request, response = _BY_NAME.get(name, (b"", b""))
    tips = [b"request_policy:" + request] if request else []
    return [*tips, b"response_policy:" + response] if response else tips
