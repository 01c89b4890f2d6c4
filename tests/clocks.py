"""Clocks for tests in which one timeout must first suffice and then run out, however busy the machine is."""

from __future__ import annotations

import time

import pytest

from balsadb.client import front


@pytest.fixture
def clock_of_pauses(monkeypatch):
    """Make time pass only while a Clerk backs off or a command sleeps, and make it pass at once.

    So no attempt is too slow, and a deadline always comes between two attempts. The servers must answer or
    refuse: a silent one would be awaited forever.
    """
    make_core = front.Router
    cores = []
    now = time.monotonic()

    def watched(*arguments, **options):
        cores.append(make_core(*arguments, **options))
        return cores[-1]

    def monotonic():
        nonlocal now
        now = max([now, *(core._main.cursor.paused_until for core in cores)])
        return now

    def sleep(seconds):
        nonlocal now
        now += seconds

    monkeypatch.setattr(front, "Router", watched)
    monkeypatch.setattr(time, "monotonic", monotonic)
    monkeypatch.setattr(time, "sleep", sleep)


class GearedClock:
    """A monotonic clock whose speed a test changes, from any thread."""

    SLOW = 0.05
    FAST = 100.0

    def __init__(self) -> None:
        now = time.monotonic()
        self._gear = (now, now, 1.0)

    def __call__(self) -> float:
        real, shown, speed = self._gear
        return shown + (time.monotonic() - real) * speed

    def run_at(self, speed: float) -> None:
        self._gear = (time.monotonic(), self(), speed)


@pytest.fixture
def redis_clock(monkeypatch):
    """The clock of `balsadb.redis`. It begins slow, so that a timeout of a second lasts twenty."""
    clock = GearedClock()
    clock.run_at(clock.SLOW)
    for module in "failover", "sockets":
        monkeypatch.setattr(f"balsadb.redis.{module}.monotonic", clock)
    return clock
