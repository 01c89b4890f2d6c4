"""The settings of a cluster that holds the databases of several shards.

They are the first shard's, except that no database gets another eviction policy or less room than it had.
"""

from __future__ import annotations

from collections.abc import Sequence

from balsadb.kv.protocol.setting_types import Number
from balsadb.kv.state.cluster_settings import CLUSTER_SETTINGS, ClusterSettings
from balsadb.kv.state.memory_limits import LIMIT, POLICY, of_database


def merge_settings(shards: Sequence[tuple[ClusterSettings, Sequence[int]]]) -> ClusterSettings:
    """Merge the settings of shards, each of which is given with its databases."""
    first = shards[0][0]
    values: dict[bytes, bytes] = {}
    shared: list[int] = []
    for place, (settings, databases) in enumerate(shards):
        memory = settings.memory
        for number in databases:
            values[of_database(LIMIT, number)] = settings.shown[of_database(LIMIT, number)]
            if memory.policies[number] != first.memory.policies[number]:
                values[of_database(POLICY, number)] = memory.policies[number]
        pooled = [number for number in databases if number in memory.shared.numbers]
        if place and len(pooled) == 1 and memory.shared.limit:
            values[of_database(LIMIT, pooled[0])] = settings.shown[LIMIT]
        elif pooled:
            shared.append(memory.shared.limit)
    limit = CLUSTER_SETTINGS[LIMIT]
    assert isinstance(limit, Number)
    if shared:
        values[LIMIT] = b"%d" % (min(sum(shared), limit.most) if all(shared) else 0)
    return first.updated({name: value for name, value in values.items() if value != first.shown[name]})
