"""What doctor says of a cluster: one test for each thing that can be the matter."""

from __future__ import annotations

from pathlib import Path

import pytest

from balsadb.cli.answers import Answer, Cluster
from balsadb.cli.diagnosis import rules
from balsadb.cli.diagnosis.consensus import LAG_MAX, LEADER_CHANGES_MAX
from balsadb.cli.diagnosis.faults import RECENT_MS
from balsadb.cli.diagnosis.findings import MANUAL, Finding, Severity
from balsadb.cli.diagnosis.reach import SILENT_MS_MAX
from balsadb.cli.diagnosis.resources import SYNC_SLOW_US, SYNC_UNFIT_US, TURN_SLOW_US

GIB = 2**30


def diagnose(answers: list[Answer]) -> list[Finding]:
    return rules.diagnose(Cluster(answers))


def members(*ids: int) -> list[dict]:
    return [
        {"id": i, "client_address": f"db{i}:7001", "peer_address": f"db{i}:8001", "silent_ms": 10}
        for i in ids
    ]


def well(node: int, leader: int = 1, voters=(1, 2, 3), **facts) -> Answer:
    """Return the answer of a node with which nothing is wrong."""
    usual = {
        "id": node,
        "role": "leader" if node == leader else "follower",
        "term": 4,
        "leader": leader,
        "commit_index": 100_000,
        "applied_index": 100_000,
        "voters": list(voters),
        "outgoing_voters": [],
        "learners": [],
        "promote": [],
        "cluster_id": "aa" * 16,
        "ready": 1,
        "unready": "",
        "loading": 0,
        "alarms": 0,
        "version": "1.0",
        "sync_p99_us": 900,
        "turn_p99_us": 700,
        "recent_leader_changes": 1,
        "log_bytes": 10_000_000,
        "disk_bytes": 100 * GIB,
        "disk_free_bytes": 50 * GIB,
    }
    answer = Answer(f"db{node}:7001", usual | facts, members(*voters))
    answer.clock_ms = 0.0
    return answer


def silent(node: int, error: str = "connection refused") -> Answer:
    return Answer(f"db{node}:7001", error=error)


def gone(error: str) -> list[Answer]:
    """Return the answers of a cluster whose node 3 answers neither here nor its leader."""
    leader = well(1)
    leader.members[2]["silent_ms"] = 900
    return [leader, well(2), silent(3, error)]


def only(findings: list[Finding], severity: Severity) -> Finding:
    """Return the only finding, of this severity."""
    (finding,) = findings
    assert finding.severity is severity
    assert finding.remedy.endswith(".")
    assert finding.problem[0].islower() or finding.problem[0].isdigit()
    return finding


def test_nothing_is_wrong_with_three_nodes_that_are_well():
    assert diagnose([well(1), well(2), well(3)]) == []


def test_no_server_answers():
    finding = only(diagnose([silent(1), silent(2, "timed out")]), Severity.BROKEN)
    assert finding.problem == "no server answers (db1:7001: connection refused; db2:7001: timed out)"


def test_a_lost_majority_says_how_many_are_needed_and_which_nodes_to_start():
    findings = diagnose([well(1, leader=0), silent(2), silent(3)])
    assert findings[0].severity is Severity.BROKEN
    assert findings[0].problem == "there is no leader: 1 of 3 voters answers, and 2 are needed"
    assert findings[0].remedy.startswith("Start nodes 2, 3;")
    assert {f.problem for f in findings[1:]} == {
        "node 2 at db2:7001 does not answer (connection refused)",
        "node 3 at db3:7001 does not answer (connection refused)",
    }


def test_enough_voters_without_a_leader_point_to_the_network_between_them():
    finding = only(diagnose([well(n, leader=0) for n in (1, 2, 3)]), Severity.BROKEN)
    assert finding.problem == "there is no leader, though enough voters answer here"
    assert "peer ports" in finding.remedy


def test_a_leader_that_clients_do_not_reach():
    problems = [f.problem for f in diagnose([silent(1), well(2), well(3)])]
    assert "node 1 leads and does not answer here" in problems


def test_one_dead_node_of_three_leaves_nothing_to_spare():
    finding = only(diagnose(gone("connection refused")), Severity.WARNING)
    assert finding.problem == (
        "node 3 at db3:7001 does not answer (connection refused); with one more loss the cluster stops"
    )


def test_a_node_that_hangs_is_not_to_be_started():
    finding = only(diagnose(gone("no answer in time")), Severity.WARNING)
    assert finding.remedy.startswith("Its process hangs")


def test_one_dead_node_of_five_leaves_one_to_spare():
    five = (1, 2, 3, 4, 5)
    finding = only(diagnose([*(well(n, voters=five) for n in five[:4]), silent(5)]), Severity.WARNING)
    assert finding.problem == "node 5 at db5:7001 does not answer (connection refused)"


def test_a_node_that_runs_twice_is_named_once():
    finding = only(diagnose([well(1, copies=[3]), well(2, copies=[3]), well(3)]), Severity.WARNING)
    assert finding.problem == "node 3 runs twice: another process uses a copy of its data directory"


def test_an_address_that_is_no_members():
    finding = only(diagnose([well(1), well(2), well(3), silent(9)]), Severity.WARNING)
    assert finding.problem == "db9:7001 does not answer (connection refused)"
    assert finding.remedy == "No member that the others know is there; check the address."


def test_a_member_that_can_not_be_asked():
    findings = diagnose([well(1, voters=(1, 2, 4)), well(2, voters=(1, 2, 4))])
    assert only(findings, Severity.WARNING).problem.startswith("node 4 is a member and could not be asked")


@pytest.mark.parametrize(
    ("silent_ms", "since"), [(SILENT_MS_MAX + 1, "for 3.0 s"), (12_400, "for 12 s"), (None, "since it leads")]
)
def test_a_node_that_its_leader_does_not_hear(silent_ms, since):
    leader = well(1)
    leader.members[2]["silent_ms"] = silent_ms
    finding = only(diagnose([leader, well(2), well(3)]), Severity.WARNING)
    assert finding.problem == f"node 3 answers here, but its leader, node 1, has not heard it {since}"
    assert "db3:8001" in finding.remedy


def test_a_node_that_runs_and_can_not_serve():
    finding = only(
        diagnose([well(1), well(2), well(3, ready=0, unready="the log is being replayed")]), Severity.WARNING
    )
    assert finding.problem == "node 3 runs and can't serve: the log is being replayed"


def test_several_leaders():
    finding = only(
        diagnose([well(1), well(2, leader=2, term=5), well(3, leader=2, term=5)]), Severity.WARNING
    )
    assert finding.problem == "nodes 1, 2 all say that they lead"


def test_malformed_entries():
    finding = only(diagnose([well(1), well(2, alarms=3), well(3)]), Severity.BROKEN)
    assert finding.problem == "node 2 skipped 3 entries of the log that it could not read"


def test_nodes_of_different_clusters_even_under_one_id():
    finding = only(diagnose([well(1), well(1, cluster_id="bb" * 16)]), Severity.BROKEN)
    assert (
        finding.problem
        == "the servers belong to different clusters: db1:7001 to aaaaaaaa, db1:7001 to bbbbbbbb"
    )


def test_a_disk_too_slow_for_a_leader():
    finding = only(diagnose([well(1), well(2), well(3, sync_p99_us=900_000)]), Severity.WARNING)
    assert finding.problem == "node 3's disk takes 900 ms for a sync; it can't lead"


@pytest.mark.parametrize(
    ("sync_us", "found"), [(SYNC_SLOW_US - 1, 0), (SYNC_SLOW_US, 1), (SYNC_UNFIT_US - 1, 1)]
)
def test_a_slow_disk(sync_us, found):
    findings = diagnose([well(1), well(2), well(3, sync_p99_us=sync_us)])
    assert [f.problem.endswith("every write that needs it waits") for f in findings] == [True] * found


@pytest.mark.parametrize(
    ("free", "whole", "found"),
    [(4 * GIB, 100 * GIB, 1), (6 * GIB, 100 * GIB, 0), (2**28, GIB, 1), (50 * GIB, 0, 0)],
)
def test_a_full_disk(free, whole, found):
    findings = diagnose([well(1, disk_free_bytes=free, disk_bytes=whole), well(2), well(3)])
    assert ["is nearly full" in f.problem for f in findings] == [True] * found


@pytest.mark.parametrize(("limit", "found"), [(0, 0), (GIB, 0), (GIB // 2, 1)])
def test_settings_that_need_more_memory_than_the_cgroup_allows(limit, found):
    findings = diagnose([well(1, memory_limit_bytes=limit, memory_needed_bytes=GIB), well(2), well(3)])
    problem = "the settings of node 1 need 1.0 GiB of memory, and the cgroup allows 512 MiB"
    assert [finding.problem for finding in findings] == [problem] * found


@pytest.mark.parametrize(
    ("budget", "cgroup", "vectors", "problem"),
    [
        (2, 2, 1, ""),
        (2, 0, 0, ""),
        (4, 2, 0, "the memory budget of node 1 is 4.0 GiB, but the cgroup allows only 2.0 GiB"),
        (0.5, 0, 0, "the settings of node 1 need 1.0 GiB of memory, and the budget is 512 MiB"),
        (0.5, 0.5, 0, "the settings of node 1 need 1.0 GiB of memory, and the cgroup allows 512 MiB"),
        (1, 1, 0, "script-max-memory is 512 MiB, and the memory budget of node 1 leaves 256 MiB for writes"),
        (2, 2, 2, "vector-cache-bytes does not fit into the memory budget of node 1"),
    ],
)
def test_settings_are_compared_with_the_budget_beside_nodes_that_have_none(budget, cgroup, vectors, problem):
    sizes = {"budget": budget, "for_writes": budget / 4, "limit": cgroup, "vectors": vectors}
    facts = {f"memory_{name}_bytes": int(size * GIB) for name, size in sizes.items()}
    node = well(1, memory_needed_bytes=GIB, memory_script_bytes=GIB // 2, **facts)
    assert "".join(finding.problem for finding in diagnose([node, well(2), well(3)])) == problem


def test_long_reads_that_have_failed():
    findings = diagnose([well(1, long_reads_out_of_memory=2), well(2, long_reads_refused=7), well(3)])
    assert [finding.problem for finding in findings] == [
        "node 1 had too little memory for 2 of its long reads",
        "node 2 had no room in its queue for 7 of its long reads",
    ]


@pytest.mark.parametrize(("state", "words"), [("low", "1.0 GiB are left for data"), ("full", "disk is full")])
def test_a_disk_near_its_reserve(state, words):
    cluster = [well(1, disk_state=state, disk_spare_bytes=GIB), well(2), well(3)]
    assert words in only(diagnose(cluster), Severity.WARNING).problem


def test_refused_writes():
    cluster = [well(node, writes_refused=1) for node in (1, 2, 3)]
    assert "refuses commands that add data" in only(diagnose(cluster), Severity.BROKEN).problem


def test_a_log_that_does_not_get_shorter():
    finding = only(diagnose([well(1), well(2, log_bytes=3 * GIB), well(3)]), Severity.WARNING)
    assert finding.problem == "node 2's log takes 3.0 GiB"


def test_a_node_that_is_held_up():
    finding = only(diagnose([well(1), well(2, turn_p99_us=TURN_SLOW_US), well(3)]), Severity.WARNING)
    assert finding.problem == "node 2 is held up: turns of its loop take 100 ms"


def test_a_node_that_does_not_keep_up():
    behind = well(3, applied_index=100_000 - LAG_MAX - 1)
    finding = only(diagnose([well(1), well(2), behind]), Severity.WARNING)
    assert finding.problem == "node 3 is 20,001 entries behind"
    assert diagnose([well(1), well(2), well(3, applied_index=100_000 - LAG_MAX)]) == []


def test_a_leader_that_changes_often():
    often = well(1, recent_leader_changes=LEADER_CHANGES_MAX + 1)
    finding = only(diagnose([often, well(2), well(3)]), Severity.WARNING)
    assert finding.problem == "the leader changed 5 times in the last ten minutes"


def test_clocks_that_disagree_but_not_when_the_answer_was_slow():
    late = well(3)
    late.clock_ms = 12_000.0
    finding = only(diagnose([well(1), well(2), late]), Severity.WARNING)
    assert finding.problem == "the clocks of nodes 1 and 3 are 12 s apart"
    late.clock_doubt_ms = 11_500.0
    assert diagnose([well(1), well(2), late]) == []


@pytest.mark.parametrize(
    ("answers", "problem"),
    [
        ([well(1, voters=(1,))], "there is one voter: the loss of its disk is the loss of everything"),
        ([well(1, voters=(1, 2)), well(2, voters=(1, 2))], "2 voters survive no more losses than 1"),
        ([well(1, version="1.1"), well(2), well(3)], "the nodes run different versions: 1.0, 1.1"),
        (
            [well(1, compiled=1), well(2, compiled=0), well(3)],
            "node 2 serves without compiled code, and slower",
        ),
        (
            [well(1, compiled=0), well(2, compiled=0), well(3, compiled=0)],
            "nodes 1, 2, 3 serve without compiled code, and slower",
        ),
        (
            [well(1, learners=[2], voters=(1, 3, 4)), *(well(n) for n in (2, 3, 4))],
            "node 2 listens and does not vote",
        ),
        (
            [well(1, learners=[4], promote=[4], voters=(1, 2, 3)), *(well(n) for n in (2, 3, 4))],
            "a membership change is in progress",
        ),
    ],
)
def test_what_is_worth_knowing_is_no_fault(answers, problem):
    assert only(diagnose(answers), Severity.NOTE).problem == problem


def test_the_worst_comes_first():
    findings = diagnose([well(1, version="2"), well(2, alarms=1), silent(3)])
    assert [finding.severity.name for finding in findings] == ["BROKEN", "WARNING", "NOTE"]


def test_a_server_that_tells_less_is_not_judged_by_what_it_does_not_tell():
    bare = Answer("db1:7001", {"id": 1, "role": "leader", "leader": 1, "term": 1, "voters": [1, 2, 3]})
    assert diagnose([bare, well(2), well(3)]) == []


def stuck(node: int, waits_for: str, *awaited: int) -> Answer:
    facts = {"stuck_index": 77, "waits_for": waits_for, "awaited_nodes": list(awaited)}
    return well(node, ready=0, unready="log entry 77 has failed on this node", applied_index=76, **facts)


@pytest.mark.parametrize(
    ("waits", "why", "step", "may_skip"),
    [
        (["operator"], "an operator has to decide", "first restart one node with the cause removed", True),
        (["reports", 4], "no report has come from node 4", "Bring node 4 back", True),
        (["skip-entry"], "has not agreed to skip it", "to all nodes", True),
        (["snapshot"], "another node has applied it", "Don't skip the entry", False),
        (["verdict"], "no verdict yet", "Ask again", False),
        (["what a later version waits for"], "no verdict yet", "Ask again", False),
    ],
)
def test_nodes_that_are_stuck_at_an_entry_are_told_the_next_step(waits, why, step, may_skip):
    finding = only(diagnose([stuck(node, *waits) for node in (1, 2, 3)]), Severity.BROKEN)
    assert finding.problem.startswith("nodes 1, 2, 3 can't get past log entry 77: ")
    assert why in finding.problem
    assert step in finding.remedy
    assert ("--skip-entry 77" in finding.remedy) is may_skip


def test_one_node_that_is_stuck_does_not_break_the_cluster():
    finding = only(diagnose([well(1), well(2), stuck(3, "snapshot", 2)]), Severity.WARNING)
    assert "node 3 can't get past log entry 77: a snapshot of node 2" in finding.problem


@pytest.mark.parametrize(("age_ms", "severity"), [(2_000, Severity.WARNING), (RECENT_MS, Severity.NOTE)])
def test_a_failed_command_and_a_repair_are_warnings_for_a_while(age_ms, severity):
    failed = {"failed_commands": 3, "failure_index": 77, "failure_command": "APPEND"}
    failed |= {"failure_error": "KeyError", "failure_age_ms": age_ms, "failure_trace": "Traceback"}
    finding = only(diagnose([well(1, **failed), well(2, **failed), well(3)]), severity)
    assert "on nodes 1, 2: APPEND in log entry 77 raised KeyError" in finding.problem
    assert "the last of 3 failures" in finding.problem
    assert finding.trace == "Traceback"
    repaired = well(3, repairs=1, repair_age_ms=age_ms, repair_diverged_index=77)
    assert "diverged at log entry 77" in only(diagnose([well(1), well(2), repaired]), severity).problem


def test_a_node_that_has_diverged_is_named_once():
    diverged = well(3, ready=0, diverged_index=77, waits_for="snapshot", applied_index=80)
    finding = only(diagnose([well(1), well(2), diverged]), Severity.WARNING)
    assert "node 3 has diverged from the majority at log entry 77" in finding.problem


def test_states_that_differ_without_a_majority_need_a_choice():
    answers = [well(n, disputed_index=76 + n, disputed_nodes=sorted({1, 2, 3} - {n})) for n in (1, 2, 3)]
    finding = only(diagnose(answers), Severity.BROKEN)
    assert "since log entry 77, and no majority agrees (node 1 from nodes 2, 3; " in finding.problem
    assert "--trust-node" in finding.remedy


def test_the_advice_for_nodes_that_end_again_names_a_section_of_the_manual():
    page, section = MANUAL.split(", ", 1)
    assert f"\n## {section[1:-1]}\n" in (Path(__file__).parents[2] / page).read_text()
    assert MANUAL in only(diagnose([silent(1), silent(2), silent(3)]), Severity.BROKEN).remedy


@pytest.mark.parametrize(
    ("ages_ms", "uptime_ms", "problems"),
    [
        ((9_000_000, 7_200_000), 9_000_000, []),
        ((10_800_000, -1), 5, ["the newest good backup is 3.0 h old, and should be at most 2.0 h"]),
        ((-1, -1), 7_200_000, []),
        ((-1, -1), 9_000_000, ["there is no good backup after 2.5 h"]),
    ],
)
def test_the_age_of_the_newest_good_backup_of_any_node_is_judged(ages_ms, uptime_ms, problems):
    scheduled = {"backup_age_limit_ms": 7_200_000, "uptime_ms": uptime_ms}
    answers = [well(node, cluster_backup_age_ms=age, **scheduled) for node, age in enumerate(ages_ms, 1)]
    findings = diagnose([*answers, well(3)])
    assert [one.problem for one in findings if one.severity == Severity.WARNING] == problems


def test_old_backups_that_take_room_are_a_note():
    finding = only(diagnose([well(1, backup_retention="it keeps versions"), well(2), well(3)]), Severity.NOTE)
    assert (finding.problem, finding.remedy) == (
        "old backups of node 1 still take room",
        "it keeps versions.",
    )


@pytest.mark.parametrize(
    ("error", "advice"),
    [
        (
            "its certificate is refused: IP address mismatch, certificate is not valid for '10.0.0.3'",
            "lacks the name",
        ),
        ("its certificate is refused: certificate has expired", "certs renew"),
        ("its certificate is refused: unable to get local issuer certificate", "--tls-ca signed"),
        ("it refuses our certificate: it does not know the CA", "client certificate"),
        ("it does not speak TLS", "TLS settings differ"),
        ("WRONGPASS invalid username-password pair or user is disabled.", "another password"),
        ("ERR max number of clients reached", "--max-clients"),
        ("unknown host name", "DNS"),
        ("it is no BalsaDB server", "Another program"),
        ("no answer in time", "Its leader hears it"),
    ],
)
def test_a_node_that_runs_is_not_to_be_replaced(error, advice):
    (finding,) = diagnose([well(1), well(2), silent(3, error)])
    assert advice in finding.remedy
    assert "replace" not in finding.remedy
    assert "cluster stops" not in finding.problem


def test_a_password_that_can_be_guessed():
    finding = only(diagnose([well(1), well(2, weak_password=1), well(3, weak_password=0)]), Severity.WARNING)
    assert "the password of default can be guessed on node 2" in str(finding)
