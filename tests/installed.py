"""Programs beside Python that tests use.

Where one is not installed its tests are skipped, and `python tests/installed.py` says in one line what that
leaves out. With BALSADB_TEST_EVERYTHING=1, as in CI, they fail instead; CI installs what `--packages` prints.
"""

from __future__ import annotations

import os
import shutil
import sys
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NoReturn

PACKAGES: Final[Mapping[str, str]] = {
    "chromium": "chromium",  # opens the dashboard
    "curl": "curl",  # asks /readyz, as operators do
    "gcc": "gcc libc6-dev",  # compiles the package
    "git": "git",  # gives a checkout to pip
    "ip": "iproute2",  # makes networks of several machines
    "node": "nodejs",  # runs Redis clients in JavaScript
    "npm": "npm",  # installs them
    "openssl": "openssl",  # makes certificates
    "prometheus-redis-exporter": "prometheus-redis-exporter",  # reads INFO
    "promtool": "prometheus",  # runs the alert rules
    "redis-benchmark": "redis-tools",
    "redis-cli": "redis-tools",
    "redis-server": "redis-server",
    "systemd-analyze": "systemd",  # judges the unit file
}
"""The package of Debian that has each program."""
ALSO: Final[Mapping[str, tuple[str, ...]]] = {"chromium": ("chromium-browser", "google-chrome")}
"""Other names of a program."""


def find(name: str) -> str | None:
    """Return where a program is, or None."""
    return next(filter(None, map(shutil.which, (name, *ALSO.get(name, ())))), None)


def require(name: str) -> str:
    """Return where a program is. Without it the test that asks is skipped, or in CI fails."""
    return find(name) or lacks(f"{name} is not installed (Debian: apt install {PACKAGES[name]})")


def lacks(reason: str) -> NoReturn:
    """Skip the test that runs, because this machine lacks something; in CI it fails."""
    import pytest  # CI asks this file for packages before there is an environment

    if os.environ.get("BALSADB_TEST_EVERYTHING"):
        pytest.fail(f"{reason}, and nothing may be left out")
    pytest.skip(reason)


def unpack(archive: Path, target: Path) -> None:
    """Unpack a tar file; Python 3.11.3 and earlier have no filters."""
    with tarfile.open(archive) as file:
        file.extraction_filter = getattr(tarfile, "data_filter", lambda member, path: member)
        file.extractall(target)


def main() -> None:
    """Print what tests were left out, in one line, or with `--packages` what has to be installed for them."""
    missing = [name for name in PACKAGES if find(name) is None]
    packages = " ".join(sorted({PACKAGES[name] for name in missing}))
    if sys.argv[1:] == ["--packages"]:
        print(packages)
        return
    left_out = [f"tests that use {', '.join(missing)} (apt install {packages})"] if missing else []
    if os.geteuid() != 0:
        left_out.append("tests with several machines' networks (only root can make them)")
    if left_out:
        print(f"Left out: {'; '.join(left_out)}.")


if __name__ == "__main__":
    main()
