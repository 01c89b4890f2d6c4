"""How long applications must stay stopped at the end of `balsadb import --follow`.

    python benchmarks/cutover.py --keys 1000000

A Redis gets strings of 256 bytes, and is imported into one node. Once the import is in step, a thousand
keys change. The cutover is the time from Ctrl-C until the import exits.
`--source OTHER/src` runs the import of another checkout.

The exit status is 1 if the import fails, or if a key or a last change is missing.
"""

from __future__ import annotations

import argparse
import os
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from harness import BenchError, Machine, resp_call, run_main
from loads import fill
from report import print_rows
from systems import Ours, Redis

CHANGED = 1_000


def time_import(command: list[str], variables: dict[str, str], source: str) -> tuple[float, float]:
    """Return the seconds until the import is in step, and those of its cutover."""
    began = time.monotonic()
    with subprocess.Popen(command, env=os.environ | variables, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            if not any(line.startswith("In step") for line in process.stdout):
                raise BenchError("the import has ended before it was in step")
            in_step = time.monotonic() - began
            fill(source, range(CHANGED), "last")
            began = time.monotonic()
            process.send_signal(signal.SIGINT)
            said = process.communicate()[0]
            if process.returncode:
                raise BenchError(f"the import has failed: {said}")
            return in_step, time.monotonic() - began
        finally:
            process.kill()


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--source", help="the directory `src` of another checkout")
    options = parser.parse_args()
    variables = {"PYTHONPATH": options.source} if options.source else {}
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name:
        directory = Path(name)
        machine = Machine.inspect(directory)
        with Redis(directory) as redis, Ours(directory / "ours", nodes=1) as ours:
            fill(redis.address, range(options.keys))
            leader = ours.leader_address()
            resp_call(leader, "FLUSHALL")
            command = [sys.executable, "-m", "balsadb", "import", f"redis://{redis.address}", "--follow"]
            in_step, cutover = time_import([*command, "--servers", leader], variables, redis.address)
            for question in ["DBSIZE"], ["GET", f"key:{CHANGED - 1:012}"]:
                if resp_call(leader, *question, seconds=60) != resp_call(redis.address, *question):
                    raise BenchError(f"{question[0]} differs after the import")
    for line in machine.lines():
        print(line)
    row = [f"{options.keys:,}", *(f"{seconds:.1f} s" for seconds in (in_step, cutover))]
    print_rows("keys", ["until in step", "cutover"], [row])


if __name__ == "__main__":
    run_main(main)
