"""Whether heavy readers, an index build and a restart can stall a node or exhaust its memory.

    python benchmarks/fairness.py --minutes 20 --seed 1
    python benchmarks/fairness.py --directory build/fairness --alone --only JSON. SINTER

The exit status is 1 when a bound was broken. README.md explains the output.
"""

from __future__ import annotations

import argparse
import contextlib
import random
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from balsadb.testing import LocalCluster
from harness import BenchError, Machine, run_main, say
from heavy_clients import DISCONNECTED
from heavy_data import DataSet
from heavy_mixes import PATIENCE_SECONDS, Mix, Trial, draw, load
from heavy_reads import HeavyRead, catalogue

P99_MS_MAX = 50
P99_MS_AIM = 15


def prepare(directory: Path, data: DataSet) -> None:
    """Leave a stopped cluster with the data in a directory, unless an earlier run has done so."""
    marker = directory / "loaded"
    sizes = repr(vars(data))
    if marker.exists() and marker.read_text() == sizes:
        return
    if any(directory.iterdir()):
        raise BenchError(f"{directory} is not empty, and does not hold the data of this scale")
    say("loading the data")
    began = time.monotonic()
    settings = {
        "request-timeout-ms": PATIENCE_SECONDS * 1000,
        "election-timeout-ms": 3000,
        "cache-bytes": "2GiB",
    }
    with LocalCluster(directory=directory, settings=settings) as cluster:
        load(cluster, data)
        cluster.stop(timeout=PATIENCE_SECONDS)
    marker.write_text(sizes)
    say(f"loaded in {time.monotonic() - began:.0f} s")


def is_expected(error: str) -> bool:
    """Tell whether an error is one of those with which a node protects itself, or is due to its restart."""
    return (
        error.startswith(("TRYAGAIN", "LOADING", "ERR a node may have N cursors", DISCONNECTED))
        or "memory-bytes" in error
    )


def judge(
    trial: Trial, reads: Sequence[HeavyRead], p99_ms: float, cap_mib: int
) -> Iterator[tuple[bool, str]]:
    """Yield for each bound whether it held, and what was measured."""
    unanswered = [read.name for read in reads if not trial.outcomes.answered[read.name]]
    unexpected = [error for error in trial.outcomes.errors if not is_expected(error)]
    yield not trial.deaths, f"nodes killed: {len(trial.deaths)}"
    yield trial.peak_mib <= cap_mib, f"peak memory: {trial.peak_mib} of {cap_mib} MiB"
    yield not trial.elections, f"elections: {trial.elections}"
    yield not trial.seen.locks_lost, f"locks lost: {trial.seen.locks_lost}"
    yield not trial.seen.failures, f"failed commands of light clients: {trial.seen.failures}"
    yield p99_ms < P99_MS_MAX, f"p99 of GET and SET: {p99_ms:.1f} ms (bound {P99_MS_MAX}, aim {P99_MS_AIM})"
    yield not unanswered, f"reads never answered: {' '.join(unanswered) or 'none'}"
    yield not unexpected, f"unexpected kinds of errors: {len(unexpected)}"


def measure(trial: Trial, reads: Sequence[HeavyRead], mixes: Sequence[Mix], cap_mib: int) -> bool:
    """Run the mixes and print the results. Return whether all bounds held."""
    for number, mix in enumerate(mixes, 1):
        print(f"{number:3} {trial.run(mix)}", flush=True)
    p99_ms = trial.seen.quantile_ms(0.99)  # the lighter load that follows must not lower it
    drawn = len(trial.outcomes.sent)
    print(f"all mixes: p50 {trial.seen.quantile_ms(0.5):.1f} ms, p99 {p99_ms:.1f} ms")
    print(f"{len(trial.outcomes.answered)} of {len(reads)} reads were answered; any others now run alone")
    for read in reads:
        if not trial.outcomes.answered[read.name]:
            print(f"    {trial.run(Mix([read]))}", flush=True)
    for error, names in sorted(trial.outcomes.errors.items()):
        print(f"{names.total():6} x {error} (mostly {' '.join(name for name, _ in names.most_common(3))})")
    print(f"longest wait of GET and SET: {trial.seen.quantile_ms(1):.0f} ms")
    verdicts = list(judge(trial, reads, p99_ms, cap_mib))
    verdicts.append((drawn == len(reads), f"reads drawn: {drawn} of {len(reads)}"))
    for held, text in verdicts:
        print(f"{'ok' if held else 'FAILED':6} {text}")
    return all(held for held, _ in verdicts)


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--minutes", type=float, default=20, help="of all mixes; 0 only loads (default 20)")
    parser.add_argument("--seconds", type=float, default=20, help="of one mix (default 20)")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="(default random)")
    parser.add_argument("--readers", type=int, default=100, help="the most in a mix (default 100)")
    parser.add_argument("--scale", type=float, default=1, help="a factor for the data's size (default 1)")
    parser.add_argument("--cap-mib", type=int, default=2048, help="memory of a node (default 2,048)")
    parser.add_argument("--directory", type=Path, help="keeps the loaded nodes for later runs")
    parser.add_argument("--only", nargs="+", default=[""], help="the reads whose names begin like this")
    parser.add_argument("--mixes", nargs="+", type=int, help="only the mixes with these numbers")
    parser.add_argument("--alone", action="store_true", help="each read once and by itself, instead of mixes")
    options = parser.parse_args()
    if min(options.seconds, options.readers, options.scale, options.cap_mib) <= 0:
        parser.error("--seconds, --readers, --scale and --cap-mib must be positive")
    return options


def _plan(options: argparse.Namespace, data: DataSet) -> tuple[list[HeavyRead], list[Mix]]:
    """Return the reads that must be answered, and the mixes."""
    reads = [read for read in catalogue(data) if read.name.startswith(tuple(options.only))]
    count = max(1, round(options.minutes * 60 / options.seconds))
    mixes = list(draw(reads, count, options.readers, options.seconds, options.seed))
    if options.mixes:
        mixes = [mix for number, mix in enumerate(mixes, 1) if number in options.mixes]
        reads = [read for read in reads if any(read in mix.reads for mix in mixes)]
    if not reads:
        raise BenchError("no read is selected; heavy_reads.py has their names")
    return reads, [Mix([read]) for read in reads] if options.alone else mixes


def main() -> int:
    """Run the benchmark."""
    options = _options()
    data = DataSet(options.scale)
    reads, mixes = _plan(options, data)
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as temporary:
        directory = options.directory or Path(temporary)
        directory.mkdir(parents=True, exist_ok=True)
        print(*Machine.inspect(directory).lines(), f"seed: {options.seed}", sep="\n")
        print(f"cap: no cgroup; memory-bytes is {options.cap_mib} MiB, and a higher peak RSS kills a node")
        prepare(directory, data)
        if not options.minutes:
            return 0
        with (
            LocalCluster(directory=directory, settings={"memory-bytes": f"{options.cap_mib}MiB"}) as cluster,
            contextlib.closing(Trial(cluster, options.cap_mib)) as trial,
        ):
            return 0 if measure(trial, reads, mixes, options.cap_mib) else 1


if __name__ == "__main__":
    run_main(main)
