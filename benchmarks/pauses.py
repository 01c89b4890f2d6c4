"""The maximum client latency under steady writes at all nodes, and what stalled at that time.

    python benchmarks/pauses.py --seconds 600 --rate 5000 --round-trip 0.5

The load runs in periods of a few seconds. Independent probe processes measure the machine's own stalls: one
per CPU that only sleeps, and one that syncs a file. Each period with a high latency is printed with the
probes' stalls, the CPU steal time, and the longest turn and sync in the nodes' metrics.
"""

from __future__ import annotations

import argparse
import contextlib
import math
import multiprocessing
import os
import re
import statistics
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from harness import Machine, run_main
from lan import Lan
from loads import load_resp
from report import Verdict, print_verdicts
from systems import Ours

PERIOD_SECONDS = 5.0
PAUSE_MS_MAX = 50.0
PROBE_SECONDS = 0.005
BUCKET = re.compile(r'balsadb_(turn|wal_sync)_duration_seconds_bucket\{le="(.+)"\} (\S+)')


class Probe:
    """A process that repeats a small action and records its longest duration."""

    def __init__(self, prepare: Callable[[], Callable[[], object]]) -> None:
        self._longest = multiprocessing.RawValue("d", 0.0)
        self.process = multiprocessing.get_context("fork").Process(target=self._run, args=[prepare])

    def _run(self, prepare: Callable[[], Callable[[], object]]) -> None:
        with contextlib.suppress(PermissionError):  # real-time priority: no other process delays it
            os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
        work = prepare()
        while True:
            began = time.monotonic()
            time.sleep(PROBE_SECONDS)
            work()
            self._longest.value = max(self._longest.value, time.monotonic() - began - PROBE_SECONDS)

    def take_ms(self) -> float:
        """Return the longest time since the last call."""
        longest, self._longest.value = self._longest.value, 0.0
        return float(longest) * 1e3


def _idling(processor: int) -> Callable[[], object]:
    os.sched_setaffinity(0, {processor})
    return object


def _syncing(path: Path) -> Callable[[], object]:
    file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_DSYNC)
    return partial(os.pwrite, file, bytes(4096), 0)


@contextlib.contextmanager
def probing(prepare: Callable[[], Callable[[], object]]) -> Iterator[Probe]:
    """Run a probe that does not outlive the block."""
    probe = Probe(prepare)
    probe.process.start()
    try:
        yield probe
    finally:
        probe.process.kill()
        probe.process.join()


def count_durations(ours: Ours) -> Counter[tuple[str, float]]:
    """Return the histograms of turn and sync durations, summed over all nodes, by name and bucket bound."""
    counts: Counter[tuple[str, float]] = Counter()
    for node in ours.cluster.nodes.values():
        with urllib.request.urlopen(f"http://{node.http_address}/metrics", timeout=10) as answer:
            for name, bound, count in BUCKET.findall(answer.read().decode()):
                counts[name, float(bound)] += int(float(count))
    return counts


def longest_ms(counts: Counter[tuple[str, float]], name: str) -> float:
    """Return the lowest bucket bound, in milliseconds, that covers all durations of a histogram."""
    return 1e3 * min(
        bound for one, bound in counts if one == name and counts[one, bound] == counts[one, math.inf]
    )


def stolen_seconds() -> float:
    """Return the steal time since boot, averaged over the CPUs."""
    ticks = int(Path("/proc/stat").read_text().split(maxsplit=9)[8])
    return ticks / os.sysconf("SC_CLK_TCK") / (os.cpu_count() or 1)


def measure(ours: Ours, processors: list[Probe], disk: Probe, options: argparse.Namespace) -> list[Verdict]:
    """Run all periods, and print those with long waits."""
    results, own = [], []
    before = count_durations(ours)
    for period in range(math.ceil(options.seconds / PERIOD_SECONDS)):
        for probe in (*processors, disk):
            probe.take_ms()
        stolen_before = stolen_seconds()
        result = load_resp(ours.cluster.servers, "SET", options.clients, 1, PERIOD_SECONDS, rate=options.rate)
        stood_ms, synced_ms = max(probe.take_ms() for probe in processors), disk.take_ms()
        stolen = (stolen_seconds() - stolen_before) / PERIOD_SECONDS
        counts = count_durations(ours)
        counts, before = counts - before, counts
        results.append(result)
        if max(stood_ms, synced_ms) < PAUSE_MS_MAX / 2:
            own.append(result.maximum)
        if result.maximum > options.shown_ms:
            print(
                f"at {period * PERIOD_SECONDS:3.0f} s a client waited {result.maximum:3.0f} ms. "
                f"Probes: processor {stood_ms:3.0f} ms, sync {synced_ms:3.0f} ms. Stolen: {stolen:.0%}. "
                f"Nodes: turns within {longest_ms(counts, 'turn'):g} ms, "
                f"syncs within {longest_ms(counts, 'wal_sync'):g} ms",
                flush=True,
            )
    p50, p99 = (statistics.median(some) for some in zip(*[(r.p50, r.p99) for r in results], strict=True))
    print(
        f"{sum(r.operations for r in results):,} writes; in the median period p50 {p50:.1f} ms, p99 {p99:.1f}"
    )
    waits = {
        "longest wait": max(result.maximum for result in results),
        f"in the {len(own)} of {len(results)} periods without a pause of the probes": max(
            own, default=math.nan
        ),
    }
    return [
        Verdict(name, f"{ms:.0f} ms", f"<= {PAUSE_MS_MAX:g} ms", ms <= PAUSE_MS_MAX)
        for name, ms in waits.items()
    ]


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--seconds", type=float, default=600)
    parser.add_argument("--rate", type=int, default=5000, help="writes a second of all clients")
    parser.add_argument("--clients", type=int, default=64, help="a write waits until one of them is free")
    parser.add_argument("--round-trip", type=float, default=0, help="milliseconds of a network; needs root")
    parser.add_argument("--shown-ms", type=float, default=40, help="print periods with a longer wait")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name, contextlib.ExitStack() as stack:
        print(*Machine.inspect(Path(name)).lines(), sep="\n")
        processors = [stack.enter_context(probing(partial(_idling, one))) for one in os.sched_getaffinity(0)]
        disk = stack.enter_context(probing(partial(_syncing, Path(name) / "probe")))
        lan = stack.enter_context(Lan(options.round_trip)) if options.round_trip else None
        ours = stack.enter_context(Ours(Path(name) / "ours", lan=lan))
        print_verdicts(measure(ours, processors, disk, options))


if __name__ == "__main__":
    run_main(main)
