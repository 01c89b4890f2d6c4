"""The settings of a cluster that holds the databases of several shards.

They are the first shard's, except that no database gets another eviction policy or less room than it had.
Where that takes a setting which the database did not have, the setting is marked as derived.
"""

from __future__ import annotations

from collections.abc import Sequence

from balsadb.kv.protocol.setting_types import Number
from balsadb.kv.state.cluster_settings import CLUSTER_SETTINGS, ClusterSettings
from balsadb.kv.state.derived_settings import reach_of
from balsadb.kv.state.memory_limits import INHERIT, LIMIT, POLICY, of_database


def merge_settings(shards: Sequence[tuple[ClusterSettings, Sequence[int]]]) -> ClusterSettings:
    """Merge the settings of shards, each of which is given with its databases."""
    first = shards[0][0]
    values = _merge_limits(shards)
    chosen: set[bytes] = set()
    for number in {number for _, databases in shards for number in databases}:
        owners = [settings for settings, databases in shards if number in databases]
        own_policy = of_database(POLICY, number)
        for name in of_database(LIMIT, number), own_policy:
            if any(owner.is_chosen(name) for owner in owners):
                chosen.add(name)
        policy = min([owner.memory.policies[number] for owner in owners], key=reach_of)
        inherits = all(owner.shown[own_policy] == INHERIT for owner in owners)
        values[own_policy] = INHERIT if inherits and policy == first.shown[POLICY] else policy
    merged = first.updated({name: value for name, value in values.items() if value != first.shown[name]})
    return merged.with_derived({*first.derived, *values} - {LIMIT, *chosen})


def _merge_limits(shards: Sequence[tuple[ClusterSettings, Sequence[int]]]) -> dict[bytes, bytes]:
    values: dict[bytes, bytes] = {}
    shared: list[int] = []
    limits: dict[int, list[int]] = {}  # what each database has to itself in each of its shards; 0 for none
    for place, (settings, databases) in enumerate(shards):
        memory = settings.memory
        pooled = [number for number in databases if number in memory.shared.numbers]
        is_alone = place > 0 and len(pooled) == 1 and memory.shared.limit > 0 and pooled[0] not in limits
        for number in databases:
            has_own = is_alone or number not in pooled or any(limits.get(number, ()))
            limits.setdefault(number, []).append(memory.pool_of[number].limit if has_own else 0)
        if any(not limits[number][-1] and not limits[number][0] for number in pooled):
            shared.append(memory.shared.limit)
    limit = CLUSTER_SETTINGS[LIMIT]
    assert isinstance(limit, Number)
    for number, own in limits.items():
        values[of_database(LIMIT, number)] = b"%d" % (min(sum(own), limit.most) if all(own) else 0)
        if any(own) and not all(own):  # the database joins the shared pool, with the room that it had
            shared.append(0 if own[0] else sum(own))
    if shared:
        values[LIMIT] = b"%d" % (min(sum(shared), limit.most) if all(shared) else 0)
    return values
