"""Runs `-m balsadb proxy ...` with the bug of `faults.py` that its first argument names.

BALSADB_TEST_PROXY=".venv/bin/python tests/proxy/comparison/planted_proxy.py NAME" make fuzz TARGET=proxy
"""

import sys
from pathlib import Path


def main():
    sys.path[0] = str(Path(__file__).parents[2])
    from balsadb.cli.main import main as balsadb
    from mutants.planting import planted
    from proxy.comparison.faults import FAULTS

    edits = FAULTS[sys.argv[1]].edits
    del sys.argv[1:4]
    with planted(edits):
        balsadb()


if __name__ == "__main__":
    main()
