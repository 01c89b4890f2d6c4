"""What we give to monitoring: every metric that rules and dashboard name is there in a real scrape."""

from __future__ import annotations

import asyncio
import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from balsadb.server.telemetry.counters import OUTCOMES
from deploy.promql import PromqlError, parse
from installed import require, require_ability
from server.lone_node import get, lone_node, redis

DEPLOY = Path(__file__).parents[2] / "deploy"
OURS = {"job", "instance", "shard"}
"""Labels that Prometheus adds to every target, and the one that every node adds after a split."""
BY_PROMETHEUS = {"up"}
"""Metrics that it makes itself."""

GROUPS = yaml.safe_load((DEPLOY / "prometheus-alerts.yaml").read_text())["groups"]
RULES = [rule for group in GROUPS for rule in group["rules"]]
BOARD = json.loads((DEPLOY / "grafana-dashboard.json").read_text())
TARGETS = [(panel["title"], target) for panel in BOARD["panels"] for target in panel.get("targets", ())]


def filled_in(expression: str) -> str:
    """Do what Grafana does with its variables."""
    return expression.replace("$__rate_interval", "1m").replace("$job", "balsadb").replace("$shard", ".*")


EXPRESSIONS = [pytest.param(rule["expr"], id=rule["alert"]) for rule in RULES]
EXPRESSIONS += [pytest.param(filled_in(target["expr"]), id=title) for title, target in TARGETS]


@pytest.fixture(scope="module")
def scraped(tmp_path_factory) -> dict[str, set[str]]:
    """Return the samples of a real scrape by name, each with the labels that it has."""

    async def run() -> str:
        async with lone_node(tmp_path_factory.mktemp("deploy") / "data") as node:
            await redis(node, b"set k 1", b"incrby k x")
            return (await get(node, "/metrics"))[2].decode()

    found: dict[str, set[str]] = {}
    for family in text_string_to_metric_families(asyncio.run(run())):
        for name in {family.name, *(f"{family.name}_total" for _ in [0] if family.type == "counter")}:
            found.setdefault(name, set())
        for sample in family.samples:
            found.setdefault(sample.name, set()).update(sample.labels)
    # These have a sample only where there is another member.
    for name in ("connected", "silence_seconds", "lag_entries"):
        found[f"balsadb_member_{name}"].add("member")
    found["balsadb_standby_lag_seconds"].add("member")
    for name in ("done", "size"):
        found[f"balsadb_transfer_{name}_bytes"].add("member")
    return found


@pytest.mark.parametrize("expression", EXPRESSIONS)
def test_an_expression_parses_and_names_only_what_a_scrape_has(expression, scraped):
    selectors, grouped = parse(expression)
    assert selectors
    if any(selector.name.startswith("process_") for selector in selectors):
        require_ability("/proc")
    labels = set(OURS)
    for selector in selectors:
        if selector.name not in BY_PROMETHEUS:
            assert selector.name in scraped
            labels |= scraped[selector.name]
        for label, operator, value in selector.matchers:
            assert label in labels
            if label == "role":
                assert value in ("leader", "follower", "candidate", "pre-candidate", "learner")
            if label == "code":
                assert set(value.split("|") if operator == "=~" else [value]) <= {
                    c.decode() for c in OUTCOMES
                }
    assert grouped <= labels


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule["alert"])
def test_an_alert_says_how_bad_it_is_what_it_means_and_what_to_do(rule):
    assert re.fullmatch(r"Balsadb[A-Za-z]+", rule["alert"])
    assert rule["labels"]["severity"] in ("warning", "critical")
    assert rule["annotations"]["description"].endswith(".")
    assert set(rule) <= {"alert", "expr", "for", "labels", "annotations"}
    _, grouped = parse(rule["expr"])
    for label in re.findall(r"\$labels\.(\w+)", rule["annotations"]["summary"]):
        # What an aggregation drops is empty in the sentence.
        aggregated = re.match(r"(?:sum|max) by|histogram_quantile", rule["expr"])
        assert not aggregated or label in grouped


@pytest.mark.parametrize(
    ("up", "leader", "alerts"),
    [
        ("111", "222", set()),
        ("111", "000", {"BalsadbNoLeader"}),
        ("111", "022", set()),
        ("011", "_22", {"BalsadbNodeDown"}),
        ("000", "___", {"BalsadbNoLeader", "BalsadbNodeDown"}),
    ],
    ids=["all is well", "no leader", "one has not heard of it yet", "one is down", "all are down"],
)
def test_prometheus_raises_the_alerts_that_fit(up, leader, alerts, tmp_path):
    """`up` and `leader` have the figure of each node for ten minutes; `_`: it could not be asked."""
    series = [
        {
            "series": f'{name}{{job="balsadb", instance="db{node}"}}',
            "values": "_x10" if figure == "_" else f"{figure}+0x10",
        }
        for name, figures in (("up", up), ("balsadb_leader_id", leader))
        for node, figure in enumerate(figures, 1)
    ]
    check_alerts(series, alerts, tmp_path)


@pytest.mark.parametrize(
    ("ages", "limits", "uptime", "alerts"),
    [
        ([7300, 100], [7200, 7200], 9000, set()),
        ([7300, 9000], [7200, 7200, 0], 60, {"BalsadbBackupTooOld"}),
        ([], [7200, 0], 9000, {"BalsadbNoGoodBackup"}),
        ([], [7200, 0], 60, set()),
        ([], [0, 0], 9000, set()),
    ],
    ids=["one is young", "all are old", "none was ever made", "just started", "none is asked for"],
)
def test_prometheus_looks_at_the_age_of_the_newest_backup(ages, limits, uptime, alerts, tmp_path):
    figures = {"backup_age": ages, "backup_age_limit": limits, "uptime": [uptime] * len(limits)}
    series = [
        {
            "series": f'balsadb_{name}_seconds{{job="balsadb", instance="db{node}"}}',
            "values": f"{figure}+0x10",
        }
        for name in figures
        for node, figure in enumerate(figures[name], 1)
    ]
    check_alerts(series, alerts, tmp_path)


@pytest.mark.parametrize(
    ("lags", "alerts"),
    [(["Inf", 1], set()), (["Inf", 61], {"BalsadbStandbyBehind"}), (["Inf"], {"BalsadbStandbyBehind"})],
    ids=["one node knows better", "behind", "no node knows"],
)
def test_prometheus_looks_at_the_least_lag_of_a_standby(lags, alerts, tmp_path):
    name = 'balsadb_standby_lag_seconds{{job="balsadb", instance="db{}", member="4"}}'
    series = [{"series": name.format(node), "values": f"{lag} " * 11} for node, lag in enumerate(lags, 1)]
    check_alerts(series, alerts, tmp_path)


@pytest.mark.parametrize(
    ("used", "outcome", "alerts"),
    [
        (75, "abandoned", set()),
        (95, "finished", {"BalsadbMemoryNearlyFull"}),
        (75, "out_of_memory", {"BalsadbLongReadsFail"}),
    ],
)
def test_prometheus_looks_at_the_memory_budget_and_at_long_reads(used, outcome, alerts, tmp_path):
    series = [
        {"series": "balsadb_memory_budget_bytes", "values": "100+0x10"},
        {"series": "balsadb_memory_used_bytes", "values": f"{used}+0x10"},
        {"series": f'balsadb_long_reads_ended_total{{outcome="{outcome}"}}', "values": "0+1x10"},
    ]
    check_alerts(series, alerts, tmp_path)


def test_nodes_of_one_name_in_two_clusters_are_not_mixed_up(tmp_path):
    figures = {
        'balsadb_member_silence_seconds{job="balsadb/a/db", instance="db-1", member="2"}': 60,
        'balsadb_role{job="balsadb/a/db", instance="db-1", role="leader"}': 0,
        'balsadb_role{job="balsadb/b/db", instance="db-1", role="leader"}': 1,
    }
    check_alerts(
        [{"series": name, "values": f"{figure}+0x10"} for name, figure in figures.items()], set(), tmp_path
    )
    assert [rule["alert"] for rule in RULES if re.search(r"\b(on|by) \((?!job)", rule["expr"])] == []


@pytest.mark.parametrize(
    ("changes", "alerts"),
    [
        ({}, set()),
        ({"leader_id": "11100"}, {"BalsadbNoLeader"}),
        ({"leader_id": "111__", "role": "100__"}, {"BalsadbNoLeader"}),
        ({"role": "10011"}, {"BalsadbTwoLeaders"}),
        ({"fenced_databases": "00011"}, {"BalsadbSplitStuck"}),
        ({"fenced_databases": "00001", "shard_behind": "001__"}, set()),
        ({"shard_behind": "111__"}, {"BalsadbShardBehind"}),
    ],
    ids=["well", "no leader", "silent", "two leaders", "fenced", "stale nodes", "behind"],
)
def test_prometheus_judges_each_shard_of_a_job(changes, alerts, tmp_path):
    """Each text has the figures of three nodes of home and two of `cache`; `_`: there is none."""
    figures = {"leader_id": "11144", "role": "10010", "shard_databases": "111__"} | changes
    series = []
    for name, text in figures.items():
        for node, figure in enumerate(text, 1):
            shard = "cache" if node > 3 or name.startswith("shard_") else "home"
            labels = f'job="balsadb", instance="db{node}", shard="{shard}"' + ', role="leader"' * (
                name == "role"
            )
            series += [{"series": f"balsadb_{name}{{{labels}}}", "values": f"{figure}+0x10"}] * (
                figure != "_"
            )
    check_alerts(series, alerts, tmp_path, shard="cache")


def check_alerts(series, alerts, tmp_path, shard=""):
    more = f', shard="{shard}"' if shard else ""
    firing = {
        "expr": 'max by (alertname, shard) (ALERTS{alertstate="firing"})',
        "eval_time": "10m",
        "exp_samples": [{"labels": f'{{alertname="{name}"{more}}}', "value": 1} for name in sorted(alerts)],
    }
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [firing]}
    file = tmp_path / "test.yaml"
    file.write_text(yaml.safe_dump({"rule_files": [str(DEPLOY / "prometheus-alerts.yaml")], "tests": [test]}))
    line = [require("promtool"), "test", "rules", str(file)]
    done = subprocess.run(line, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr


def test_alert_names_are_unique():
    assert len({rule["alert"] for rule in RULES}) == len(RULES)


def test_the_dashboard_names_no_place_and_its_panels_do_not_overlap():
    assert {variable["name"] for variable in BOARD["templating"]["list"]} == {"datasource", "job", "shard"}
    for panel in BOARD["panels"]:
        assert panel.get("datasource", {"uid": "${datasource}"})["uid"] == "${datasource}"
    cells = [
        (x, y)
        for panel in BOARD["panels"]
        for x in range(panel["gridPos"]["x"], panel["gridPos"]["x"] + panel["gridPos"]["w"])
        for y in range(panel["gridPos"]["y"], panel["gridPos"]["y"] + panel["gridPos"]["h"])
    ]
    assert len(cells) == len(set(cells))
    assert max(x for x, _ in cells) < 24
    assert len({panel["id"] for panel in BOARD["panels"]}) == len(BOARD["panels"])


@pytest.mark.parametrize(
    "text",
    [
        "sum by (job (a)",
        "rate(a)",
        "rate(a[5m]",
        "a{b=c}",
        'a{b="c"',
        "histogram_quantile(a, 0.9)",
        "a and 1",
        "a[5m]",
        "1 + 2",
        "a b",
        "nonsense(a)",
        "a >",
        "sum(rate(a[5]))",
    ],
)
def test_the_parser_finds_what_prometheus_would_refuse(text):
    with pytest.raises(PromqlError):
        parse(text)
