"""A machine with a real systemd, which is PID 1 of its own namespaces."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

from e2e.network import Namespace
from installed import lacks, require

BOOT = Path(__file__).with_name("boot.sh")
PATH = "/opt/balsadb/bin:/opt/python/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def _cgroups() -> Path:
    for line in Path("/proc/mounts").read_text().splitlines():
        _, place, kind, *_ = line.split()
        if kind == "cgroup2" and os.access(place, os.W_OK):
            return Path(place)
    lacks("a writable cgroup2")


class Machine:
    def __init__(self, name: str, place: Namespace, directory: Path) -> None:
        require("systemd-analyze")
        directory.mkdir()
        self._cgroup = _cgroups() / f"balsadb-test-{os.getpid()}-{name}"
        self._cgroup.mkdir()
        enter = ["sh", "-c", f'echo $$ > {self._cgroup}/cgroup.procs && exec "$@"', "sh"]
        unshare = ["unshare", "--kill-child", "--pid", "--mount", "--uts", "--ipc", "--cgroup"]
        script = ["bash", str(BOOT), str(directory), name, sys.base_prefix]
        boot = place.inside("setpriv", "--pdeathsig=KILL", *unshare, *script)
        self._process = subprocess.Popen([*enter, *boot], stdin=subprocess.DEVNULL)

    @property
    def _init(self) -> str:
        assert self._process.poll() is None, "the machine is down"
        pid = self._process.pid
        return Path(f"/proc/{pid}/task/{pid}/children").read_text().strip()

    def is_up(self) -> bool:
        init = self._init
        if not init or Path(f"/proc/{init}/comm").read_text() != "systemd\n":
            return False
        return self.run("systemctl is-active test.target").returncode == 0

    def path(self, path: str) -> Path:
        """Return where the test finds a file of the machine."""
        return Path(f"/proc/{self._init}/root{path}")

    def run(self, command: str, *, online: bool = False) -> subprocess.CompletedProcess[str]:
        """Run a command as root. With `online` it has the test's network and environment, as pip needs."""
        spaces = ["--mount", "--pid"] if online else ["--all"]
        environment = (dict(os.environ) if online else {}) | {"PATH": PATH, "HOME": "/root"}
        environment.pop("PYTHONPATH", None)
        return subprocess.run(
            ["nsenter", "--target", self._init, *spaces, "timeout", "600", "bash", "-ec", f"cd\n{command}"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env=environment,
        )

    def close(self) -> None:
        if self._process.poll() is None:
            os.kill(int(self._init), signal.SIGKILL)
        self._process.wait()
        for directory, _, _ in os.walk(self._cgroup, topdown=False):
            os.rmdir(directory)
