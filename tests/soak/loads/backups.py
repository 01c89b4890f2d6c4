"""Backups verify, and the last one restores."""

from __future__ import annotations

from pathlib import Path

from balsadb import BlockingClerk
from balsadb.testing import LocalCluster
from soak.deployment import BACKUPS_KEPT, PATIENCE_SECONDS, balsadb
from soak.loads.load import Load
from soak.loads.long_reads import SlidingWindows
from soak.results import WrongResult


def _succeed(*arguments: object) -> None:
    if (result := balsadb(*arguments)).returncode:
        raise WrongResult(f"balsadb {arguments[0]} failed: {result.stderr}")


class Backups(Load):
    """Runs `balsadb backup`, which verifies its file. The nodes take scheduled backups besides."""

    rate = 1 / 100

    def __init__(self, name, deployment, seed, windows: SlidingWindows) -> None:
        super().__init__(name, deployment, seed)
        self._windows = windows
        self._file = deployment.scratch / "manual.balsa"
        self._take = ("backup", self._file, "--servers", ",".join(deployment.cluster.servers))

    def step(self) -> None:
        self._file.unlink(missing_ok=True)
        with self.timed():
            failed = balsadb(*self._take).returncode
        if failed:  # a fault may have struck its source
            self.cut_off += 1
        else:
            self.checked += 1

    def conclude(self) -> None:
        if self.cut_off > 1 + self.checked // 4:
            raise WrongResult(f"{self.cut_off} backups failed, and {self.checked} succeeded")
        scheduled = sorted((self.deployment.scratch / "backups").glob("*.balsa"))
        if len(scheduled) > BACKUPS_KEPT + 1:
            raise WrongResult(f"{len(scheduled)} scheduled backups are kept")
        if scheduled:
            _succeed("backup", "--verify", scheduled[-1])
        first_min = self._windows.first
        self._file.unlink(missing_ok=True)
        _succeed(*self._take)
        self._check_restored(self._file, first_min)
        self.checked += 1

    def _check_restored(self, file: Path, first_min: int) -> None:
        cluster = LocalCluster(1, directory=self.deployment.scratch / "restored")
        node = cluster.nodes[1]
        _succeed(
            "restore", file, "--id", 1, "--data-dir", node.data_dir, "--cluster", f"1={node.peer_address}"
        )
        with cluster, BlockingClerk(cluster.servers, timeout=PATIENCE_SECONDS) as clerk:
            self._windows.check_all(clerk, first_min)
