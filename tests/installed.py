"""Programs, packages, permissions and abilities of the system that some tests need beside Python.

A test that lacks one is skipped, and the run's last lines say what was left out. With
BALSADB_TEST_EVERYTHING=1 it fails instead. `python tests/installed.py` prints the missing Debian packages.
"""

from __future__ import annotations

import importlib.util
import os
import resource
import shutil
import socket
import sys
import tarfile
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, NoReturn

PACKAGES: Final[Mapping[str, str]] = {
    "actionlint": "",  # checks the GitHub workflows
    "bash": "bash",  # runs the commands of the documentation
    "chromium": "chromium",  # opens the dashboard
    "curl": "curl",  # asks /readyz, as operators do
    "etcd": "",  # this and the Kubernetes programs run the Helm chart
    "gcc": "gcc libc6-dev",  # compiles the package and the load generator
    "git": "git",  # gives a checkout to pip, and the code of earlier releases
    "helm": "",  # renders the chart
    "ip": "iproute2",  # makes networks of several machines
    "kube-apiserver": "",
    "kube-controller-manager": "",
    "kubectl": "",
    "make": "make",
    "node": "",  # runs Redis clients in JavaScript
    "npm": "",  # installs them
    "openssl": "openssl",  # makes certificates
    "prometheus-redis-exporter": "prometheus-redis-exporter",  # reads INFO
    "promtool": "prometheus",  # runs the alert rules
    "redis-benchmark": "redis-tools",
    "redis-cli": "redis-tools",
    "redis-server": "redis-server",
    "redis-server-6.2.6": "",  # the last one whose scripts ignore min-replicas-to-write
    "sh": "dash",
    "systemd-analyze": "systemd",  # judges the unit file; its package also runs it
    "valgrind": "valgrind",  # counts instructions
    "valkey-server": "",  # a source of imports
}
"""The package of Debian that has each program. Where there is none, .ci/install uses conda-forge."""
ALSO: Final[Mapping[str, tuple[str, ...]]] = {
    "chromium": ("chromium-browser", "google-chrome"),
    "gcc": ("cc",),
}
"""Other names of a program."""
SERVERS: Final = Path(__file__).resolve().parents[1] / ".venv-servers/bin"
"""Where .ci/install links the servers that would hide Debian's `redis-server` if they were on the PATH."""
LACKS: Final = "needs "
"""Begins the reason of a test that is skipped for lack of something."""


def _can_bind(host: str) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind((host, 0))
        except OSError:
            return False
    return True


ABILITIES: Final[Mapping[str, Callable[[], bool]]] = {
    "/dev/full": lambda: os.path.exists("/dev/full"),
    "/proc": lambda: os.path.exists("/proc/self"),
    "127.0.0.2": lambda: _can_bind("127.0.0.2"),  # and the rest of 127.0.0.0/8
    "fdatasync": lambda: hasattr(os, "fdatasync"),
    "Linux": lambda: sys.platform == "linux",  # for what can't be probed, or what BalsaDB does only there
    "posix_fallocate": lambda: hasattr(os, "posix_fallocate"),
    "prlimit": lambda: hasattr(resource, "prlimit"),
}
"""What Linux has and macOS lacks. A test names them in its marker `needs`."""


def find(name: str) -> str | None:
    """Return where a program is, or None."""
    return next(filter(None, map(shutil.which, (name, *ALSO.get(name, ()), f"{SERVERS}/{name}"))), None)


def require(name: str) -> str:
    """Return where a program is; without it the test is skipped."""
    found = find(name)
    if found is None and not PACKAGES[name]:
        lacks(f"{name} (from conda-forge; see .ci/install)")
    return found or lacks(f"{name} (apt install {PACKAGES[name]})")


def require_package(name: str) -> None:
    """Skip the test unless a Python package of the extra `dev` is installed."""
    if name not in sys.modules and importlib.util.find_spec(name) is None:
        lacks(f"the Python package {name} (make setup-all)")


def require_ability(name: str) -> None:
    """Skip the test unless the system has one of ABILITIES. Only Linux is expected to have them all."""
    if not ABILITIES[name]():
        (lacks if sys.platform == "linux" else leave_out)(name)


def lacks(what: str) -> NoReturn:
    """Skip the running test, because this machine lacks something."""
    import pytest  # CI asks this file for packages before there is an environment

    if os.environ.get("BALSADB_TEST_EVERYTHING"):
        pytest.fail(f"{LACKS}{what}, and nothing may be left out")
    leave_out(what)


def leave_out(what: str) -> NoReturn:
    """Skip the running test even with BALSADB_TEST_EVERYTHING, because another stage or system runs it."""
    import pytest

    pytest.skip(LACKS + what)


def unpack(archive: Path, target: Path) -> None:
    """Unpack a tar file."""
    with tarfile.open(archive) as file:
        file.extractall(target)


if __name__ == "__main__":
    print(*sorted({package for name, package in PACKAGES.items() if package and find(name) is None}))
