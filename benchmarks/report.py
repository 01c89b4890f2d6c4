"""The results of a throughput run: its cells (load configurations), their measurements, and the tables.

Performance targets ("aims") are also checked here, and printed the same way by every benchmark that has them.
"""

from __future__ import annotations

import statistics
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, field, replace

from rich.box import MARKDOWN
from rich.console import Console
from rich.table import Table

from loads import Result

OURS, ETCD, REDIS, VALKEY = "BalsaDB", "etcd", "Redis", "Valkey"
PLAIN = "plain BalsaDB"
TABLE_WIDTH = 240
"""Wide enough for every column: output that goes to a file must not be folded to 80 columns."""


@dataclass(frozen=True)
class Cell:
    """One load configuration. `placement` says whether clients are at the "leader" or "spread" over all
    nodes.
    """

    operation: str
    clients: int
    pipeline: int = 1
    placement: str = "leader"
    rate: int = 0
    """Operations per second of an open-loop load with Poisson arrivals; 0 for a closed loop."""

    @property
    def label(self) -> str:
        """The cell's name in tables."""
        depth = f" x {self.pipeline}" if self.pipeline > 1 else ""
        load = f"{self.rate:,}/s" if self.rate else f"{self.clients}{depth}"
        return f"{self.operation} {load} {self.placement}"

    def at_leader(self) -> Cell:
        """Return this load with all clients at the leader, the form used for Redis, which has no
        followers.
        """
        return replace(self, placement="leader")


@dataclass(frozen=True)
class Measurement:
    """One run of one cell: what the clients saw, and what it cost the servers."""

    result: Result
    cpu_us: dict[str, float]
    """The servers' CPU time per operation in microseconds, by role and averaged within a role."""


@dataclass
class Findings:
    """Everything that was measured, by system and cell, in order of the runs."""

    measured: dict[str, dict[Cell, list[Measurement]]] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)
    """Messages about cells that failed or were disturbed, for example by a leader change."""

    def add(self, system: str, cell: Cell, measurement: Measurement) -> None:
        """Keep a measurement."""
        self.measured.setdefault(system, {}).setdefault(cell, []).append(measurement)

    def median(self, system: str, cell: Cell) -> Measurement | None:
        """Return the medians over all runs of a cell."""
        runs = self.measured.get(system, {}).get(cell)
        if not runs:
            return None
        results = [run.result for run in runs]
        return Measurement(
            result=Result(
                operations=sum(r.operations for r in results),
                rate=statistics.median(r.rate for r in results),
                p50=statistics.median(r.p50 for r in results),
                p95=statistics.median(r.p95 for r in results),
                p99=statistics.median(r.p99 for r in results),
                p999=statistics.median(r.p999 for r in results),
                maximum=max(r.maximum for r in results),
                errors=sum(r.errors for r in results),
            ),
            cpu_us={role: statistics.median(run.cpu_us[role] for run in runs) for role in runs[0].cpu_us},
        )

    def spread(self, system: str, cell: Cell) -> float | None:
        """Return the spread of the rate across runs: (max - min) / median."""
        rates = [run.result.rate for run in self.measured.get(system, {}).get(cell, [])]
        return (max(rates) - min(rates)) / statistics.median(rates) if len(rates) > 1 else None

    def as_json(self) -> list[dict[str, object]]:
        """Return every single measurement as plain values."""
        return [
            {"system": system, **asdict(cell), "runs": [asdict(run) for run in runs]}
            for system, cells in self.measured.items()
            for cell, runs in cells.items()
        ]


@dataclass(frozen=True)
class Score:
    """A measured value, its target, and whether that was met."""

    what: str
    measured: str
    aim: str
    met: bool


@dataclass(frozen=True)
class Aim:
    """The targets for one load. None means that there is no such target."""

    times_etcd: float | None = None
    """Minimum throughput, as a multiple of etcd's."""
    p99_etcd: float | None = None
    """Maximum p99, as a fraction of etcd's."""
    times_redis: float | None = None
    times_valkey: float | None = None
    rate: float | None = None
    """Minimum operations per second, regardless of the other systems."""


AIMS = {
    Cell("SET", 1): Aim(times_etcd=2, times_valkey=1),
    Cell("SET", 64): Aim(times_etcd=4, p99_etcd=0.25, times_valkey=2),
    Cell("SET", 256): Aim(times_etcd=3, p99_etcd=0.25),
    Cell("SET", 64, 16): Aim(times_redis=0.4),
    Cell("GET", 1): Aim(times_valkey=0.25),
    Cell("GET", 64): Aim(times_etcd=6, times_valkey=0.8),
    Cell("GET", 64, 16): Aim(rate=200_000),
}
"""The targets, keyed by the cell with clients at the leader. They also apply when clients are spread."""


def judge(findings: Findings, cells: Sequence[Cell]) -> Iterator[Score]:
    """Compare the medians with the targets, where both systems were measured."""
    for cell in cells:
        aim, ours = AIMS.get(cell.at_leader()), findings.median(OURS, cell)
        if aim is None or ours is None:
            continue
        etcd, redis = findings.median(ETCD, cell), findings.median(REDIS, cell.at_leader())
        if aim.times_etcd is not None and etcd is not None:
            yield _at_least(cell.label, ours.result.rate / etcd.result.rate, aim.times_etcd, "x etcd")
        if aim.p99_etcd is not None and etcd is not None:
            share = ours.result.p99 / etcd.result.p99
            text = f"{share:.2f} x etcd's p99"
            yield Score(cell.label, text, f"<= {aim.p99_etcd:g} x", share <= aim.p99_etcd)
        if aim.times_redis is not None and redis is not None:
            yield _at_least(cell.label, ours.result.rate / redis.result.rate, aim.times_redis, "x Redis")
        if aim.times_valkey is not None and (valkey := findings.median(VALKEY, cell)) is not None:
            yield _at_least(cell.label, ours.result.rate / valkey.result.rate, aim.times_valkey, "x Valkey")
        if aim.rate is not None:
            text = f"{ours.result.rate:,.0f}/s"
            yield Score(cell.label, text, f">= {aim.rate:,.0f}/s", ours.result.rate >= aim.rate)


def _at_least(what: str, ratio: float, aim: float, unit: str) -> Score:
    return Score(what, f"{ratio:.2f} {unit}", f">= {aim:g} x", ratio >= aim)


def paired_ratio(pairs: Sequence[tuple[float, float]]) -> tuple[float, float]:
    """Return the ratio of the second figures' sum to the first figures' sum, and its standard error."""
    first, second = (statistics.mean(figures) for figures in zip(*pairs, strict=True))
    ratio = second / first
    return ratio, statistics.stdev([b - ratio * a for a, b in pairs]) / first / len(pairs) ** 0.5


def print_scores(scores: Sequence[Score]) -> None:
    """Print which aims were met."""
    if scores:
        rows = [[v.measured, v.aim, "met" if v.met else "MISSED"] for v in scores]
        print_rows("aims", ("measured", "aim", ""), [[v.what, *r] for v, r in zip(scores, rows, strict=True)])


def print_rows(first: str, headings: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Print a table, in Markdown so that it can be pasted."""
    table = Table(box=MARKDOWN)
    table.add_column(first, no_wrap=True)
    for heading in headings:
        table.add_column(heading, justify="right")
    for row in rows:
        table.add_row(*row)
    Console(width=TABLE_WIDTH, highlight=False).print(table)


def print_table(findings: Findings, cells: Sequence[Cell]) -> None:
    """Print what every system did in every cell."""
    headings = ["BalsaDB op/s", "etcd op/s", "Redis op/s", "x etcd", "x Redis"]
    headings += [f"{name} p50/p99/p99.9 ms" for name in (OURS, ETCD, REDIS)]
    headings += [f"{name} us/op" for name in (OURS, ETCD, REDIS)]
    print_rows("cell", [*headings, "runs differ"], [[cell.label, *_row(findings, cell)] for cell in cells])
    if PLAIN in findings.measured:
        pairs = [(cell.label, findings.median(PLAIN, cell), findings.median(OURS, cell)) for cell in cells]
        rows = [[label, _rate(plain), _ratio(plain, ours), _latency(plain)] for label, plain, ours in pairs]
        print_rows("cell", [f"{PLAIN} op/s", f"x {OURS}", "p50/p99/p99.9 ms"], rows)
    if VALKEY in findings.measured:
        headings = [
            f"{VALKEY} op/s",
            f"{OURS} x {VALKEY}",
            f"{PLAIN} x {VALKEY}",
            "p50/p99/p99.9 ms",
            "us/op",
        ]
        print_rows(
            "cell", headings, [_valkey_row(findings, cell) for cell in cells if cell == cell.at_leader()]
        )


def _valkey_row(findings: Findings, cell: Cell) -> list[str]:
    valkey = findings.median(VALKEY, cell)
    ratios = [_ratio(findings.median(system, cell), valkey) for system in (OURS, PLAIN)]
    return [cell.label, _rate(valkey), *ratios, _latency(valkey), _cpu(valkey)]


def _row(findings: Findings, cell: Cell) -> list[str]:
    ours = findings.median(OURS, cell)
    etcd = findings.median(ETCD, cell)
    redis = findings.median(REDIS, cell.at_leader())
    spread = findings.spread(OURS, cell)
    return [
        *(_rate(m) for m in (ours, etcd, redis)),
        _ratio(ours, etcd),
        _ratio(ours, redis),
        *(_latency(m) for m in (ours, etcd, redis)),
        *(_cpu(m) for m in (ours, etcd, redis)),
        f"{spread:.0%}" if spread is not None else "-",
    ]


def _rate(measurement: Measurement | None) -> str:
    return f"{measurement.result.rate:,.0f}" if measurement else "-"


def _latency(measurement: Measurement | None) -> str:
    if measurement is None:
        return "-"
    result = measurement.result
    return f"{result.p50:.2f} / {result.p99:.2f} / {result.p999:.2f}"


def _cpu(measurement: Measurement | None) -> str:
    """Format the CPU time per operation on the leader and, if there is one, on a follower."""
    return " + ".join(f"{us:.1f}" for us in measurement.cpu_us.values()) if measurement else "-"


def _ratio(ours: Measurement | None, other: Measurement | None) -> str:
    return f"{ours.result.rate / other.result.rate:.2f}" if ours and other else "-"
