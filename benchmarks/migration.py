"""`balsadb import` of a Redis under load: interrupted in the middle, continued, and switched over.

    python benchmarks/migration.py --keys 10000000
    python benchmarks/migration.py --keys 1000000 --scaling

Half of the keys are strings, of which some expire; the others are small collections of each type. At the end
the numbers of keys and a sample of the values are compared without the import's own code. The exit status
is 1 when something differs.

`--scaling` runs each command without load, with a tenth of the keys and with all, and prints its time,
its CPU time and its peak memory.
"""

from __future__ import annotations

import argparse
import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness import BenchError, Machine, pack_command, resp_call, resp_calls, run_main
from loads import resp_command
from systems import Ours, Redis

KINDS = (
    *[("SET {0} value-of-{0}", "GET {0}")] * 4,
    ("SET {0} expires EX 86400", "PEXPIRETIME {0}"),
    ("HSET {0} name {0} city Paris", "HMGET {0} name city"),
    ("RPUSH {0} first {0} last", "LRANGE {0} 0 -1"),
    ("SADD {0} one {0} other", "SORT_RO {0} ALPHA"),
    ("ZADD {0} 1 one 2.5 {0}", "ZRANGE {0} 0 -1 WITHSCORES"),
    ("XADD {0} 1-1 name {0}", "XRANGE {0} - +"),
)
"""How a key is written and read, by the last digit of its number."""
CHANGES = "SET key:{key}0 {number} , DEL key:{key}1 , HSET key:{key}5 city {number} , RPUSH key:{key}6 more"
TOGETHER = 1_000
SAMPLES = 50
"""Of this many keys each."""
ANSWER_SECONDS = 60.0
LOAD_SECONDS_MAX = 4 * 3600


def command(number: int, reads: bool) -> bytes:
    """Return the command that writes or reads a key."""
    return pack_command(*KINDS[number % 10][reads].format(f"key:{number:013}").split())


@contextmanager
def running(words: list[str]) -> Iterator[subprocess.Popen[str]]:
    """Run a program that does not outlive the block."""
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def count_keys(address: str) -> int:
    """Return how many keys a server has."""
    count = resp_call(address, "DBSIZE", seconds=ANSWER_SECONDS)
    assert isinstance(count, int)
    return count


def migrate(old: str, servers: list[str], keys: int, rate: float) -> None:
    """Import while clients write, and print how long each step takes."""
    words = [sys.executable, "-m", "balsadb", "import", f"redis://{old}", "--servers", ",".join(servers)]
    with running(resp_command(old, CHANGES, 4, 1, LOAD_SECONDS_MAX, keys // 10, rate=rate)) as load:
        began = time.monotonic()
        with running(words) as first:
            while (count := count_keys(servers[0])) < keys // 2:
                if first.poll() is not None:
                    raise BenchError("the import ended before it was interrupted")
                time.sleep(1)
        print(f"killed with {count:,} keys after {time.monotonic() - began:.0f} s", flush=True)
        with running([*words, "--continue", "--follow"]) as second:
            if not any(line.startswith("In step") for line in second.stdout or ()) or load.poll() is not None:
                raise BenchError("the import or the load ended too early")
            print(f"continued, compared and in step after {time.monotonic() - began:.0f} s", flush=True)
            load.kill()
            began = time.monotonic()
            second.send_signal(signal.SIGINT)
            said, _ = second.communicate()
            if second.returncode:
                raise BenchError(f"the import failed: {said}")
            print(f"switched over in {time.monotonic() - began:.1f} s: {said.splitlines()[-1]}")


def measure(*arguments: str) -> tuple[float, float, float]:
    """Run a command of BalsaDB; return its seconds, its CPU seconds and its peak memory in MiB."""
    began = time.monotonic()
    with subprocess.Popen(
        [sys.executable, "-m", "balsadb", *arguments], stdout=subprocess.DEVNULL
    ) as process:
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode:
        raise BenchError(f"balsadb {arguments[0]} failed")
    return time.monotonic() - began, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024


def scale(old: str, new: str, keys: int, directory: Path) -> None:
    """Print what each command costs with a tenth of the keys and with all."""
    for count in keys // 10, keys:
        fill(old, count)
        file = str(directory / f"{count}.rdb")
        for name, arguments in (
            ("import URL", ("import", old)),
            ("export", ("export", file)),
            ("import FILE", ("import", file)),
        ):
            if name != "export":
                resp_call(new, "FLUSHALL", seconds=ANSWER_SECONDS)
            seconds, cpu, mib = measure(*arguments, "--servers", new)
            print(f"{name:12}{count:>12,} keys{seconds:8.1f} s{cpu:8.1f} s of CPU{mib:6.0f} MiB", flush=True)
        compare(old, new, count)


def fill(address: str, keys: int) -> None:
    """Give a server these keys and no others."""
    resp_call(address, "FLUSHALL", seconds=ANSWER_SECONDS)
    for start in range(0, keys, TOGETHER):
        numbers = range(start, min(start + TOGETHER, keys))
        resp_calls(address, [command(n, reads=False) for n in numbers], ANSWER_SECONDS)


def compare(old: str, new: str, keys: int) -> None:
    """Raise BenchError when the numbers of keys differ, or the values of some."""
    if count_keys(old) != count_keys(new):
        raise BenchError("the numbers of keys differ")
    for _ in range(SAMPLES):
        reads = [command(random.randrange(keys), reads=True) for _ in range(TOGETHER)]
        if resp_calls(old, reads, ANSWER_SECONDS) != resp_calls(new, reads, ANSWER_SECONDS):
            raise BenchError("values differ")
    print(f"{SAMPLES * TOGETHER:,} random reads get the same replies")


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--keys", type=int, default=1_000_000, help="keys of the Redis")
    parser.add_argument("--rate", type=float, default=500, help="writes a second to the Redis")
    parser.add_argument("--scaling", action="store_true", help="compare a tenth of the keys with all")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name:
        print(*Machine.inspect(Path(name)).lines(), sep="\n")
        with Redis(Path(name) / "redis") as redis, Ours(Path(name) / "ours") as ours:
            if options.scaling:
                scale(redis.address, ours.leader_address(), options.keys, Path(name))
                return
            resp_call(ours.leader_address(), "FLUSHALL")  # a start leaves a key
            fill(redis.address, options.keys)
            migrate(redis.address, ours.cluster.servers, options.keys, options.rate)
            compare(redis.address, ours.leader_address(), options.keys)


if __name__ == "__main__":
    run_main(main)
