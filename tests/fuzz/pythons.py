"""Checks that several Pythons give the same replies and checksums.

PYTHONPATH=tests python -m fuzz.pythons ONE/bin/python OTHER/bin/python --seeds 100
"""

from __future__ import annotations

import argparse
import itertools
import subprocess
import sys
from collections.abc import Iterable, Sequence
from contextlib import ExitStack

DIFFERENCES_SHOWN = 10


def agree(names: Sequence[str], transcripts: Sequence[Iterable[str]]) -> bool:
    """Compare transcripts line by line, and print where they differ. Empty ones prove nothing."""
    count = 0
    differences = 0
    for lines in itertools.zip_longest(*transcripts, fillvalue="(ended)\n"):
        count += 1
        differences += len(set(lines)) > 1
        if len(set(lines)) > 1 and differences <= DIFFERENCES_SHOWN:
            print("".join(f"{name}: {line}" for name, line in zip(names, lines, strict=True)))
    print(f"{' and '.join(names)} differ in {differences:,} of {count:,} results")
    return count > 0 and not differences


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m fuzz.pythons")
    parser.add_argument("pythons", nargs=2, metavar="PYTHON", help="one that has the tests' packages")
    parser.add_argument("--seed", type=int, default=1, help="the first seed (default: 1)")
    parser.add_argument("--seeds", type=int, default=100, help="how many (default: 100)")
    given = parser.parse_args()
    names = [subprocess.check_output([python, "--version"], text=True).strip() for python in given.pythons]
    if names[0] == names[1]:
        parser.error(f"both are {names[0]}")
    arguments = ["-m", "fuzz.transcript", str(given.seed), str(given.seeds)]
    with ExitStack() as stack:
        runs = [
            stack.enter_context(subprocess.Popen([python, *arguments], stdout=subprocess.PIPE, text=True))
            for python in given.pythons
        ]
        is_same = agree(names, [run.stdout for run in runs])
    return 0 if is_same and not any(run.returncode for run in runs) else 1


if __name__ == "__main__":
    sys.exit(main())
