"""Drives one program through one outage, and records what it sees."""

from __future__ import annotations

import threading
import time

from outages import tasks
from outages.judge import Call, History, describe
from outages.programs import Caller, Target
from outages.rows import Row
from outages.subscriber import Subscriber

PAUSE_SECONDS = 1.0
"""Between two calls."""
SUCCESSES_MAX = 2
"""Further calls of a program that works again would only build a backlog on a busy machine."""


class User(threading.Thread):
    """Calls until a call works; then from `begin` until `end`; then again until a call works.

    It keeps one client throughout, and gives up on a healthy cluster after `tries` calls.
    """

    def __init__(self, name: str, row: Row, target: Target, tries: int) -> None:
        super().__init__(name=name, daemon=True)
        self.row = row
        self.history = History()
        self.begin = threading.Event()
        self.end = threading.Event()
        self.subscriber = Subscriber(name, target, self.history) if row.subscribes else None
        self._target = target
        self._tries = tries

    def run(self) -> None:
        if self.subscriber is not None:
            self.subscriber.start()
            self.subscriber.is_subscribed.wait()
        with self.row.program(self._target) as caller:
            if self.row.is_held:
                self._hold_task(caller)
            else:
                self._call_until_it_works(caller, self.history.before)
                self.begin.wait()
                successes = self._call(caller, self.history.within)
                while successes < SUCCESSES_MAX and not self.end.wait(PAUSE_SECONDS):
                    successes += self._call(caller, self.history.within)
            self.end.wait()
            self._call_until_it_works(caller, self.history.after)

    def is_ready(self) -> bool:
        """Tell whether the program and its workers work, so that the outage can begin."""
        if self.row.is_held:
            return any(call.returned and self.runs(call)[0] for call in self.history.within)
        return any(call.returned and all(self.runs(call)) for call in self.history.before)

    def runs(self, call: Call) -> tuple[int, ...]:
        """Return how often each task of a call has run."""
        return tuple(tasks.runs(str(self._target.marks / call.name), step) for step in self.row.steps)

    def awaits_tasks(self, calls: list[Call]) -> bool:
        return any((call.returned or any(self.runs(call))) and not all(self.runs(call)) for call in calls)

    def _hold_task(self, caller: Caller) -> None:
        for _ in range(self._tries):
            hold = tasks.hold(str(self._target.marks / self._next_name()))
            hold.touch()
            if self._call(caller, self.history.before):
                # The send was before the outage, so its duration says nothing.
                self.history.within.append(Call(self.history.before.pop().name, seconds=0.0))
                self.begin.wait()
                hold.unlink()
                break
            hold.unlink()

    def _call_until_it_works(self, caller: Caller, calls: list[Call]) -> None:
        for _ in range(self._tries):
            if self._call(caller, calls) and (
                self.subscriber is None or self.subscriber.hears(calls[-1].name)
            ):
                return
            time.sleep(PAUSE_SECONDS)

    def _next_name(self) -> str:
        return f"{self.name}-{len(self.history.calls)}"

    def _call(self, caller: Caller, calls: list[Call]) -> bool:
        call = Call(self._next_name())
        calls.append(call)
        began = time.monotonic()
        try:
            call.reply_is_right = caller(call.name)
        except Exception as error:
            call.error = describe(error)
        call.seconds = round(time.monotonic() - began, 2)
        return call.returned
