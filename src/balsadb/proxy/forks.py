"""Finds the clients that a Celery worker has forked to run its tasks, in Linux' /proc.

Their first commands are those of any producer. Where the system does not show a client's process, nothing is
found: on another machine, in another container, or over TCP from another user.
"""

from __future__ import annotations

import contextlib
import os
import socket
import struct
from collections.abc import Callable, Iterable, Iterator
from math import inf
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

from balsadb.server.sockets import Transport

TIME_SHARE: Final = 0.1
BURST_SECONDS: Final = 1.0
"""Searches block the proxy. Beyond this much, they get only that share of its time."""
_FORKED_WITHOUT_EXEC: Final = 0x40
_CREDENTIALS: Final = struct.Struct("iII")

_Peer: TypeAlias = int | tuple[str, str]
"""The process id of a Unix socket's client, or both addresses of a TCP client as /proc/net writes them."""


class _Process(NamedTuple):
    parent: int
    is_fork: bool
    started: int
    """Tells it from a later process with the same id."""


class Forks:
    """The processes of one proxy's workers, and the connections of their forks."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self.clock = clock
        self._workers: dict[int, int] = {}
        """The start time of each process."""
        self._peers: set[_Peer] = set()
        self._searched_at = -inf
        self._paid_at = -inf
        """When the past searches will have taken no more than their share of the time."""

    def add_worker(self, transport: Transport) -> None:
        """Remember the process of a connection, which may outlive it."""
        self._search(lambda: self._find_worker(_peer_of(transport)))

    def has(self, transport: Transport, connected_at: float) -> bool:
        """Tell whether a connection is that of a fork. One search serves all connections made before it."""
        if not self._workers:
            return False
        if self._searched_at <= connected_at:
            self._search(self._find_forks)
        return self._searched_at >= connected_at and _peer_of(transport) in self._peers

    def _search(self, find: Callable[[], None]) -> None:
        began = self.clock()
        if self._paid_at <= began + BURST_SECONDS / TIME_SHARE:
            with contextlib.suppress(OSError):
                find()
            self._paid_at = max(self._paid_at, began) + (self.clock() - began) / TIME_SHARE

    def _living(self) -> dict[int, _Process]:
        """Return the other processes, and forget the workers that have ended."""
        processes = dict(_processes())
        for pid, started in list(self._workers.items()):
            if pid not in processes or processes[pid].started != started:
                del self._workers[pid]
        return processes

    def _find_worker(self, peer: _Peer | None) -> None:
        processes = self._living()
        owners = {pid for pid, one in _peers(processes) if one == peer}
        for pid in owners:
            if processes[pid].parent not in owners:  # else it has only inherited the socket
                self._workers[pid] = processes[pid].started
                self._searched_at = -inf

    def _find_forks(self) -> None:
        # A child that runs another program may be a web server, as after `uvicorn & exec celery`.
        forks = [pid for pid, one in self._living().items() if one.is_fork and one.parent in self._workers]
        self._peers = {peer for _, peer in _peers(forks)}
        self._searched_at = self.clock()


class ClientProcess:
    """The `client.failover.workers.Process` at the other end of a socket."""

    def __init__(self, forks: Forks, transport: Transport) -> None:
        self._forks = forks
        self._transport = transport
        self._connected_at = forks.clock()
        self._is_noted = False

    def note_worker(self) -> None:
        """Record that it takes Celery's tasks."""
        if not self._is_noted:
            self._is_noted = True
            self._forks.add_worker(self._transport)

    def is_fork_of_worker(self) -> bool:
        """Tell whether such a process has forked it."""
        return self._forks.has(self._transport, self._connected_at)


def _peer_of(transport: Transport) -> _Peer | None:
    try:
        connection: Any = transport.get_extra_info("socket")
        if connection.family == socket.AF_UNIX:
            credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
            return int(_CREDENTIALS.unpack(credentials)[0])
        family = connection.family
        return _in_hex(family, connection.getpeername()), _in_hex(family, connection.getsockname())
    except (AttributeError, OSError, ValueError):  # the socket is closed, or this is not Linux
        return None


def _in_hex(family: int, address: tuple[str, int]) -> str:
    words = struct.iter_unpack("I", socket.inet_pton(family, address[0]))
    return "".join(f"{word:08X}" for (word,) in words) + f":{address[1]:04X}"


def _processes() -> Iterator[tuple[int, _Process]]:
    for name in os.listdir("/proc"):
        if name.isdigit() and int(name) != os.getpid():
            with contextlib.suppress(OSError, IndexError):
                fields = Path(f"/proc/{name}/stat").read_bytes().rpartition(b")")[2].split()
                is_fork = bool(int(fields[6]) & _FORKED_WITHOUT_EXEC)
                yield int(name), _Process(int(fields[1]), is_fork, int(fields[19]))


def _peers(pids: Iterable[int]) -> Iterator[tuple[int, _Peer]]:
    """Yield everything by which the connections of some processes are known."""
    addresses = dict(_tcp_sockets())
    for pid in pids:
        yield pid, pid
        yield from ((pid, addresses[file]) for file in _open_files(pid) if file in addresses)


def _tcp_sockets() -> Iterator[tuple[str, _Peer]]:
    for name in "tcp", "tcp6":
        with contextlib.suppress(OSError), open(f"/proc/net/{name}", encoding="ascii") as table:
            for fields in map(str.split, table):
                yield f"socket:[{fields[9]}]", (fields[1], fields[2])


def _open_files(pid: int) -> Iterator[str]:
    with contextlib.suppress(OSError):
        for number in os.listdir(f"/proc/{pid}/fd"):
            with contextlib.suppress(FileNotFoundError):
                yield os.readlink(f"/proc/{pid}/fd/{number}")
