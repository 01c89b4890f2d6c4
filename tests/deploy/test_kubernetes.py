"""The Helm chart through a cluster's life, with a real API server and controllers, and pods as processes.

These tests use the real API server and the StatefulSet and Job controllers of Kubernetes, with RBAC and the
`restricted` Pod Security Standard. A stand-in for the kubelet runs the pods' commands, probes and hooks as
processes in network namespaces.

A client writes during the following changes, and the test fails if an acknowledged write is lost:

* upgrades from 0.3.0 and 0.4.0;
* scaling up and down, the loss of a volume, and a restart of all pods;
* changing the password, turning on TLS, and renewing certificates.

There are also tests of a subchart, IPv6, a mistyped image, a lost majority, backup and restore on a volume,
and the proxy as a sidecar.
"""

from __future__ import annotations

import base64
import contextlib
import json
import re

import pytest

from compatibility.releases import LAST
from deploy.chart import CHART, parent_chart
from deploy.kubernetes import cert_manager
from deploy.kubernetes.cluster import PAGE, SECONDS, Cluster
from installed import require
from kit.waiting import wait_until

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]


@pytest.fixture
def make_cluster(tmp_path):
    with contextlib.ExitStack() as stack:
        yield lambda name="balsadb", old="", ipv6=False: Cluster(tmp_path, stack, name, old, ipv6)


def test_a_cluster_is_upgraded_resized_and_repaired_under_load(make_cluster):
    cluster = make_cluster(old=LAST)
    run, directory = cluster.run, cluster.directory
    cluster.make_secret()
    run(f"helm install balsadb {directory}/release/deploy/helm/balsadb --set image=old")
    assert cluster.wait_for(3, "old") == [1, 2, 3]
    with pytest.raises(AssertionError, match="set fullnameOverride=balsadb to keep them"):
        cluster.upgrade("nameOverride=db")
    with cluster.load():
        cluster.upgrade("image=new")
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


def test_a_cluster_with_tls_is_installed_backed_up_restored_and_used_through_the_sidecar(make_cluster):
    cluster = make_cluster()
    run, certs = cluster.run, cluster.directory / "certs"
    made = cluster.balsadb("certs", "init", str(certs), "--any-id", ",".join(["balsadb", *cluster.names]))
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


def test_an_upgrade_repairs_a_mistyped_image_on_ipv6_and_commands_in_a_pod_need_no_flags(make_cluster):
    cluster = make_cluster(ipv6=True)
    cluster.make_secret()
    cluster.run(f"helm install balsadb {CHART} --set image=mistyped,serviceAccount.create=true")
    assert ":" in cluster.plane.call("/services/balsadb")["spec"]["clusterIP"]
    wait_until(lambda: len(cluster.kubelet.pods) == 4, SECONDS, "the pods are pending")
    cluster.run(f"helm upgrade balsadb {CHART} --reuse-values --set image=new --wait --timeout {SECONDS}s")
    assert cluster.wait_for(3) == [1, 2, 3]
    pod = cluster.kubelet.live("balsadb-2")
    for words in "put greeting hello", "member list", "digest", f"backup {cluster.directory}/a.balsa":
        done = pod.execute("balsadb", *words.split())
        assert done.returncode == 0, done.stderr
    assert cluster.balsadb("get", "greeting").stdout.strip() == "hello"


def test_a_subchart_gets_its_certificates_from_cert_manager_and_renewed_ones_without_a_restart(make_cluster):
    cluster = make_cluster("shop-balsadb")
    cluster.make_secret("shop-balsadb")
    cert_manager.define(cluster.plane)
    # The stand-in for the kubelet does not wait for Secrets, so there are no pods until they exist.
    shop, values = parent_chart(cluster.directory), "--set balsadb.certManager.enabled=true,balsadb.image"
    cluster.run(f"helm install shop {shop} {values}=none --set balsadb.updateStrategy=OnDelete")
    issuers = cert_manager.Issuers(cluster.plane)
    issuers.issue(days=30)
    cluster.run(f"helm upgrade shop {shop} {values}=new")
    ca = cluster.directory / "ca.pem"
    ca.write_bytes(base64.b64decode(cluster.plane.call("/secrets/shop-balsadb-tls")["data"]["ca.crt"]))
    cluster.environment |= {"BALSADB_TLS_CA": str(ca), "CA": str(ca)}
    assert cluster.wait_for(3) == [1, 2, 3]
    pods = [cluster.kubelet.live(f"shop-balsadb-{ordinal}") for ordinal in (1, 2, 3)]
    starts = [pod.starts for pod in pods]

    def days_left(ordinal: int) -> list[int]:
        url = f"https://{cluster.names[ordinal]}:9001/metrics"
        text = pods[0].execute("curl", "-fsS", "--noproxy", "*", "--cacert", str(ca), url).stdout
        found = re.findall(r"(?m)^balsadb_certificate_expiry_seconds.* (\S+)$", text)
        return [round(cert_manager.days_until(float(seconds))) for seconds in found]

    assert days_left(0).count(30) == 2
    with cluster.load():
        issuers.issue(days=90)
        wait_until(lambda: all(days_left(n).count(90) == 2 for n in range(3)), SECONDS, "they are taken up")
    assert pods[2].execute("balsadb", "digest").returncode == 0
    assert [(pod.starts, pod.is_deleted) for pod in pods] == [(count, False) for count in starts]


def test_the_manual_changes_the_password_and_turns_on_tls_under_load(make_cluster):
    cluster = make_cluster()
    cluster.make_secret()
    cluster.run(f"helm install balsadb {CHART} --set image=new")
    cluster.wait_for(3)
    blocks = re.findall(r"(?s)```\n(.*?)```", PAGE.read_text())

    def follow(words: str) -> None:
        (block,) = [block for block in blocks if words in block]
        lines = block.replace("deploy/helm/balsadb", str(CHART))
        cluster.run(f"cd {cluster.directory}; PATH={cluster.directory}/new:$PATH\n{lines}")

    def accepts(file: str) -> bool:
        flags = "--password-file", f"{cluster.directory}/{file}"
        lists = [
            cluster.balsadb("member", "list", *flags, f"--servers={name}:7001") for name in cluster.names[:3]
        ]
        return [done.returncode for done in lists] == [0] * 3

    with cluster.load():
        follow("> new-password")
        wait_until(lambda: accepts("new-password"), SECONDS, "the new password is valid")
        assert accepts("password")
    (cluster.directory / "old-password").hardlink_to(cluster.directory / "password")
    follow("mv new-password password")
    wait_until(lambda: not accepts("old-password"), SECONDS, "the old password is refused")
    assert len(cluster.kubelet.pods) == 4  # with the Job; none was restarted

    def is_rolled_out() -> bool:
        found = json.loads(cluster.run("kubectl get statefulset balsadb -o json"))
        status = found["status"]
        is_seen = status["observedGeneration"] == found["metadata"]["generation"]
        return is_seen and status["currentRevision"] == status["updateRevision"]

    with cluster.load():
        follow("balsadb certs init")
        follow("tls-optional=true")
        wait_until(is_rolled_out, SECONDS, "all pods have certificates")
    ca = f"{cluster.directory}/certs/client/ca.pem"
    cluster.environment |= {"BALSADB_TLS_CA": ca, "CA": ca}
    with cluster.load():
        follow("tls-optional=false")
        wait_until(is_rolled_out, SECONDS, "all pods need TLS")
    assert cluster.wait_for(3) == [1, 2, 3]
    del cluster.environment["BALSADB_TLS_CA"]
    assert not accepts("password")
