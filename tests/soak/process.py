"""Wraps a node or the proxy in the phase with faults (`soak.launch`).

It scales a node's limits down, and keeps the number of allocated Python objects up to date in DIRECTORY/PID.
That number shows a leak long before the resident size does. It also measures stalls (`soak.stalls`).
"""

from __future__ import annotations

import asyncio
import gc
import os
import sys
import threading
import time

from soak import limits
from soak.launch import Launch
from soak.stalls import StallMeter

REPORT_SECONDS = 1.0
TRIM_SECONDS = 1.0
COLLECTION_SECONDS = 60.0
FREE_LIST_SIZES, FREE_LIST_TUPLES = range(1, 21), 2_000
"""CPython keeps up to so many freed tuples of each of these sizes, and counts them as allocated."""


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


async def keep_trimming(node) -> None:
    while True:
        limits.trim(node)
        await asyncio.sleep(TRIM_SECONDS)


async def collect_garbage(_proxy) -> None:
    """Run the full collections that Python would run much more rarely. Nodes run none."""
    while True:
        await asyncio.sleep(COLLECTION_SECONDS)
        gc.collect()


if __name__ == "__main__":
    launch = Launch()
    if launch.is_node:
        limits.scale_down()
    threading.Thread(target=report_heap, args=(launch.path,), daemon=True).start()
    launch.run(StallMeter(launch.path).watch, keep_trimming if launch.is_node else collect_garbage)
