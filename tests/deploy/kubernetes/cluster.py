"""A control plane, a kubelet and a client's machine, on which the chart is installed."""

from __future__ import annotations

import contextlib
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import balsadb
from compatibility import releases
from deploy.chart import CHART, ROOT
from deploy.kubernetes.control_plane import ControlPlane
from deploy.kubernetes.kubelet import DESK, Kubelet
from e2e.network import Network
from installed import require
from kit.waiting import wait_until

PAGE = ROOT / "docs/kubernetes.md"
SECONDS = 180


class Cluster:
    def __init__(self, directory: Path, stack: contextlib.ExitStack, name: str, old: str, ipv6: bool) -> None:
        """`name` is that of the StatefulSet, and `old` the release in the image "old"."""
        require("curl")
        self.directory = directory
        self.names = [f"{name}-{ordinal}.{name}-peers" for ordinal in range(1, 6)]
        network = stack.enter_context(Network([DESK, *self.names], directory, ipv6=ipv6))
        self._desk = network.machines[DESK]
        self.plane = ControlPlane(directory, stack, ipv6=ipv6)
        self.run = self.plane.run
        sources = {"new": Path(balsadb.__file__).parents[1]}
        if old:
            sources["old"] = releases.sources(old, directory / "release", "deploy")
        self.kubelet = Kubelet(
            self.plane, network, {name: self._image(name, path) for name, path in sources.items()}, directory
        )
        stack.callback(self.kubelet.close)
        self.environment = os.environ | {
            "BALSADB_SERVERS": ",".join(f"{name}:7001" for name in self.names[:3])
        }

    def _image(self, name: str, source: Path) -> Path:
        program = self.directory / name / "balsadb"
        program.parent.mkdir()
        program.write_text(f'#!/bin/sh\nPYTHONPATH={source} exec {sys.executable} -P -m balsadb "$@"\n')
        program.chmod(0o755)
        (program.parent / "python").symlink_to(sys.executable)
        return program.parent

    def make_secret(self, name: str = "balsadb") -> None:
        """Make the Secret as the manual does."""
        files = re.findall(r"(?m)^\(umask 077.*", PAGE.read_text())[0]
        self.run(
            f"cd {self.directory}; {files}\n"
            f"kubectl create secret generic {name} --from-file=peer-secret --from-file=password"
        )
        self.environment |= dict.fromkeys(
            ("BALSADB_PASSWORD_FILE", "PASSWORD_FILE"), f"{self.directory}/password"
        )

    def balsadb(self, *words: str) -> subprocess.CompletedProcess[str]:
        line = self._desk.inside(str(self.directory / "new/balsadb"), *words)
        return subprocess.run(line, capture_output=True, text=True, env=self.environment, timeout=SECONDS)

    def upgrade(self, values: str) -> None:
        self.run(f"helm upgrade balsadb {CHART} --reuse-values --set {values}")

    def wait_for(self, replicas: int, image: str = "new") -> list[int]:
        """Wait until all pods are ready and are the only voters; return their ids, by ordinal."""
        ids: dict[str, int] = {}

        def is_settled() -> bool:
            pods = [pod for pod in list(self.kubelet.pods.values()) if pod.is_alive() and pod.name[-2] == "-"]
            if [(pod.is_ready, pod.is_deleted, pod.image) for pod in pods] != [
                (True, False, image)
            ] * replicas:
                return False
            members = json.loads(self.balsadb("member", "list", "--json").stdout or "{}").get("members", ())
            ids.clear()
            ids.update({member["peer_address"]: member["id"] for member in members})
            return [(one["role"], one["connected"]) for one in members] == [("voter", 1)] * replicas

        wait_until(is_settled, SECONDS, f"{replicas} pods are the voters")
        return [ids[f"{name}:8001"] for name in self.names[:replicas]]

    def lose(self, *ordinals: int) -> None:
        """Destroy pods with their volumes."""
        names = [f"balsadb-{ordinal}" for ordinal in ordinals]
        self.run(f"kubectl delete pvc {' '.join(f'data-{name}' for name in names)}")
        self.run(f"kubectl delete pod {' '.join(names)}")

    @contextlib.contextmanager
    def load(self):
        line = self._desk.inside(sys.executable, str(Path(__file__).parent / "writer.py"))
        with subprocess.Popen(line, stdout=subprocess.PIPE, text=True, env=self.environment) as writer:
            try:
                assert writer.stdout.readline() == "writing\n"
                yield
                writer.terminate()
                self.written = writer.communicate(timeout=SECONDS)[0].strip()
                assert writer.returncode == 0
            finally:
                writer.kill()
