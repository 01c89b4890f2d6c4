"""Decides whether the source and the target are equal. Keyspace notifications are no part of the proof.

They are equal if a comparison of all keys, in both directions, finds no difference while the source stands
still. The source's count of changes shows that it does (`standstill`). Where the count can't tell, a second
comparison must find no difference either: each key then had the same value before and after the moment
between the two. A comparison counts only if the target was one cluster throughout.
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Final

from balsadb.migration.live.importer import Importer
from balsadb.migration.live.standstill import Motion
from balsadb.migration.target import REPLACED
from balsadb.util.printable import say

if TYPE_CHECKING:
    from rich.progress import Progress

ATTEMPTS_MAX: Final = 4
STILL_SECONDS: Final = 0.5
"""The source must stand still at least so long, or a few keys could be compared between any two writes."""
_AGAINST_DIFFERENCES: Final = (
    "Stop the clients that write to either side, raise maxmemory if keys are evicted here, or correct a "
    "clock that makes them expire early."
)


def find_problem(importer: Importer, progress: Progress) -> str:
    """Compare and copy until both sides are shown to be equal; return why they are not, or "".

    Keys that can't be copied at all end the attempts too. They are in `importer.failures`.
    """
    for attempt in range(1, ATTEMPTS_MAX + 1):
        replacements = importer.target.replacements
        motion, differed = _attempt(importer, progress)
        if importer.target.ask_for_replacements() > replacements:
            problem, advice = f"{REPLACED}.", "Let it run undisturbed."
        elif importer.failures or not (differed or motion is Motion.WRITTEN):
            return importer.find_miscount()
        elif motion is Motion.WRITTEN:
            problem, advice = "Clients still write to the source.", "Stop them."
        else:
            problem, advice = f"Keys that differed: {differed:,}.", _AGAINST_DIFFERENCES
        if attempt < ATTEMPTS_MAX:
            say(f"{problem} Comparing again.")
    return f"{problem} {advice}"


def _attempt(importer: Importer, progress: Progress) -> tuple[Motion, int]:
    """Return what is known of writes to the source during a comparison, and how many keys differed."""
    importer.catch_up()
    importer.catch_up_groups()
    source = importer.source
    mark, offsets = importer.mark(), [server.replication_offset() for server in source.servers]
    still_until = time.monotonic() + STILL_SECONDS
    differed = importer.compare(progress)
    time.sleep(max(0.0, still_until - time.monotonic()))
    motion = importer.motion_since(mark)
    if motion is Motion.UNKNOWN and not differed:
        for server, offset in zip(source.servers, offsets, strict=True):
            server.wait_for_master(offset)
        differed = importer.compare(progress)
        motion = importer.motion_since(mark)
    return motion, differed
