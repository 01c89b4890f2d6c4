"""Runs a seed, and makes the steps of one that fails as few as it can."""

from __future__ import annotations

import traceback
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace

from balsadb.kv.protocol.batch import EXEC, ONCE_EXEC
from balsadb.protocol.reply import Reply
from balsadb.sim.env.hangs import Hang, ending_hangs
from fuzz.commands.machines import Finding, Machines
from fuzz.commands.steps import Plan, Step

REPLAYS_MAX = 400
"""Tries to make a failure smaller."""
_COUNT_PLACE = {EXEC: 1, ONCE_EXEC: 4}
"""Where the header of a transaction has the number of its commands."""
Watcher = Callable[[Machines, Step, list[Reply]], None]
"""Is called after each step, with the replies to its commands."""


@dataclass
class Result:
    steps: list[Step]
    """Those that have run; the last one may have failed."""
    replay: Callable[[list[Step]], Result]
    """Runs other steps with the same settings."""
    counts: Counter[str]
    """What it has reached."""
    error: BaseException | None = None

    @property
    def commands(self) -> int:
        return sum(len(step.commands) for step in self.steps if step.do.name in ("ENTRY", "READ"))

    @property
    def problem(self) -> str:
        """The broken promise or the exception, without details; empty for none."""
        if self.error is None:
            return ""
        if isinstance(self.error, Finding):
            return self.error.args[0]
        return type(self.error.__cause__ or self.error).__name__


def run_steps(steps: Iterable[Step], tell: Watcher | None = None, machines: Machines | None = None) -> Result:
    """Run steps on new machines, up to the first that fails."""
    machines = machines or Machines()
    result = Result([], run_steps, machines.checker.counts)
    try:
        with ending_hangs(lambda: len(result.steps)):
            for step in steps:
                result.steps.append(step)
                replies = machines.run(step)
                if tell is not None:
                    tell(machines, step, replies)
    except (Exception, Hang) as error:
        result.error = error
    return result


def run_seed(seed: int, watch: Watcher | None = None) -> Result:
    """Run a seed."""
    plan = Plan(seed)

    def tell(machines: Machines, step: Step, replies: list[Reply]) -> None:
        if watch is not None:
            watch(machines, step, replies)
        for (argv, *_), reply in zip(_requests(step), replies, strict=False):
            plan.generator.learn(argv, reply)

    return run_steps(plan, tell)


def _requests(step: Step) -> list[list[list[bytes]]]:
    """Return the commands of a step, those of each transaction together."""
    requests, at = [], 0
    while at < len(step.commands):
        argv = step.commands[at]
        count = 1 + (int(argv[_COUNT_PLACE[argv[0]]]) if argv[0] in _COUNT_PLACE else 0)
        requests.append(list(step.commands[at : at + count]))
        at += count
    return requests


def minimised(failed: Result) -> Result:
    """Return a run with the same problem, from which steps and commands are left out."""
    # Each try of a hang takes seconds.
    left = 5 if isinstance(failed.error, Hang) else REPLAYS_MAX

    def keeps(steps: list[Step]) -> bool:
        nonlocal failed, left
        left -= 1
        if left < 0 or (tried := failed.replay(steps)).problem != failed.problem:
            return False
        failed = tried
        return True

    size = len(failed.steps)
    while size > 1:
        size, end = (size + 1) // 2, len(failed.steps) - 1
        while end > 1:  # the first step sets the level, and the last one fails
            start = max(1, end - size)
            keeps(failed.steps[:start] + failed.steps[end:])
            end = min(start, len(failed.steps) - 1)
    at = 0
    while at < len(failed.steps):
        steps = failed.steps
        at += not any(keeps([*steps[:at], one, *steps[at + 1 :]]) for one in _smaller(steps[at]))
    return failed


def _smaller(step: Step) -> Iterator[Step]:
    """Yield the step without one of its commands."""
    requests = _requests(step)
    for at, (header, *queued) in enumerate(requests):
        others = [[]] if len(requests) > 1 else []
        for gone in range(len(queued)):
            place = _COUNT_PLACE[header[0]]
            shorter = [*header[:place], b"%d" % (len(queued) - 1), *header[place + 1 :]]
            others.append([shorter, *queued[:gone], *queued[gone + 1 :]])
        for other in others:
            kept = [*requests[:at], other, *requests[at + 1 :]]
            yield replace(step, commands=tuple(argv for request in kept for argv in request))


def describe(seed: int, failed: Result, target: str = "commands") -> str:
    """Tell all that is needed to understand and repeat a failure."""
    small = minimised(failed)
    return "\n".join(
        [
            f"seed {seed} failed: {failed.problem}",
            "".join(traceback.format_exception(small.error, limit=-12))[-4_000:],
            f"{len(small.steps)} of its {len(failed.steps)} steps fail in the same way:",
            *(f"  {step}" for step in small.steps),
            f"again: make fuzz TARGET={target} SEED={seed} INPUTS=1",
        ]
    )
