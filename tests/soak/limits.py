"""Makes a node or a proxy reach, within minutes, the limits that take it hours or months.

Until a bounded thing is full, it looks like a leak. This runs inside the process, which may be compiled.
"""

from __future__ import annotations

import functools
import re

from balsadb.kv.store.headers import Headers
from balsadb.replica.recovery.checksums import Window
from balsadb.server.node import Node
from balsadb.server.peers import snapshots
from balsadb.server.runtime import data
from balsadb.server.status import history
from balsadb.storage.state import rocksdb

KIB = 1024
CHECKSUMS_KEPT = 256
HEADERS_KEPT = 160
SLOW_COMMANDS_KEPT = 8
CHANGE_FEED_BYTES = 2048 * KIB
MESSAGE_HISTORY_BYTES = 128 * KIB


def replace(module, name: str, value: object) -> None:
    """Replace a module's constant, and fail if that would have no effect."""
    if not module.__file__.endswith(".py"):
        raise TypeError(f"{module.__name__} is compiled, so {name} is inlined")
    getattr(module, name)  # fails if the limit was renamed
    setattr(module, name, value)


def scale_down() -> None:
    """Lower the limits of the modules that are never compiled. Call this before the node starts."""
    options = functools.partial(data.ReplicaOptions, checkpoint_bytes_max=256 * KIB, long_read_units=1024)
    replace(data, "ReplicaOptions", options)
    replace(rocksdb, "INFO_LOG_BYTES_MAX", 256 * KIB)
    replace(rocksdb, "MANIFEST_BYTES_MAX", 32 * KIB)
    replace(snapshots, "KEEP_SECONDS", 20.0)
    replace(history, "HOUR_MAX", 12)
    for name in vars(re):
        if name.startswith("_MAXCACHE"):  # holds clients' glob patterns
            replace(re, name, 32)


def trim(node: Node, checksums_kept: int = CHECKSUMS_KEPT) -> None:
    """Shorten what is bounded by a compiled constant. Call this regularly on the node's event loop."""
    replica = node.replica
    if replica.is_busy:
        return
    replica.machine._history.bytes_max = CHANGE_FEED_BYTES
    replica.messages.bytes_max = MESSAGE_HISTORY_BYTES
    node.registry.slow_log.keep(SLOW_COMMANDS_KEPT)
    _trim_headers(replica.store.cache.headers)
    checksums = replica.repair._checksums
    for window in checksums.own, *checksums._others.values():
        _trim_checksums(window, checksums_kept)


def _trim_headers(headers: Headers) -> None:
    for name in list(headers.cells)[:-HEADERS_KEPT]:
        headers.discard(name)


def _trim_checksums(window: Window, count: int) -> None:
    kept = window.values[-count:]
    window.first += len(window.values) - len(kept)
    window.values = kept
