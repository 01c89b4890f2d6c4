"""The phase with faults, from the start of the cluster to its findings."""

from __future__ import annotations

import contextlib
import tempfile
import threading
import time
import traceback
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from balsadb.client.tools.ask import parse_info
from soak import report
from soak.deployment import LAGGING, STEADY, Deployment, balsadb, deployed
from soak.faults import Faults
from soak.growth import SAMPLES_MIN
from soak.loads.catalogue import all_loads
from soak.loads.load import Load
from soak.logs import check_log, count_events
from soak.plots import plot_all
from soak.sampler import Sampler, read_samples
from soak.stalls import Stall

SAMPLE_SECONDS = 3.0


@dataclass
class Soak:
    """Runs for `seconds`, and writes its results to the directory `out`."""

    seconds: float
    fault_seconds: float
    seed: int
    out: Path
    findings: list[str] = field(default_factory=list)
    _figures: dict[str, object] = field(default_factory=dict)
    _fault_times: list[float] = field(default_factory=list)
    _stalls: dict[str, Stall] = field(default_factory=dict)
    _loads: Sequence[Load] = ()

    def run(self) -> str:
        """Run the test, and return its report. Ctrl-C ends it early."""
        (self.out / "logs").mkdir()
        (self.out / "samples.jsonl").touch()
        with (
            self._noting("the run"),
            tempfile.TemporaryDirectory(prefix="balsadb-soak-") as scratch,
            deployed(Path(scratch), self.out / "logs") as deployment,
            contextlib.ExitStack() as stack,
        ):
            self._loads = all_loads(deployment, self.seed, self.fault_seconds)
            for load in self._loads:
                stack.callback(load.close)
                load.prepare()
            for load in self._loads:
                load.start()
            with self._sampling(deployment):
                self._strike(deployment)
            with ThreadPoolExecutor(len(self._loads)) as pool:
                list(pool.map(lambda load: load.finish(), self._loads))
            self._check_cluster(deployment)
        return self._report()

    @contextlib.contextmanager
    def _noting(self, what: str) -> Iterator[None]:
        try:
            yield
        except Exception, KeyboardInterrupt:
            self.findings.append(f"{what} ended early: {traceback.format_exc()}")

    @contextlib.contextmanager
    def _sampling(self, deployment: Deployment) -> Iterator[None]:
        def keep_sampling() -> None:
            with self._noting("sampling"):
                while not over.wait(SAMPLE_SECONDS):
                    sampler.sample()

        with (self.out / "samples.jsonl").open("w") as file:
            sampler, over, began = Sampler(deployment, self._loads, file), threading.Event(), time.monotonic()
            sampler.sample()
            thread = threading.Thread(target=keep_sampling)
            thread.start()
            try:
                yield
            finally:
                over.set()
                thread.join()
                self._stalls = sampler.stalls()
                took = time.monotonic() - began
                self._figures |= {"minutes": took / 60, "CPU, % of a core": 100 * sampler.cpu_seconds / took}

    def _strike(self, deployment: Deployment) -> None:
        faults, began = Faults(deployment, self.seed, self.fault_seconds), time.monotonic()
        due = self.fault_seconds / 4
        while due < self.seconds:
            time.sleep(max(0.0, began + due - time.monotonic()))
            name, now = faults.draw(), time.monotonic() - began
            line = f"{time.strftime('%H:%M:%S', time.gmtime())} minute {now / 60:4.1f}: {name}"
            print(line, flush=True)
            with (self.out / "faults.txt").open("a") as file:
                print(line, file=file)
            self._fault_times.append(now)
            faults.strike(name)
            due = max(due + self.fault_seconds, time.monotonic() - began)
        time.sleep(max(0.0, began + self.seconds - time.monotonic()))

    def _check_cluster(self, deployment: Deployment) -> None:
        digest = balsadb("digest", "--servers", ",".join(deployment.cluster.servers), "--timeout", 60)
        if digest.returncode:
            self.findings.append(f"the nodes' digests are not equal: {digest.stdout}{digest.stderr}")
        deployment.cluster.wait_ready()  # fails if a node has exited
        info = parse_info(deployment.ask(STEADY, "INFO", "stats"))
        self._figures |= {
            "faults": len(self._fault_times),
            "log entries": int(parse_info(deployment.ask(STEADY, "INFO", "raft"))["raft_applied_index"]),
            "evicted keys": int(info["evicted_keys"]),
            f"connections to node {STEADY}": int(info["total_connections_received"]),
            "commands through the proxy": int(deployment.proxy.metric("commands_total")),
            "moves of the proxy's connections": int(deployment.proxy.metric("moves_total")),
        }

    def _report(self) -> str:
        for load in self._loads:
            self.findings += load.findings
        events: dict[str, Counter[str]] = {}
        for log in sorted((self.out / "logs").iterdir()):
            self.findings += check_log(log)
            events[log.stem] = count_events(log)
        for node in (STEADY, LAGGING):
            counts = events.get(f"node-{node}", Counter())
            self._figures[f"checkpoints of node {node}"] = counts["snapshot"]
            self._figures[f"snapshots installed by node {node}"] = counts["state-installed"]
        self._figures["scheduled backups"] = sum(counts["backup"] for counts in events.values())
        series, warm_up = read_samples(self.out / "samples.jsonl"), report.warm_up_seconds(self.seconds)
        plot_all(series, self._fault_times, min(warm_up, self.seconds), self.out)
        judged = report.after(series, warm_up)
        self.findings += [f"{name} grows" for name in report.growing(judged)]
        is_judged = any(len(points) >= SAMPLES_MIN for points in judged.values())
        text = "\n\n".join(
            [
                report.table([("seed", str(self.seed)), *self._figures.items()]),
                report.loads_table(self._loads),
                report.stalls_table(self._stalls),
                report.series_table(judged) if is_judged else "The run is too short to judge growth.",
                "\n".join([f"{len(self.findings)} findings", *self.findings]),
            ]
        )
        (self.out / "report.txt").write_text(text + "\n")
        return text
