"""Measures text search beside SQLite, PostgreSQL and tantivy, and writes the tables into docs/performance.md.

    .venv-native/bin/python benchmarks/text.py
    .venv-native/bin/python benchmarks/text.py --million

All times are CPU times of a system's own processes.

* The text is 100,000 distinct passages of 1 KB from Debian 12's packages, in random order. A passage's tag is
  its source. The sample depends on the packages' versions, so tables from different runs can differ in their
  matches.
* Queries fetch the ten best passages. A question is the union of seven words from one passage, without stop
  words. A rare word occurs once or twice in the first 20,000 passages. Each figure is the median of five
  rounds of 20 queries ± half their range, after one round to warm up. No question, word or phrase is asked
  twice in these rounds.
* Indexing stores batches of 200 passages durably into existing indexes. It includes background work and a
  final checkpoint, as well as SQLite's `optimize`, PostgreSQL's `VACUUM ANALYZE` and tantivy's merges.
* The peers stem English words, unlike BalsaDB also in a phrase, and do not count a ranked query's matches.
  SQLite and PostgreSQL have 256 MiB of cache, and the node its default of up to 1 GiB. PostgreSQL has a GIN
  index on a stored `tsvector`. It ranks by `ts_rank`, and the others by BM25.

The exit status is 1 if a tag's count or the newest ten are wrong, if the matches or the best ten differ too
much between the systems, or if a question is not quicker than in both SQLite and PostgreSQL.
"""

from __future__ import annotations

import argparse
import statistics
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from harness import run_main, say
from kit.waiting import wait_until
from passages import Kind, Passage, draw_queries, passages
from tables import PAGE, Runs, median_and_range, table, written
from text_engines import BEST, FTS5, OURS, POSTGRES, TANTIVY, Engine, started

SIZES = [20_000, 100_000]
NAMES = [OURS, FTS5, POSTGRES, TANTIVY]
BATCH = 200
ROUNDS = 5
QUERIES = 20
"""Of each kind in a round. One more round warms the caches up."""
IDLE_SHARE = 0.1
"""Of a core. A system that uses less has no background work left."""
MATCHES_RATIO_MAX = {Kind.QUESTION: 1.2, Kind.WORD: 1.5, Kind.PHRASE: 2.0}
"""By how much the matches of the median query may differ. Tokenizers differ, and the peers stem phrases."""
SHARED_MIN = {FTS5: 0.7, TANTIVY: 0.7, POSTGRES: 0.2}
"""How many of our best results a peer must have too. PostgreSQL's rank ignores how rare a word is."""


def wait_until_idle(engine: Engine) -> float:
    """Wait for the end of a system's background work. Return the CPU time of the idle last second."""
    readings = [engine.cpu_seconds()]

    def is_idle() -> bool:
        time.sleep(1)
        readings.append(engine.cpu_seconds())
        return readings[-1] - readings[-2] < IDLE_SHARE

    wait_until(is_idle, 300, "background work to end")
    return readings[-1] - readings[-2]


def load(engine: Engine, new: list[Passage]) -> float:
    """Store passages, and return the CPU seconds of all work that they cause."""
    before = engine.cpu_seconds()
    for start in range(0, len(new), BATCH):
        engine.add(new[start : start + BATCH])
    idle = wait_until_idle(engine)
    engine.settle()
    idle += wait_until_idle(engine)
    return engine.cpu_seconds() - before - idle


class Comparison:
    """The table for one number of passages."""

    def __init__(self, engines: dict[str, Engine], queries: dict[Kind, list[str]]) -> None:
        self._engines = engines
        self._queries = queries
        self._answers: dict[tuple[Kind, str], list[list[int]]] = {}
        self.runs = Runs()

    def ask(self) -> None:
        """Measure the queries. The systems take turns."""
        for start in range(0, (ROUNDS + 1) * QUERIES, QUERIES):
            for kind, queries in self._queries.items():
                for name, engine in self._engines.items():
                    ms, found = engine.answer(kind, queries[start : start + QUERIES])
                    self._answers.setdefault((kind, name), []).extend(found)
                    if start:
                        self.runs.setdefault((f"{kind.value}, ms", name), []).append(ms)

    def restart(self) -> None:
        """Measure memory, the first question after a restart, and files."""
        for name, engine in self._engines.items():
            memory = engine.memory_mib()
            engine.restart()
            ms, _ = engine.answer(Kind.QUESTION, self._queries[Kind.QUESTION][:1])
            self.runs["the first question after a restart, ms", name] = [ms]
            self.runs["memory, MiB", name] = [memory]
            self.runs["disk with logs, MiB", name] = [engine.disk_mib()]

    def wrong_answers(self, stored: list[Passage]) -> Iterator[str]:
        """Check what is known from the passages themselves."""
        sources = Counter(one.source for one in stored)
        newest = [one.number for one in reversed(stored[-BEST:])]
        for (kind, name), answers in self._answers.items():
            if kind is Kind.TAG:
                is_right = answers == [[sources[tag]] for tag in self._queries[kind]]
            elif kind is Kind.NEWEST:
                is_right = all(found == newest for found in answers)
            else:  # PostgreSQL skips what looks like an XML tag
                is_right = statistics.mean(map(bool, answers)) >= (0.95 if name == POSTGRES else 1)
            if not is_right:
                yield f"{name} has wrong answers for {kind.value}"

    def differences(self) -> Iterator[str]:
        """Check that the peers have about as many matches as we, and rank them alike."""
        for kind, most in MATCHES_RATIO_MAX.items():
            counts = {
                name: [engine.count(kind, query) for query in self._queries[kind][:QUERIES]]
                for name, engine in self._engines.items()
            }
            for name, theirs in counts.items():
                ratio = statistics.median(a / max(b, 1) for a, b in zip(theirs, counts[OURS], strict=True))
                self.runs[f"matches of {kind.value}", name] = [statistics.mean(theirs)]
                if not 1 / most <= ratio <= most:
                    yield f"{name} has {ratio:.2f} times our matches for {kind.value}"
        for name in SHARED_MIN.keys() & self._engines.keys():
            pairs = zip(self._answers[Kind.QUESTION, name], self._answers[Kind.QUESTION, OURS], strict=True)
            shared = statistics.mean(len({*theirs} & {*ours}) / BEST for theirs, ours in pairs)
            self.runs["a question's best ten that BalsaDB has too, %", name] = [100 * shared]
            if shared < SHARED_MIN[name]:
                yield f"{name} has only {shared:.0%} of our best results"

    def defeats(self) -> Iterator[str]:
        """Check that a question is quicker than in SQLite and PostgreSQL."""
        ms = {
            name: statistics.median(self.runs[f"{Kind.QUESTION.value}, ms", name]) for name in self._engines
        }
        for name in FTS5, POSTGRES:
            if name in ms and ms[OURS] >= ms[name]:
                yield f"a question takes {ms[OURS]:.1f} ms, and {ms[name]:.1f} ms in {name}"


def measure(engines: dict[str, Engine], sizes: list[int]) -> tuple[list[str], list[str]]:
    """Fill the systems to each size in turn. Return the tables, and the checks that failed."""
    every = passages(sizes[-1])
    queries = draw_queries(every[: min(sizes[0], SIZES[0])], (ROUNDS + 1) * QUERIES)
    seconds = dict.fromkeys(engines, 0.0)
    tables = []
    failures = []
    for before, size in zip([0, *sizes], sizes, strict=False):
        comparison = Comparison(engines, queries)
        for name, engine in engines.items():
            say(f"filling {name} to {size:,} passages")
            seconds[name] += load(engine, every[before:size])
            comparison.runs["indexing a passage, ms", name] = [1e3 * seconds[name] / size]
        comparison.ask()
        comparison.restart()
        failed = [*comparison.wrong_answers(every[:size]), *comparison.differences(), *comparison.defeats()]
        failures += [f"{size:,} passages: {one}" for one in failed]
        tables.append(table(f"{size:,} passages", comparison.runs, median_and_range))
        print(tables[-1], end="\n\n", flush=True)
    return tables, failures


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--million", action="store_true", help="a million passages in BalsaDB alone")
    parser.add_argument("--passages", type=int, nargs="+", help="other sizes, which are only printed")
    parser.add_argument("--peers", nargs="*", choices=NAMES[1:], help="other peers, which are only printed")
    parser.add_argument("--postgres", type=Path, metavar="FOLDER", help="its programs (default: Debian's)")
    options = parser.parse_args()
    sizes = sorted(set(options.passages or ([1_000_000] if options.million else SIZES)))
    names = NAMES if options.peers is None and not options.million else [OURS, *(options.peers or [])]
    with ExitStack() as stack:
        engines = {name: stack.enter_context(started(name, options.postgres)) for name in names}
        versions = ", ".join(f"{name} {engine.version()}" for name, engine in engines.items())
        tables, failures = measure(engines, sizes)
    if options.passages is None and options.peers is None:
        text = "\n\n".join([*tables, f"Measured with {versions}."])
        PAGE.write_text(written(PAGE.read_text(), "text-million" if options.million else "text", text))
    for failure in failures:
        say(f"failed at {failure}")
    return int(bool(failures))


if __name__ == "__main__":
    run_main(main)
