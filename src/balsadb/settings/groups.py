"""The groups in which `balsadb serve --help` and docs/settings.md show the settings."""

from __future__ import annotations

from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import Final

COMMON: Final = "Common options"
OTHER: Final = "Other options"
_GROUPS: Final = {
    COMMON: "config name peers data-dir certs password-file peer-secret-file listen http-listen backup-dir "
    "maxmemory memory-bytes",
    "Addresses": "peer-listen advertise unix-socket*",
    "Security": "tls-* peer-tls-* *password* dashboard-commands insecure",
    "Clients": "max-clients* client-* request-timeout-ms master-names sentinel-listen cluster-enabled",
    "Backups and storage": "backup-* standby maxmemory-* snapshot-* cache-bytes vector-cache-bytes",
    "Timing": "election-* heartbeat-* read-leases watchdog-* rejoin-after",
    "Clusters with fixed ids": "id cluster join dial",
    "Shards": "shards shard",
    "Upgrades": "auto-finish-upgrades",
    "Repair": "skip-entry trust-node repair-shard",
    OTHER: "*",
}
"""Shell patterns for the keys of each group. The first match counts."""


def grouped(keys: Iterable[str]) -> dict[str, list[str]]:
    """Return the keys of settings by the title of their group, in the order in which they are shown."""
    left = list(keys)
    groups: dict[str, list[str]] = {}
    for title, patterns in _GROUPS.items():
        for pattern in patterns.split():
            for key in [key for key in left if fnmatchcase(key, pattern)]:
                left.remove(key)
                groups.setdefault(title, []).append(key)
    return groups
