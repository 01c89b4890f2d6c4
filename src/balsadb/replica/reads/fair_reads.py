"""Orders the reads that may be costly while a node has heavy readers (rule R6).

Each such read gets a brief attempt on the live state, but a hundred attempts in a row would still hold up a
GET. So they wait here, and get one slice of each turn. This is start-time fair queueing: the more work a
connection's last read took, the later its next one runs.
"""

from __future__ import annotations

from heapq import heappop, heappush
from typing import Final

from balsadb.kv.commands.table import lookup
from balsadb.kv.protocol.wrappers import inner_name
from balsadb.replica.requests.request import ConnectionOrder, Request

_CHEAP_COMMANDS_MAX: Final = 32
_CHEAP_BYTES_MAX: Final = 4_096
_LIGHT_UNITS: Final = 64


def name_of_next(request: Request) -> bytes:
    """Return the name of a request's next command; empty if it is not in the command table."""
    done = 0 if request.progress is None else len(request.progress.replies)
    argv = request.commands[done] if done < len(request.commands) else [b""]
    command = lookup(argv[0]) or lookup(inner_name(argv))
    return b"" if command is None else command.name


def is_cheap(request: Request) -> bool:
    """Tell whether a request has only a few commands, which are fast or come from a light reader."""
    if len(request.commands) > _CHEAP_COMMANDS_MAX or request.size > _CHEAP_BYTES_MAX:
        return False
    if request.order.is_light and not request.costly:
        return True
    for argv in request.commands:
        command = lookup(argv[0]) or lookup(inner_name(argv))
        if command is None or not command.is_fast:
            return False
    return True


class FairReads:
    """The first waiting request of each connection. Its later ones are parked."""

    def __init__(self) -> None:
        self.waiting: dict[bytes, list[tuple[int, int, Request]]] = {}
        """A heap for each command, so that one command's reads can be held back."""
        self._now = 0
        """Virtual time, in units of work."""
        self._added = 0

    def add(self, request: Request) -> None:
        """Let a request wait for its turn."""
        request.order.parked = []
        self._added += 1
        heap = self.waiting.setdefault(name_of_next(request), [])
        heappush(heap, (max(self._now, request.order.served_until), self._added, request))

    def orders(self) -> list[ConnectionOrder]:
        """Return the connections that wait."""
        return [request.order for heap in self.waiting.values() for _, _, request in heap]

    def next_name(self, held_back: list[bytes]) -> bytes | None:
        """Return the command of the request whose turn it is; None if there is none."""
        firsts = [
            (heap[0][0], heap[0][1], name) for name, heap in self.waiting.items() if name not in held_back
        ]
        return min(firsts)[2] if firsts else None

    def take(self, name: bytes) -> Request:
        """Remove the first request of a command."""
        heap = self.waiting[name]
        start, _, request = heappop(heap)
        self._now = max(self._now, start)
        if not heap:
            del self.waiting[name]
        return request

    def charge(self, request: Request, units: int) -> None:
        """Note the work of the request that was taken last."""
        request.order.served_until = self._now + units
        request.order.is_light = units <= _LIGHT_UNITS and request.progress is None
