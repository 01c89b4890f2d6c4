"""Connects a node's memory budget to the operating system: what the process holds, and what it may hold."""

from __future__ import annotations

import ctypes
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from balsadb.kv.state.memory_budget import UNLIMITED, MemoryBudget
from balsadb.server.runtime import memory
from balsadb.server.runtime.periodic import Periodic
from balsadb.storage.io.sharing import BYTES, FIRST_BYTE, DiskShare

LIMIT_SECONDS: Final = 10.0
"""How often the cgroup's limit is read. A container can be resized while it runs."""
SUPERVISOR_BYTES: Final = 40 * 1024 * 1024
"""The memory of the process that starts the nodes of a service with shards."""
_STATUS_BYTES_MAX: Final = 64 * 1024
_RUSAGE_WORDS: Final = 12
"""The size of macOS's `struct rusage_info_v0`, in words of 64 bits."""
_FOOTPRINT_WORD: Final = 9
"""The position of `ri_phys_footprint` in it."""


class ProcessMemory:
    """Measures the process for a budget, and keeps the budget's limit up to date."""

    def __init__(
        self, budget: MemoryBudget, setting: int, unread_bytes: Callable[[], int], sharers: int = 1
    ) -> None:
        """`setting` is `memory-bytes`, or 0 for its default. It is divided among `sharers` processes."""
        self._budget = budget
        self._setting = setting
        self._sharers = sharers
        self.cgroup_bytes = 0
        """This process's part of the limit of its cgroup; 0 for none."""
        self.own_bytes = 0
        """The budget; without a setting, only this node's part of it if other nodes run on the machine."""
        self._nodes = DiskShare("/", FIRST_BYTE + BYTES)
        """Counts the nodes that have the same root directory."""
        self._status: int | None = None
        """It stays open, because opening is slow, and fails once clients have taken all descriptors."""
        self._rusage = ctypes.CDLL(None).proc_pid_rusage if sys.platform == "darwin" else None
        self._following = Periodic("reading the memory limit", LIMIT_SECONDS, self.update_limit)
        budget.measure = self.measure
        budget.unread_bytes = unread_bytes
        budget.give_back = memory.give_back

    def start(self) -> None:
        """Begin to measure, and to follow the limit."""
        # Not `statm`, which counts the existence filter's shared mapping among the files.
        with suppress(OSError):  # not Linux
            self._status = os.open("/proc/self/status", os.O_RDONLY)
        self._following.start()

    def stop(self) -> None:
        """Undo `start`."""
        self._following.stop()
        self._nodes.close()
        if self._status is not None:
            os.close(self._status)
            self._status = None

    def update_limit(self) -> None:
        """Set the budget to the setting, or else to the lower of the cgroup's and the machine's memory."""
        with suppress(OSError):  # no descriptor is free, so the last limit stays
            self.cgroup_bytes = memory.cgroup_limit() // self._sharers
        limits = (self.cgroup_bytes, memory.machine_bytes() // self._sharers)
        found = min((limit for limit in limits if limit > 0), default=UNLIMITED)
        if self._sharers > 1:
            found -= SUPERVISOR_BYTES // self._sharers
        self._budget.limit = min(self._setting // self._sharers if self._setting else found, UNLIMITED)
        self._nodes.look(True)
        nodes = self._sharers if self._setting else max(self._sharers, self._nodes.sharers)
        self.own_bytes = self._budget.limit * self._sharers // nodes

    def measure(self) -> int:
        """Return the process's memory without mapped files, which the kernel can drop; 0 if it is unknown."""
        if self._status is not None:
            text = os.pread(self._status, _STATUS_BYTES_MAX, 0)
            return _size(text, b"VmRSS") - _size(text, b"RssFile")
        if self._rusage is not None:
            words = (ctypes.c_uint64 * _RUSAGE_WORDS)()
            if self._rusage(os.getpid(), 0, words) == 0:
                return int(words[_FOOTPRINT_WORD])
        return 0

    def shared_bytes(self) -> int:
        """Return the part of `measure` that is in anonymous shared mappings; 0 if it is unknown."""
        if self._status is None:
            return 0
        return _size(os.pread(self._status, _STATUS_BYTES_MAX, 0), b"RssShmem")


def _size(status: bytes, name: bytes) -> int:
    """Return a size of /proc/self/status in bytes; 0 if the kernel does not report it."""
    number = status.partition(b"\n%b:" % name)[2].partition(b"kB")[0]
    return int(number or 0) * 1024
