"""The dashboard in a real browser, on a real cluster."""

from __future__ import annotations

import json
import re
import time
import urllib.request

import pytest
import redis

from balsadb.testing import LocalCluster
from e2e.browser import SOON_MS, expect
from kit.waiting import comes_true

pytestmark = pytest.mark.long


def status_of(node) -> dict:
    with urllib.request.urlopen(f"http://{node.http_address}/status", timeout=5) as answer:
        return json.load(answer)


def events_of(status: dict) -> str:
    data = json.dumps(status | {"samples": {}, "peers": {}})
    return f"retry: 100000\nevent: history\ndata: {{}}\n\nevent: status\ndata: {data}\n\n"


def test_a_killed_leader_shows_as_silent_and_its_successor_as_leader_on_every_other_page(cluster, opened):
    dead = cluster.wait_leader()
    pages = {node.id: opened(node) for node in cluster.nodes.values() if node.id != dead}
    for page in pages.values():
        expect(page.locator("#headline")).to_contain_text(f"Node {dead} leads in term", timeout=SOON_MS)
        expect(page.locator("#headline")).to_contain_text("All 3 nodes are there")
        expect(page.locator(f"#node-{dead}")).to_have_attribute("data-role", "leader")
    cluster.kill(dead)
    new = cluster.wait_leader(other_than=dead)
    for page in pages.values():
        expect(page.locator("#headline")).to_contain_text(f"Node {new} leads in term", timeout=SOON_MS)
        expect(page.locator("#headline")).to_contain_text(
            f"2 of 3 nodes are there; node {dead} does not answer"
        )
        expect(page.locator(f"#node-{new}")).to_have_attribute("data-role", "leader")
        expect(page.locator(f"#node-{dead}")).to_have_attribute("data-state", "silent")
        expect(page.locator(f"#node-{dead} .reach")).to_have_text(re.compile(r"no answer for \d+ s"))
        expect(page.locator("#changes tr").first).to_contain_text(f"node {new}")
    expect(pages[new].locator("#changes")).to_contain_text(f"The connection to node {dead} is gone.")
    expect(pages[new].locator(f"#node-{dead}")).to_contain_text("It has not said how far it is")
    assert next(m for m in status_of(cluster.nodes[new])["members"] if m["id"] == dead)["lag"] is None
    cluster.start(dead)
    for page in pages.values():
        expect(page.locator("#headline")).to_contain_text("All 3 nodes are there", timeout=2 * SOON_MS)


def test_a_leader_that_hangs_shows_as_silent_though_its_connections_stand(cluster, opened):
    hanging = cluster.wait_leader()
    cluster.pause(hanging)
    try:
        new = cluster.wait_leader(other_than=hanging)
        page = opened(cluster.nodes[new])
        expect(page.locator(f"#node-{hanging}")).to_have_attribute("data-state", "silent", timeout=SOON_MS)
        expect(page.locator("#changes")).to_contain_text("was silent for an election timeout")
    finally:
        cluster.resume(hanging)


def test_a_page_whose_own_node_is_gone_says_since_when_and_comes_back_with_it(cluster, opened):
    node = cluster.nodes[1]
    page = opened(node)
    expect(page.locator("#live")).to_have_text("live", timeout=SOON_MS)
    cluster.kill(1)
    expect(page.locator("#live")).to_contain_text(re.compile(r"no answer for \d+ s"), timeout=SOON_MS)
    expect(page.locator("#gone")).to_contain_text(re.compile(r"how things were at \d"))
    expect(page.locator("#node-1 .reach")).to_contain_text("no answer for")
    assert float(page.locator("main").evaluate("main => getComputedStyle(main).opacity")) < 0.6
    cluster.start(1)
    expect(page.locator("#headline")).to_contain_text("All 3 nodes are there", timeout=2 * SOON_MS)
    expect(page.locator("#gone")).to_be_hidden()
    expect(page.locator("#live")).to_have_text("live", timeout=2 * SOON_MS)
    assert float(page.locator("main").evaluate("main => getComputedStyle(main).opacity")) == 1


@pytest.mark.parametrize("how", ["kill", "pause"])
def test_the_page_of_a_dead_or_frozen_node_says_so_and_leads_to_a_living_one(cluster, opened, how):
    leader = cluster.wait_leader()
    lost, other = (node for node in cluster.nodes.values() if node.id != leader)
    page = opened(lost)
    expect(page.locator("#nodes a")).to_have_count(2, timeout=SOON_MS)
    getattr(cluster, how)(lost.id)
    try:
        expect(page.locator("#gone")).to_contain_text(f"Node {lost.id}, which serves this", timeout=SOON_MS)
        expect(page.locator("body")).not_to_contain_text("nodes are there")
        page.locator("#gone").get_by_role("link", name=f"node {other.id}").click()
        # A follower, which does not notice by itself that another follower hangs.
        expect(page.locator("#headline")).to_contain_text(f"node {lost.id} does not answer", timeout=SOON_MS)
    finally:
        cluster.kill(lost.id)


def test_the_page_of_a_removed_node_does_not_say_that_the_cluster_is_down(cluster, opened):
    leader = cluster.nodes[cluster.wait_leader()]
    removed = next(node for node in cluster.nodes.values() if node is not leader)
    headline = opened(removed).locator("#headline")
    with redis.Redis.from_url(f"redis://{leader.client_address}") as client:
        client.execute_command("RAFT", "REMOVE", removed.id)
    expect(headline).to_contain_text(f"Node {removed.id} was removed from the cluster.", timeout=SOON_MS)
    expect(headline).not_to_contain_text("majority")


def test_a_follower_shows_the_load_and_progress_of_all_nodes(shared_cluster, opened):
    leader = shared_cluster.nodes[shared_cluster.wait_leader()]
    page = opened(next(node for node in shared_cluster.nodes.values() if node is not leader))
    expect(page.locator("#nodes .load b")).to_have_text(["0"] * 3, timeout=SOON_MS)
    deadline = time.monotonic() + SOON_MS / 1000
    with redis.Redis.from_url(f"redis://{leader.client_address}") as client:
        while int(page.locator(f"#node-{leader.id} .load b").inner_text().replace(",", "")) < 10:
            assert time.monotonic() < deadline
            for _ in range(10):
                client.incr("counter")
    applied = f"applied{status_of(leader)['applied_index']:,}"
    expect(page.locator("#nodes .bar:has(.applied)")).to_have_text([applied] * 3, timeout=SOON_MS)


@pytest.mark.alone
def test_a_node_stops_in_time_though_pages_follow_it(cluster, opened):
    pages = [opened(cluster.nodes[1]) for _ in range(3)]
    for page in pages:
        expect(page.locator("#live")).to_have_text("live", timeout=SOON_MS)
    began = time.monotonic()
    cluster.stop(1)
    assert time.monotonic() - began < 5


def test_the_page_sends_requests_only_to_its_own_node(shared_cluster, opened):
    node = shared_cluster.nodes[1]
    page = opened(node)
    expect(page.locator("#live")).to_have_text("live", timeout=SOON_MS)
    assert {url for url in page.asked if not url.startswith(f"http://{node.http_address}/")} == set()


def test_curves_begin_with_what_was_before_the_page(shared_cluster, opened):
    node = shared_cluster.nodes[1]
    comes_true(lambda: status_of(node)["uptime_ms"] >= 5_000, 15)
    page = opened(node)
    expect(page.locator("#live")).to_have_text("live", timeout=SOON_MS)
    for member in shared_cluster.nodes:
        line = page.locator(f'#curves [data-node="{member}"] polyline').first
        assert len(line.get_attribute("points").split(" ")) >= 3
    expect(page.locator("#curves .times").first).to_have_text(re.compile(r"(\d\d:\d\d){4,5}"))
    page.get_by_role("button", name="1 hour").click()
    expect(page.get_by_role("img", name="Commands per second in the last 1 hour")).to_be_visible()


@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_the_page_fits_a_phone_and_follows_the_chosen_colours(shared_cluster, opened, scheme):
    page = opened(shared_cluster.nodes[1], color_scheme=scheme, viewport={"width": 360, "height": 740})
    expect(page.locator("#live")).to_have_text("live", timeout=SOON_MS)
    assert page.evaluate("document.documentElement.scrollWidth <= window.innerWidth")
    red, green, blue = map(
        int, re.findall(r"\d+", page.evaluate("getComputedStyle(document.body).backgroundColor"))[:3]
    )
    assert (red + green + blue > 384) == (scheme == "light")


def test_what_nodes_say_is_shown_as_text_and_never_as_markup(shared_cluster, opened):
    evil = '<img src=x onerror="document.title=1"><script>document.title=2</script>'
    status = status_of(shared_cluster.nodes[1])
    status |= {"version": evil, "unready": evil, "ready": False, "cluster_id": evil, "role": evil}
    for member in status["members"]:
        member |= {"client_address": evil, "peer_address": evil}
    status["leader_changes"] = [{"time_ms": 0, "term": 1, "leader": 1, "previous": 0, "reason": evil}]
    page = opened(shared_cluster.nodes[1], events=events_of(status))
    for place in ("#about", "#headline", "#node-1", "#changes"):
        expect(page.locator(place)).to_contain_text("<img src=x onerror=", timeout=SOON_MS)
    assert page.locator("img").count() == 0
    assert page.locator("script").count() == 1
    assert page.title().startswith("BalsaDB")


def test_what_is_under_way_is_told_in_sentences(shared_cluster, opened):
    status = status_of(shared_cluster.nodes[1])
    status["learners"] = [4]
    status["change"] = {"adding": [4], "removing": [2], "step": "the new nodes are catching up"}
    status["transfers"] = [{"to": 4, "sent_bytes": 1_048_576, "total_bytes": 4_194_304}]
    status["receiving"] = {"received_bytes": 512, "total_bytes": 2048}
    page = opened(shared_cluster.nodes[1], events=events_of(status))
    doing = page.locator("#doing")
    expect(doing).to_contain_text(
        "adding node 4, removing node 2; the new nodes are catching up.", timeout=SOON_MS
    )
    expect(doing).to_contain_text("Sending a snapshot to node 4: 1.0 MiB of 4.0 MiB.")
    expect(doing).to_contain_text("Receiving a snapshot: 512 B of 2.0 KiB.")


@pytest.mark.parametrize(
    ("facts", "level", "sentence"),
    [
        (
            {"stuck_index": 77, "waits_for": "reports", "awaited_nodes": [3]},
            "bad",
            "can't get past log entry 77. It may have been applied on node 3",
        ),
        ({"stuck_index": 77, "waits_for": "operator"}, "bad", "restart all nodes with --skip-entry 77"),
        (
            {"cluster_backup_age_ms": 600_000, "backup_age_limit_ms": 7_200_000},
            "good",
            "backup is 10 min old",
        ),
        ({"cluster_backup_age_ms": 10_800_000, "backup_age_limit_ms": 7_200_000}, "warn", "it is 3 h old"),
        ({"uptime_ms": 7_200_001, "backup_age_limit_ms": 7_200_000}, "warn", "There is no good backup"),
        ({"diverged_index": 77}, "bad", "has diverged from the majority at log entry 77"),
        ({"disputed_index": 77, "disputed_nodes": [2, 3]}, "bad", "from nodes 2, 3 since log entry 77"),
        ({"repairs": 1, "repair_age_ms": 5, "repair_diverged_index": 77}, "warn", "diverged at log entry 77"),
        (
            {
                "failed_commands": 1,
                "failure_index": 77,
                "failure_command": "SET",
                "failure_error": "KeyError",
            },
            "warn",
            "SET in log entry 77 raised KeyError",
        ),
    ],
)
def test_failed_commands_differing_states_and_backups_are_in_the_headline(
    shared_cluster, opened, facts, level, sentence
):
    node = shared_cluster.nodes[1]
    headline = opened(node, events=events_of(status_of(node) | facts)).locator("#headline")
    expect(headline).to_contain_text(sentence, timeout=SOON_MS)
    expect(headline).to_have_attribute("data-level", level)


def test_a_majority_without_a_leader_elects_one(shared_cluster, opened):
    status = status_of(shared_cluster.nodes[1]) | {"leader": 0}
    page = opened(shared_cluster.nodes[1], events=events_of(status))
    expect(page.locator("#headline")).to_contain_text("an election is in progress", timeout=SOON_MS)


def test_without_a_leader_the_page_says_so(opened):
    with LocalCluster(nodes=3) as cluster:
        page = opened(cluster.nodes[1])
        expect(page.locator("#live")).to_have_text("live", timeout=SOON_MS)
        cluster.kill(2)
        cluster.kill(3)
        expect(page.locator("#headline")).to_have_attribute("data-level", "bad", timeout=SOON_MS)
        expect(page.locator("#headline")).to_contain_text(
            "There is no majority: 1 of 3 voters answers, and 2 are needed.", timeout=SOON_MS
        )
        expect(page.locator("#headline")).to_contain_text("nodes 2, 3 do not answer", timeout=SOON_MS)
        expect(page.locator("#headline")).to_contain_text("can't serve now")


def test_the_memory_budget_and_the_long_reads_are_shown(shared_cluster, opened):
    node = shared_cluster.nodes[1]
    facts = {"memory_budget_bytes": 2 << 30, "memory_used_bytes": 1950 << 20, "long_reads_waiting": 7}
    page = opened(node, events=events_of(status_of(node) | facts))
    for part in ("#memory", "#node-1"):
        expect(page.locator(part)).to_contain_text("1.9 GiB (95%)")
        expect(page.locator(part)).to_contain_text("0 running, 7 waiting")
    expect(page.locator("#memory")).to_contain_text("Record cache")
    expect(page.locator("#headline")).to_contain_text("Node 1 has nearly used up its memory budget.")
