"""The cluster-wide settings in a node's flags, which it applies as the leader."""

from __future__ import annotations

from zlib import crc32

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.apply.sweeping import with_share
from balsadb.kv.protocol.shard_map import Sweep
from balsadb.kv.state.cluster_settings import (
    DEFAULT_SETTINGS,
    FLAG_NAMES,
    FLAGS_APPLIED,
    FLAGS_NAMED,
    FLAGS_SHARD,
    SETTING_LEVELS,
)
from balsadb.protocol.hash_slots import SLOTS
from balsadb.replica.limits import ReplicaOptions


def due_settings(machine: StateMachine, options: ReplicaOptions) -> list[bytes]:
    """Return the arguments of the CONFIG SET that applies the flags; none if there is nothing to do.

    Flags that were applied before are not applied again, so a later CONFIG SET survives a restart. A setting
    whose flag was removed returns to its default. A flag waits for the feature level of its setting.
    """
    flags = _at_level(machine, dict(options.cluster_settings))
    named = _named_before(machine)
    if not flags and not named:
        return []
    shown, shards = machine.state.settings.shown, machine.state.shards.map
    bits = sum([1 << FLAG_NAMES.index(name) for name in flags])
    record = {
        FLAGS_APPLIED: _checksum(flags),
        FLAGS_NAMED: b"%d" % bits,
        FLAGS_SHARD: b"%d" % shards.itself.born,
    }
    record = _at_level(machine, record)
    if shown[FLAGS_APPLIED] == record[FLAGS_APPLIED]:
        return _words({name: value for name, value in record.items() if shown[name] != value})
    if shards.sweeps and shards.itself.log_start != shards.itself.born:
        return []  # an abandoned shard needs room for a whole backup until its sweep ends
    flags = {name: DEFAULT_SETTINGS.shown[name] for name in named} | flags
    if options.shares_limits:
        if shards.sweeps or shards.fence is not None:  # the end of a sweep divides the limit that it finds
            return []
        flags = _own_share(machine, flags)
    return _words(record | flags)


def _at_level(machine: StateMachine, values: dict[bytes, bytes]) -> dict[bytes, bytes]:
    return {name: value for name, value in values.items() if SETTING_LEVELS[name] <= machine.level}


def _named_before(machine: StateMachine) -> list[bytes]:
    """Return the settings that the flags of this shard's leaders last gave."""
    settings, born = machine.state.settings, machine.state.shards.map.itself.born
    if settings.shown[FLAGS_APPLIED] == b"0" or int(settings.shown[FLAGS_SHARD]) != born:
        return []
    if bits := int(settings.shown[FLAGS_NAMED]):
        return [name for at, name in enumerate(FLAG_NAMES) if bits >> at & 1]
    # Below level 8 only the checksum is recorded. It proves the names unless CONFIG SET was used too.
    given = {name: value for name, value in settings.changed if name in FLAG_NAMES}
    return list(given) if _checksum(given) == settings.shown[FLAGS_APPLIED] else []


def _checksum(flags: dict[bytes, bytes]) -> bytes:
    return b"%d" % (1 + crc32(b" ".join(_words(flags))))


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
