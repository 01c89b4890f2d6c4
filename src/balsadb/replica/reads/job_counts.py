"""What a node reports about its long reads."""

from __future__ import annotations

import msgspec


class JobCounts(msgspec.Struct):
    """The jobs of the moment, and totals since the node has started."""

    running: int = 0
    waiting: int = 0
    """Jobs that wait for memory, or for their turn to start."""
    reserved_bytes: int = 0
    """An estimate of the memory of all jobs, which is usually too high."""
    finished: int = 0
    refused: int = 0
    """Reads that found the queue full."""
    abandoned: int = 0
    """Reads that were stopped because their clients had left."""
    out_of_memory: int = 0
