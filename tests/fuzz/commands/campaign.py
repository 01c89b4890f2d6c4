"""Seed after seed, for `make fuzz TARGET=commands`."""

from __future__ import annotations

import faulthandler
import itertools
import time
from collections import Counter
from collections.abc import Callable

from fuzz.commands.seeds import Result, describe, run_seed

PROGRESS_SEEDS = 200
STUCK_SECONDS = 600
"""A compiled loop takes no signals. After so long in one seed the stack is shown and the process ends."""


def run_seeds(
    first: int,
    count: int | None,
    seconds: float | None,
    target: str = "commands",
    run: Callable[[int], Result] = run_seed,
    counts: Counter[str] | None = None,
) -> bool:
    """Run seeds until one of the bounds is reached, or one fails; tell whether none did.

    What the seeds reach is added to `counts`.
    """
    began, seeds, commands = time.monotonic(), 0, 0

    def summary() -> str:
        took = time.monotonic() - began
        return f"{target}: {seeds:,} seeds from {first} on passed, with {commands:,} commands in {took:.0f} s"

    try:
        for seed in itertools.islice(itertools.count(first), count):
            if seconds is not None and time.monotonic() - began >= seconds:
                break
            faulthandler.dump_traceback_later(STUCK_SECONDS, exit=True)
            result = run(seed)
            if counts is not None:
                counts.update(result.counts)
            if result.error is not None:
                print(describe(seed, result, target))
                return False
            seeds, commands = seeds + 1, commands + result.commands
            if seeds % PROGRESS_SEEDS == 0:
                print(summary(), flush=True)
        return True
    finally:
        faulthandler.cancel_dump_traceback_later()
        print(summary(), flush=True)
