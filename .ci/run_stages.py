"""Run make targets one after another, also after a failure, and end with a table of their results.

    python3 .ci/run_stages.py [--resume] DIRECTORY STAGE...

A stage is the arguments of one call of make: "sim RUNS=60". DIRECTORY gets the output of each stage, and the
results. With --resume, an unfinished or failed run continues if the checkout has not changed: the stages that
passed are not repeated.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

PASSED, FAILED, INTERRUPTED, NOT_RUN = "passed", "FAILED", "interrupted", "not run"


class Result(NamedTuple):
    status: str
    seconds: float = 0.0


def git(*arguments: str) -> bytes:
    return subprocess.check_output(["git", *arguments], stderr=subprocess.DEVNULL)


def checkout() -> str | None:
    """Return the commit, followed by a hash of any uncommitted changes; None outside of a repository."""
    try:
        commit = git("rev-parse", "--short=12", "HEAD").decode().strip()
        changes = git("diff", "--binary", "HEAD")
        for name in git("ls-files", "-z", "--others", "--exclude-standard").split(b"\0"):
            if os.path.isfile(name):
                changes += name + Path(os.fsdecode(name)).read_bytes()
    except (OSError, subprocess.CalledProcessError):
        return None
    return f"{commit}+{hashlib.sha256(changes).hexdigest()[:8]}" if changes else commit


def passed_before(record: Path, state: str | None, stages: list[str]) -> dict[str, Result]:
    """Return the stages that passed in the last run, if that is one to continue."""
    try:
        saved = json.loads(record.read_text())
        results = {stage: Result(*result) for stage, result in saved["stages"].items() if stage in stages}
        if state is None or saved["checkout"] != state:
            return {}
    except (OSError, ValueError, KeyError, TypeError):
        return {}
    passed = {stage: result for stage, result in results.items() if result.status == PASSED}
    return {} if len(passed) == len(stages) else passed


def file_name(stage: str) -> str:
    return re.sub(r"\W+", "-", stage)[:80] + ".log"


@contextmanager
def noted_stops() -> Iterator[list[int]]:
    """Keep Ctrl-C and SIGTERM from ending this process. Yields a list of the signals that came."""
    stops: list[int] = []

    def stop(number: int, _frame: object) -> None:
        stops.append(number)

    heeded = [one for one in (signal.SIGINT, signal.SIGTERM) if signal.getsignal(one) != signal.SIG_IGN]
    before = {number: signal.signal(number, stop) for number in heeded}
    try:
        yield stops
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def run(stage: str, log: Path) -> Result:
    """Run a stage, with its output in a log and on the terminal."""
    print(f"\n== make {stage}", flush=True)
    began = time.monotonic()
    command = [os.environ.get("MAKE", "make"), "--no-print-directory", *shlex.split(stage)]
    # A file and not a pipe, which a process that a failed test has left behind would keep open.
    with open(log, "wb") as output, open(log, "rb") as written, noted_stops() as stops:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        passed_on = 0
        while process.poll() is None:
            time.sleep(0.1)
            if stops.count(signal.SIGTERM) > passed_on:  # the terminal sends Ctrl-C to the stage itself
                passed_on += 1
                process.terminate()
            sys.stdout.buffer.write(written.read())
            sys.stdout.flush()
        sys.stdout.buffer.write(written.read())
    status = INTERRUPTED if stops else FAILED if process.returncode else PASSED
    return Result(status, time.monotonic() - began)


def table(results: dict[str, Result], earlier: dict[str, Result], directory: Path) -> str:
    def row(name: str, status: str, seconds: float, remark: str = "") -> str:
        minutes, rest = divmod(round(seconds), 60)
        return f"{name:28} {status:12} {minutes:4}:{rest:02}  {remark}".rstrip()

    rows = [f"{'stage':28} {'result':12} {'time':>7}"]
    for stage, (status, seconds) in results.items():
        remark = "in an earlier run" if stage in earlier else ""
        if status == FAILED:
            remark = str(directory / file_name(stage))
        rows.append(row(stage.split()[0] if len(stage) > 28 else stage, status, seconds, remark))
    passed = sum(result.status == PASSED for result in results.values())
    rows.append(row("total", f"{passed} of {len(results)}", sum(one.seconds for one in results.values())))
    return "\n".join(rows)


def main() -> int:
    parser = argparse.ArgumentParser(description="Run make targets, and print a table of their results.")
    parser.add_argument("--resume", action="store_true", help="skip what has passed on this checkout")
    parser.add_argument("directory", type=Path, help="for logs and results")
    parser.add_argument("stages", nargs="+", metavar="STAGE", help="a target and its variables")
    options = parser.parse_args()
    directory, stages = options.directory, options.stages
    directory.mkdir(parents=True, exist_ok=True)
    record, state = directory / "results.json", checkout()
    earlier = passed_before(record, state, stages) if options.resume else {}
    results = {stage: earlier.get(stage, Result(NOT_RUN)) for stage in stages}
    is_changed = False
    for stage in stages:
        if stage in earlier:
            continue
        results[stage] = run(stage, directory / file_name(stage))
        is_changed = is_changed or checkout() != state
        record.write_text(json.dumps({"checkout": None if is_changed else state, "stages": results}))
        if results[stage].status == INTERRUPTED:
            break
    print(f"\n== {state or 'not a git checkout'}{', changed during the run' if is_changed else ''}")
    print(table(results, earlier, directory))
    return int(any(result.status != PASSED for result in results.values()))


if __name__ == "__main__":
    sys.exit(main())
