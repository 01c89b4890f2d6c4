"""Which values the Helm chart takes, and what it makes of them."""

from __future__ import annotations

import pytest

from balsadb.server.config import SETTINGS, make_config
from deploy.chart import CHART, render

pytestmark = pytest.mark.slow


def config_of(values: str):
    return make_config(render(values).settings | {"name": "db-2.db-peers"})


def test_the_image_must_be_named():
    with pytest.raises(ValueError, match="set image"):
        render(image="")


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ("replicaCount: 5", "replicaCount"),
        ("replicas: 0", "replicas"),
        ("backup: {too: /backups}", "too"),
        ("tls: 'false'", "tls"),
        ("storage: {size: 20GB}", "size"),
        ("settings: {cache-byte: 1Gi}", "settings.cache-byte is no flag"),
        ("settings: {listen: '0.0.0.0:6379'}", "must have the port 7001"),
        ("settings: {unix-socket-mode: 660}", "write it as 0660"),
    ],
)
def test_a_wrong_value_is_refused_by_name(values, named):
    with pytest.raises(ValueError, match=named):
        render(values)


@pytest.mark.parametrize("tag", ["1.10", "1.0", "0123456"])
def test_a_tag_that_yaml_has_read_as_a_number_is_refused(tag):
    with pytest.raises(ValueError, match="tag"):
        render(image=f"image: {{repository: x, tag: {tag}}}")


def test_global_pull_secrets_are_added():
    assert "[{'name': 'all'}, {'name': 'own'}]" in str(
        render("global: {imagePullSecrets: [all]}\nimagePullSecrets: [own]")
    )


def test_the_chart_knows_every_flag_of_balsadb_serve():
    flags = (CHART / "templates/_settings.tpl").read_text().partition("{{- end }}")[0].rpartition("}}")[2]
    assert flags.split() == sorted(SETTINGS), "list them in deploy/helm/balsadb/templates/_settings.tpl"


def test_the_settings_are_those_of_balsadb_serve():
    config = config_of(
        "settings: {cache-bytes: 1GiB, maxmemory: db1=2gb}\nbackup: {to: s3://bucket/db, keep: 7}"
    )
    assert (config.id, config.advertise, len(config.cluster)) == (2, "db-2.db-peers:7001", 3)
    assert (config.cache_bytes, config.backup_dir, config.backup_keep) == (1 << 30, "s3://bucket/db", 7)
    assert config.maxmemory == "db1=2gb"


def test_settings_may_be_spelled_as_in_yaml_and_kubernetes():
    config = config_of(
        """
        backup: {to: /backups, every: 1h30m}
        settings:
          cacheBytes: 1.5Gi
          vector-cache-bytes: 512Mi
          memory-bytes: 4Gi
          snapshot_log_bytes: 134217728
          maxmemory: 2G,db1=512Mi
          max-clients: 1000000
          dashboard-commands: no
          cluster-enabled: no
          master-names: [one, two]
          unix-socket: /tmp/socket
          unix-socket-mode: 0660
          log_format: text
          heartbeat-ms: null
        """.replace("\n        ", "\n")
    )
    assert (config.cache_bytes, config.snapshot_log_bytes) == (3 << 29, 1 << 27)
    assert config.memory_bytes == 1 << 32
    assert config.vector_cache_bytes == 1 << 29
    assert (config.maxmemory, config.max_clients) == (f"2000000000,db1={1 << 29}", 1_000_000)
    assert (config.dashboard_commands, config.cluster_enabled, config.log_format) == ("no", False, "text")
    assert (config.master_names, config.unix_socket_mode) == (("one", "two"), 0o660)
    assert (config.backup_every_ms, config.heartbeat_ms) == (5_400_000, 50)


def test_other_values_may_be_spelled_as_in_yaml_and_kubernetes():
    objects = render(
        """
        image: {repository: example/balsadb, tag: "20261230", digest: "sha256:ab"}
        imagePullSecrets: [one, {name: two}]
        updateStrategy: {type: OnDelete}
        storage: {size: 21474836480, className: "1"}
        existingSecret: "no"
        podLabels: {tier: 1, canary: true}
        extraEnv: [{name: A, value: 10000000}]
        """.replace("\n        ", "\n"),
        image="",
    )
    spec = objects.one("StatefulSet")["spec"]
    assert objects.server["image"] == "example/balsadb:20261230@sha256:ab"
    assert objects.pod["spec"]["imagePullSecrets"] == [{"name": "one"}, {"name": "two"}]
    assert spec["updateStrategy"] == {"type": "OnDelete"}
    claim = spec["volumeClaimTemplates"][0]["spec"]
    assert (claim["resources"]["requests"]["storage"], claim["storageClassName"]) == (20 << 30, "1")
    assert "{'secret': {'name': 'no'," in str(objects.pod)
    assert {"tier": "1", "canary": "true"}.items() <= objects.pod["metadata"]["labels"].items()
    assert objects.server["env"][-1] == {"name": "A", "value": "10000000"}


def test_the_usual_values_of_a_chart_reach_their_places():
    objects = render(
        """
        secret: ours
        commonLabels: {team: shop, app.kubernetes.io/name: other}
        commonAnnotations: {owner: ada}
        podAnnotations: {prometheus.io/scrape: "false"}
        service: {annotations: {balancer: internal}}
        serviceAccount: {create: true, annotations: {role: backups}}
        extraEnvFrom: [{configMapRef: {name: more}}]
        backup: {credentials: bucket}
        priorityClassName: high
        podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
        securityContext: {readOnlyRootFilesystem: false}
        """.replace("\n        ", "\n")
    )
    for one in objects.values():
        metadata = one["metadata"]
        assert (metadata["labels"]["team"], metadata["annotations"]["owner"]) == ("shop", "ada")
        assert metadata["namespace"] == "shop"
    for one in objects.all("Job") + objects.all("StatefulSet"):
        pod = one["spec"]["template"]
        assert pod["metadata"]["labels"]["team"] == "shop"
        assert pod["metadata"]["labels"]["app.kubernetes.io/name"].startswith("db")
        assert pod["spec"]["securityContext"].keys() == {"runAsNonRoot", "fsGroupChangePolicy"}
        assert pod["spec"]["containers"][0]["securityContext"]["readOnlyRootFilesystem"] is False
        assert pod["spec"]["priorityClassName"] == "high"
    assert objects["Service/db"]["metadata"]["annotations"]["balancer"] == "internal"
    assert objects.pod["metadata"]["annotations"]["prometheus.io/scrape"] == "false"
    account = objects[f"ServiceAccount/{objects.pod['spec']['serviceAccountName']}"]
    assert account["metadata"]["annotations"]["role"] == "backups"
    assert objects.server["envFrom"] == [
        {"secretRef": {"name": "bucket"}},
        {"configMapRef": {"name": "more"}},
    ]
    assert "{'secret': {'name': 'ours'," in str(objects.pod)
