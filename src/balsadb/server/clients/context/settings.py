"""Settings of Redis that have no effect here, but that programs set and read back.

Most of them tune Redis' memory layout or background work. Each node validates them and keeps them in memory
for CONFIG GET; nothing else reads them. Settings that would promise something untrue, such as no
persistence, are not stored here; `commands.config` rejects changes to those.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from balsadb.kv.protocol.setting_types import Choice, Number, Setting, default_of

_INT_MAX: Final = 2**31 - 1

TRACKED_KEYS: Final = Number(1_000_000)
"""Default and range of `tracking-table-max-keys`, the limit on keys that CLIENT TRACKING remembers."""
SLOWER_THAN_US: Final = Number(10_000, least=-1)
"""Default and range of `slowlog-log-slower-than`."""
SLOW_COMMANDS: Final = Number(128)
"""Default and range of `slowlog-max-len`."""

WITHOUT_EFFECT: Final[Mapping[bytes, Setting]] = {
    # Settings that tune how Redis lays out values in memory.
    b"hash-max-listpack-entries": Number(512),
    b"hash-max-listpack-value": Number(64, memory=True),
    b"hll-sparse-max-bytes": Number(3000, memory=True),
    b"list-compress-depth": Number(0, most=_INT_MAX),
    b"list-max-listpack-size": Number(-2, least=-_INT_MAX - 1, most=_INT_MAX),
    b"set-max-intset-entries": Number(512),
    b"set-max-listpack-entries": Number(128),
    b"set-max-listpack-value": Number(64),
    b"stream-node-max-bytes": Number(4096, memory=True),
    b"stream-node-max-entries": Number(100),
    b"zset-max-listpack-entries": Number(128),
    b"zset-max-listpack-value": Number(64, memory=True),
    # Settings that tune Redis' background work, such as active expiry and defragmentation.
    b"active-expire-effort": Number(1, least=1, most=10),
    b"activedefrag": Choice(b"no"),
    b"activerehashing": Choice(b"yes"),
    b"dynamic-hz": Choice(b"yes"),
    b"hz": Number(10, most=_INT_MAX),
    b"lazyfree-lazy-eviction": Choice(b"no"),
    b"lazyfree-lazy-expire": Choice(b"no"),
    b"lazyfree-lazy-server-del": Choice(b"no"),
    b"lazyfree-lazy-user-del": Choice(b"no"),
    b"lazyfree-lazy-user-flush": Choice(b"no"),
    # Settings that tune Redis' eviction.
    b"lfu-decay-time": Number(1, most=_INT_MAX),
    b"lfu-log-factor": Number(10, most=_INT_MAX),
    b"maxmemory-samples": Number(5, least=1, most=64),
    # In Redis, this setting enables the per-command timing that LATENCY HISTOGRAM reports.
    b"latency-tracking": Choice(b"no"),
    # The time after which Redis lets other clients kill a script. BalsaDB limits scripts by steps instead.
    b"busy-reply-threshold": Number(5000),
}
"""Settings that are stored but ignored, validated as Redis 7.4 does."""

ALIASES: Final[Mapping[bytes, bytes]] = {
    b"hash-max-ziplist-entries": b"hash-max-listpack-entries",
    b"hash-max-ziplist-value": b"hash-max-listpack-value",
    b"list-max-ziplist-size": b"list-max-listpack-size",
    b"lua-time-limit": b"busy-reply-threshold",
    b"zset-max-ziplist-entries": b"zset-max-listpack-entries",
    b"zset-max-ziplist-value": b"zset-max-listpack-value",
}
"""Old setting names, each with its current name."""


class Settings:
    """One node's current values of the settings in `WITHOUT_EFFECT`."""

    def __init__(self) -> None:
        self._values: dict[bytes, bytes] = {
            name: default_of(setting) for name, setting in WITHOUT_EFFECT.items()
        }

    def shown(self) -> dict[bytes, bytes]:
        """Return all values by setting name, including the old names in `ALIASES`."""
        return {**self._values, **{old: self._values[name] for old, name in ALIASES.items()}}

    def update(self, values: Mapping[bytes, bytes]) -> None:
        """Store values that `parse` has validated."""
        self._values.update(values)
