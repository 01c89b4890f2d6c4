"""What RAFT STATUS, /status and /metrics say about shards. `docs/monitoring.md` describes the names."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from prometheus_client.core import GaugeMetricFamily, Metric

from balsadb.kv.protocol.shard_map import Shard, ShardMap
from balsadb.kv.state.ownership import Ownership
from balsadb.raft.types import Millis
from balsadb.server.clients.commands.facts import Facts


class _Age:
    """Measures for how long a value has stayed the same."""

    def __init__(self) -> None:
        self._value: int | None = None
        self._since_ms = 0

    def look(self, value: int | None, now_ms: Millis) -> Millis:
        """Return the time since `value` was first seen; -1 for None."""
        if value != self._value:
            self._value, self._since_ms = value, now_ms
        return -1 if value is None else now_ms - self._since_ms


class ShardFacts:
    """A fence and a shard that is behind are normal for a moment, so their ages are reported too."""

    def __init__(self) -> None:
        self._fence, self._behind = _Age(), _Age()

    def look(self, ownership: Ownership, now_ms: Millis) -> Facts:
        """Return the fields of RAFT STATUS. Call it periodically, since ages count from the first call."""
        shards, fence = ownership.map, ownership.map.fence
        oldest = min(one.catalog for one in shards.shards) if ownership.behind else None
        return {
            "shard": shards.itself.name if shards.shards else "",
            "shards": max(1, len(shards.shards)),
            "newcomers": tuple([one.id for one in shards.newcomers]),
            "fenced_databases": () if fence is None else fence.databases,
            "fence_age_ms": self._fence.look(None if fence is None else fence.index, now_ms),
            "shards_behind": ",".join(ownership.behind),
            "shards_behind_ms": self._behind.look(oldest, now_ms),
        }


def list_shards(shards: ShardMap) -> list[Facts]:
    """Return the shards as /status lists them."""
    return [
        {
            "name": one.name,
            "databases": shards.owned_by(one),
            "servers": one.servers,
            "slots": _slots(shards, one),
        }
        for one in shards.shards
    ]


def _slots(shards: ShardMap, shard: Shard) -> dict[str, tuple[int, int]]:
    spread = {number: shards.slots_of(shard, number) for number in filter(shards.is_spread, shard.databases)}
    return {str(number): (slots[0], slots[-1]) for number, slots in spread.items() if slots}


def shard_metrics(ownership: Ownership) -> Iterator[Metric]:
    """Yield the metrics about shards. Every node names all shards, so that a silent one is missed."""
    shards = ownership.map
    count = max(1, len(shards.shards))
    yield GaugeMetricFamily("balsadb_shards", "Shards that the node knows; 1 before a split.", count)
    yield GaugeMetricFamily("balsadb_newcomers", "Learners that wait for a split.", len(shards.newcomers))
    fenced = ownership.fenced.bit_count()
    yield GaugeMetricFamily("balsadb_fenced_databases", "Databases that pause for a split.", fenced)
    databases = GaugeMetricFamily("balsadb_shard_databases", "Databases of that shard.", labels=["shard"])
    behind = GaugeMetricFamily(
        "balsadb_shard_behind", "At home, 1 while that shard lacks users or functions.", labels=["shard"]
    )
    # Two parents may have given one name to their children.
    for name in dict.fromkeys(one.name for one in shards.shards) if count > 1 else ():
        databases.add_metric(
            [name], sum(len(shards.owned_by(one)) for one in shards.shards if one.name == name)
        )
        if not ownership.is_child:
            behind.add_metric([name], name in ownership.behind)
    yield from (databases, behind)


def with_shard_label(metrics: Iterable[Metric], shards: ShardMap) -> Iterator[Metric]:
    """After a split, label each sample with the node's shard, unless it is about another one."""
    for metric in metrics:
        if len(shards.shards) > 1:
            own = {"shard": shards.itself.name}
            metric.samples = [sample._replace(labels=own | sample.labels) for sample in metric.samples]
        yield metric
