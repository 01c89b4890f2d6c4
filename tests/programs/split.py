"""Split a database off again and again, with a fault in each split, under Celery, RQ and counters.

    python tests/programs/split.py --splits 50

Each runs through `balsadb proxy` and on `balsadb.redis`, and knows only the addresses of home. Their database
is the last one: each new shard takes all databases of its parent but one, and the parent is then stopped. At
a random step a node of either side is killed or frozen, and at times the command too. The exit status is 1 if
a task or an increment was lost or doubled, or a client or a worker saw an error.
"""

from __future__ import annotations

import argparse
import contextlib
import math
import os
import random
import re
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

DATABASE = 15
IDLE_SECONDS = 30
"""A task is lost if the workers have run none for this long."""
STEPS = {"catching up": "", "fenced": "is fenced", "decided": "is decided"}
"""The steps at which a fault may begin, each with what the command says there."""
SENDER = """
import select, sys, programs.killed.{name} as program
number = {first}
while not select.select([sys.stdin], [], [], 0.3)[0]:
    program.send(number)
    number += 1
print(number)
"""
COUNTER = """
import select, sys
from programs.killed.connection import connect
client, number = connect(), 0
while not select.select([sys.stdin], [], [], 0.03)[0]:
    number += 1
    assert client.incr("counter {first}") == number
print(number)
"""
COMPLAINT = re.compile(r".*(Traceback|Error|ERROR|onnection.* lost).*")


class Programs:
    """The senders, workers and counters of one cluster."""

    def __init__(self, stack: contextlib.ExitStack, directory: Path, urls: list[str]) -> None:
        self._stack, self._directory = stack, directory
        self._senders: list[tuple[str, int, subprocess.Popen[str]]] = []
        for first, url in zip((0, 10**6), urls, strict=True):
            celery = [
                "celery",
                "-A",
                "programs.killed.celery_tasks",
                "worker",
                "-P",
                "solo",
                "-n",
                f"w{first}",
            ]
            self._start("celery_tasks", url, ["-m", *celery])
            self._start("rq_tasks", url, ["-m", "programs.killed.rq_tasks"])
            for name, code in ("celery_tasks", SENDER), ("rq_tasks", SENDER), ("counter", COUNTER):
                process = self._start(name, url, ["-c", code.format(name=name, first=first)])
                self._senders.append((name, first, process))

    def _start(self, name: str, url: str, words: list[str]) -> subprocess.Popen[str]:
        ran = self._directory / f"{name}.ran"
        ran.touch()
        environment = {"REDIS_URL": url, "RAN": str(ran), "PYTHONPATH": str(Path(__file__).parents[1])}
        log = self._stack.enter_context(open(self._directory / f"{name}.log", "a"))  # noqa: SIM115
        output = subprocess.PIPE if words[0] == "-c" else log
        process = subprocess.Popen(
            [sys.executable, *words],
            env=os.environ | environment,
            stdin=subprocess.PIPE,
            stdout=output,
            stderr=log,
            text=True,
        )
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def ran(self, name: str) -> list[int]:
        """Return the numbers of a program's tasks that have run."""
        return [int(line) for line in (self._directory / f"{name}.ran").read_text().split()]

    def finish(self) -> Counter[str]:
        """Stop sending, wait for the workers, and count what has happened."""
        counts: Counter[str] = Counter()
        sent: dict[str, set[int]] = {"celery_tasks": set(), "rq_tasks": set()}
        for name, first, process in self._senders:
            end = int(process.communicate("\n", 60)[0] or first)
            counts["errors"] += process.returncode != 0
            if name in sent:
                sent[name] |= set(range(first, end))
            else:
                counts["increments"] += end
        missing, deadline = math.inf, math.inf
        while missing and time.monotonic() < deadline:
            now_missing = sum(len(numbers - set(self.ran(name))) for name, numbers in sent.items())
            if now_missing < missing:
                missing, deadline = now_missing, time.monotonic() + IDLE_SECONDS
            time.sleep(0.2)
        for name, numbers in sent.items():
            ran = self.ran(name)
            counts.update(
                {name: len(numbers), "lost": len(numbers - set(ran)), "doubled": len(ran) - len(set(ran))}
            )
        for log in self._directory.glob("*.log"):
            for complaint in COMPLAINT.finditer(log.read_text()):
                counts["errors"] += 1
                print(f"{log.name}: {complaint[0]}")
        return counts


@contextlib.contextmanager
def splitting(servers: list[str], name: str, first: int) -> Iterator[subprocess.Popen[str]]:
    """Run `balsadb shard split` for the databases from `first` on."""
    command = [sys.executable, "-u", "-m", "balsadb", "shard", "split", name, "--servers", ",".join(servers)]
    # A node that is down can't say who its clients are.
    command += ["--force", *[f"--database={number}" for number in range(first, DATABASE + 1)]]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        yield process


def split_once(home, parent, first: int, rng: random.Random):
    """Make the next shard, with one fault, and return it."""
    name = f"s{first}"
    child = parent.start_shard(name)
    child.wait_ready()
    step, side, node = rng.choice([*STEPS, "fenced"]), rng.choice((parent, child)), rng.randint(1, 3)
    fault, kills_command = rng.choice(("kill", "freeze")), rng.random() < 0.2
    node = parent.wait_leader() if side is parent and rng.random() < 0.5 else node
    began = time.monotonic()
    with splitting(home.servers, name, first) as process:
        while STEPS[step] and (line := process.stdout.readline()) and STEPS[step] not in line:
            pass
        time.sleep(rng.random() * rng.choice((0.03, 0.2)) if STEPS[step] else rng.random())
        if kills_command:
            process.kill()
        (side.kill if fault == "kill" else side.pause)(node)
        healing = threading.Timer(
            rng.uniform(0.2, 3.5), side.start if fault == "kill" else side.resume, [node]
        )
        healing.start()
        said = process.stdout.read()
    if kills_command:
        with splitting(home.servers, name, first) as process:
            said = process.stdout.read()
    healing.join()
    if process.returncode:
        raise SystemExit(f"the split has failed:\n{said}")
    child.wait_ready()
    whom = f" a node of the {'parent' if side is parent else 'child'}{', kill the command' * kills_command}"
    aborted = ", after an abort" if "aborted" in said else ""
    print(f"{name}: {step}, {fault}{whom}: done in {time.monotonic() - began:.1f} s{aborted}", flush=True)
    return child


def run_cluster(splits: int, rng: random.Random) -> Counter[str]:
    """Split one cluster up to `DATABASE` times."""
    from balsadb.testing import LocalCluster
    from kit.waiting import wait_until
    from local_proxy import local_proxy

    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        home = parent = stack.enter_context(LocalCluster(nodes=3))
        proxy = stack.enter_context(local_proxy(home.servers))
        urls = [
            f"redis://127.0.0.1:{proxy.port}/{DATABASE}",
            f"balsadb://{','.join(home.servers)}/{DATABASE}",
        ]
        programs = Programs(stack, directory, urls)
        wait_until(lambda: programs.ran("celery_tasks") and programs.ran("rq_tasks"), 60)
        for first in range(1, splits + 1):
            child = split_once(home, parent, first, rng)
            if parent is not home:
                parent.kill()
            parent = child
        return programs.finish()


def main() -> None:
    """Do what the command line says."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--splits", type=int, default=50)
    parser.add_argument("--seed", type=int, default=1, help="decides the faults")
    options = parser.parse_args()
    rng, counts = random.Random(options.seed), Counter[str]()
    for done in range(0, options.splits, DATABASE):
        counts.update(run_cluster(min(DATABASE, options.splits - done), rng))
        print(f"so far: {dict(counts)}", flush=True)
    print(
        f"{options.splits} splits: "
        + ", ".join(f"{count:,} {what}" for what, count in sorted(counts.items()))
    )
    sys.exit(any(counts[what] for what in ("lost", "doubled", "errors")))


if __name__ == "__main__":
    sys.path.append(str(Path(__file__).parents[1]))
    main()
