"""The phase with overload: a cluster with default settings is offered ten times the load that it can take."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import resource
import shutil
import tempfile
import time
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

from balsadb import BlockingClerk
from balsadb.client.tools.ask import ask, parse_info
from balsadb.resp.encode import encode_reply
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from local_proxy import local_proxy
from soak import report
from soak.deployment import PATIENCE_SECONDS
from soak.launch import NODE, python_with
from soak.logs import check_log
from soak.stalls import longest_stall

SECONDS_MAX = 300
CALM_SECONDS = 10
CALM_CLIENTS = 4
FACTOR = 10
CONNECTIONS_MAX = 500
"""Limit on the connections to one node or to the proxy."""
ACKNOWLEDGED_SHARE_MIN = 0.8
UNKNOWN_SHARE_MAX = 0.01
SCRIPT = b"local sum = 0 for i = 1, 100000 do sum = sum + i end return redis.call('INCR', KEYS[1])"
KEY = b"counter"
REQUEST = encode_reply([b"EVAL", SCRIPT, b"1", KEY], False)
ACKNOWLEDGED, UNKNOWN, LOST = "acknowledged", "UNKNOWN", "connection lost"


class Pool:
    """The connections to one node or to the proxy. It counts the answers by their error code."""

    def __init__(self, address: str, answers: Counter[str], patience: float = PATIENCE_SECONDS) -> None:
        self._address = parse_address(address)
        self._answers = answers
        self._patience = patience
        self._idle: list[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = []
        self._busy = 0

    async def call(self) -> None:
        """Send one request, unless all connections are busy."""
        if self._busy < CONNECTIONS_MAX:
            self._busy += 1
            answer = await self._exchange()
            self._answers[answer] += 1
            self._busy -= 1

    async def _exchange(self) -> str:
        reader, writer = self._idle.pop() if self._idle else await asyncio.open_connection(*self._address)
        writer.write(REQUEST)
        line = b""
        with contextlib.suppress(OSError):
            line = await asyncio.wait_for(reader.readline(), self._patience)
        if not line:
            writer.close()
            return LOST
        self._idle.append((reader, writer))
        return ACKNOWLEDGED if line.startswith(b":") else line[1:].split()[0].decode()

    def close(self) -> None:
        for _, writer in self._idle:
            writer.close()


@dataclass
class Outcome:
    """What the clients have seen."""

    best_rate: float = 0.0
    rate: float = 0.0
    """Acknowledged requests a second during the overload."""
    answers: Counter[str] = field(default_factory=Counter)
    """The answers to the requests of the overload."""
    applied: int = 0
    """By how much those requests have raised the counter."""
    elections: int = 0

    def findings(self) -> list[str]:
        acknowledged, unknown = self.answers[ACKNOWLEDGED], self.answers[UNKNOWN] + self.answers[LOST]
        found = []
        if self.rate < ACKNOWLEDGED_SHARE_MIN * self.best_rate:
            found.append(f"{self.rate:.1f} requests a second were acknowledged, of {self.best_rate:.1f}")
        if unknown >= UNKNOWN_SHARE_MAX * self.answers.total():
            found.append(f"{unknown} of {self.answers.total()} requests have an unknown outcome")
        if self.elections:
            found.append(f"the term has risen by {self.elections}")
        if not acknowledged <= self.applied <= acknowledged + unknown:
            found.append(f"{self.applied} were applied, {acknowledged} acknowledged and {unknown} unknown")
        return found


async def find_best_rate(address: str, seconds: float) -> float:
    """Return the acknowledged requests a second of a few clients that wait for their replies."""

    async def keep_calling() -> None:
        while time.monotonic() < began + seconds:
            await pool.call()

    answers: Counter[str] = Counter()
    began = time.monotonic()
    with contextlib.closing(Pool(address, answers)) as pool:
        await asyncio.gather(*[keep_calling() for _ in range(CALM_CLIENTS)])
    return answers[ACKNOWLEDGED] / (time.monotonic() - began)


async def offer(pools: list[Pool], rate: float, seconds: float, answers: Counter[str]) -> float:
    """Send requests at a rate, and await all answers. Return the rate of the acknowledged ones."""
    began = time.monotonic()
    async with asyncio.TaskGroup() as calls:
        for number, pool in zip(range(int(rate * seconds)), itertools.cycle(pools)):
            await asyncio.sleep(began + number / rate - time.monotonic())
            calls.create_task(pool.call())
        acknowledged_rate = answers[ACKNOWLEDGED] / (time.monotonic() - began)
    for pool in pools:
        pool.close()
    return acknowledged_rate


def _term(cluster: LocalCluster) -> int:
    infos = [ask(parse_address(server), ["INFO", "raft"], PATIENCE_SECONDS) for server in cluster.servers]
    return max(int(parse_info(info)["raft_term"]) for info in infos)


@dataclass
class OverloadPhase:
    """Overloads a cluster for `seconds`, and writes its results to the directory `out`."""

    seconds: float
    out: Path
    findings: list[str] = field(default_factory=list)
    outcome: Outcome = field(default_factory=Outcome)

    def run(self) -> str:
        """Run the phase, and return its report."""
        logs = self.out / "overload-logs"
        logs.mkdir()
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 8 * CONNECTIONS_MAX), hard))
        with contextlib.ExitStack() as stack:
            scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="balsadb-soak-")))
            python = python_with("soak.stalls", scratch)
            cluster = stack.enter_context(LocalCluster(3, command=[*python, "-m", NODE]))
            for node in cluster.nodes.values():
                stack.callback(shutil.copy, node.log_path, logs)
            proxy = stack.enter_context(local_proxy(cluster.servers, python=python))
            stack.callback(shutil.copyfile, proxy.log, logs / "proxy.log")
            pids = {f"node {node.id}": node.pid for node in cluster.nodes.values()}
            pids["proxy"] = proxy.process.pid
            self._overload(cluster, f"127.0.0.1:{proxy.port}")
            stalls = {name: longest_stall(scratch, [pid]) for name, pid in pids.items()}
        outcome = self.outcome
        self.findings += outcome.findings()
        for log in sorted(logs.iterdir()):
            self.findings += check_log(log)
        figures = [
            ("best rate, a second", outcome.best_rate),
            ("sent in overload, a second", outcome.answers.total() / self.seconds),
            ("acknowledged in overload, a second", outcome.rate),
            *outcome.answers.most_common(),
            ("applied", outcome.applied),
        ]
        findings = "\n".join([f"{len(self.findings)} findings", *self.findings])
        text = "\n\n".join([report.table(figures), report.stalls_table(stalls), findings])
        (self.out / "overload.txt").write_text(text + "\n")
        return text

    def _overload(self, cluster: LocalCluster, proxy: str) -> None:
        outcome, leader = self.outcome, cluster.nodes[cluster.wait_leader(PATIENCE_SECONDS)]
        with BlockingClerk(cluster.servers, timeout=PATIENCE_SECONDS) as clerk:
            calm_seconds = min(CALM_SECONDS, self.seconds)
            outcome.best_rate = asyncio.run(find_best_rate(leader.client_address, calm_seconds))
            before, term = clerk.increment(KEY), _term(cluster)
            pools = [Pool(server, outcome.answers) for server in cluster.servers]
            # The proxy retries a refused request without a timeout, so it may answer only after the overload.
            pools.append(Pool(proxy, outcome.answers, self.seconds + PATIENCE_SECONDS))
            outcome.rate = asyncio.run(
                offer(pools, FACTOR * outcome.best_rate, self.seconds, outcome.answers)
            )
            outcome.applied = clerk.increment(KEY) - before - 1
            outcome.elections = _term(cluster) - term
