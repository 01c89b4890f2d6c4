"""The cluster-wide settings in a node's flags, which it applies as the leader."""

from __future__ import annotations

from zlib import crc32

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.apply.sweeping import with_share
from balsadb.kv.protocol.hash_slots import SLOTS
from balsadb.kv.protocol.shard_map import Sweep
from balsadb.kv.state.cluster_settings import FLAGS_APPLIED, SETTING_LEVELS
from balsadb.replica.limits import ReplicaOptions


def due_settings(machine: StateMachine, options: ReplicaOptions) -> list[bytes]:
    """Return the arguments of the CONFIG SET that applies the flags; none if there is nothing to do.

    Flags that were applied before are not applied again, so a later CONFIG SET survives a restart. A flag
    waits for the feature level of its setting.
    """
    flags = {name: value for name, value in options.cluster_settings if SETTING_LEVELS[name] <= machine.level}
    checksum = b"%d" % (1 + crc32(b" ".join(_words(flags))))
    if not flags or machine.state.settings.shown[FLAGS_APPLIED] == checksum:
        return []
    shards = machine.state.shards.map
    if shards.sweeps and shards.itself.log_start != shards.itself.born:
        return []  # an abandoned shard needs room for a whole backup until its sweep ends
    if options.shares_limits:
        if shards.sweeps or shards.fence is not None:  # the end of a sweep divides the limit that it finds
            return []
        flags = _own_share(machine, flags)
    return [FLAGS_APPLIED, checksum, *_words(flags)]


def _own_share(machine: StateMachine, flags: dict[bytes, bytes]) -> dict[bytes, bytes]:
    """Lower the limits of spread databases, as if they had been set before the first spread."""
    shards = machine.state.shards.map
    settings = machine.state.settings.updated(flags)
    used = [number for number, keys in enumerate(machine.statistics.keys_by_database) if keys]
    for database in shards.owned_by(shards.itself):
        settings = with_share(settings, shards, Sweep(database, SLOTS), used)
    return {name: settings.shown[name] for name in flags}


def _words(flags: dict[bytes, bytes]) -> list[bytes]:
    return [word for pair in flags.items() for word in pair]
