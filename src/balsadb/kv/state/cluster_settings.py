"""The settings that CONFIG SET changes for the whole cluster.

Most decide what commands do, so they are replicated state and change only through the log (rule S4). To add
one, declare it in `CLUSTER_SETTINGS` and give `ClusterSettings` an attribute with its parsed value.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from balsadb.kv.protocol.setting_types import BadSettingError, Choice, Number, Setting, default_of
from balsadb.kv.state.memory_limits import DATABASE_SETTINGS, MEMORY_SETTINGS, MemoryLimits
from balsadb.lua.runtime.limits import (
    SCRIPT_MEMORY,
    SCRIPT_MEMORY_MIN,
    SCRIPT_STEPS,
    SCRIPT_STEPS_MAX,
    SCRIPT_STEPS_MIN,
    UNLIMITED_MEMORY,
)

FLAGS_APPLIED: Final = b"flags-applied"
"""A checksum of the settings that a leader last took from its flags."""
FLAGS_NAMED: Final = b"flags-named"
"""A bit for each of `FLAG_NAMES` that was among them."""
FLAGS_SHARD: Final = b"flags-shard"
"""`Shard.born` of that leader's shard. A new shard inherits the settings, but has flags of its own."""
HIDDEN: Final = (FLAGS_APPLIED, FLAGS_NAMED, FLAGS_SHARD)
"""Clients can't see or change these."""
_SCRIPT_MEMORY: Final = b"script-max-memory"
READ_LEASES: Final = b"read-leases"
CLUSTER_SETTINGS: Final[Mapping[bytes, Setting]] = {
    b"script-max-steps": Number(SCRIPT_STEPS, SCRIPT_STEPS_MIN, SCRIPT_STEPS_MAX),
    _SCRIPT_MEMORY: Number(SCRIPT_MEMORY, SCRIPT_MEMORY_MIN, UNLIMITED_MEMORY, memory=True),
    READ_LEASES: Choice(b"no"),
    **dict.fromkeys(HIDDEN, Number(0)),
    **MEMORY_SETTINGS,
}
"""The settings by name. Changing a name, a default or a range needs a new feature level."""
SETTING_LEVELS: Final[Mapping[bytes, int]] = {
    **dict.fromkeys(CLUSTER_SETTINGS, 4),
    _SCRIPT_MEMORY: 5,
    READ_LEASES: 5,
    FLAGS_NAMED: 8,
    FLAGS_SHARD: 8,
}
"""The feature level from which each setting exists."""
FLAG_NAMES: Final = (READ_LEASES, *MEMORY_SETTINGS)
"""The settings that a node's flags can give. Their order is stored, so add new ones at the end."""

_DISKS_FULL: Final = b"disks-full"
"""An entry beside the settings that only the leader sets (`replica/space/room.py`)."""
DERIVED: Final = b"maxmemory-derived"
"""An entry beside the settings that names the derived ones (`derived_settings.py`). Clients can read it."""


class ClusterSettings:
    """An immutable set of values for `CLUSTER_SETTINGS`."""

    def __init__(self, changed: tuple[tuple[bytes, bytes], ...] = ()) -> None:
        self.changed = changed
        """(name, value) of each setting that CONFIG SET has set, sorted by name. Checkpoints store this."""
        self.shown = {name: default_of(setting) for name, setting in CLUSTER_SETTINGS.items()} | dict(changed)
        """All values by name, as CONFIG GET shows them."""
        self.script_steps = int(self.shown[b"script-max-steps"])
        """The step budget of a script or function."""
        self.script_memory = int(self.shown[_SCRIPT_MEMORY])
        """The bytes that a script or function may allocate."""
        self.read_leases = self.shown[READ_LEASES] == b"yes"
        """True if the leader may answer reads under a lease (rule R7)."""
        self.memory = MemoryLimits(self.shown)
        self.derived = self.shown.get(DERIVED, b"").split()
        self.disks_full = _DISKS_FULL in self.shown
        """True while too few voters have room on their disks, so that commands which add data are refused."""

    def with_disks(self, are_full: bool) -> ClusterSettings:
        """Return a copy with another `disks_full`."""
        others = ClusterSettings(tuple([pair for pair in self.changed if pair[0] != _DISKS_FULL]))
        return others.updated({_DISKS_FULL: b"yes"}) if are_full else others

    def is_chosen(self, name: bytes) -> bool:
        """Tell whether a user has given a database this limit or policy of its own."""
        return self.shown[name] != default_of(DATABASE_SETTINGS[name]) and name not in self.derived

    def with_derived(self, names: Iterable[bytes]) -> ClusterSettings:
        """Return a copy in which these settings are the derived ones, unless they have their defaults."""
        marked = sorted({name for name in names if self.shown[name] != default_of(DATABASE_SETTINGS[name])})
        if marked == self.derived:
            return self
        others = ClusterSettings(tuple([pair for pair in self.changed if pair[0] != DERIVED]))
        return others.updated({DERIVED: b" ".join(marked)}) if marked else others

    def updated(self, values: Mapping[bytes, bytes]) -> ClusterSettings:
        """Return a copy with new values, which their settings' `parse` has validated."""
        return ClusterSettings(tuple(sorted({**dict(self.changed), **values}.items())))


def are_valid(changed: tuple[tuple[bytes, bytes], ...]) -> bool:
    """Tell whether CONFIG SET and a restore could have made these values of `ClusterSettings.changed`."""
    values = dict(changed)
    derived = values.pop(DERIVED, b"").split()
    try:
        parsed = {name: CLUSTER_SETTINGS[name].parse(value) for name, value in values.items()}
        return changed == DEFAULT_SETTINGS.updated(parsed).with_derived(derived).changed
    except KeyError, BadSettingError:
        return False


DEFAULT_SETTINGS: Final = ClusterSettings()
