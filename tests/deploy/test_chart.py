"""What the Helm chart renders. `test_kubernetes.py` runs it."""

from __future__ import annotations

import re
import subprocess
import tomllib
from pathlib import Path

import pytest
import yaml

from balsadb.server.config import make_config
from installed import require

ROOT = Path(__file__).parents[2]


def render(values: str = "image=x") -> dict[str, dict]:
    line = [require("helm"), "template", "db", ROOT / "deploy/helm/balsadb", "-n", "shop", "--set", values]
    done = subprocess.run(line, capture_output=True, text=True)
    if done.returncode:
        raise ValueError(done.stderr)
    return {found["kind"]: found for found in yaml.safe_load_all(done.stdout) if found}


def test_the_image_must_be_named():
    with pytest.raises(ValueError, match="set image"):
        render("replicas=3")


def test_the_settings_are_those_of_balsadb_serve():
    objects = render("image=x,settings.cache-bytes=1GiB,backup.to=s3://bucket/db,backup.keep=7")
    settings = tomllib.loads(objects["ConfigMap"]["data"]["balsadb.toml"])
    given = {name.replace("-", "_"): value for name, value in settings.items()}
    config = make_config(given | {"name": "db-2.db-peers"})
    assert (config.id, config.advertise, len(config.cluster)) == (2, "db-2.db-peers:7001", 3)
    assert (config.cache_bytes, config.backup_dir, config.backup_keep) == (1 << 30, "s3://bucket/db", 7)


def test_settings_restart_the_pods_but_replicas_and_repairs_do_not():
    def template(values: str) -> dict:
        return render(f"image=x,{values}")["StatefulSet"]["spec"]["template"]

    assert template("replicas=3") == template("replicas=5,restore=/backups/a,recover.db-1=token")
    assert template("replicas=3") != template("settings.max-clients=5")


def test_the_alerts_match_the_job_of_a_release_with_any_name():
    objects = render("image=x,monitoring.serviceMonitor=true,monitoring.alerts=true")
    (endpoint,) = objects["ServiceMonitor"]["spec"]["endpoints"]
    (job,) = [rule["replacement"] for rule in endpoint["relabelings"] if rule["targetLabel"] == "job"]
    rules = objects["PrometheusRule"]["spec"]
    assert rules == yaml.safe_load((ROOT / "deploy/prometheus-alerts.yaml").read_text())
    patterns = re.findall(r'job=~"([^"]*)"', str(rules))
    assert patterns
    assert all(re.fullmatch(pattern, job) for pattern in patterns)
    assert job.endswith("/shop/db")


@pytest.mark.parametrize("values", ["", ",networkPolicy.clients=null"])
def test_only_nodes_reach_the_peer_port_and_prometheus_reaches_the_metrics(values):
    rules = render(f"image=x{values}")["NetworkPolicy"]["spec"]["ingress"]

    def sources(port: str) -> list[dict]:
        return [source for rule in rules if {"port": port} in rule["ports"] for source in rule["from"]]

    assert all(rule["from"] for rule in rules)
    assert sources("peers") == [{"podSelector": {"matchLabels": {"app.kubernetes.io/name": "db"}}}]
    prometheus = {"matchLabels": {"app.kubernetes.io/name": "prometheus"}}
    assert {"namespaceSelector": {}, "podSelector": prometheus} in sources("http")
