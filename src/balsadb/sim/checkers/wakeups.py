"""Checks that a server which has no turn scheduled has nothing to do (rule B5).

A lost wake-up would only delay work until the next message or tick, which no other checker notices.
"""

from __future__ import annotations

from balsadb.server.runtime.driver import Driver
from balsadb.sim.failures import SafetyViolation


def check_nothing_is_left(driver: Driver) -> None:
    """Unless a turn is scheduled, visit all stages without advancing the clock, and raise if one acts."""
    if driver.is_scheduled:
        return
    replica = driver.replica
    applied_index = replica.machine.applied_index
    last_index = replica.node.log.last_index
    effects = replica.pipeline.visit_all(driver.log.is_idle)
    if effects.finished:
        work = "answer a request"
    elif effects.write is not None or replica.node.log.last_index != last_index:
        work = "write to its log"
    elif effects.messages:
        work = f"send {effects.messages[0]}"
    elif effects.again or replica.is_busy or replica.machine.applied_index != applied_index:
        work = "run a command"
    elif effects.fetches or effects.checkpoints or effects.snapshots or effects.rolled_back:
        work = "use its disk"
    else:
        return
    what = f"server {replica.node.id} could {work}, but has scheduled no turn"
    raise SafetyViolation("lost wake-up", what, servers=(replica.node.id,))
