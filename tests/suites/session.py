"""Run the tests of an installed suite on a server. After a test that stops it, the rest get a new one."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from suites.catalogue import Suite

TEST_SECONDS = 60
ANSWER_SECONDS = 30
"""A server hangs if it does not answer for so long after a test."""
SILENT_SECONDS = 3 * TEST_SECONDS + ANSWER_SECONDS
"""pytest hangs if it reports nothing for so long: a test may catch its timeout."""

Server = Callable[[], contextlib.AbstractContextManager[list[int]]]
"""Starts an empty server, and gives the ports of its nodes."""


class Result(NamedTuple):
    """How a test went."""

    outcome: str
    """passed, skipped, failed, or stopped: the server did not answer afterwards."""
    message: str = ""
    used: bool = True
    """Whether it sent the server a command."""


class BrokenSuite(Exception):
    """pytest ran no test."""


def run_tests(
    suite: Suite, folder: Path, server: Server, log: Path, tests: list[str] | None = None
) -> dict[str, Result]:
    """Run some tests, or all. What pytest prints is added to a log."""
    results: dict[str, Result] = {}
    while tests is None or tests:
        with server() as ports:
            events = _pytest(suite, folder, ports, log, tests)
        if not events or "tests" not in events[0] or (events[0]["tests"] and len(events) == 1):
            raise BrokenSuite(f"{suite.name}: pytest ran no test; see {log}")
        found = events[0]["tests"]
        results |= {test: Result("failed", "not collected") for test in set(tests or ()) - set(found)}
        for event in events[1:]:
            if "begun" in event:
                results[event["begun"]] = Result("failed", "pytest hung or ended in this test")
            else:
                results[event["ended"]] = Result(event["outcome"], event["message"], event["used"])
        tests = [test for test in found if test not in results]
    return results


def _pytest(suite: Suite, folder: Path, ports: list[int], log: Path, tests: list[str] | None) -> list[dict]:
    """Run pytest once, and return the events that the plugin has recorded."""
    with tempfile.TemporaryDirectory() as directory, open(log, "a") as output:
        events, chosen = Path(directory, "events"), Path(directory, "chosen")
        events.touch()
        chosen.write_text(json.dumps(tests))
        # Nothing is inherited: variables such as REDIS_URL would name other servers.
        environment = {
            "PATH": f"{folder / 'venv/bin'}{os.pathsep}{os.defpath}",
            "HOME": directory,
            "TMPDIR": directory,
            "LANG": "C.UTF-8",
            "PYTHONHASHSEED": "0",
            "SUITE_PORT": str(ports[0]),
            "SUITE_NODE_PORTS": " ".join(map(str, ports)),
            "SUITE_FIXED_PORTS": suite.fixed_ports,
            "SUITE_EVENTS": str(events),
            "SUITE_CHOSEN": "" if tests is None else str(chosen),
            "SUITE_ANSWER_SECONDS": str(ANSWER_SECONDS),
        }
        command = [folder / "venv/bin/python", "-m", "pytest", "-p", "suite_plugin", "-p", "no:cacheprovider"]
        command += ["-o", "addopts=", "--rootdir=.", "-v", "--tb=short", f"--timeout={TEST_SECONDS}"]
        command += [argument.format(port=ports[0], nodes=len(ports)) for argument in suite.arguments]
        process = subprocess.Popen(
            command,
            cwd=folder / "source",
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
        try:
            while process.poll() is None and time.time() - events.stat().st_mtime < SILENT_SECONDS:
                time.sleep(0.1)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)  # also workers that tests have left behind
            process.wait()
        return [json.loads(line) for line in events.read_text().splitlines()]
