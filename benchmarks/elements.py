"""What commands on one element of a collection cost relative to SET and GET, by the size of the collection.

    python benchmarks/elements.py --elements 100 1000000 --rounds 7

Elements have 100 bytes. A hash, a list, a set and a sorted set are filled in turn, each on new servers whose
cache holds all of it unless `--cache-mib` is given. `--only` selects among four parts:

* rates: 64 clients write and read random elements. Each load runs between two of SET or GET, and the ratio is
  the result, for our cluster and for Redis with `appendfsync always`.
* removal: the duration of DEL, RENAME, EXPIRE and FLUSHDB on the largest collections, and the p99 of 64
  clients while the space is reclaimed.
* memory: the largest sorted set compared with Redis, and a hash ten times the size of `cache-bytes`.
* queue: a list through which millions of elements have passed, compared with a new one.
"""

from __future__ import annotations

import argparse
import statistics
import tempfile
import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from footprint import look, resident, watching
from harness import (
    Machine,
    cpu_seconds,
    pack_command,
    resp_call,
    run_main,
    say,
)
from loads import FILL_CHUNK, KEYS, fill, load_resp, write_all
from report import Score, print_rows, print_scores
from systems import Ours, Redis

MIB = 1024 * 1024
PARTS = ("rates", "removal", "memory", "queue")
CLIENTS = 64
ELEMENT_BYTES = 100
MEMBER = "m:{key}" + "x" * (ELEMENT_BYTES - 14)
"""A respbench template that expands to the same bytes as `member(number)`."""
SMALL = 10_000
"""Collections with more elements than this have LARGE_RATIO_AIM as their target instead of RATIO_AIM."""
RATIO_AIM, LARGE_RATIO_AIM = 0.8, 0.5
PASSED_PIPELINE = 64
"""The pipeline depth while elements are pushed through the queue, before the measurement."""
P99_FACTOR_MAX = 2.0
REMOVED_SECONDS = 4.0
CALLED_AFTER_SECONDS = 0.2
APPLIED_US_MAX = 2_000
REMOVALS = {
    "hash": ("DEL", "hash"),
    "list": ("FLUSHDB",),
    "set": ("EXPIRE", "set", "0"),
    "ranks": ("UNLINK", "ranks"),
}
"""The command that removes each collection. A RENAME is measured first."""
MEMORY_FACTOR_MAX = 3.0
CACHE_MIB = 256
WHOLE_CACHE_MIB = 65_536
"""A cache size that holds all elements."""
BESIDE_CACHE_MIB = 768
"""The memory that a node may use in addition to `cache-bytes` (docs/sizing.md)."""
STORED_FACTOR = 10
"""The data set's size as a multiple of the cache size."""
LARGE_BYTES = 1_000
BOUNDED_SECONDS = 3.0


@dataclass(frozen=True)
class Work:
    """A load, and the baseline (SET or GET) that it is compared with."""

    name: str
    commands: str
    beside: str
    factor: int = 1
    """Random element numbers range over this multiple of the collection's size."""

    @property
    def kind(self) -> str:
        """The name of its collection."""
        return self.commands.split()[1]


WORKS = (
    Work("HSET", "HSET hash f:{key} {value}", "SET"),
    Work("LPUSH, RPOP", "LPUSH list {value} , RPOP list", "SET"),
    # Half of the members are there at any time.
    Work("SADD, SREM", f"SADD set {MEMBER} , SREM set {MEMBER}", "SET", factor=2),
    Work("ZADD", f"ZADD ranks {{number}} {MEMBER}", "SET"),
    Work("HGET", "HGET hash f:{key}", "GET"),
    Work("SISMEMBER", f"SISMEMBER set {MEMBER}", "GET", factor=2),
    Work("ZSCORE", f"ZSCORE ranks {MEMBER}", "GET"),
    Work("ZRANK", f"ZRANK ranks {MEMBER}", "GET"),
    Work("LINDEX", "LINDEX list {number}", "GET"),
    Work("ZRANGE of 10", "ZRANGE ranks {number} {number+9}", "GET"),
)


# -- filling ----------------------------------------------------------------------------------------------


def member(number: int) -> bytes:
    """Return a member of a set."""
    return b"m:%012d" % number + b"x" * (ELEMENT_BYTES - 14)


def _command(kind: str, numbers: range, elements: int, value_bytes: int) -> bytes:
    value = b"x" * value_bytes
    if kind == "hash":
        return pack_command("HSET", kind, *[word for n in numbers for word in (b"f:%012d" % n, value)])
    if kind == "list":
        return pack_command("RPUSH", kind, *[value] * len(numbers))
    if kind == "set":
        return pack_command("SADD", kind, *map(member, numbers))
    # Scores are ordered differently from members, so that not both B-trees just grow at the end.
    scored = [word for n in numbers for word in (b"%d" % (n * 7_368_787 % elements), member(n))]
    return pack_command("ZADD", kind, *scored)


def fill_collection(address: str, kind: str, elements: int, value_bytes: int = ELEMENT_BYTES) -> None:
    """Make a collection."""
    began = time.monotonic()
    pieces = (range(elements)[start : start + FILL_CHUNK] for start in range(0, elements, FILL_CHUNK))
    write_all(address, (_command(kind, numbers, elements, value_bytes) for numbers in pieces))
    say(f"{elements:,} elements of {kind!r} written in {time.monotonic() - began:.1f} s")


# -- rates ------------------------------------------------------------------------------------------------


class Rates:
    """Measures loads on one system, each between two baseline runs of SET or GET."""

    def __init__(self, system: Ours | Redis, elements: int, seconds: float) -> None:
        self._system = system
        self._elements = elements
        self._seconds = seconds
        self.rates: dict[str, list[float]] = {}
        self.ratios: dict[str, list[float]] = {}
        self.costs: dict[str, list[float]] = {}
        """CPU time of all servers per operation, in microseconds. Other work on the machine hardly affects
        it.
        """

    @property
    def address(self) -> str:
        """The address to which clients connect."""
        return self._system.leader_address() if isinstance(self._system, Ours) else self._system.address

    def _load(self, name: str, commands: str, numbers: int) -> float:
        pids = [pid for some in self._system.pids().values() for pid in some]
        before = sum(map(cpu_seconds, pids))
        result = load_resp([self.address], commands, CLIENTS, 1, self._seconds, numbers, ELEMENT_BYTES)
        cost = (sum(map(cpu_seconds, pids)) - before) * 1e6 / result.operations
        self.costs.setdefault(name, []).append(cost)
        self.rates.setdefault(name, []).append(result.rate)
        return result.rate

    def measure(self, works: Sequence[Work]) -> None:
        """Measure each load once."""
        for beside in dict.fromkeys(work.beside for work in works):
            before = self._load(beside, beside, KEYS)
            for work in works:
                if work.beside == beside:
                    rate = self._load(work.name, work.commands, work.factor * self._elements)
                    after = self._load(beside, beside, KEYS)
                    self.ratios.setdefault(work.name, []).append(2 * rate / (before + after))
                    before = after

    def cells(self, work: Work) -> list[str]:
        """Return rate, ratio with its spread, and costs, for a table."""
        ratios = sorted(self.ratios[work.name])
        ratio = f"{statistics.median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})"
        costs = [f"{statistics.median(self.costs[name]):.1f}" for name in (work.name, work.beside)]
        return [f"{statistics.median(self.rates[work.name]):,.0f}", ratio, " / ".join(costs)]


def compare(ours: Ours, redis: Redis, kind: str, elements: int, options: argparse.Namespace) -> list[Score]:
    """Compare element commands with SET and GET, on one system at a time while the other is paused."""
    works = [work for work in WORKS if work.kind == kind]
    mine, theirs = (Rates(system, elements, options.seconds) for system in (ours, redis))
    for _ in range(options.rounds):
        mine.measure(works)
        ours.sleep()
        redis.wake()
        theirs.measure(works)
        redis.sleep()
        ours.wake()
    titles = ("op/s", "x SET or GET", "us/op, SET or GET")
    headings = [f"{name} {title}" for name in ("BalsaDB", "Redis") for title in titles]
    rows = [[work.name, *mine.cells(work), *theirs.cells(work)] for work in works]
    print_rows(f"{elements:,} elements", headings, rows)
    aim = RATIO_AIM if elements <= SMALL else LARGE_RATIO_AIM
    scores = []
    for work in works:
        ratio = statistics.median(mine.ratios[work.name])
        name = f"{work.name}, {elements:,} elements"
        scores.append(Score(name, f"{ratio:.2f} x {work.beside}", f">= {aim:g} x", ratio >= aim))
    return scores


def measure_kind(directory: Path, kind: str, elements: int, options: argparse.Namespace) -> list[Score]:
    """Fill one collection on both systems, and run the parts that use it."""
    parts = set(options.only) if elements == max(options.elements) else {"rates"} & set(options.only)
    parts -= {"queue"} if kind == "ranks" else {"queue", "memory"}
    scores: list[Score] = []
    if not parts:
        return scores
    with (
        tempfile.TemporaryDirectory(dir=directory) as name,
        Redis(Path(name) / "redis") as redis,
        _ours(Path(name) / "ours", options.cache_mib) as ours,
    ):
        theirs = _filled(redis, redis.address, kind, elements)
        redis.sleep()
        mine = _filled(ours, ours.leader_address(), kind, elements)
        ours.rest()
        if "memory" in parts:
            scores.append(judge_memory(elements, mine, theirs))
        if "rates" in parts:
            scores += compare(ours, redis, kind, elements, options)
        if "removal" in parts:
            scores.append(remove(ours, ("RENAME", kind, "other"), elements, options))
            resp_call(ours.leader_address(), "RENAME", "other", kind)
            scores.append(remove(ours, REMOVALS[kind], elements, options))
    return scores


def _filled(system: Ours | Redis, address: str, kind: str, elements: int) -> int:
    """Fill a collection; return by how much the memory of the largest server has grown."""
    fill(address, value="x" * ELEMENT_BYTES)
    before = _largest(system)
    fill_collection(address, kind, elements)
    return _largest(system) - before


def _ours(directory: Path, cache_mib: int) -> Ours:
    return Ours(directory, settings={"cache-bytes": cache_mib * MIB})


# -- a queue ----------------------------------------------------------------------------------------------


def part_queue(directory: Path, options: argparse.Namespace) -> list[Score]:
    """Compare a list that has had many elements with a new one of the same length."""
    used, new = (f"LPUSH {name} {{value}} , RPOP {name}" for name in ("used", "new"))
    with _ours(directory / "queue", CACHE_MIB) as ours:
        address = ours.leader_address()
        for name in ("used", "new"):
            resp_call(address, "RPUSH", name, *[b"x" * ELEMENT_BYTES] * KEYS, seconds=30.0)
        passed = 0
        while passed < options.passed:
            passed += load_resp([address], used, CLIENTS, PASSED_PIPELINE, 2.0, 1, ELEMENT_BYTES).operations
        ours.rest()
        ratios = []
        for _ in range(2 * options.rounds):
            one, other = (
                load_resp([address], queue, CLIENTS, 1, options.seconds, 1, ELEMENT_BYTES)
                for queue in (used, new)
            )
            ratios.append(one.rate / other.rate)
    ratio = statistics.median(ratios)
    name = f"a queue after {passed:,} pushes and pops"
    return [Score(name, f"{ratio:.2f} x a new one", ">= 0.9 x", ratio >= 0.9)]


# -- removal ----------------------------------------------------------------------------------------------


def remove(ours: Ours, command: Sequence[str], elements: int, options: argparse.Namespace) -> Score:
    """Remove or rename a collection while clients set keys. SLOWLOG shows whether applying that was slow."""
    address = ours.leader_address()
    resp_call(address, "CONFIG", "SET", "slowlog-log-slower-than", str(APPLIED_US_MAX))
    resp_call(address, "CONFIG", "SET", "slowlog-max-len", "10000")
    resp_call(address, "SLOWLOG", "RESET")
    ours.rest()
    usual = statistics.median(_p99(address, REMOVED_SECONDS) for _ in range(3))
    stored = _state_mib(ours)
    caller = _Caller(address, *command)
    caller.start()
    during = _p99(address, REMOVED_SECONDS)
    caller.join()
    logged: Any = resp_call(address, "SLOWLOG", "GET", "-1")
    slow = [took_us for _, _, took_us, words, *_ in logged if words[0] == command[0].encode()]
    applied = f"{slow[0] / 1e3:.1f}" if slow else f"under {APPLIED_US_MAX / 1e3:g}"
    text = f"{applied} ms in apply, answered in {caller.ms:.1f}; p99 {during:.1f} ms, usually {usual:.1f}"
    text += f"; {stored:,} MiB on disk, then {_state_mib(ours):,}"
    good = not slow and caller.ms > 0 and during <= P99_FACTOR_MAX * usual
    return Score(f"{command[0]} of {elements:,} elements", text, f"p99 <= {P99_FACTOR_MAX:g} x", good)


def _state_mib(ours: Ours) -> int:
    return max(sample.state for sample in look(ours.cluster).values()) // MIB


def _p99(address: str, seconds: float) -> float:
    return load_resp([address], "SET", CLIENTS, 1, seconds, KEYS, ELEMENT_BYTES).p99


class _Caller(threading.Thread):
    """Sends one command while clients load the node."""

    def __init__(self, address: str, *command: str) -> None:
        super().__init__(daemon=True)
        self.ms = 0.0
        """The command's latency in milliseconds."""
        self._address, self._command = address, command

    def run(self) -> None:
        time.sleep(CALLED_AFTER_SECONDS)
        began = time.perf_counter()
        resp_call(self._address, *self._command, seconds=30.0)
        self.ms = (time.perf_counter() - began) * 1e3


# -- memory -----------------------------------------------------------------------------------------------


def judge_memory(elements: int, mine: int, theirs: int) -> Score:
    """Compare the memory of a sorted set with that in Redis."""
    factor = mine / max(theirs, 1)
    text, aim = f"{mine / MIB:,.0f} MiB, {factor:.1f} x Redis", f"<= {MEMORY_FACTOR_MAX:g} x"
    return Score(f"a sorted set of {elements:,} in memory", text, aim, factor <= MEMORY_FACTOR_MAX)


def part_bounded(directory: Path, cache_mib: int) -> Score:
    """Store far more than the cache holds."""
    stored = STORED_FACTOR * cache_mib
    with _ours(directory / "bounded", cache_mib) as ours, watching(ours.cluster) as footprint:
        address, numbers = ours.leader_address(), stored * MIB // LARGE_BYTES
        fill_collection(address, "hash", numbers, LARGE_BYTES)
        for commands in ("HGET hash f:{key}", "HSET hash f:{key} {value}"):
            load_resp([address], commands, CLIENTS, 1, BOUNDED_SECONDS, numbers, LARGE_BYTES)
    most = max(sample.memory for samples in footprint.samples.values() for sample in samples) // MIB
    bound = cache_mib + BESIDE_CACHE_MIB
    name = f"{stored:,} MiB in a hash, cache-bytes {cache_mib} MiB"
    return Score(name, f"{most:,} MiB resident at most", f"<= {bound:,} MiB", most <= bound)


def _largest(system: Ours | Redis) -> int:
    return max(resident(pid) for pids in system.pids().values() for pid in pids)


# -- the run ----------------------------------------------------------------------------------------------


def parse_options(arguments: Sequence[str] | None = None) -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--elements", type=int, nargs="+", default=[100, 1_000_000], help="sizes to measure")
    parser.add_argument("--rounds", type=int, default=7, help="how often each load is measured (default 7)")
    parser.add_argument("--seconds", type=float, default=0.5, help="length of a load (default 0.5)")
    parser.add_argument("--passed", type=int, default=5_000_000, help="elements that pass through the queue")
    parser.add_argument("--cache-mib", type=int, default=WHOLE_CACHE_MIB, help="cache-bytes of a node")
    parser.add_argument("--bounded-mib", type=int, default=CACHE_MIB, help="the same where more is stored")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS), help="parts to run")
    parser.add_argument("--kinds", nargs="+", choices=list(REMOVALS), default=list(REMOVALS))
    options = parser.parse_args(arguments)
    if (
        min(
            *options.elements,
            options.rounds,
            options.passed,
            options.cache_mib,
            options.bounded_mib,
            options.seconds,
        )
        <= 0
    ):
        parser.error("numbers must be positive")
    return options


def main() -> int:
    """Run the selected parts. Missed targets are only printed; failures make the exit status 1."""
    options = parse_options()
    scores = []
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name:
        for line in Machine.inspect(Path(name)).lines():
            print(line)
        for elements in options.elements:
            for kind in options.kinds:
                scores += measure_kind(Path(name), kind, elements, options)
        if "memory" in options.only:
            scores.append(part_bounded(Path(name), options.bounded_mib))
        if "queue" in options.only:
            scores += part_queue(Path(name), options)
    print_scores(scores)
    return 0


if __name__ == "__main__":
    run_main(main)
