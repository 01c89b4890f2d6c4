"""What on-disk state costs: growth, restart time, and the effect of checkpoints and snapshots on clients.

    python benchmarks/storage.py --keys 1000000 --seconds 60

`--only` selects among four parts, each on three nodes with 256-byte values:

* footprint: one key, and then many, are overwritten continuously. Log, state and resident memory must not
  grow, and the log must stay within 2 x snapshot-log-bytes + one segment on every node.
* restart: all nodes get SIGKILL. Measures the time from each one's start to its first write and read.
* transfer: a follower loses its state and falls behind the compacted log. It receives a snapshot while 64
  clients write.
* checkpoints: 64 clients SET many keys, alternately on clusters with and without checkpoints.

The exit status is 1 if the log outgrew its bound.
"""

from __future__ import annotations

import argparse
import json
import re
import shutil
import statistics
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from balsadb.testing import LocalCluster, LocalNode
from checkpoint_switch import COMMAND, checkpoints_written, switch_checkpoints
from footprint import Footprint, look, watching
from harness import BenchError, Machine, answers, raft_fact, run_main, say, wait_for
from loads import VALUE_BYTES, Result, fill, load_resp
from report import print_rows
from systems import Ours

PARTS = ("footprint", "restart", "transfer", "checkpoints")
MIB = 1024 * 1024
SNAPSHOT_LOG_BYTES = 64 * MIB
"""The servers' default; a segment of the log is a quarter of it."""
SEGMENT_BYTES = SNAPSHOT_LOG_BYTES // 4
LOG_BYTES_MAX = 2 * SNAPSHOT_LOG_BYTES + SEGMENT_BYTES
SETTLE_SECONDS = 60.0
LOAD_SECONDS_MAX = 300.0
RESTART_SECONDS_AIM = 5.0
RATIO_AIM = 1.5

CLIENTS = 64
PIPELINE = 16
"""The pipeline depth for bulk writes."""
SPELL_SECONDS = 2.0
"""Length of one run of the load generator during a snapshot transfer."""
WARM_SECONDS = 1.0
"""Warm-up time before each measured run."""
CALM_SECONDS = 12.0
"""Warm-up time before the first run. It skips the phase in which most keys are new, which is brief in
production.
"""

_INSTALLED = re.compile(r"event=state-installed index=(\d+) term=\d+ bytes=(\d+)")


@dataclass(frozen=True)
class Overwriting:
    """The result of overwriting keys for some time."""

    name: str
    writes: int
    rate: float
    footprint: Footprint


@dataclass(frozen=True)
class Restart:
    """The result of killing and restarting all nodes. Times are in seconds from the start, by node."""

    entries: int
    """The largest number of log entries that a node had to replay."""
    first_write: dict[int, float]
    first_read: dict[int, float]


@dataclass(frozen=True)
class Transfer:
    """The result of a snapshot transfer to a follower."""

    ready_seconds: float
    """Time from the follower's start until it had caught up with the commit index."""
    bytes: int
    transfer_seconds: float
    """Time from the first received byte until the snapshot was installed."""
    during: list[Result]
    afterwards: list[Result]


# -- parts ------------------------------------------------------------------------------------------------


def overwrite(ours: Ours, name: str, keys: int, seconds: float) -> Overwriting:
    """Overwrite keys for some time, and sample disk and memory usage."""
    with watching(ours.cluster) as footprint:
        result = _load(ours, seconds, keys, PIPELINE)
    say(f"{name}: {result.operations:,} writes, log at most {_mib(footprint.log_max)} MiB")
    return Overwriting(name, result.operations, result.rate, footprint)


def restart(ours: Ours) -> Restart:
    """Kill all nodes, start them, and wait until each has answered a write and a read."""
    nodes = list(ours.cluster.nodes.values())
    entries = max(
        raft_fact(n.client_address, "raft_last_index") - raft_fact(n.client_address, "raft_snapshot_index")
        for n in nodes
    )
    ours.cluster.kill()
    writes: dict[int, float] = {}
    reads: dict[int, float] = {}
    began = time.monotonic()
    ours.cluster.start()
    watchers = [
        threading.Thread(target=_first_answers, args=(node, began, writes, reads), daemon=True)
        for node in nodes
    ]
    for watcher in watchers:
        watcher.start()
    for watcher in watchers:
        watcher.join(SETTLE_SECONDS)
    if len(reads) < len(nodes):
        raise BenchError(f"only nodes {sorted(reads)} answered within {SETTLE_SECONDS:g} s of their start")
    say(f"restarted: first reads after {', '.join(f'{s:.2f}' for s in reads.values())} s")
    return Restart(entries, dict(sorted(writes.items())), dict(sorted(reads.items())))


def _first_answers(node: LocalNode, began: float, writes: dict[int, float], reads: dict[int, float]) -> None:
    key = f"restart:{node.id}"
    address = node.client_address
    wait_for(lambda: answers(address, "SET", key, "yes"), SETTLE_SECONDS, "a write to be answered")
    writes[node.id] = time.monotonic() - began
    wait_for(lambda: answers(address, "GET", key), SETTLE_SECONDS, "a read to be answered")
    reads[node.id] = time.monotonic() - began


def transfer(ours: Ours, keys: int) -> Transfer:
    """Wipe a follower's state, compact the log past its position, restart it under load, and time its
    recovery.
    """
    cluster, leader = ours.cluster, ours.leader_address()
    node = next(n for n in cluster.nodes.values() if n.client_address != leader)
    missed = raft_fact(node.client_address, "raft_last_index")
    cluster.kill(node.id)
    shutil.rmtree(node.data_dir / "group-0" / "state")

    def compacted() -> bool:
        _load(ours, SPELL_SECONDS, keys, PIPELINE)
        return raft_fact(leader, "raft_first_index") > missed + 1

    wait_for(compacted, LOAD_SECONDS_MAX, "compaction")
    moments: dict[str, float] = {}
    watcher = threading.Thread(target=_watch_return, args=(node, leader, moments), daemon=True)
    began = time.monotonic()
    cluster.start(node.id)
    watcher.start()
    during = []
    while watcher.is_alive():
        during.append(_load(ours, SPELL_SECONDS, keys))
    found = _INSTALLED.findall(node.log_tail())
    if "ready" not in moments or not found:
        raise BenchError(f"node {node.id} did not come back with a state; its log:\n{node.log_tail()}")
    afterwards = [_load(ours, SPELL_SECONDS, keys) for _ in range(max(3, len(during)))]
    length = int(found[-1][1])
    seconds = moments["installed"] - moments["first byte"]
    ready = moments["ready"] - began
    say(f"transfer of {_mib(length)} MiB in {seconds:.1f} s, level {ready:.1f} s after the start")
    return Transfer(ready, length, seconds, during, afterwards)


def _watch_return(node: LocalNode, leader: str, moments: dict[str, float]) -> None:
    """Record when a snapshot's first byte arrives, when it is installed, and when the node has caught up."""
    incoming = node.data_dir / "group-0" / "incoming"

    def await_(what: str, condition: Callable[[], bool]) -> None:
        wait_for(condition, SETTLE_SECONDS, what)
        moments[what] = time.monotonic()

    def level() -> bool:
        committed = raft_fact(leader, "raft_commit_index")
        return answers(node.client_address, "PING") and (
            raft_fact(node.client_address, "raft_applied_index") >= committed
        )

    await_("first byte", incoming.exists)
    await_("installed", lambda: _INSTALLED.search(node.log_tail()) is not None)
    await_("ready", level)


@dataclass(frozen=True)
class Pair:
    """Two consecutive runs of the same load, with and without checkpoints."""

    with_checkpoints: Result
    without: Result

    @property
    def ratio(self) -> float:
        """The p99 with checkpoints, divided by the p99 without."""
        return self.with_checkpoints.p99 / self.without.p99


def compare(directory: Path, keys: int, pairs: int, seconds: float, log: str) -> list[Pair]:
    """Alternately load a cluster with checkpoints and one without, while the other is paused.

    The runs are short because a cloud machine's speed can change twofold within a minute. A paused cluster
    resumes its work where it stopped, so all of a checkpoint's work is measured.
    """
    settings = {"snapshot-log-bytes": log}
    with (
        Ours(directory / "without", settings=settings, command=COMMAND) as without,
        Ours(directory / "with", settings=settings, command=COMMAND) as with_checkpoints,
    ):
        switch_checkpoints(without.cluster, on=False)
        for ours, other in ((without, with_checkpoints), (with_checkpoints, without)):
            other.sleep()
            fill(ours.leader_address(), range(keys))
            _load(ours, CALM_SECONDS, keys)
            other.wake()
        without.sleep()
        with_checkpoints.sleep()
        found = []
        for number in range(pairs):
            results = {}
            for ours in (with_checkpoints, without) if number % 2 else (without, with_checkpoints):
                ours.wake()
                _load(ours, WARM_SECONDS, keys)
                results[ours] = _load(ours, seconds, keys)
                ours.sleep()
            found.append(pair := Pair(results[with_checkpoints], results[without]))
            say(f"p99 {pair.with_checkpoints.p99:.2f} ms with checkpoints, {pair.without.p99:.2f} ms without")
        with_checkpoints.wake()
        without.wake()
        _check_checkpoints(
            checkpoints_written(with_checkpoints.cluster), checkpoints_written(without.cluster)
        )
    return found


def _load(ours: Ours, seconds: float, keys: int, pipeline: int = 1) -> Result:
    return load_resp([ours.leader_address()], "SET", CLIENTS, pipeline, seconds, keys)


def _check_checkpoints(with_checkpoints: Sequence[int], without: Sequence[int]) -> None:
    if not all(with_checkpoints) or any(without):
        raise BenchError(f"checkpoints written by the nodes: {with_checkpoints} with and {without} without")
    say(f"checkpoints written by the nodes: {with_checkpoints}")


# -- the report -------------------------------------------------------------------------------------------


def _mib(size: float) -> str:
    return f"{size / MIB:,.0f}"


def _met(good: bool) -> str:
    return "met" if good else "MISSED"


def print_footprint(found: Sequence[Overwriting]) -> bool:
    """Print the disk and memory usage, and return whether the log stayed within its bound."""
    rows = []
    for case in found:
        for node, samples in sorted(case.footprint.samples.items()):
            columns = ([s.log for s in samples], [s.state for s in samples], [s.memory for s in samples])
            cells = [f"{_mib(c[0])} / {_mib(c[-1])} / {_mib(max(c))}" for c in columns]
            half = statistics.mean(columns[2][len(samples) // 2 :]) / MIB
            rows.append(
                [
                    f"{case.name}, node {node}",
                    f"{case.writes:,}",
                    f"{case.rate:,.0f}",
                    *cells,
                    f"{half:,.0f}",
                ]
            )
    headings = ["writes", "op/s", "log MiB first / last / max", "state MiB", "memory MiB"]
    print_rows("overwritten without end", [*headings, "memory, mean of 2nd half"], rows)
    largest = max(case.footprint.log_max for case in found)
    good = largest <= LOG_BYTES_MAX
    print(
        f"log: at most {_mib(largest)} MiB; aim: at most {_mib(LOG_BYTES_MAX)} "
        f"(2 x {_mib(SNAPSHOT_LOG_BYTES)} + a segment of {_mib(SEGMENT_BYTES)}): {_met(good)}"
    )
    return good


def print_restart(found: Restart, footprint: str) -> None:
    """Print how long each node took to serve again."""
    rows = [
        [f"node {node}", f"{found.first_write[node]:.2f}", f"{seconds:.2f}"]
        for node, seconds in found.first_read.items()
    ]
    print_rows("after SIGKILL of all, s from start", ["first write answered", "first read answered"], rows)
    worst = max(found.first_read.values())
    print(
        f"restart with {footprint}, up to {found.entries:,} entries to apply again: {worst:.2f} s; "
        f"aim: {RESTART_SECONDS_AIM:g} s: {_met(worst <= RESTART_SECONDS_AIM)}"
    )


def print_transfer(found: Transfer) -> None:
    """Print the duration of the snapshot transfer, and the clients' latencies during and after it."""
    rows = [_row(name, results) for name, results in _spells(found)]
    print_rows(f"SET, {CLIENTS} clients, while a follower", _COLUMNS, rows)
    print(
        f"transfer of {_mib(found.bytes)} MiB in {found.transfer_seconds:.1f} s, "
        f"{found.bytes / MIB / found.transfer_seconds:.0f} MiB/s; the follower was level with the leader "
        f"{found.ready_seconds:.1f} s after its start"
    )


def _spells(found: Transfer) -> list[tuple[str, list[Result]]]:
    return [("fetches the state and catches up", found.during), ("is level", found.afterwards)]


_COLUMNS = ("op/s", "p50 ms", "p99 ms", "worst p99 ms", "max ms")


def _row(name: str, results: Sequence[Result]) -> list[str]:
    return [
        name,
        f"{statistics.median(r.rate for r in results):,.0f}",
        f"{statistics.median(r.p50 for r in results):.2f}",
        f"{statistics.median(r.p99 for r in results):.2f}",
        f"{max(r.p99 for r in results):.2f}",
        f"{max(r.maximum for r in results):.1f}",
    ]


def print_comparison(pairs: Sequence[Pair]) -> None:
    """Print the results with and without checkpoints, and the ratio of their p99."""
    rows = [
        _row("without checkpoints", [pair.without for pair in pairs]),
        _row("with checkpoints", [pair.with_checkpoints for pair in pairs]),
    ]
    print_rows(f"SET, {CLIENTS} clients", _COLUMNS, rows)
    ratios = sorted(pair.ratio for pair in pairs)
    ratio = statistics.geometric_mean(ratios)
    print(
        f"p99 with checkpoints / without, side by side: mean {ratio:.2f} of {len(pairs)} pairs, "
        f"{ratios[0]:.2f} to {ratios[-1]:.2f}; aim: {RATIO_AIM}: {_met(ratio <= RATIO_AIM)}"
    )


def parse_options(arguments: list[str] | None = None) -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description="What the state on disk costs.")
    parser.add_argument("--keys", type=int, default=1_000_000, help="how many keys (default 1,000,000)")
    parser.add_argument(
        "--seconds", type=float, default=60.0, help="how long keys are overwritten (default 60)"
    )
    parser.add_argument(
        "--runs", type=int, default=16, help="pairs with and without checkpoints (default 16)"
    )
    parser.add_argument(
        "--snapshot-log-bytes",
        default="64MiB",
        help="the nodes' setting for these (default 64MiB, as theirs); less log, more checkpoints",
    )
    parser.add_argument(
        "--run-seconds",
        type=float,
        default=6.0,
        help="length of one side of a pair (default 6: one or two checkpoints a node)",
    )
    parser.add_argument("--only", choices=PARTS, action="append", help="do this part; may be repeated")
    parser.add_argument(
        "--directory", type=Path, help="where data goes; a directory in it is made and removed"
    )
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write everything there")
    options = parser.parse_args(arguments)
    if options.keys < 1 or options.seconds <= 0 or options.runs < 1 or options.run_seconds <= 0:
        parser.error("--keys, --seconds, --runs and --run-seconds must be positive")
    options.parts = tuple(options.only or PARTS)
    return options


def run(directory: Path, options: argparse.Namespace) -> tuple[bool, dict[str, object]]:
    """Do all parts; returns whether the log kept its bound, and all that was measured."""
    parts, keys, good = options.parts, options.keys, True
    document: dict[str, object] = {}
    if parts != ("checkpoints",):
        with Ours(directory / "ours") as ours:
            if "footprint" in parts:
                cases = [overwrite(ours, "one key", 1, options.seconds)]
                fill(ours.leader_address(), range(keys))
                cases.append(overwrite(ours, f"{keys:,} keys", keys, options.seconds))
                good = print_footprint(cases)
                document["footprint"] = [asdict(case) for case in cases]
            else:
                fill(ours.leader_address(), range(keys))
            if "restart" in parts:
                footprint = _describe(ours.cluster)
                restarted = restart(ours)
                print_restart(restarted, footprint)
                document["restart"] = asdict(restarted)
            if "transfer" in parts:
                moved = transfer(ours, keys)
                print_transfer(moved)
                document["transfer"] = asdict(moved)
    if "checkpoints" in parts:
        compared = compare(
            directory / "checkpoints", keys, options.runs, options.run_seconds, options.snapshot_log_bytes
        )
        print_comparison(compared)
        document["checkpoints"] = [asdict(pair) for pair in compared]
    return good, document


def _describe(cluster: LocalCluster) -> str:
    samples = look(cluster).values()
    log, state = max(s.log for s in samples), max(s.state for s in samples)
    return f"{_mib(state)} MiB of state and {_mib(log)} MiB of log"


def main() -> int:
    """Run the benchmark; the exit status is 1 when the log outgrew its bound."""
    options = parse_options()
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-", dir=options.directory) as name:
        directory = Path(name)
        machine = Machine.inspect(directory)
        for line in machine.lines():
            print(line)
        print(
            f"three nodes, values of {VALUE_BYTES} bytes",
            flush=True,
        )
        good, document = run(directory, options)
    if options.json:
        options.json.write_text(json.dumps({"machine": asdict(machine), **document}, indent=1) + "\n")
    return 0 if good else 1


if __name__ == "__main__":
    run_main(main)
