"""The operator's tools with the shard `cache`, which has database 1, and a newcomer of the shard `jobs`."""

from __future__ import annotations

import contextlib
import json
import re
import signal
import subprocess
import sys
import urllib.error
import urllib.request

import pytest
from prometheus_client.parser import text_string_to_metric_families

from balsadb import BlockingClerk, ClientError
from balsadb.cli.failing import sentences
from balsadb.cli.main import app
from balsadb.testing import LocalCluster, free_ports, is_free
from e2e.browser import expect
from e2e.shard_tools import page_of, split, status_of
from kit.waiting import wait_until
from local_proxy import local_proxy

pytestmark = pytest.mark.extra

PASSWORD = "five quick zebras jump"


@contextlib.contextmanager
def sharded(password: str | None = None, nodes: int = 1):
    with LocalCluster(nodes, password=password) as home:
        home.start_shard("cache", nodes).wait_ready()
        split(home, "cache", 1)
        wait_until(lambda: not status_of(home)["learners"], 60, "the end of the split")
        yield home, home.shards["cache"]


@pytest.fixture(scope="module")
def shards():
    with sharded(PASSWORD) as (home, cache):
        home.start_shard("jobs", 1).wait_ready()
        yield home, cache, home.shards["jobs"]


@pytest.fixture
def run(capsysbinary):
    """Run a command with the servers of some shards; return status, standard output and standard error."""

    def run(line: str, *clusters: LocalCluster):
        words, status = line.split(), 0
        flags = [
            "--servers",
            ",".join(server for one in clusters for server in one.servers),
            "--timeout",
            "20",
        ]
        flags = flags[:2] if words[0] == "bench" else flags
        if clusters[0].password_file:
            flags += ["--password-file", str(clusters[0].password_file)]
        at = 1 + (words[0] in ("member", "shard"))
        capsysbinary.readouterr()
        try:
            with sentences():
                app([*words[:at], *flags, *words[at:]])
        except SystemExit as exit:
            status = exit.code or 0
        return status, *(text.decode() for text in capsysbinary.readouterr())

    return run


def warnings(*clusters: LocalCluster) -> list[str]:
    logs = [node.log_path.read_text() for cluster in clusters for node in cluster.nodes.values()]
    return [line for log in logs for line in log.splitlines() if "level=info" not in line]


def test_a_split_logs_no_warning(shards):
    assert [line for line in warnings(*shards) if "event=peer-" in line] == []


@pytest.mark.parametrize("given", [[0], [1], [2], [1, 2, 0]], ids=["home", "child", "newcomer", "all"])
def test_status_doctor_and_digest_show_all_shards_from_any_address(shards, run, given):
    asked = [shards[number] for number in given]
    home, cache, jobs = (cluster.servers[0] for cluster in shards)
    status, out, _ = run("status --json", *asked)
    rows = [
        (row["shard"], row["address"], row["role"], row.get("newcomer_of"))
        for row in json.loads(out)["servers"]
    ]
    assert status == 0
    assert rows == [
        ("home", home, "leader", None),
        ("home", jobs, "learner", "jobs"),
        ("cache", cache, "leader", None),
    ]

    findings = json.loads(run("doctor --json", *asked)[1])["findings"]
    # A busy machine may add findings about slow disks and turns.
    problems = [(one["shard"], one["problem"]) for one in findings if " ms" not in one["problem"]]
    waiting = f"node 3 at {jobs} has the data, and waits for the split of the shard jobs"
    assert ("home", f"there are new nodes for shards: {waiting}") in problems
    assert {one["severity"] for one in findings if (one["shard"], one["problem"]) in problems} == {"note"}

    status, out, _ = run("digest --json", *asked)
    told = json.loads(out)
    assert (status, told["equal"], told["digest"]) == (0, True, told["shards"][0]["digest"])
    assert [[row["address"] for row in one["servers"]] for one in told["shards"]] == [[home, jobs], [cache]]


def test_the_texts_name_shards_and_newcomers(shards, run):
    home, cache, _ = shards
    _, first, second, third = (line.split() for line in run("status", cache)[1].splitlines())
    assert (first[:3], second[4:7], third[:3]) == (
        ["home", "0,2-15", "1"],
        ["newcomer", "of", "jobs"],
        ["cache", "1", "2"],
    )
    assert "note: shard cache: there is one voter" in run("doctor", home)[1]
    assert "shard cache: digest of the state" in run("digest", home)[1]
    listed = json.loads(run("shard list --json", cache)[1])["shards"]
    assert [one["leader"] for one in listed] == [*home.servers, *cache.servers]
    assert "newcomer of jobs" in run("member list", home)[1]
    assert json.loads(run("member list --json", cache)[1])["shard"] == "cache"


@pytest.mark.parametrize("line", ["member list", "member remove 3", "member keep db1", "transfer"])
def test_a_command_for_one_shard_refuses_the_servers_of_two(shards, run, line):
    status, _, err = run(line, *shards)
    assert (status, f"cache: {shards[1].servers[0]}" in err) == (2, True)


def test_data_commands_find_their_database_from_the_other_shard(shards, run):
    home, cache, _ = shards
    assert run("put k one --db 1", home)[0] == run("put k zero", cache)[0] == 0
    assert (run("get k --db 1", cache)[1], run("get k", home)[1]) == ("one\n", "zero\n")
    assert run("shell --db 1 GET k", home) == (0, "one\n", "")
    assert run("shell GET k", home) == (0, "zero\n", "")
    _, out, err = run("shell GET k", cache)
    assert (out, "go to the shard home" in err) == ("zero\n", True)


def test_bench_measures_the_shard_that_it_is_given(shards, run):
    status, out, _ = run("bench --seconds 0.1 --clients 2 --keys 5", shards[1])
    assert (status, f"2 at {shards[1].servers[0]}" in out) == (0, True)


def test_every_metric_names_its_shard_and_every_node_all_shards(shards):
    for cluster, own in zip(shards, ("home", "cache", "home"), strict=True):
        families = {one.name: one for one in text_string_to_metric_families(page_of(cluster, "/metrics"))}
        sizes = {one.labels["shard"]: one.value for one in families.pop("balsadb_shard_databases").samples}
        del families["balsadb_shard_behind"]
        assert sizes == {"home": 15, "cache": 1}
        assert {sample.labels["shard"] for one in families.values() for sample in one.samples} == {own}


@pytest.mark.long
def test_a_split_of_three_nodes_logs_no_warning():
    with sharded(nodes=3) as clusters:
        assert warnings(*clusters) == []


@pytest.mark.long
def test_the_tools_say_what_is_down(run):
    with sharded(PASSWORD) as (home, cache), LocalCluster(1, password=PASSWORD) as stranger:
        assert "belong to different clusters" in run("doctor", cache, stranger)[1]
        jobs = home.start_shard("jobs", 1)
        jobs.wait_ready()
        jobs.kill()
        status, out, _ = run("doctor", cache)
        assert (status, "a newcomer of the shard jobs, does not answer" in out) == (1, True)
        assert run("digest", cache)[0] == 0

        cache.password_file.write_text("another password\n")
        cache.nodes[1].process.send_signal(signal.SIGHUP)
        wait_until(lambda: "event=reloaded" in cache.nodes[1].log_tail(), 20, "the new password")
        with BlockingClerk(home.servers, password=PASSWORD, timeout=1) as clerk, pytest.raises(ClientError):
            clerk.execute("ACL", "SETUSER", "ada")
        wait_until(lambda: status_of(home)["shards_behind_ms"] > 5_000, 60, "a shard that stays behind")
        out = run("doctor", home)[1]
        assert "broken: shard cache: no server answers" in out
        assert "has another password" in out
        assert "shard home: the newest users and functions have not reached cache" in out

        cache.kill()
        assert [run(line, home)[0] for line in ("status", "doctor", "digest")] == [1, 3, 3]
        assert "no server answers" in run("get k --db 1", home)[2]


@pytest.mark.long
def test_keep_spares_newcomers_unless_it_names_only_them(run):
    with LocalCluster(1) as home, contextlib.ExitStack() as stack:
        for host in "127.0.0.2", "127.0.0.3":
            stack.enter_context(
                LocalCluster(1, host=host, settings={"shard": "cache", "join": home.servers[0]})
            )
        assert json.loads(run("member keep 127.0.0.1 --json", home)[1]) == {"voters": [1], "learners": [2, 3]}
        assert json.loads(run("member keep 127.0.0.3 --json", home)[1]) == {"voters": [1], "learners": [3]}


@pytest.mark.long
@pytest.mark.parametrize("password", [None, PASSWORD])
def test_the_proxy_is_ready_while_any_shard_serves(password):
    def ready() -> str:
        try:
            with urllib.request.urlopen(f"{proxy.http}/readyz", timeout=30) as page:
                return page.read().decode().strip()
        except urllib.error.HTTPError as error:
            with error:
                return str(error.code)

    with sharded(password) as (home, cache), local_proxy(home.servers) as proxy:
        with BlockingClerk(f"127.0.0.1:{proxy.port}", db=1, password=password) as clerk:
            assert clerk.execute("DBSIZE") == 0
        wait_until(lambda: ready() == "ok", 60, "readiness")
        home.kill()
        wait_until(
            lambda: ready().startswith("ok, but no answer for the databases 0,2,3,"), 20, "a partial answer"
        )
        cache.kill()
        assert ready() == "503"


@pytest.mark.long
def test_the_dashboard_shows_all_shards_and_leads_to_a_database(opened):
    with sharded() as (home, cache):
        with BlockingClerk(home.servers, db=1) as clerk:
            clerk.put("cached", "v")
        home.start_shard("jobs", 1).wait_ready()
        page = opened(home.nodes[1])
        expect(page.locator("#shards .health")).to_have_text(["serves", "serves"])
        expect(page.locator("#shards tbody tr").first).to_contain_text("0, 2\u201315")
        expect(page.locator("#shards .leader")).to_have_count(2)
        expect(page.locator("#headline")).to_contain_text("All 3 nodes in 2 shards are there.")
        expect(page.locator("#node-3 .badge")).to_have_text("newcomer")
        page.get_by_role("link", name="Commands").click()
        for line in "SELECT 1", "GET cached":
            page.get_by_label("Command", exact=True).fill(line)
            page.get_by_role("button", name="Run").click()
            expect(page.locator("#answers")).to_contain_text(line)
        expect(page.locator("#answers .bad")).to_contain_text("Database 1 is in the shard cache")
        page.get_by_role("link", name="Keys").click()
        page.get_by_label("Database", exact=True).select_option("1")
        page.locator("#said").get_by_role("link", name="cache").click()
        expect(page.locator("#about")).to_contain_text("shard cache")
        expect(page.locator("#found")).to_contain_text("cached")

        page = opened(cache.nodes[1])
        page.get_by_role("link", name="Keys").click()
        expect(page.locator("#found")).to_contain_text("cached")
        page.get_by_role("link", name="Queues").click()
        expect(page.locator("#queue-notes")).to_contain_text("Databases 0, 2\u201315 are in the shard home")
        expect(page.locator("#queues")).not_to_contain_text("ELSEWHERE")
        home.kill()
        page.get_by_role("link", name="Status").click()
        expect(page.locator("#headline")).to_contain_text("The shard home does not serve")
        expect(page.locator("#headline")).to_contain_text("1 of 2 nodes in 2 shards are there.")


@pytest.mark.long
def test_the_demo_makes_shards_and_finds_them_again(tmp_path):
    offsets = [shard + kind for shard in (0, 10) for kind in (0, 1000, 2000)]
    port = next(port for port in free_ports(50) if all(is_free("127.0.0.1", port + one) for one in offsets))
    line = [sys.executable, "-u", "-m", "balsadb", "demo", "--dir", tmp_path]
    for runs, flags in enumerate((["--nodes", "1", "--shards", "2", "--base-port", str(port)], []), 1):
        with subprocess.Popen([*line, *flags], stdout=subprocess.PIPE, text=True) as demo:
            try:
                assert any(f"redis-cli -p {port + 10} -n 1" in said for said in demo.stdout)
                with BlockingClerk(f"127.0.0.1:{port}", db=1) as clerk:
                    assert clerk.execute("INCR", "runs") == runs
            finally:
                demo.send_signal(signal.SIGINT)
            assert demo.wait(60) == 0
    fewer = subprocess.run([*line, "--shards", "1"], capture_output=True, text=True, timeout=60)
    assert (fewer.returncode, "holds 2 shards" in fewer.stderr) == (2, True)


@pytest.mark.long
def test_the_dashboard_and_doctor_tell_of_a_spread_once(opened, run):
    with LocalCluster(1) as home:
        for name in "b", "c":
            home.start_shard(name, 1).wait_ready()
        findings = json.loads(run("doctor --json", home)[1])["findings"]
        assert sum("shard split" in one["remedy"] for one in findings) == 1
        assert run("shard spread b c --database 1 --force", home)[0] == 0
        page = opened(home.nodes[1])
        expect(page.locator("#shards tbody tr")).to_have_count(3)
        page.get_by_role("link", name="Queues").click()
        expect(page.locator("#queue-notes .pointer")).to_have_text(
            [re.compile(r"Database 1 is spread over .*c")]
        )
