"""What programs notice when a machine vanishes. Needs root, iproute2, redis-cli, and Node.js with BullMQ.

    .venv-programs/bin/python tests/programs/vanish.py [--rounds 20] [--python .venv-native/bin/python]
    .venv-programs/bin/python tests/programs/vanish.py --plain --rounds 1 --hold 20
    .venv-programs/bin/python tests/programs/vanish.py --busy 600

Three nodes run in network namespaces. Each program sends numbered tasks, and its worker notes which it has
run. A pause is the time that a call takes, or for which a task waits while its worker runs no other. Celery
over `balsadb.redis` also waits for each result.

Each program sends five tasks a second, with default settings. The programs are Celery and RQ, over
`balsadb.redis` and through the proxy, and BullMQ and `redis-cli` through the proxy. The faults are a cut
link, a frozen process, one-way packet loss and SIGKILL. Each lasts for 3 s, and hits the node with the most
clients: 20 times while it leads, and 20 times while it follows. No pause may exceed 2 s.

`--plain` runs Redis clients without a proxy instead. `--busy` causes no fault, but saturates the cluster and
counts how often a connection leaves its node. The status is 1 if a task is lost, doubled or late, or a call
fails.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

import redis

import balsadb.redis

FOLDER = Path(__file__).resolve().parent
sys.path.append(str(FOLDER.parent))
from kit.waiting import comes_true, wait_until  # noqa: E402
from kit.workers import Worker, noted_runs  # noqa: E402
from local_proxy import LocalProxy, local_proxy  # noqa: E402
from programs.network import NetworkCluster, connections, losing, network  # noqa: E402

FAULTS = "link cut", "frozen", "one-way loss", "kill"
PAUSE_MAX = 2.0
INTERVAL, PLAIN_INTERVAL = 0.2, 1.0
"""Seconds between two tasks of a program. Plain clients get fewer, to work off the backlog of a long
pause."""
SETTLE_SECONDS = 30
TIMEOUTS = {"socket_timeout": 3, "socket_connect_timeout": 1, "retry_on_timeout": True}
"""What a plain client needs. The timeout must exceed the nodes' request timeout of 2.5 s."""


class Program:
    """A sender and a worker, with the files of what was sent and what has run."""

    def __init__(self, name: str, way: str, environment: dict[str, str], folder: Path) -> None:
        self.title, stem = f"{name}, {way}", f"{name}-{way.replace(' ', '-')}"
        self._sent, self._ran, log = (folder / f"{stem}.{end}" for end in ("sent", "ran", "log"))
        variables = {**environment, "SENT": str(self._sent), "RAN": str(self._ran)}
        command = [sys.executable, "-m", "programs.vanished.tasks", name.lower()]
        if name == "BullMQ":
            command = ["node", str(FOLDER / "vanished" / "bullmq.js")]
        roles = ["send"] if name == "redis-cli" else ["send", "work"]
        self._processes = {role: Worker([*command, role], log, variables) for role in roles}

    def supervise(self) -> None:
        """Start the worker again if it has ended."""
        if "work" in self._processes:
            self._processes["work"].revive()

    def calls(self) -> list[tuple[int, float, float, str]]:
        """Return the number, start, end and error of each call."""
        rows = [[*line.split(" ", 3), ""] for line in noted_runs(self._sent)]
        return [(int(row[0]), float(row[1]), float(row[2]), row[3]) for row in rows]

    def runs(self) -> dict[int, list[float]]:
        """Return when each task has run."""
        found = defaultdict(list)
        for line in noted_runs(self._ran):
            found[int(line.split()[0])].append(float(line.split()[1]))
        return found

    def lost(self) -> int:
        """Count the tasks that were sent without an error and have not run."""
        calls, runs = self.calls(), self.runs()
        return sum(not error and number not in runs for number, _, _, error in calls)

    @property
    def is_done(self) -> bool:
        """Tell whether the sender has stopped, and all its tasks have run."""
        return self._processes["send"].status is not None and not self.lost()

    def report(self, faults: list[tuple[float, str]], columns: list[str]) -> bool:
        """Print the program's row, and tell whether all went well. A call counts for the latest fault."""
        calls, runs, longest = self.calls(), self.runs(), dict.fromkeys(columns, 0.0)
        waits = [(began, ended) for _, began, ended, _ in calls]
        ran = sorted((runs[number][0], began) for number, began, _, _ in calls if number in runs)
        waits += [(max(began, before), at) for (before, _), (at, began) in pairwise(ran)]
        for began, end in waits:
            if (fault := next((name for at, name in reversed(faults) if at <= end), None)) is not None:
                longest[fault] = max(longest[fault], end - began)
        restarts = sum(process.restarts for process in self._processes.values())
        errors = [error for *_, error in calls if error] + ["a worker exited"] * restarts
        counts = self.lost(), sum(len(times) - 1 for times in runs.values()), len(errors)
        cells = self.title, len(calls), *counts, *(f"{seconds:.1f}" for seconds in longest.values())
        print("|", *(f"{cell} |" for cell in cells), flush=True)
        for error in sorted(set(errors))[:3]:
            print(f"{self.title}: {error}", file=sys.stderr)
        return not any(counts) and max(longest.values()) <= PAUSE_MAX and self.is_done

    def end(self) -> None:
        """End both processes and their children."""
        for process in self._processes.values():
            process.kill()


@contextlib.contextmanager
def fault(cluster: NetworkCluster, kind: str, node: int, round_number: int) -> Iterator[None]:
    """Hit a node. One-way loss changes its direction with each round."""
    with contextlib.ExitStack() as stack:
        if kind == "frozen":
            cluster.pause(node)
            stack.callback(cluster.resume, node)
        elif kind == "kill":
            cluster.kill(node)
            stack.callback(cluster.start, node)
        else:
            for inbound in (True, False) if kind == "link cut" else [round_number % 2 == 0]:
                stack.enter_context(losing(node, inbound))
        yield


def choose(cluster: NetworkCluster, leads: bool) -> int:
    """Return the node with the most client connections, once it is the leader or once it is not."""
    ((node, _),) = connections().most_common(1)
    while ((leader := cluster.wait_leader()) == node) != leads:
        host, _, port = cluster.servers[leader - 1].partition(":")
        with contextlib.suppress(redis.ResponseError), redis.Redis(host, int(port)) as client:
            client.execute_command("RAFT", "TRANSFER", *([node] if leads else []))
    return node


def cause_faults(
    cluster: NetworkCluster, programs: list[Program], rounds: int, hold: float
) -> list[tuple[float, str]]:
    """Cause every fault in each round, and return when each began."""
    began = []
    for number in range(rounds):
        for kind, leads in [(kind, leads) for kind in FAULTS for leads in (True, False)]:
            node = choose(cluster, leads)
            began.append((time.monotonic(), f"{kind}: {'leader' if leads else 'follower'}"))
            print(f"{began[-1][0]:.1f} {began[-1][1]}, node {node} of {dict(connections())}", file=sys.stderr)
            with fault(cluster, kind, node, number):
                time.sleep(hold)
            cluster.wait_ready()
            time.sleep(0.5)
            for program in programs:
                program.supervise()
    return began


def saturate(cluster: NetworkCluster, proxy: LocalProxy, seconds: float) -> bool:
    """Load the cluster with small, large and slow commands, and tell whether no connection moved."""
    host, _, port = cluster.servers[0].partition(":")
    loads = [
        f"-p {proxy.port} -c 128 -t set,get -r 100000 -d 256",
        f"-h {host} -p {port} -c 16 -P 32 -t set -r 100000 -d 256",
        f"-p {proxy.port} -c 1 -t set,get -d 1000000 -n 20",
    ]
    client = balsadb.redis.Redis.from_url("balsadb://" + ",".join(cluster.servers), socket_timeout=60)
    with contextlib.ExitStack() as stack, client.client() as caller, client.pubsub() as subscriber:
        subscriber.subscribe("quiet")
        for _ in range(12):  # connections first move to the leader
            caller.incr("busy")
            time.sleep(1)

        def moves() -> int:
            return (
                int(proxy.metric("moves_total"))
                + caller.connection._conversation.driver.core.status.moves
                + subscriber.connection._conversation.driver.core.status.moves
            )

        before, leader, end = moves(), cluster.wait_leader(), time.monotonic() + seconds
        for load in loads:
            process = subprocess.Popen(["redis-benchmark", "-l", *load.split()], stdout=subprocess.DEVNULL)
            stack.callback(process.wait)
            stack.callback(process.kill)
        while time.monotonic() < end:
            caller.eval("for i = 1, 200000 do end", 0)
            caller.blpop("nothing", 2)
            subscriber.get_message(timeout=1)
        moved, commands = moves() - before, int(proxy.metric("commands_total"))
        print(f"{moved} moves in {seconds:g} s; {commands:,} commands through the proxy")
        return not moved and cluster.wait_leader() == leader


def clients(options: argparse.Namespace, servers: str, proxy: LocalProxy) -> list[tuple[str, str, str, dict]]:
    """Return the name, way to connect, URL and redis-py settings of each program."""
    if options.plain:
        ways = [("defaults", "redis://balsadb:7001/1", {}), ("timeouts", "redis://balsadb:7001/2", TIMEOUTS)]
        return [(name, *way) for name in ("Celery", "RQ") for way in ways]
    ours = [(name, "balsadb.redis", f"balsadb://{servers}/1", {}) for name in ("Celery", "RQ")]
    url = f"redis://127.0.0.1:{proxy.port}/2"
    return ours + [(name, "proxy", url, {}) for name in ("Celery", "RQ", "BullMQ", "redis-cli")]


def main() -> None:
    """Run all programs at once."""
    parser = argparse.ArgumentParser(description="Let nodes vanish under programs that use Redis.")
    parser.add_argument("--rounds", type=int, default=20, help="how often each fault occurs [%(default)s]")
    parser.add_argument("--hold", type=float, default=3, help="seconds that a fault lasts [%(default)s]")
    parser.add_argument("--plain", action="store_true", help="use neither balsadb.redis nor the proxy")
    parser.add_argument("--busy", type=float, metavar="SECONDS", help="cause load instead of faults")
    parser.add_argument("--python", default=sys.executable, help="runs the nodes and the proxy")
    parser.add_argument("--logs", type=Path, help="folder for the logs")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended by a signal"))  # so that all the others end, too
    with contextlib.ExitStack() as stack:
        folder = options.logs or Path(stack.enter_context(tempfile.TemporaryDirectory()))
        stack.enter_context(network())
        python = (
            ["env", "-u", "PYTHONPATH", options.python]
            if options.python != sys.executable
            else [sys.executable]
        )
        command = [*python, "-m", "balsadb", "serve"]
        cluster = NetworkCluster(directory=folder / "nodes", settings={"insecure": True}, command=command)
        stack.enter_context(cluster)
        proxy = stack.enter_context(local_proxy(cluster.servers, python=python))
        servers, programs = ",".join(cluster.servers), []
        path = [
            str(FOLDER.parent),
            str(FOLDER / "killed" / "name"),
            *filter(None, [os.environ.get("PYTHONPATH")]),
        ]
        shared = {
            "NODES": servers,
            "PYTHONPATH": ":".join(path),
            "STOP": str(folder / "stop"),
            "INTERVAL": str(PLAIN_INTERVAL if options.plain else INTERVAL),
        }
        for name, way, url, settings in clients(options, servers, proxy):
            programs.append(
                Program(name, way, {**shared, "REDIS_URL": url, "OPTIONS": json.dumps(settings)}, folder)
            )
            stack.callback(programs[-1].end)
        wait_until(lambda: all(program.runs() and not program.lost() for program in programs), 120)
        if options.busy:
            sys.exit(not saturate(cluster, proxy, options.busy))
        faults = cause_faults(cluster, programs, options.rounds, options.hold)
        (folder / "stop").touch()
        comes_true(lambda: all(program.is_done for program in programs), SETTLE_SECONDS)
        columns = list(dict.fromkeys(name for _, name in faults))
        print("| program | sent | lost | doubled | errors |", *(f"{column} |" for column in columns))
        print("|---" * (5 + len(columns)) + "|")
        results = [program.report(faults, columns) for program in programs]
        sys.exit(not (options.plain or all(results)))


if __name__ == "__main__":
    main()
