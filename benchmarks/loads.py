"""Load generators and their results: `respbench` for RESP, `etcdbench` for etcd.

Both are compiled programs whose clients are closed loops, so that the generator is not the bottleneck and
favours no system. A result is what one generator measured in one cell; `merge` joins generators that ran at
the same time.
"""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import subprocess
import sys
import threading
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import cache
from operator import itemgetter
from pathlib import Path

from harness import (
    OUTPUT_TAIL_CHARACTERS,
    BenchError,
    require_program,
    resp_calls,
    run_output,
    split_address,
)

VALUE_BYTES = 256
KEYS = 10_000
COMMANDS = {"SET": "SET key:{key} {value}", "GET": "GET key:{key}"}
"""The respbench template of each operation."""
FILL_CHUNK = 500
"""Keys or elements in one command while a server is filled."""
FILL_CONNECTIONS = 4
FILL_SECONDS = 600.0

PATIENCE_SECONDS = 60.0
"""A generator that overruns its duration by this much has failed."""
GOPATH = "/usr/share/gocode"
"""Where Debian's golang-*-dev packages put their sources."""
BUILD_SECONDS = 600


@dataclass(frozen=True)
class Result:
    """What a load generator measured. Latencies in milliseconds."""

    operations: int
    rate: float
    """Operations a second."""
    p50: float
    p95: float
    p99: float
    p999: float
    maximum: float
    errors: int = 0
    gap_ms: float = 0.0
    """Longest time in which no client had a success; only etcdbench reports it."""
    client_gap_ms: float = 0.0
    first_error: str = ""
    steps: tuple[tuple[float, float], ...] = ()
    """The cumulative latency distribution, as ascending pairs of (milliseconds, operations)."""

    def within(self, ms: float) -> float:
        """Return how many operations took at most `ms`, interpolating linearly between two steps."""
        above = bisect_right(self.steps, ms, key=itemgetter(0))
        if above in (0, len(self.steps)):
            return self.steps[-1][1] if above else 0.0
        (low, some), (high, more) = self.steps[above - 1 : above + 1]
        return some + (more - some) * (ms - low) / (high - low)


def merge(results: Sequence[Result]) -> Result:
    """Combine the results of generators that ran concurrently. Each must have `steps`.

    The rate is the total of operations over the slowest generator's time, which errs on the low side. The
    percentiles are those of all operations together, as if from a single generator.
    """
    if len(results) == 1:
        return results[0]
    operations = sum(r.operations for r in results)
    seconds = max(r.operations / r.rate for r in results)
    return Result(
        operations=operations,
        rate=operations / seconds,
        p50=_quantile(results, 0.5),
        p95=_quantile(results, 0.95),
        p99=_quantile(results, 0.99),
        p999=_quantile(results, 0.999),
        maximum=max(r.maximum for r in results),
        errors=sum(r.errors for r in results),
    )


def _quantile(results: Sequence[Result], share: float) -> float:
    """Return a latency quantile over all results."""
    wanted = share * sum(r.operations for r in results)
    before, fewer = 0.0, 0.0
    for ms in sorted({ms for r in results for ms, _ in r.steps}):
        count = sum(r.within(ms) for r in results)
        if count >= wanted:
            return before + (ms - before) * (wanted - fewer) / (count - fewer)
        before, fewer = ms, count
    return before


def shares(total: int, parts: int) -> list[int]:
    """Split an integer into nearly equal parts. The first ones get the remainder."""
    return [total // parts + (1 if i < total % parts else 0) for i in range(parts)]


# -- RESP -------------------------------------------------------------------------------------------------


def write_all(address: str, commands: Iterator[bytes]) -> None:
    """Send packed commands over a few connections, without pipelining. Raises BenchError on an
    error reply.
    """
    lock, failures = threading.Lock(), list[object]()

    def send() -> None:
        while not failures:
            with lock:
                command = next(commands, None)
            if command is None:
                return
            try:
                [reply] = resp_calls(address, [command], FILL_SECONDS)
            except BenchError as error:
                reply = error
            if isinstance(reply, Exception):
                failures.append(reply)

    threads = [threading.Thread(target=send, daemon=True) for _ in range(FILL_CONNECTIONS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if failures:
        raise BenchError(f"{address} refused a write: {failures[0]}")


def fill(address: str, numbers: Sequence[int] = range(KEYS), value: str = "x" * VALUE_BYTES) -> None:
    """Set the keys that respbench derives from these numbers, so that every GET finds a value."""
    pair = b"$16\r\nkey:%012d\r\n" + f"${len(value)}\r\n{value}\r\n".encode().replace(b"%", b"%%")

    def commands() -> Iterator[bytes]:
        for start in range(0, len(numbers), FILL_CHUNK):
            some = numbers[start : start + FILL_CHUNK]
            yield b"*%d\r\n$4\r\nMSET\r\n" % (1 + 2 * len(some)) + b"".join([pair % n for n in some])

    write_all(address, commands())


def load_resp(
    addresses: Sequence[str],
    operation: str | Sequence[str],
    clients: int,
    pipeline: int,
    seconds: float,
    keys: int = KEYS,
    value_bytes: int = VALUE_BYTES,
    rate: int = 0,
) -> Result:
    """Run one respbench per address concurrently, with the clients divided evenly.

    `operation` is SET, GET, or command templates as described in `respbench.c`. With a `rate`, the load is
    open-loop: that many commands arrive per second, regardless of earlier replies.
    """
    with ExitStack() as stack:
        processes: list[subprocess.Popen[str]] = []
        for address, part in zip(addresses, shares(clients, len(addresses)), strict=True):
            share = rate / len(addresses)
            command = resp_command(address, operation, part, pipeline, seconds, keys, value_bytes, share)
            process = subprocess.Popen(
                command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, stdin=subprocess.DEVNULL, text=True
            )
            stack.callback(_end, process)
            processes.append(process)
        return merge([_finish(process, seconds + PATIENCE_SECONDS) for process in processes])


def resp_command(
    address: str,
    operation: str | Sequence[str],
    clients: int,
    pipeline: int,
    seconds: float,
    keys: int = KEYS,
    value_bytes: int = VALUE_BYTES,
    rate: float = 0,
) -> list[str]:
    """Return the command line of a respbench, for callers that do something else meanwhile."""
    program = compile_c("respbench.c")
    host, port = split_address(address)
    numbers = (clients, pipeline, seconds, rate, keys)
    if isinstance(operation, str):
        operation = COMMANDS.get(operation, operation).split()
    words = [word.replace("{value}", "x" * value_bytes) for word in operation]
    return [program, host, str(port), *map(str, numbers), *words]


def _end(process: subprocess.Popen[str]) -> None:
    if process.poll() is None:
        process.kill()
    process.communicate()


def _finish(process: subprocess.Popen[str], seconds_max: float) -> Result:
    try:
        output, complaint = process.communicate(timeout=seconds_max)
    except subprocess.TimeoutExpired:
        raise BenchError(f"respbench did not end within {seconds_max:g} s") from None
    if process.returncode != 0:
        said = complaint.strip()[-OUTPUT_TAIL_CHARACTERS:]
        raise BenchError(f"respbench failed with status {process.returncode}: {said}")
    return parse_report(output)


def parse_report(output: str) -> Result:
    """Read the line of JSON that a load generator prints."""
    try:
        report = json.loads(output)
        return Result(
            operations=int(report["operations"]),
            rate=report["operations"] / report["seconds"],
            p50=float(report["p50_ms"]),
            p95=float(report["p95_ms"]),
            p99=float(report["p99_ms"]),
            p999=float(report["p999_ms"]),
            maximum=float(report["max_ms"]),
            errors=int(report.get("errors", 0)),
            gap_ms=float(report.get("gap_ms", 0.0)),
            client_gap_ms=float(report.get("client_gap_ms", 0.0)),
            first_error=str(report.get("first_error", "")),
            steps=tuple((float(ms), float(count)) for ms, count in report.get("steps", ())),
        )
    except ValueError, KeyError, TypeError:
        raise BenchError(f"a load generator printed something unexpected: {output!r}") from None


# -- etcd -------------------------------------------------------------------------------------------------


class EtcdBench:
    """The load generator for etcd, built once from the source beside this file with Debian's packages."""

    def __init__(self) -> None:
        self.program = _build(Path(__file__).parent / "etcdbench" / "main.go", _compile_go)

    def run(self, endpoints: Sequence[str], mode: str, clients: int, seconds: float, *flags: str) -> Result:
        """Load the endpoints; `mode` is put, get, sget or fill."""
        return parse_report(run_output(self.command(endpoints, mode, clients, seconds, *flags), 60 + seconds))

    def command(
        self, endpoints: Sequence[str], mode: str, clients: int, seconds: float, *flags: str
    ) -> list[str]:
        """Return the command line, for callers that do something else meanwhile."""
        command = [str(self.program), "-e", ",".join(endpoints), "-m", mode, "-c", str(clients)]
        return [*command, "-d", f"{seconds}s", "-s", str(VALUE_BYTES), "-k", str(KEYS), *flags]


def _compile_go(source: Path, program: Path) -> None:
    go = shutil.which("go")
    if go is None or not Path(GOPATH, "src/go.etcd.io/etcd/clientv3").is_dir():
        raise BenchError(
            "the load generator for etcd is built with Debian's packages golang-go and "
            "golang-etcd-server-dev, which are not installed; install them or leave etcd out with --skip-etcd"
        )
    # GOPATH mode wants the package below a src directory of its path.
    tree = program.parent / "gopath"
    package = tree / "src" / "etcdbench"
    package.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, package / "main.go")
    run_output(
        [go, "build", "-o", str(program), "etcdbench"],
        BUILD_SECONDS,
        GO111MODULE="off",
        GOPATH=f"{tree}:{GOPATH}",
        GOCACHE=str(program.parent / "go-build"),
    )


def compile_c(name: str) -> str:
    """Compile a C file in this directory, unless it is cached, and return the program's path."""
    return str(_build(Path(__file__).parent / name, _compile_c))


def compile_library(name: str) -> str:
    """Do the same for a shared library."""
    return str(_build(Path(__file__).parent / name, _compile_library))


def _compile_c(source: Path, program: Path, *flags: str) -> None:
    compiler = require_program("cc", "gcc")
    run_output([compiler, "-O2", "-o", str(program), str(source), "-lm", *flags], BUILD_SECONDS)


def _compile_library(source: Path, library: Path) -> None:
    _compile_c(source, library, "-shared", "-fPIC", "-ldl")


@cache
def _build(source: Path, compile_it: Callable[[Path, Path], None]) -> Path:
    """Build a generator into the user's cache, or take the one that was built from the same source."""
    directory = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "balsadb-benchmarks"
    program = directory / f"{source.stem}-{hashlib.sha256(source.read_bytes()).hexdigest()[:16]}"
    if not program.exists():
        print(f"building {source.name} (once) ...", file=sys.stderr, flush=True)
        directory.mkdir(parents=True, exist_ok=True)
        temporary = program.with_suffix(".new")
        compile_it(source, temporary)
        temporary.rename(program)
    return program
