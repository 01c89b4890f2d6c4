"""The circuit breaker's probes. While a shard's calls fail at once, a thread finds out when it is back."""

from __future__ import annotations

import os
from collections.abc import Callable, Coroutine
from math import inf
from threading import Thread
from time import monotonic
from typing import Any, Final, Protocol

from balsadb.client.config.log import warn
from balsadb.client.core.topology import DOWN_SECONDS, Topology
from balsadb.client.protocol.encoding import Command, Kind, command
from balsadb.errors import UsageError

PROBE_SECONDS: Final = 3.0
"""The timeout of one probe."""

_probed: dict[tuple[int, Topology], object] = {}
"""The shards that have a thread, by process."""


class Prober(Protocol):
    """A connection without a circuit breaker."""

    def _run_in_thread(self, work: Coroutine[Any, Any, None]) -> None: ...
    async def _is_answered(self, command: Command, seconds: float) -> bool: ...
    async def _end(self, reason: str) -> None: ...


def read_flag(value: object) -> bool:
    """Return the setting `circuit_breaker`, which is text if it comes from a URL. Raises UsageError."""
    text = str(value).lower()
    if text not in ("true", "yes", "on", "1", "false", "no", "off", "0", "none"):
        raise UsageError(f"circuit_breaker: {value!r} is neither true nor false")
    return text in ("true", "yes", "on", "1")


def watch_over(shard: Topology, slot: int, make: Callable[[], Prober]) -> None:
    """Probe the shard that has a slot until it serves again, unless a thread does that already."""
    key = os.getpid(), shard
    mine = object()
    if _probed.setdefault(key, mine) is not mine:
        return

    def run() -> None:
        try:
            prober = make()
            prober._run_in_thread(_probe(prober, shard, slot))
        finally:
            shard.down_until = -inf
            del _probed[key]

    try:
        Thread(target=run, name="balsadb-probe", daemon=True).start()
    except RuntimeError:  # calls try the cluster themselves after `DOWN_SECONDS`
        del _probed[key]


async def _probe(prober: Prober, shard: Topology, slot: int) -> None:
    warn("a call has timed out; calls with circuit_breaker fail at once until the cluster is back")
    asking = command(Kind.READ, b"SESSION", b"CLOSE", b"-")  # it needs a majority, but no permission
    asking.slot = slot
    try:
        while not await prober._is_answered(asking, PROBE_SECONDS):
            shard.down_until = monotonic() + DOWN_SECONDS
    finally:
        await prober._end("the probe has ended")
