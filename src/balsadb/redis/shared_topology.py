"""Tells the processes that were forked from one another about a silent server.

A Celery task passes through a worker's main process and one of its children. Each would otherwise wait for
the same server, one after the other.
"""

from __future__ import annotations

import struct
from mmap import mmap
from typing import ClassVar, Final

from balsadb.client.config.log import warn
from balsadb.client.core.call import Address
from balsadb.client.core.cluster.cluster_map import ClusterMap
from balsadb.client.core.cluster.hello import Origin
from balsadb.client.failover.connection import FailoverConnection

_SILENCE: Final = struct.Struct("dH255p")
_latest: Final = mmap(-1, _SILENCE.size)
"""The time, port and host of the latest silence, in memory that a fork shares. It has no lock: a torn read
only makes a process avoid a server needlessly, or find the silence by itself."""


class SharedTopology(ClusterMap):
    """A `ClusterMap` that exchanges the latest silent server with its forks."""

    moves: ClassVar[int] = 0
    """How often this process has left any cluster for another, such as a restored one."""

    def __init__(self) -> None:
        super().__init__(warn)
        self._seen = _latest[:]
        self.by_id: dict[bytes, FailoverConnection] = {}
        """This process's connections that know their CLIENT ID."""

    def fell_silent(self, address: Address, now: float) -> None:
        """Record that a server did not answer in time, for the other processes too."""
        super().fell_silent(address, now)
        self._seen = _SILENCE.pack(now, address[1], address[0].encode())
        _latest[:] = self._seen

    def move_to(self, origin: Origin) -> None:
        """Accept a foreign node, and count the move."""
        SharedTopology.moves += 1
        super().move_to(origin)

    def refresh(self) -> None:
        """Learn what another process has recorded."""
        if (latest := _latest[:]) != self._seen:
            self._seen = latest
            at, port, host = _SILENCE.unpack(latest)
            super().fell_silent((host.decode(errors="replace"), port), at)
