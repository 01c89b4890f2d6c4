"""What the Helm chart renders. `test_kubernetes.py` runs it."""

from __future__ import annotations

import os
import re
import runpy
import shutil
import subprocess
from hashlib import sha256

import pytest
import yaml

from compatibility import releases
from deploy.chart import CHART, ROOT, parent_chart, render
from installed import require

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def plain():
    return render()


def shell(container: dict, directory, programs: dict[str, str], **variables: str):
    """Run a container's script with stand-ins for its programs, and `directory` for its Secret."""
    for name, script in programs.items():
        (directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (directory / name).chmod(0o755)
    script = container["command"][-1].replace("/run/balsadb", str(directory))
    environment = {"PATH": f"{directory}:{os.environ['PATH']}", **variables}
    return subprocess.run([require("sh"), "-ec", script], env=environment, capture_output=True, text=True)


def test_settings_restart_the_pods_and_run_a_repair_but_replicas_and_restores_do_not(plain):
    def restarts(values: str) -> tuple[bool, bool]:
        objects = render(values)
        (repair,) = [name for name in objects if name.startswith("Job/db-repair")]
        assert repair not in plain or objects[repair]["spec"] == plain[repair]["spec"], "a Job can't change"
        return objects.pod != plain.pod, repair not in plain

    assert restarts("replicas: 5\nrestore: /backups/a\nrecover: {db-1: token}") == (False, False)
    assert restarts("settings: {max-clients: 5}") == (True, True)
    assert restarts("jobPodAnnotations: {a: b}") == (False, True)


def test_the_alerts_match_the_job_of_a_release_with_any_name():
    objects = render("monitoring: {serviceMonitor: true, alerts: true}")
    (endpoint,) = objects.one("ServiceMonitor")["spec"]["endpoints"]
    (job,) = [rule["replacement"] for rule in endpoint["relabelings"] if rule["targetLabel"] == "job"]
    rules = objects.one("PrometheusRule")["spec"]
    assert rules == yaml.safe_load((ROOT / "deploy/prometheus-alerts.yaml").read_text())
    patterns = re.findall(r'job=~"([^"]*)"', str(rules))
    assert patterns
    assert all(re.fullmatch(pattern, job) for pattern in patterns)
    assert job.endswith("/shop/db")


@pytest.mark.parametrize("values", ["", "networkPolicy: {clients: null}"])
def test_only_nodes_reach_the_peer_port_and_prometheus_reaches_the_metrics(values):
    objects = render(values)
    rules = objects.one("NetworkPolicy")["spec"]["ingress"]

    def sources(port: str) -> list[dict]:
        return [source for rule in rules if {"port": port} in rule["ports"] for source in rule["from"]]

    assert all(rule["from"] for rule in rules)
    assert sources("peers") == [{"podSelector": {"matchLabels": {"app.kubernetes.io/name": "db"}}}]
    hook = objects["Job/db-shrink"]["spec"]["template"]["metadata"]["labels"]
    assert {"podSelector": {"matchLabels": hook}} in sources("clients")
    prometheus = {"matchLabels": {"app.kubernetes.io/name": "prometheus"}}
    assert {"namespaceSelector": {}, "podSelector": prometheus} in sources("http")


def test_a_release_of_the_first_chart_keeps_what_can_not_change_and_may_reuse_its_values(plain, tmp_path):
    first = releases.sources("0.4.0", tmp_path, "deploy/helm").parent / "deploy/helm/balsadb"
    before = render(chart=first)
    assert before.keys() <= plain.keys()
    old, new = (objects.one("StatefulSet")["spec"] for objects in (before, plain))
    for field in "selector", "serviceName", "podManagementPolicy":
        assert old[field] == new[field]
    assert old["volumeClaimTemplates"][0].items() <= new["volumeClaimTemplates"][0].items()
    assert before.settings == plain.settings
    # `--reuse-values` replaces the chart's defaults with the former ones.
    shutil.copytree(CHART, tmp_path / "reused")
    shutil.copy(first / "values.yaml", tmp_path / "reused")
    assert render(chart=tmp_path / "reused") == plain


def test_a_subchart_takes_neither_the_names_nor_the_pods_of_its_parent_or_of_another_copy(tmp_path):
    values = "global: {a: b}\nbalsadb: {image: x, enabled: true}\ncache: {image: x}"
    objects = render(values, parent_chart(tmp_path, "cache"), image="")
    assert all(re.match(r"\w+/db-(balsadb|cache)\b", name) for name in objects)
    for name in "db-balsadb", "db-cache":
        assert objects[f"Service/{name}"]["spec"]["selector"] == {"app.kubernetes.io/name": name}
        assert f'"{name}-1.{name}-peers"' in objects[f"ConfigMap/{name}"]["data"]["balsadb.toml"]


@pytest.mark.parametrize(
    ("values", "name"),
    [
        ("nameOverride: cache", "db-cache"),
        (f"fullnameOverride: {'n' * 60}", "n" * 52),
        (f"nameOverride: {'n' * 60}", f"db-{'n' * 40}-{sha256(b'db-' + b'n' * 60).hexdigest()[:8]}"),
    ],
    ids=["name", "long full name", "long name"],
)
def test_another_name_replaces_that_of_the_release_everywhere(values, name):
    objects = render(f"{values}\ncertManager: {{enabled: true}}\nmonitoring: {{serviceMonitor: true}}")
    assert f"StatefulSet/{name}" in objects
    assert all(len(one["metadata"]["name"]) <= 63 for one in objects.all("Job") + objects.all("Service"))
    assert not re.findall(
        r"\bdb\b(?!-cache|-nn)", str(objects).replace("'app.kubernetes.io/instance': 'db'", "")
    )


def test_argo_cd_runs_the_hook_only_before_a_sync_and_it_needs_no_other_object():
    objects = render("serviceAccount: {create: true}\ncertManager: {enabled: true}")
    (hook,) = [one for one in objects.values() if "helm.sh/hook" in one["metadata"].get("annotations", ())]
    assert hook["metadata"]["annotations"]["argocd.argoproj.io/hook"] == "PreSync"
    assert hook["spec"]["activeDeadlineSeconds"]
    pod = hook["spec"]["template"]["spec"]
    assert "serviceAccountName" not in pod
    (volume,) = pod["volumes"]
    assert [source["secret"]["optional"] for source in volume["projected"]["sources"]] == [True] * 3


@pytest.mark.parametrize(
    ("kept", "pods", "status"),
    [(0, "1 2 3 4 5", 0), (1, "", 0), (1, "1 2 3", 0), (1, "1 2 3 4", 1), (1, "1 2 3 5", 1)],
)
def test_the_hook_stops_an_upgrade_only_if_pods_would_go_that_may_be_members(
    plain, tmp_path, kept, pods, status
):
    (container,) = plain["Job/db-shrink"]["spec"]["template"]["spec"]["containers"]
    resolver = f'for n in {pods}; do case "$*" in *db-$n.db-peers*) echo $n ;; esac; done; exit 2'
    assert shell(container, tmp_path, {"balsadb": f"exit {kept}", "getent": resolver}).returncode == status


@pytest.mark.parametrize(("address", "host"), [("10.1.2.3", "0.0.0.0"), ("fd00::3", "[::]")])
def test_a_node_listens_in_the_family_of_its_pod(plain, tmp_path, address, host):
    words = shell(plain.server, tmp_path, {"balsadb": 'echo "$@"'}, POD_IP=address).stdout.split()
    ports = {"listen": 7001, "peer-listen": 8001, "http-listen": 9001}
    assert set(words) == {"serve", *(f"--{flag}={host}:{port}" for flag, port in ports.items())}


def test_a_listen_address_in_the_settings_wins_over_the_image_and_the_pod():
    server = render("settings: {listen: '[::]:7001'}").server
    assert {"name": "BALSADB_LISTEN", "value": "[::]:7001"} in server["env"]
    assert "--listen" not in server["command"][-1]


def test_with_tls_a_node_uses_the_peer_secret_if_there_is_one(tmp_path):
    server, programs = render("tls: true").server, {"balsadb": "echo $BALSADB_PEER_SECRET_FILE"}
    assert shell(server, tmp_path, programs).stdout == "\n"
    (tmp_path / "peer-secret").touch()
    assert shell(server, tmp_path, programs).stdout == f"{tmp_path}/peer-secret\n"


def test_a_node_reads_the_mounted_secret_itself_so_that_it_sees_updates(plain):
    directory = os.path.dirname(plain.settings["password_file"])
    (mount,) = [mount for mount in plain.server["volumeMounts"] if mount["mountPath"] == directory]
    (volume,) = [volume for volume in plain.pod["spec"]["volumes"] if volume["name"] == mount["name"]]
    assert "subPath" not in mount
    assert volume["projected"] == {
        "defaultMode": 0o440,
        "sources": [{"secret": {"name": "db", "optional": False}}],
    }


def test_the_issuer_of_a_company_signs_for_the_client_port_but_never_for_the_peers():
    company = {"name": "company", "kind": "ClusterIssuer"}
    objects = render(
        f"replicas: 11\ncertManager: {{enabled: true, issuerRef: {company}, dnsNames: [db.example]}}"
    )
    clients, peers = (objects[f"Certificate/{name}"]["spec"] for name in ("db-tls", "db-peer-tls"))
    assert clients["issuerRef"] == company
    assert {*objects.settings["peers"], "db", "db.shop.svc", "db.example"} <= set(clients["dnsNames"])
    assert objects[f"Issuer/{peers['issuerRef']['name']}"]["spec"] == {"ca": {"secretName": "db-peer-ca"}}
    assert "Issuer/db-ca" not in objects
    assert "db-tls" in objects.one("ConfigMap")["data"]["proxy-sidecar"]


@pytest.mark.parametrize("values", ["rbac: {create: false}", "updateStrategy: OnDelete"])
def test_nothing_deletes_pods_if_that_is_not_wanted(plain, values):
    added = plain.keys() - render(values).keys()
    assert {name.partition("/")[0] for name in added} == {"Job", "ServiceAccount", "Role", "RoleBinding"}


def test_the_repair_deletes_only_pods_that_are_outdated_and_stay_unready(monkeypatch):
    # By ordinal: the revision, and whether it is ready at the first look and at later ones.
    pods = {
        1: ("old", False, False),
        2: ("old", False, True),
        3: ("new", False, False),
        4: ("old", True, False),
    }
    seconds, deleted = [], []
    monkeypatch.setattr("time.sleep", seconds.append)

    def call(path, method="GET", body=None):
        if "statefulsets" in path:
            # The controller sees the new template after a second.
            status = (
                {"observedGeneration": 2, "updateRevision": "new"} if seconds else {"updateRevision": "old"}
            )
            return {"metadata": {"generation": 2}, "spec": {"replicas": 5}, "status": status}
        if method == "DELETE":
            return deleted.append((path, body))
        if (pod := pods.get(int(path[-1]))) is None:
            return {}
        ready = {"type": "Ready", "status": str(pod[min(len(seconds), 2)])}
        metadata = {"uid": path[-1], "labels": {"controller-revision-hash": pod[0]}}
        return {"metadata": metadata, "status": {"conditions": [ready]}}

    runpy.run_path(str(CHART / "files/repair.py"))["repair"](call, "shop", "db")
    assert deleted == [("/api/v1/namespaces/shop/pods/db-1", {"preconditions": {"uid": "1"}})]
