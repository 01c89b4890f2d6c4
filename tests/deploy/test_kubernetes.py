"""The Helm chart through a cluster's life, with a real API server and controllers, and pods as processes."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

import balsadb
from compatibility import releases
from deploy.kubernetes.control_plane import ControlPlane
from deploy.kubernetes.kubelet import DESK, Kubelet
from e2e.load import wait_until
from e2e.network import Network
from installed import require

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]

ROOT = Path(__file__).parents[2]
CHART = ROOT / "deploy/helm/balsadb"
NAMES = [f"balsadb-{ordinal}.balsadb-peers" for ordinal in range(1, 6)]
SECONDS = 180


class Cluster:
    def __init__(self, directory: Path, stack: contextlib.ExitStack) -> None:
        require("curl")
        self.directory, self._stack = directory, stack
        network = stack.enter_context(Network([DESK, *NAMES], directory))
        self._desk = network.machines[DESK]
        self.plane = ControlPlane(directory, stack)
        self.run = self.plane.run
        old = releases.sources("0.3.0", directory / "release", "deploy/kubernetes")
        sources = {"new": Path(balsadb.__file__).parents[1], "old": old}
        self.kubelet = Kubelet(
            self.plane, network, {name: self._image(name, path) for name, path in sources.items()}, directory
        )
        stack.callback(self.kubelet.close)
        self.environment = os.environ | {"BALSADB_SERVERS": ",".join(f"{name}:7001" for name in NAMES[:3])}

    def _image(self, name: str, source: Path) -> Path:
        program = self.directory / name / "balsadb"
        program.parent.mkdir()
        program.write_text(f'#!/bin/sh\nPYTHONPATH={source} exec {sys.executable} -P -m balsadb "$@"\n')
        program.chmod(0o755)
        return program.parent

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
        return [ids[f"{name}:8001"] for name in NAMES[:replicas]]

    def lose(self, *ordinals: int) -> None:
        """Destroy pods with their volumes."""
        names = [f"balsadb-{ordinal}" for ordinal in ordinals]
        self.run(f"kubectl delete pvc {' '.join(f'data-{name}' for name in names)}")
        self.run(f"kubectl delete pod {' '.join(names)}")

    @contextlib.contextmanager
    def load(self):
        line = self._desk.inside(sys.executable, str(Path(__file__).parent / "kubernetes/writer.py"))
        with subprocess.Popen(line, stdout=subprocess.PIPE, text=True, env=self.environment) as writer:
            try:
                assert writer.stdout.readline() == "writing\n"
                yield
                writer.terminate()
                self.written = writer.communicate(timeout=SECONDS)[0].strip()
                assert writer.returncode == 0
            finally:
                writer.kill()


@pytest.fixture
def cluster(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Cluster(tmp_path, stack)


def test_a_cluster_is_upgraded_resized_and_repaired_under_load(cluster):
    run, directory = cluster.run, cluster.directory
    run(
        f"cd {directory}; umask 077; openssl rand -hex 32 > peer-secret; openssl rand -hex 32 > password\n"
        "kubectl create secret generic balsadb --from-file=peer-secret --from-file=password\n"
        "sed -i 's/ image: .*/ image: old/' release/deploy/kubernetes/statefulset.yaml\n"
        "kubectl apply -f release/deploy/kubernetes"
    )
    cluster.environment |= dict.fromkeys(("BALSADB_PASSWORD_FILE", "PASSWORD_FILE"), f"{directory}/password")
    assert cluster.wait_for(3, "old") == [1, 2, 3]
    with cluster.load():
        run("kubectl delete statefulset balsadb --cascade=orphan")
        run(f"helm install balsadb {CHART} --set image=new --take-ownership --server-side=false")
        assert cluster.wait_for(3) == [1, 2, 3]
        cluster.upgrade("replicas=5")
        assert sorted(cluster.wait_for(5)) == [1, 2, 3, 4, 5]
        cluster.upgrade("replicas=3")
        assert cluster.wait_for(3) == [1, 2, 3]
        cluster.upgrade("replicas=5")
        assert sorted(cluster.wait_for(5)) == [1, 2, 3, 6, 7]
        cluster.upgrade("replicas=3")
        cluster.wait_for(3)
        cluster.lose(2)
        assert cluster.wait_for(3) == [1, 8, 3]
        for pod in list(cluster.kubelet.pods.values()):
            pod.kill()
        run("kubectl delete pods -l app.kubernetes.io/name=balsadb")
        assert cluster.wait_for(3) == [1, 8, 3]
    assert cluster.balsadb("digest").returncode == 0

    cluster.lose(1, 2)
    advice = "run balsadb recover on a surviving node"
    wait_until(lambda: advice in cluster.kubelet.log("balsadb-1"), SECONDS, "the log says what to do")
    assert not any(pod.is_ready for pod in cluster.kubelet.pods.values())
    assert cluster.balsadb("put", "key", "value", "--timeout", "3").returncode == 1
    volume = cluster.plane.call("/persistentvolumeclaims/data-balsadb-3")["metadata"]["uid"]
    token = cluster.balsadb("recover", str(directory / volume)).stdout.partition("--confirm ")[2].split()[0]
    cluster.upgrade(f"recover.balsadb-3={token}")
    run("kubectl delete pod balsadb-3")
    assert sorted(cluster.wait_for(3)) == [3, 9, 10]
    assert cluster.balsadb("get", "count").stdout.strip() == cluster.written


def test_a_cluster_with_tls_is_installed_backed_up_restored_and_used_through_the_sidecar(cluster):
    run, certs = cluster.run, cluster.directory / "certs"
    made = cluster.balsadb("certs", "init", str(certs), "--any-id", ",".join(["balsadb", *NAMES]))
    assert made.returncode == 0, made.stderr
    run(f"kubectl create secret generic balsadb --from-file={certs}/balsadb")
    storage = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = cluster.plane.call(
        "/persistentvolumeclaims", "POST", {"metadata": {"name": "b"}, "spec": storage}
    )
    install = f"helm install balsadb {CHART} --set image=new,tls=true,backup.claim=b"
    run(f"{install},backup.to=/backups,backup.every=5s")
    client = f"{certs}/client"
    cluster.environment |= {
        "BALSADB_CERTS": client,
        "PASSWORD_FILE": f"{client}/password",
        "CA": f"{client}/ca.pem",
    }
    assert cluster.wait_for(3) == [1, 2, 3]
    with cluster.load():
        cluster.lose(1)
        assert cluster.wait_for(3) == [4, 2, 3]
        cluster.upgrade("replicas=4")
        assert cluster.wait_for(4) == [4, 2, 3, 5]

    backups = cluster.directory / claim["metadata"]["uid"]
    before = set(backups.glob("*.balsa"))
    wait_until(lambda: len(set(backups.glob("*.balsa")) - before) > 1, SECONDS, "a backup has all writes")
    run("helm uninstall balsadb; kubectl wait --for=delete pods --all --timeout=2m")
    run("kubectl delete pvc -l app.kubernetes.io/name=balsadb")
    run(f"{install},restore=/backups/{max(backups.glob('*.balsa')).name}")
    assert cluster.wait_for(3) == [1, 2, 3]

    password = (certs / "client/password").read_text().strip()
    run("kubectl label namespace default pod-security.kubernetes.io/enforce-")
    run(
        f"kubectl create job shop --image=new --dry-run=client -o json -- {require('redis-cli')} "
        f"-a {password} --no-auth-warning get count | kubectl patch --local -f - -o json --patch "
        "\"$(kubectl get configmap balsadb -o jsonpath='{.data.proxy-sidecar}')\" | kubectl create -f -\n"
        "kubectl wait --for=condition=complete job/shop --timeout=2m"
    )
    (log,) = cluster.directory.glob("shop-*.log")
    assert cluster.written in log.read_text().splitlines()
