"""The limits and policies that a restore has given to single databases, in place of a shard's general ones.

Nobody has chosen such a *derived* setting, so it must not keep evicting after `maxmemory` or
`maxmemory-policy` was relaxed. But it stays while it protects keys. Settings are marked as derived only from
feature level 6 on. Unmarked ones look like a user's, so a node can only warn about them.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from balsadb.kv.state.cluster_settings import ClusterSettings
from balsadb.kv.state.memory_limits import INHERIT, LIMIT, NO_EVICTION, POLICY, of_database


def reach_of(policy: bytes) -> int:
    """Rank a policy by the keys that it may evict: 0 for none, 1 for those with a TTL, 2 for all."""
    return int(policy != NO_EVICTION) + int(policy.startswith(b"allkeys"))


def configured(
    settings: ClusterSettings, values: Mapping[bytes, bytes], databases: Sequence[int]
) -> ClusterSettings:
    """Apply the values of a CONFIG SET, and remove the derived settings of `databases` that they relax.

    * If `maxmemory` is set to 0, or to at least its old value plus the derived limits, the derived limits are
      removed. The old value counts only if it applied to a database.
    * If `maxmemory-policy` is set, the derived policies are removed, except those that protect keys:
      `noeviction` always stays, and `volatile-*` stays if the new policy is `allkeys-*`.
    * If `maxmemory-dbN` or `maxmemory-policy-dbN` is set, that setting is no longer derived.
    """
    derived = [name for name in settings.derived if name not in values]
    removed: dict[bytes, bytes] = {}
    if POLICY in values:
        least = max(1, reach_of(values[POLICY]))
        for name in [of_database(POLICY, number) for number in databases]:
            if name in derived and reach_of(settings.shown[name]) >= least:
                removed[name] = INHERIT
    if LIMIT in values:
        limits = [of_database(LIMIT, number) for number in databases if of_database(LIMIT, number) in derived]
        room = sum([int(settings.shown[name]) for name in limits])
        if any(number in settings.memory.shared.numbers for number in databases):
            room += settings.memory.shared.limit
        if not 0 < int(values[LIMIT]) < room:
            removed.update(dict.fromkeys(limits, b"0"))
    kept = [name for name in derived if name not in removed]
    return settings.updated({**removed, **values}).with_derived(kept)


def still_evicting(
    settings: ClusterSettings, values: Mapping[bytes, bytes], databases: Sequence[int]
) -> dict[bytes, bytes]:
    """Find the settings of `databases` that evict keys which the `values` of a CONFIG SET would keep.

    `settings` is the result of that command. Each name is returned with the value that removes the setting.
    """
    found: dict[bytes, bytes] = {}
    for number in databases:
        limit = settings.memory.pool_of[number].limit
        reach = reach_of(settings.memory.policies[number])
        if not limit or not reach:
            continue
        if LIMIT in values and not 0 < int(values[LIMIT]) <= limit:
            found[of_database(LIMIT, number)] = b"0"
        if POLICY in values and reach > reach_of(values[POLICY]):
            found[of_database(POLICY, number)] = INHERIT
    return {name: value for name, value in found.items() if name not in values}
