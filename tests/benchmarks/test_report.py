"""Aims, and who has met them."""

from loads import Result
from report import ETCD, OURS, REDIS, VALKEY, Cell, Findings, Measurement, judge


def findings_of(*measured):
    findings = Findings()
    for system, cell, rate, p99 in measured:
        result = Result(1000, rate, p50=1.0, p95=1.0, p99=p99, p999=p99, maximum=p99)
        findings.add(system, cell, Measurement(result, {"leader": 1.0}))
    return findings


def scores_of(findings, *cells):
    return [(score.what, score.aim, score.met) for score in judge(findings, cells)]


def test_a_load_is_compared_with_etcd_under_the_same_load():
    leader, spread = Cell("SET", 64), Cell("SET", 64, placement="spread")
    findings = findings_of(
        (OURS, leader, 400.0, 1.0),
        (ETCD, leader, 100.0, 4.0),
        (OURS, spread, 399.0, 1.1),
        (ETCD, spread, 100.0, 4.0),
    )
    assert scores_of(findings, leader, spread) == [
        ("SET 64 leader", ">= 4 x", True),
        ("SET 64 leader", "<= 0.25 x", True),
        ("SET 64 spread", ">= 4 x", False),
        ("SET 64 spread", "<= 0.25 x", False),
    ]


def test_clients_that_are_spread_are_compared_with_the_one_redis():
    spread = Cell("SET", 64, 16, "spread")
    findings = findings_of((OURS, spread, 40.0, 1.0), (REDIS, Cell("SET", 64, 16), 100.0, 1.0))
    assert scores_of(findings, spread) == [("SET 64 x 16 spread", ">= 0.4 x", True)]


def test_what_was_not_measured_on_both_sides_is_not_judged():
    cell = Cell("SET", 64)
    assert scores_of(findings_of((OURS, cell, 1.0, 1.0)), cell) == []
    assert scores_of(findings_of((ETCD, cell, 1.0, 1.0)), cell) == []


def test_a_rate_is_an_aim_by_itself():
    cell = Cell("GET", 64, 16)
    assert scores_of(findings_of((OURS, cell, 199_999.0, 1.0)), cell) == [
        ("GET 64 x 16 leader", ">= 200,000/s", False)
    ]


def test_valkey_is_compared_only_with_clients_at_the_leader():
    leader, spread = Cell("SET", 64), Cell("SET", 64, placement="spread")
    findings = findings_of(
        (OURS, leader, 199.0, 1.0), (OURS, spread, 199.0, 1.0), (VALKEY, leader, 100.0, 1.0)
    )
    assert scores_of(findings, leader, spread) == [("SET 64 leader", ">= 2 x", False)]
