"""The circuit breaker's probes. While a shard's calls fail at once, a thread finds out when it is back."""

from __future__ import annotations

import os
from math import inf
from threading import Thread
from time import monotonic
from typing import Final

from balsadb.client.config.log import warn
from balsadb.client.core.cluster.cluster_map import Shard
from balsadb.client.protocol.encoding import Kind, command
from balsadb.errors import CommandError
from balsadb.redis.sockets import Driver, Setup

PROBE_SECONDS: Final = 3.0
"""The timeout of one probe."""

_probed: dict[tuple[int, Shard], object] = {}
"""The shards that have a thread, by process."""


def watch_over(shard: Shard, slot: int, setup: Setup) -> None:
    """Probe the shard that has a slot until it serves again, unless a thread does that already."""
    key = os.getpid(), shard
    mine = object()
    if _probed.setdefault(key, mine) is not mine:
        return

    def run() -> None:
        try:
            setup.carrier.run(_probe(setup._replace(has_breaker=False), shard, slot))
        finally:
            shard.close_breaker()
            del _probed[key]

    try:
        Thread(target=run, name="balsadb-probe", daemon=True).start()
    except RuntimeError:  # calls try the cluster themselves after `DOWN_SECONDS`
        del _probed[key]


async def _probe(setup: Setup, shard: Shard, slot: int) -> None:
    warn("a call has timed out; calls with circuit_breaker fail at once until the cluster is back")
    endpoint = setup.make_endpoint()
    driver = Driver(setup, endpoint, lambda now: inf)
    driver.core.set_handshake(endpoint._initial_state().handshake())
    try:
        while not await _is_answered(driver, slot):
            shard.open_breaker(monotonic())
    finally:
        await driver.close()


async def _is_answered(driver: Driver, slot: int) -> bool:
    """Tell whether a shard answers in time, if only with an error."""
    asking = command(Kind.READ, b"SESSION", b"CLOSE", b"-")  # it needs a majority, but no permission
    asking.slot = slot
    call = driver.core.submit(asking, monotonic() + PROBE_SECONDS)
    await driver.run(lambda: call.done, inf)
    return call.error is None or isinstance(call.error, CommandError)
