"""A client program that is measured in turns, so that each build's own Python can run it.

For each line of its input, a JSON list of the seconds and of what to repeat, the program prints a `Turn`.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from typing import NamedTuple

from harness import BenchError

type Step = Callable[[], object]


class Work(NamedTuple):
    """What a program repeats."""

    step: Step
    operations: int = 1
    """How many a step makes."""
    prepare: Step = lambda: None
    """What happens before each step, and is not measured."""


class Turn(NamedTuple):
    """The means of one operation."""

    seconds: float
    cpu_seconds: float
    """Of the program."""
    operations: int
    """All that the turn has made, including those of its first step, which is not in the means."""


class Program:
    """A running program that has called `serve`. It ends with the stack."""

    def __init__(self, stack: ExitStack, *command: str) -> None:
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        stack.callback(self._process.communicate)
        stack.callback(self._process.kill)

    def turn(self, seconds: float, *what: str) -> Turn:
        """Let the program work for this long, or for one step if that takes longer."""
        assert self._process.stdout is not None
        print(json.dumps([seconds, *what]), file=self._process.stdin, flush=True)
        line = self._process.stdout.readline()
        if not line:
            raise BenchError(f"{self._process.args!r} has ended")
        return Turn(*json.loads(line))


def serve(choose: Callable[..., Work]) -> None:
    """Make the turns that the input asks for."""
    for line in sys.stdin:
        seconds, *what = json.loads(line)
        print(json.dumps(_repeat(choose(*what), seconds)), flush=True)


def _repeat(work: Work, seconds: float) -> Turn:
    work.step()  # connects, and warms the caches
    count, took, cpu = 0, 0.0, 0.0
    while took < seconds:
        work.prepare()
        began, used = time.perf_counter(), time.process_time()
        work.step()
        cpu += time.process_time() - used
        took += time.perf_counter() - began
        count += work.operations
    return Turn(took / count, cpu / count, count + work.operations)
