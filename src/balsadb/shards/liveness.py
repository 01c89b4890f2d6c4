"""Which nodes of other shards have failed, so that clients for Redis Cluster are not sent to them."""

from __future__ import annotations

from typing import Final

from balsadb.kv.state.ownership import Ownership
from balsadb.shards.surroundings import Surroundings

QUIET_MS: Final = 3_000
"""A node that has not been asked anything for this long gets a PING."""
PAUSE_MS: Final = 200
"""The least average time between two of these, which bounds their cost with many shards."""
ASK_SECONDS: Final = 2.0
MISSES_MAX: Final = 2


class Liveness:
    """Learns from every `Surroundings.ask`. It is idle unless this shard has a part of database 0."""

    def __init__(self, surroundings: Surroundings) -> None:
        self._surroundings = surroundings
        self._asked_ms: dict[str, int] = {}
        self._misses: dict[str, int] = {}
        self._resume_ms = 0
        self._shards: Ownership | None = None
        """What the addresses were taken from."""

    @property
    def failed(self) -> list[str]:
        """The client addresses that have given no answer several times in a row."""
        return [address for address, misses in self._misses.items() if misses >= MISSES_MAX]

    def note(self, address: str, has_answered: bool, now_ms: int) -> None:
        """Record the outcome of an exchange."""
        if address in self._misses:
            self._misses[address] = 0 if has_answered else self._misses[address] + 1
            self._asked_ms[address] = now_ms

    def step(self, shards: Ownership, now_ms: int) -> None:
        """Ask the node that is most overdue, if any."""
        if not shards.spread & 1 or now_ms < self._resume_ms:
            return
        # The pause counts from when this step was due, so that a timer's jitter does not skip the next one.
        self._resume_ms = max(self._resume_ms, now_ms - PAUSE_MS // 2) + PAUSE_MS
        if shards is not self._shards:
            self._shards = shards
            others = [shard for _, shard in shards.map.ranges(0) if shard.key != shards.map.own]
            self._misses = {one: self._misses.get(one, 0) for shard in others for one in shard.servers}
            self._asked_ms = {one: self._asked_ms.get(one, now_ms) for one in self._misses}
        address = min(self._asked_ms, key=self._asked_ms.__getitem__, default=None)
        if address is not None and now_ms >= self._asked_ms[address] + QUIET_MS:
            self._asked_ms[address] = now_ms
            self._surroundings.ask(address, [b"PING"], ASK_SECONDS, lambda reply: None)
