"""Runs a node or the proxy with limits that have no flag scaled down, and reports its heap.

    python -P tests/soak/process.py DIRECTORY -m MODULE [ARGUMENT ...]

The number of allocated Python objects is kept up to date in DIRECTORY/PID. It shows a leak long before the
resident size does. The limits are patched, so the package must not be compiled.
"""

from __future__ import annotations

import functools
import gc
import os
import re
import runpy
import sys
import threading
import time

KIB = 1024
REPORT_SECONDS = 1.0
COLLECTION_SECONDS = 60.0
FREE_LIST_SIZES, FREE_LIST_TUPLES = range(1, 21), 2_000
"""CPython keeps up to so many freed tuples of each of these sizes, and counts them as allocated."""
NODE = "balsadb.cli.serve"


def scale_down() -> None:
    """Make a node reach, within minutes, the limits that take it hours or months."""
    from balsadb.kv.apply import machine
    from balsadb.kv.store import headers
    from balsadb.replica.recovery import checksums
    from balsadb.server.clients.services import slow_log
    from balsadb.server.peers import snapshots
    from balsadb.server.runtime import data
    from balsadb.server.status import history
    from balsadb.storage.state import rocksdb

    options = functools.partial(data.ReplicaOptions, checkpoint_bytes_max=256 * KIB, long_read_units=1024)
    for module, name, value in [
        (data, "ReplicaOptions", options),
        (rocksdb, "INFO_LOG_BYTES_MAX", 256 * KIB),
        (rocksdb, "MANIFEST_BYTES_MAX", 32 * KIB),
        (snapshots, "KEEP_SECONDS", 20.0),
        (machine, "ChangeFeed", functools.partial(machine.ChangeFeed, 2048 * KIB)),
        (headers, "HEADERS_BYTES_MAX", 64 * KIB),
        (checksums, "KEPT", 256),
        (history, "HOUR_MAX", 12),
        (slow_log, "ENTRIES_LIMIT", 8),
        *[
            (re, name, 32) for name in vars(re) if name.startswith("_MAXCACHE")
        ],  # holds clients' glob patterns
    ]:
        getattr(module, name)  # fails if the limit was renamed
        setattr(module, name, value)


def allocated_objects() -> int:
    """Count the objects with the free lists of tuples full. These would otherwise fill over hours."""
    for size in FREE_LIST_SIZES:
        tuples = list(map(tuple, [[None] * size] * FREE_LIST_TUPLES))
        del tuples
    return sys.getallocatedblocks()


def report_heap(path: str) -> None:
    """Overwrite the file with the number of allocated objects, forever."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT, 0o600)
    while True:
        os.pwrite(descriptor, b"%12d" % allocated_objects(), 0)
        time.sleep(REPORT_SECONDS)


def exit_with_parent(parent: int) -> None:
    while os.getppid() == parent:
        time.sleep(REPORT_SECONDS)
    os._exit(1)


def collect_garbage() -> None:
    """Run the full collections that Python would run much more rarely. Nodes run none."""
    while True:
        time.sleep(COLLECTION_SECONDS)
        gc.collect()


if __name__ == "__main__":
    _, directory, _, main, *arguments = sys.argv
    if main == NODE:
        scale_down()
    else:
        threading.Thread(target=collect_garbage, daemon=True).start()
    threading.Thread(target=exit_with_parent, args=(os.getppid(),), daemon=True).start()
    threading.Thread(target=report_heap, args=(f"{directory}/{os.getpid()}",), daemon=True).start()
    sys.argv = [main, *arguments]
    runpy.run_module(main, run_name="__main__", alter_sys=True)
