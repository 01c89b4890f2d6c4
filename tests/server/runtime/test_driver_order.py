"""The drive loop's order of things: what has arrived is delivered before time passes (rule B3)."""

from __future__ import annotations

import asyncio
import socket
import sys
import time
from types import SimpleNamespace

import pytest

from balsadb.raft.messages import Heartbeat
from balsadb.replica.effects import Effects
from balsadb.server.runtime.clock import Clock
from balsadb.server.runtime.driver import Driver
from balsadb.server.runtime.ticker import TICK_SECONDS
from kit.waiting import until

LOOPS = [asyncio.new_event_loop]
if sys.platform != "win32":
    uvloop = pytest.importorskip("uvloop")
    LOOPS.append(uvloop.new_event_loop)  # it runs timers before it reads sockets; asyncio does not


class Replica:
    """Notes the order of its inputs."""

    configuration = None
    view = SimpleNamespace(latest_configuration=None)
    removed = False
    has_work = True
    has_suspended = False
    rest = SimpleNamespace(lasts=bool, mark=bool, has_new_entries=False)

    def __init__(self) -> None:
        self.seen: list[str] = []
        self.slices = SimpleNamespace()

    def tell_time(self, now_ms: int, wall_ms: int) -> None:
        pass

    def step(self, message: object) -> None:
        self.seen.append("message")

    def tick(self, now_ms: int, wall_ms: int) -> None:
        self.seen.append("tick")

    def turn(self, now_ms: int, wall_ms: int, disk_idle: bool) -> Effects:
        return Effects([])


class Wal:
    """Has nothing to do."""

    prepare_due = False
    end_due = False


@pytest.mark.long
@pytest.mark.parametrize("new_loop", LOOPS)
def test_after_a_pause_of_the_process_buffered_messages_come_before_a_single_tick(new_loop):
    replica = Replica()

    resumed: list[float] = []

    async def pause() -> float:
        """Return how long the driver has run after the pause."""
        loop = asyncio.get_running_loop()
        driver = Driver(replica, Wal(), Clock(), loop)
        here, there = socket.socketpair()
        wake, woken = socket.socketpair()

        def stand_still() -> None:
            """Pause the process after the loop has looked at its sockets; a message arrives meanwhile."""
            woken.recv(1)
            replica.seen.clear()
            here.send(b"x")
            time.sleep(10 * TICK_SECONDS)
            resumed.append(time.monotonic())

        def read() -> None:
            there.recv(1)
            driver.receive([Heartbeat(1, 2, 1, 0, 0)])

        with here, there, wake, woken:
            loop.add_reader(there, read)
            loop.add_reader(woken, stand_still)
            driver.start()
            wake.send(b"x")
            await until(lambda: {"message", "tick"} <= {*replica.seen}, 10)
            loop.remove_reader(there)
            loop.remove_reader(woken)
            await driver.stop()
        return time.monotonic() - resumed[0]

    with asyncio.Runner(loop_factory=new_loop) as runner:
        later_ticks = int(runner.run(pause()) / TICK_SECONDS + 0.1)  # on a busy machine; timers round
    assert replica.seen[:2] == ["message", "tick"]
    assert len(replica.seen) <= 2 + later_ticks, "however long the pause was, it is one tick"
