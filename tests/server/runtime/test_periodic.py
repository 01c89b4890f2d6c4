"""What a node does again and again goes on whatever one time comes to, and no failure is silent."""

from __future__ import annotations

import ast
import asyncio
from pathlib import Path
from random import Random

import pytest

import balsadb.server
from balsadb.daemon import event_log
from balsadb.server.runtime import periodic
from balsadb.server.runtime.periodic import Periodic
from balsadb.sim.env.loop import ProcessLoop
from balsadb.sim.env.scheduler import Scheduler
from kit.waiting import until

ENDS_THE_NODE = {"checkpoints.py": {"_step"}, "ticker.py": {"_on_timer"}, "sharding.py": {"_step"}}
"""Functions that arm themselves again, where a failure ends the process, is caught, or is impossible."""
FEW_TIMES = {"logins.py": {"change_user"}}
"""The same for a bounded number of times."""


@pytest.fixture
def told(monkeypatch) -> list[str]:
    messages: list[str] = []
    monkeypatch.setattr(
        event_log.event_log, "say", lambda event, level, **fields: messages.append(str(fields))
    )
    return messages


def test_a_failure_is_told_and_ends_nothing(told):
    calls = []

    def call() -> None:
        calls.append(1)
        if len(calls) == 2:
            raise LookupError("one bad item")

    async def run() -> None:
        task = Periodic("counting", 0.001, call)
        task.start()
        task.start()
        assert len(calls) == 1
        await until(lambda: len(calls) >= 5, 5)
        assert task.running
        task.stop()
        task.stop()
        after = len(calls)
        await asyncio.sleep(0.01)
        assert (task.running, len(calls)) == (False, after)

    asyncio.run(run())
    (message,) = told
    assert "counting failed" in message
    assert "LookupError: one bad item" in message


def test_a_task_may_end_itself():
    async def run() -> None:
        task = Periodic("once", 0.001, lambda: task.stop())
        task.start()
        assert not task.running

    asyncio.run(run())


@pytest.mark.parametrize(("may_wait", "wakeups"), [(False, 40), (True, 10)])
def test_tasks_share_their_wakeups_and_lose_no_call(may_wait, wakeups):
    scheduler = Scheduler()
    loop = ProcessLoop(scheduler, Random(1), pytest.fail)
    times = []
    for seconds, waits in ((0.05, lambda: may_wait), (0.05, lambda: may_wait), (1.0, None)):
        scheduler.after(
            17_000,
            loop.enter,
            Periodic("noting", seconds, lambda: times.append(round(loop.time(), 2)), waits).start,
        )
        scheduler.run(scheduler.now_us + 17_001)
    scheduler.run(3_010_000)
    times = [time for time in times if time > 1]
    assert (len(times), len(set(times))) == (82, wakeups)


def arming_themselves(source: str) -> set[str]:
    """Return the functions that give themselves to a timer."""
    functions = [node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.FunctionDef)]
    return {function.name for function in functions if function.name in _armed_in(function)}


def _armed_in(function: ast.FunctionDef) -> set[str]:
    calls = [node for node in ast.walk(function) if isinstance(node, ast.Call)]
    timers = [call for call in calls if getattr(call.func, "attr", "") in ("call_later", "call_at")]
    return {getattr(argument, "attr", "") for timer in timers for argument in timer.args}


@pytest.mark.slow
def test_nothing_else_of_the_server_arms_itself_again():
    for path in Path(balsadb.server.__file__).parent.rglob("*.py"):
        if path.name != Path(periodic.__file__).name:
            allowed = ENDS_THE_NODE.get(path.name, set()) | FEW_TIMES.get(path.name, set())
            assert arming_themselves(path.read_text()) <= allowed, f"{path.name}: use Periodic"


def test_the_search_finds_what_it_is_for():
    source = "def again(self):\n    self.timer = loop.call_later(1, self.again)"
    assert arming_themselves(source) == {"again"}
    assert arming_themselves(source.replace("1, self.again", "1, self.other")) == set()
