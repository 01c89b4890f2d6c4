"""PYTHONPATH=tests python -m soak [--minutes 60] [--seed N] [--out DIR]

The status is 1 if there is a finding.
"""

from __future__ import annotations

import argparse
import os
import random
import shutil
import signal
import sys
from pathlib import Path

from balsadb.version import is_compiled
from soak.run import Soak

RESULTS = ("report.txt", "faults.txt", "samples.jsonl", "processes.svg", "files.svg", "latency.svg")


def positive(text: str) -> float:
    if not float(text) > 0:
        raise ValueError(text)
    return float(text)


def main() -> None:
    parser = argparse.ArgumentParser("python -m soak", description="Run programs on a cluster with faults.")
    parser.add_argument("--minutes", type=positive, default=60, help="length of the run [%(default)s]")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="of the faults [random]")
    parser.add_argument("--out", type=Path, default=Path("build/soak"), help="for the results [%(default)s]")
    parser.add_argument("--fault-seconds", type=positive, default=60, help="between faults [%(default)s]")
    options = parser.parse_args()
    if is_compiled():
        parser.error("the limits of a compiled package can't be scaled down")
    out = options.out.resolve()
    if (out / "samples.jsonl").exists():  # an earlier run
        shutil.rmtree(out / "logs", ignore_errors=True)
        for name in RESULTS:
            (out / name).unlink(missing_ok=True)
    elif out.exists() and any(out.iterdir()):
        parser.error(f"{out} holds other files")
    out.mkdir(parents=True, exist_ok=True)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # each start of a node would compile all modules
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(f"seed {options.seed}; the results go to {out}", flush=True)
    soak = Soak(60 * options.minutes, options.fault_seconds, options.seed, out)
    print(f"\n{soak.run()}")
    sys.exit(bool(soak.findings))


if __name__ == "__main__":
    main()
