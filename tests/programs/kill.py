"""What becomes of each program when the leader is killed every few seconds and comes back.

    .venv-programs/bin/python tests/programs/kill.py [--by balsadb|name|...] [--seconds 60] [NAME ...]
    .venv-programs/bin/python tests/programs/kill.py --on redis [--seconds 60] [NAME ...]

Each program in `killed/` sends numbered tasks all the while, four a second, and its worker notes in a file
which it has run. Printed are the tasks that were sent without an error and never ran, those that ran more
than once, the errors that the sending code saw, and how often the worker ended and was started again, as
supervisors do.

The programs know the cluster by one name for all nodes, as Sentinels, by the address of node 1 alone, or by
`balsadb.redis`. `--on redis` does the same to the master of a Redis with two replicas and three Sentinels.
"""

from __future__ import annotations

import argparse
import contextlib
import importlib
import inspect
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from asyncio import new_event_loop
from collections import Counter
from pathlib import Path

from balsadb.testing import LocalCluster

FOLDER = Path(__file__).parent
sys.path.append(str(FOLDER.parent))
from kit.waiting import wait_until  # noqa: E402
from kit.workers import Worker  # noqa: E402
from programs.sentinels import Sentinels  # noqa: E402

PROGRAMS = sorted(path.stem for path in (FOLDER / "killed").glob("*.py") if path.stem != "connection")
EVERY_SECONDS = 5
SETTLE_SECONDS_MAX = 90
"""So long tasks may still run after the last kill."""


def send(name: str) -> None:
    """Send tasks until told to stop, and print what came of it as JSON. Has a process of its own."""
    program, loop = importlib.import_module(f"programs.killed.{name}"), new_event_loop()
    sent, errors, longest = [], Counter(), 0.0
    number = 0
    while not os.path.exists(os.environ["STOP"]):
        number, now = number + 1, time.monotonic()
        try:
            done = program.send(number)
            if inspect.isawaitable(done):
                loop.run_until_complete(done)
            sent.append(number)
        except Exception as error:
            errors[f"{type(error).__name__}: {error}"[:100]] += 1
        longest = max(longest, time.monotonic() - now)
        time.sleep(0.25)
    ran = list(program.ran()) if program.WORKER is None else None
    print(json.dumps({"sent": sent, "errors": errors, "longest": longest, "ran": ran}))


def find_workers(names: list[str], environment: dict[str, str]) -> list[list[str] | None]:
    """Return how the worker of each program is started."""
    code = "import importlib, json, sys; find = importlib.import_module"
    code += "; print(json.dumps([find(f'programs.killed.{name}').WORKER for name in sys.argv[1:]]))"
    command = [sys.executable, "-c", code, *names]
    return json.loads(subprocess.check_output(command, env={**os.environ, **environment}))


class Program:
    """One program under test: its worker, its sender, and the file of what has run."""

    def __init__(
        self, name: str, worker: list[str] | None, environment: dict[str, str], folder: Path
    ) -> None:
        self.name, self.file, self.log = name, folder / f"{name}.ran", folder / f"{name}.log"
        self.file.write_text("")
        variables = {**environment, "RAN": str(self.file)}
        self._worker = worker and Worker([sys.executable, "-m", *worker], self.log, variables)
        command = [sys.executable, __file__, "--send", name]
        with self.log.open("ab") as log:
            self._sender = subprocess.Popen(
                command, env=os.environ | variables, stdout=subprocess.PIPE, stderr=log
            )

    def supervise(self) -> None:
        """Start the worker again if it has ended."""
        if self._worker is not None:
            self._worker.revive()

    @property
    def works(self) -> bool:
        """Tell whether the first task has run."""
        return self._worker is None or self.file.stat().st_size > 0

    def finish(self, deadline: float) -> None:
        """Wait until all that was sent has run or time is over, and print the program's row."""
        found = json.loads(self._sender.communicate()[0].splitlines()[-1])
        while True:
            ran = Counter(map(int, self.file.read_text().split()) if found["ran"] is None else found["ran"])
            lost = [number for number in found["sent"] if number not in ran]
            if not lost or self._worker is None or time.monotonic() > deadline:
                break
            self.supervise()
            time.sleep(1)
        doubled = sum(times - 1 for times in ran.values())
        errors = found["errors"]
        common = max(errors, key=errors.get, default="")
        restarts = self._worker.restarts if self._worker else 0
        cells = self.name, len(found["sent"]), len(lost), doubled, sum(errors.values()), restarts
        print("|", *(f"{cell} |" for cell in cells), f"{found['longest']:.1f} s | {common} |", flush=True)

    def end(self) -> None:
        """End the sender, and the worker with all of its children."""
        self._sender.kill()
        self._sender.wait()
        if self._worker is not None:
            self._worker.kill()


def kill_leaders(cluster: LocalCluster | Sentinels, programs: list[Program], seconds: float) -> int:
    """Kill the leader and start it again, 5 s after the one before is back; return how many were killed."""
    until, kills = time.monotonic() + seconds, 0
    while time.monotonic() < until:
        cluster.restart(cluster.wait_leader())
        kills += 1
        for _ in range(EVERY_SECONDS):
            time.sleep(1)
            for program in programs:
                program.supervise()
        cluster.wait_ready()
    return kills


def main() -> None:
    """Kill nodes under all programs at once."""
    parser = argparse.ArgumentParser(description="Kill nodes under programs that use Redis.")
    parser.add_argument("--seconds", type=float, default=60, help="how long [%(default)s]")
    parser.add_argument(
        "--by", choices=("name", "sentinel", "node", "balsadb"), default="name", help="[%(default)s]"
    )
    parser.add_argument("--on", choices=("balsadb", "redis"), default="balsadb", help="[%(default)s]")
    parser.add_argument("--logs", type=Path, help="folder for what the programs say")
    parser.add_argument("--send", help=argparse.SUPPRESS)
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(PROGRAMS))
    options = parser.parse_args()
    if options.send:
        send(options.send)
        return
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended by a signal"))  # so that all the others end, too
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        logs = options.logs or folder
        logs.mkdir(exist_ok=True)
        redis = contextlib.closing(Sentinels(logs)) if options.on == "redis" else None
        cluster = stack.enter_context(redis or LocalCluster(nodes=3, directory=logs / "nodes"))
        cluster.wait_ready()
        nodes = ",".join(cluster.servers)
        urls = {"node": f"redis://{cluster.servers[0]}", "balsadb": "balsadb://"}
        environment = {
            "REDIS_URL": urls.get(options.by, "redis://balsadb:7001"),
            "SENTINELS": nodes if options.by == "sentinel" or options.on == "redis" else "",
            "NODES": nodes,
            "BALSADB_SERVERS": nodes,
            "PYTHONPATH": f"{FOLDER.parent}:{FOLDER / 'killed' / 'name'}",
            "STOP": str(folder / "stop"),
        }
        programs = []
        names = options.names or PROGRAMS
        for name, worker in zip(names, find_workers(names, environment), strict=True):
            programs.append(Program(name, worker, environment, logs))
            stack.callback(programs[-1].end)
        wait_until(lambda: all(program.works for program in programs), SETTLE_SECONDS_MAX)
        kills = kill_leaders(cluster, programs, options.seconds)
        (folder / "stop").touch()
        print(f"{kills} kills\n")
        print("| program | sent | lost | doubled | errors | worker ended | longest call | the error |")
        print("|---|---|---|---|---|---|---|---|")
        deadline = time.monotonic() + SETTLE_SECONDS_MAX
        for program in programs:
            program.finish(deadline)


if __name__ == "__main__":
    main()
