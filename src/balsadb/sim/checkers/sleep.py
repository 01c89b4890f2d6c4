"""Checks that a sleeping server misses nothing that a tick would do (rule B6).

Now and then the next tick that the server means to sleep through is run in full, with its turn. It must have
no effect. Oversleeping only delays work, so no other checker would notice it.
"""

from __future__ import annotations

from functools import partial
from math import ceil
from typing import Final

from balsadb.replica.recovery.reports import REPORT_TICKS
from balsadb.replica.replica import Replica
from balsadb.server.runtime.clock import Clocks
from balsadb.server.runtime.driver import Driver
from balsadb.server.runtime.ticker import TICK_SECONDS
from balsadb.sim.checkers.wakeups import check_nothing_is_left
from balsadb.sim.env.loop import ProcessLoop
from balsadb.sim.failures import SafetyViolation

CHECK_SECONDS: Final = 0.037
"""No multiple of a tick, so that the checks meet every part of a sleep."""


def watch_waits(driver: Driver, clock: Clocks, loop: ProcessLoop, drift: float) -> None:
    """Check for as long as a process runs that it needs no turn (rule B5) and no tick while it waits."""
    loop.before_waking = partial(check_nothing_is_left, driver)
    # The loop's timers don't drift with the clock, so a deadline may pass in the last ticks of a sleep.
    _check_sleep(driver, clock, loop, ceil(drift * REPORT_TICKS))


def _check_sleep(driver: Driver, clock: Clocks, loop: ProcessLoop, margin: int) -> None:
    loop.call_later(CHECK_SECONDS, _check_sleep, driver, clock, loop, margin)
    ticker = driver.ticker
    if not ticker.is_resting or driver.is_scheduled:
        return
    now_ms = clock.monotonic_ms()
    wall_ms = clock.wall_ms()
    ticker.catch_up(now_ms, wall_ms)
    if ticker.quiet_ticks <= margin:
        return
    ticker.quiet_ticks -= 1
    ticker.counted_at += TICK_SECONDS
    replica = driver.replica
    before = _observe(replica)
    replica.tick(now_ms, wall_ms)
    effects = replica.turn(now_ms, wall_ms, driver.log.is_idle)
    missed: list[object] = [name for name, value in _observe(replica).items() if value != before[name]]
    missed += [*effects.messages, *effects.finished, *effects.checkpoints, *effects.incidents]
    if missed or effects.write is not None or effects.again:
        what = f"server {replica.node.id} sleeps through a tick that has effects: {missed}"
        raise SafetyViolation("overslept", what, servers=(replica.node.id,))


def _observe(replica: Replica) -> dict[str, object]:
    core = replica.node.core
    return {
        "role": core.state,
        "last index": core.log.last_index,
        "applied index": core.log.applied_index,
        "waiting clients": core.clients_wait,
        "leases": core.promise.leases_on,
        "clock offset": core.ahead_ms,
        "requests": replica.requests.count,
        "queues": replica.depths,
        "pause of writes": replica.queues.proposals.is_paused,
        "cut off": replica.contact.cut_off,
        "removed": replica.removed,
    }
