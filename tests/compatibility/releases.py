"""The sources of earlier releases, from the history of this repository."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from installed import lacks, require, unpack

ROOT = Path(__file__).parents[2]
RELEASES = {
    "0.1.0": "fa77618",
    "0.3.0": "c6a62b18",
    "0.4.0": "5e8db8bb",
    "0.5.0": "30176924",
    "0.6.0": "d1159cd7",
    "0.7.0": "31a79c84",
}
"""The commit of each, oldest first."""
LAST = list(RELEASES)[-1]


def sources(version: str, target: Path, *also: str) -> Path:
    """Unpack the sources of a release, and the paths `also`, into a directory. Return their `src`."""
    git, commit = [require("git"), "-C", ROOT], RELEASES[version]
    if subprocess.run([*git, "cat-file", "-e", commit], capture_output=True, check=False).returncode:
        lacks(f"the commit {commit} of release {version} (git fetch --unshallow, in a clone)")
    target.mkdir(exist_ok=True)
    subprocess.run([*git, "archive", "-o", target / "src.tar", commit, "src", *also], check=True)
    unpack(target / "src.tar", target)
    return target / "src"


def python_of(release: Path) -> list[str]:
    """Return the command of a Python that imports a release."""
    return ["env", f"PYTHONPATH={release}", sys.executable, "-P"]


def serve_of(release: Path) -> list[str]:
    """Return the command that runs a node of a release."""
    start = "runpy.run_module('balsadb.cli.serve', run_name='__main__')"
    return [sys.executable, "-P", "-c", f"import runpy, sys; sys.path.insert(0, {str(release)!r}); {start}"]
