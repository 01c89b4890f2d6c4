"""Members are added, replaced and removed at the dashboard, in a real browser."""

from __future__ import annotations

import re
import socket

import pytest
import redis

from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from e2e.browser import SOON_MS, expect, go
from e2e.test_dashboard_commands import PASSWORD
from e2e.test_membership import status_of, voters
from kit.waiting import wait_until

pytestmark = pytest.mark.long


def submit(page, change: str, agree: bool = True) -> str:
    """Press the form's button, answer the question, and return it."""
    asked = []
    page.once("dialog", lambda box: (asked.append(box.message), box.accept() if agree else box.dismiss()))
    page.get_by_role("button", name=change).click()
    return asked[0]


def name_newcomer(page, node) -> None:
    page.get_by_label("Id of the new node").fill(str(node.id))
    page.get_by_label("Its peer address").fill(node.peer_address)
    page.get_by_label("Its client address").fill(node.client_address)


def prepare(cluster: LocalCluster, number: int):
    """Return a new node that does not run, so that only the page can have added it."""
    node = cluster.join(number, through=1)
    cluster.kill(number)
    assert number not in status_of(cluster, 1)["learners"]
    return node


def answers(node) -> bool:
    """Return whether a node listens on its HTTP port."""
    with socket.socket() as probe:
        return probe.connect_ex(parse_address(node.http_address)) == 0


def test_a_member_is_added_replaced_and_removed(opened):
    with LocalCluster(nodes=1, settings={"request-timeout-ms": 2000}) as cluster:
        page = opened(cluster.nodes[1])
        go(page, "cluster")
        said, change = page.locator("#cluster [role=status]"), page.get_by_label("Change", exact=True)
        expect(page.get_by_label("Id of the new node")).to_have_value("2", timeout=SOON_MS)
        name_newcomer(page, prepare(cluster, 2))
        assert submit(page, "Add a node").startswith("Add node 2")
        expect(said).to_contain_text("The change has begun", timeout=SOON_MS)
        cluster.start(2)
        wait_until(lambda: voters(cluster) == [1, 2], 30, "node 2 does not vote")

        change.select_option("REPLACE")
        page.get_by_label("Node that leaves").select_option("2")
        name_newcomer(page, prepare(cluster, 3))
        assert submit(page, "Replace a node").startswith("Replace node 2 by node 3")
        expect(said).to_contain_text("The change has begun", timeout=SOON_MS)
        cluster.start(3)
        wait_until(lambda: voters(cluster) == [1, 3], 30, "node 3 has not replaced node 2")

        change.select_option("REMOVE")
        page.get_by_label("Node that leaves").select_option("3")
        sent = sum(url.endswith("/commands") for url in page.asked)
        assert "never be a member again" in submit(page, "Remove a node", agree=False)
        submit(page, "Remove a node")
        expect(said).to_have_text("Node 3 is removed.", timeout=SOON_MS)
        assert sum(url.endswith("/commands") for url in page.asked) == sent + 1
        assert voters(cluster) == [1]

        page.get_by_label("Node that leaves").select_option("1")
        submit(page, "Remove a node")
        expect(page.locator("#cluster form ~ [role=alert]")).to_contain_text("ERR", timeout=SOON_MS)


def test_a_standby_is_shown_with_its_lag(opened):
    with LocalCluster(nodes=1, node_settings={2: {"standby": True}}) as cluster:
        cluster.join(2)
        cluster.wait_ready()
        page = opened(cluster.nodes[1])
        card = page.locator("#node-2")
        expect(card).to_have_attribute("data-role", "standby", timeout=SOON_MS)
        expect(card).to_contain_text(re.compile(r"\d\.\d s behind"), timeout=SOON_MS)
        expect(page.locator("#headline")).to_have_attribute("data-level", "good", timeout=SOON_MS)
        cluster.kill(2)
        cluster.restart(1)
        expect(card).to_contain_text("An unknown time behind", timeout=60_000)
        expect(page.locator("#headline")).to_contain_text("The standby, node 2, may lack", timeout=SOON_MS)


@pytest.mark.parametrize(
    ("mode", "permissions", "offered"),
    [("yes", "+raft|add", ["Add a node"]), ("yes", "+@read", []), ("read-only", "+@all", [])],
)
def test_only_changes_that_are_allowed_are_offered(opened, mode, permissions, offered):
    with LocalCluster(nodes=1, password=PASSWORD, settings={"dashboard-commands": mode}) as cluster:
        with redis.Redis.from_url(f"redis://{cluster.servers[0]}", password=PASSWORD) as client:
            client.execute_command("ACL", "SETUSER", "ada", "on", ">secret", "~*", permissions)
        page = opened(cluster.nodes[1])
        go(page, "cluster")
        page.get_by_label("User").fill("ada")
        page.get_by_label("Password").fill("secret")
        page.get_by_role("button", name="Log in").click()
        expect(page.locator("#cluster code").first).to_be_visible(timeout=SOON_MS)
        expect(page.locator("#cluster form")).to_be_visible(visible=bool(offered))
        expect(page.get_by_label("Change", exact=True).locator("option")).to_have_text(offered)


def test_the_page_of_a_node_that_waits_to_be_added_says_so_and_lists_the_members(opened):
    with LocalCluster(nodes=1, settings={"request-timeout-ms": 2000}) as cluster:
        cluster.wait_ready()
        absent = prepare(cluster, 2)
        with redis.Redis.from_url(f"redis://{cluster.servers[0]}") as client:  # a change that holds up others
            client.execute_command("RAFT", "ADD", 2, absent.peer_address, absent.client_address)
        waiting = cluster.join(3, through=1)
        wait_until(lambda: answers(waiting), 30, "node 3 has no HTTP port")
        page = opened(waiting)
        expect(page.locator("#headline")).to_contain_text("Node 3 is not a member", timeout=SOON_MS)
        go(page, "cluster")
        expect(page.locator("#cluster tbody")).to_contain_text(cluster.servers[0], timeout=SOON_MS)
