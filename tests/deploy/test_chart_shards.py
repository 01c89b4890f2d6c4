"""What the Helm chart renders for `shards`."""

from __future__ import annotations

import tomllib

import pytest

from balsadb.server.config import make_config
from deploy.chart import parent_chart, render

pytestmark = pytest.mark.slow

COMMON = """
certManager: {enabled: true}
serviceAccount: {create: true}
monitoring: {serviceMonitor: true}
restore: /backups/a
settings: {cacheBytes: 1Gi, max-clients: 50}
"""
SHARDS = """
shards:
  cache: {replicas: 5, storage: {size: 1Gi}, settings: {cache-bytes: 2Gi}}
  jobs: {parent: cache}
  gone: null
"""
GROUPS = ["db", "db-cache", "db-jobs"]


@pytest.fixture(scope="module")
def objects():
    return render(COMMON + SHARDS)


def test_a_shard_changes_only_those_objects_of_home_that_cover_all_shards(objects):
    changed = {name for name, one in render(COMMON).items() if objects[name] != one}
    assert changed == {"Certificate/db-tls", "NetworkPolicy/db", "ServiceMonitor/db"}


def test_a_shard_has_its_own_pods_and_the_secrets_of_home(objects):
    assert [one["metadata"]["name"] for one in objects.all("StatefulSet")].count("db-gone") == 0
    home, cache = (objects[f"StatefulSet/{name}"]["spec"] for name in GROUPS[:2])
    assert (cache["replicas"], objects["StatefulSet/db-jobs"]["spec"]["replicas"]) == (5, 3)
    assert cache["volumeClaimTemplates"][0]["spec"]["resources"]["requests"] == {"storage": "1Gi"}
    own = {"app.kubernetes.io/name": "db-cache"}
    assert objects["Service/db-cache"]["spec"]["selector"] == cache["selector"]["matchLabels"] == own
    assert objects["PodDisruptionBudget/db-cache"]["spec"]["selector"]["matchLabels"] == own
    ours, theirs = cache["template"]["spec"], home["template"]["spec"]
    assert (ours["volumes"][1:], ours["serviceAccountName"]) == (theirs["volumes"][1:], "db")
    (hook,) = objects["Job/db-cache-shrink"]["spec"]["template"]["spec"]["containers"]
    assert "member keep db-cache-1.db-cache-peers " in hook["command"][-1]


@pytest.mark.parametrize(("shard", "join", "gib"), [("cache", "db:7001", 2), ("jobs", "db-cache:7001", 1)])
def test_a_node_joins_its_parent_and_is_never_restored(objects, shard, join, gib):
    files, name = objects[f"ConfigMap/db-{shard}"]["data"], f"db-{shard}-2.db-{shard}-peers"
    assert set(files) == {"balsadb.toml"}
    table = {key.replace("-", "_"): value for key, value in tomllib.loads(files["balsadb.toml"]).items()}
    config = make_config(table | {"name": name, "certs": None})
    assert (config.shard, config.join, config.peer_address) == (shard, join, f"{name}:8001")
    assert (config.cache_bytes, config.max_clients) == (gib << 30, 50)
    assert {name, f"db-{shard}"} <= set(objects["Certificate/db-tls"]["spec"]["dnsNames"])


def test_all_shards_reach_each_other_and_are_scraped_in_one_job(objects):
    policy = objects.one("NetworkPolicy")["spec"]
    nodes, hooks = (rule["from"][0]["podSelector"] for rule in policy["ingress"][:2])
    assert policy["podSelector"] == nodes == objects.one("ServiceMonitor")["spec"]["selector"]
    assert nodes["matchExpressions"][0]["values"] == GROUPS
    assert hooks["matchExpressions"][0]["values"] == [f"{name}-shrink" for name in GROUPS]


def test_a_subchart_can_have_shards(tmp_path):
    objects = render("balsadb: {image: x, shards: {cache: {}}}", parent_chart(tmp_path), image="")
    assert 'join = "db-balsadb:7001"' in objects["ConfigMap/db-balsadb-cache"]["data"]["balsadb.toml"]


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ("shards: {home: {}}", "home"),
        ("shards: {peers: {}}", "peers"),
        ("shards: {cache: {replica: 1}}", "replica"),
        ("shards: {cache: {parent: cache}}", "shards.cache.parent"),
        (f"fullnameOverride: {'a' * 50}\nshards: {{cache: {{}}}}", "more than 52"),
    ],
)
def test_a_wrong_shard_is_refused_by_name(values, named):
    with pytest.raises(ValueError, match=named):
        render(values)
