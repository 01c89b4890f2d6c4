"""PYTHONPATH=tests python -m soak [--minutes 60] [--seed N] [--out DIR] [--only leaks|overload|faults]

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
from soak.leaks.phase import LeakPhase
from soak.overload import SECONDS_MAX, OverloadPhase
from soak.run import Soak

RESULTS = (
    "leaks.txt",
    "overload.txt",
    "report.txt",
    "faults.txt",
    "samples.jsonl",
    "processes.svg",
    "files.svg",
    "latency.svg",
)


def positive(text: str) -> float:
    if not float(text) > 0:
        raise ValueError(text)
    return float(text)


def main() -> None:
    parser = argparse.ArgumentParser("python -m soak", description="Look for leaks, overload, cause faults.")
    parser.add_argument("--minutes", type=positive, default=60, help="of the phase with faults [%(default)s]")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="of the faults [random]")
    parser.add_argument("--out", type=Path, default=Path("build/soak"), help="for the results [%(default)s]")
    parser.add_argument("--fault-seconds", type=positive, default=60, help="between faults [%(default)s]")
    parser.add_argument("--only", choices=("leaks", "overload", "faults"), help="run one phase [all]")
    options = parser.parse_args()
    out = options.out.resolve()
    if any((out / name).exists() for name in RESULTS):  # an earlier run
        for name in ("logs", "leak-logs", "overload-logs"):
            shutil.rmtree(out / name, ignore_errors=True)
        for name in RESULTS:
            (out / name).unlink(missing_ok=True)
    elif out.exists() and any(out.iterdir()):
        parser.error(f"{out} holds other files")
    out.mkdir(parents=True, exist_ok=True)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # each start of a node would compile all modules
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    package = "compiled" if is_compiled() else "plain"
    print(f"seed {options.seed}, {package} package; the results go to {out}", flush=True)
    phases = {
        "leaks": LeakPhase(out),
        "overload": OverloadPhase(min(60 * options.minutes, SECONDS_MAX), out),
        "faults": Soak(60 * options.minutes, options.fault_seconds, options.seed, out),
    }
    for name in [options.only] if options.only else phases:
        print(f"\n{phases[name].run()}\n", flush=True)
    if failed := [name for name, phase in phases.items() if phase.findings]:
        sys.exit(f"These phases have findings: {', '.join(failed)}")


if __name__ == "__main__":
    main()
