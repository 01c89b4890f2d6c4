"""The sources of earlier releases, from the history of this repository."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from installed import leave_out, require, unpack

ROOT = Path(__file__).parents[2]
RELEASES = {"0.1.0": "fa77618", "0.3.0": "c6a62b18", "level-4": "5e8db8bb"}
"""The commit of each."""


def sources(version: str, target: Path) -> Path:
    """Unpack the sources of a release into a directory, and return their `src`."""
    line = [require("git"), "-C", ROOT, "archive", "-o", target / "src.tar", RELEASES[version], "src"]
    if subprocess.run(line, capture_output=True, check=False).returncode:
        leave_out(f"the commit {RELEASES[version]} (git fetch --unshallow)")
    unpack(target / "src.tar", target)
    return target / "src"


def serve_of(release: Path) -> list[str]:
    """Return the command that runs a node of a release."""
    start = "runpy.run_module('balsadb.cli.serve', run_name='__main__')"
    return [sys.executable, "-P", "-c", f"import runpy, sys; sys.path.insert(0, {str(release)!r}); {start}"]
