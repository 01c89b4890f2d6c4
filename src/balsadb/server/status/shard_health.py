"""How a shard is, as the dashboard shows it, from the figures of its voters. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from balsadb.kv.protocol.shard_map import Shard
from balsadb.server.clients.commands.facts import Facts
from balsadb.server.status.history import Sample
from balsadb.server.status.report import Figures

_SHOWN: Final = ("id", "role", "unready", "memory_bytes", "memory_used_bytes", "state_bytes")


class NodeHealth(NamedTuple):
    """A node's current figures, or why there are none."""

    address: str
    figures: Figures | None = None
    seconds: Sequence[Sample] = ()
    dashboard: str = ""
    problem: str = ""


def describe_shard(shard: Shard, voters: Sequence[NodeHealth]) -> Facts:
    """Return a shard's entry of `shard_health`."""
    nodes = [_judge(shard, one) for one in voters]
    told = sorted((one.figures for one in nodes if one.figures), key=lambda one: -one.term)
    problems = [one.problem for one in nodes if one.problem]
    links = [one.dashboard for one in sorted(nodes, key=lambda one: bool(one.problem))]
    return {
        "ready": len(nodes) - len(problems),
        "leader": next((one.id for one in told if one.role == "leader"), 0),
        "keys": max((one.keys for one in told if one.keys is not None), default=None),
        "problems": problems + ["its disks are full"] * any(one.writes_refused for one in told),
        "dashboard": next(filter(None, links), ""),
        "nodes": [
            {"address": one.address, "rate": one.seconds[-1].commands_per_second if one.seconds else None}
            | {name: getattr(one.figures, name, None) for name in _SHOWN}
            for one in nodes
        ],
    }


def _judge(shard: Shard, node: NodeHealth) -> NodeHealth:
    if node.figures and shard.born <= node.figures.applied_index < shard.log_start:
        return NodeHealth(node.address, problem=f"{node.address} has the data from before it was abandoned")
    if node.figures and node.figures.unready:
        return node._replace(problem=f"{node.address} can't serve")
    return node
