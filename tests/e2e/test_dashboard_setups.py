"""The dashboard with TLS, with shards, and while nodes are down."""

from __future__ import annotations

import re

import pytest

from balsadb import BlockingClerk
from balsadb.storage.backup.file import verify_backup
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from certificates import client_tls
from e2e.browser import expect, go
from e2e.dashboard_kit import answer_to, press
from e2e.test_operating_shards import sharded

pytestmark = pytest.mark.extra

PASSWORD = "a password"


def edit_field(page, field: str, text: str) -> None:
    press(page, f"Change {field}")
    page.locator("#value table textarea").fill(text)
    page.keyboard.press("Enter")
    expect(page.locator("#value td.value").last).to_have_text(text)


def test_with_tls_one_logs_in_types_edits_and_downloads_a_backup(opened, certificates):
    settings = {"tls-cert": str(certificates / "server.pem"), "tls-key": str(certificates / "server.key")}
    cluster = LocalCluster(1, settings=settings, password=PASSWORD, tls=client_tls(certificates, shown=False))
    node = cluster.nodes[1]
    cluster.settings["http-listen"] = f"127.1:{parse_address(node.http_address)[1]}"  # counts as reachable
    with cluster, BlockingClerk(cluster.servers, db=2, password=PASSWORD, tls=cluster.tls) as clerk:
        page = opened(node, scheme="https", ignore_https_errors=True)
        go(page, "commands")
        page.get_by_label("Password").fill(PASSWORD)
        press(page, "Log in")
        for line in "MULTI", "SELECT 2", "HSET user name voilà":
            answer_to(page, line)
        expect(answer_to(page, "EXEC")).to_contain_text("2) (integer) 1")
        assert [cookie["secure"] for cookie in page.context.cookies()] == [True]
        go(page, "keys/2/user")
        expect(page.locator("#value")).to_contain_text("voilà")
        edit_field(page, "name", "你好")
        assert clerk.execute("HGET", "user", "name") == "你好".encode()
        go(page, "cluster")
        with page.expect_download() as download:
            page.get_by_role("link", name="Download a backup").click()
        assert download.value.suggested_filename.endswith(".balsa")
        assert verify_backup(str(download.value.path())).info.keys == 1
        expect(page.locator("#cluster .problem:visible")).to_have_count(0)


def test_with_shards_each_view_leads_to_the_shard_of_its_database(opened):
    with sharded() as (home, _), BlockingClerk(home.servers, db=1) as clerk:
        page = opened(home.nodes[1])
        expect(page.locator("#shards .health")).to_have_text(["serves", "serves"])
        go(page, "activity")
        page.get_by_label("Database of the biggest keys").select_option(label="database 1 (in cache)")
        press(page, "Look at all keys")
        expect(page.locator("#big")).to_contain_text("Database 1 is in the shard cache")
        go(page, "commands")
        answer_to(page, "SELECT 1")
        answer_to(page, "HSET user name lost").get_by_role("link", name="cache").click()
        expect(page.locator("#about")).to_contain_text("shard cache")
        expect(page.locator("#prompt")).to_have_text("database 1 \u203a")
        for line in "MULTI", "HSET user name voilà":
            answer_to(page, line)
        expect(answer_to(page, "EXEC")).to_have_text("1) (integer) 1")

        page = opened(home.nodes[1])
        go(page, "keys/1/user")
        page.locator("#value").get_by_role("link", name="cache").click()
        expect(page.locator("#value")).to_contain_text("Database 1, hash")
        edit_field(page, "name", "你好")
        assert clerk.execute("HGET", "user", "name") == "你好".encode()


def test_dead_members_and_a_failed_backup_are_told_and_the_keys_come_back(opened):
    with LocalCluster(nodes=3, settings={"request-timeout-ms": 2000}) as cluster:
        with BlockingClerk(cluster.servers) as clerk:
            clerk.put("k", "v")
        page, downloads = opened(cluster.nodes[1], status=503), []
        page.on("download", lambda download: downloads.append(download))
        go(page, "cluster")
        rows = page.locator("#cluster tbody tr")
        expect(rows).to_have_count(3)
        cluster.kill(2)
        cluster.kill(3)
        expect(rows.filter(has_text="does not answer")).to_contain_text(["Node 2", "Node 3"])
        page.get_by_role("link", name="Download a backup").click()
        expect(page.locator("#cluster")).to_contain_text(
            re.compile("There is no backup: (CLUSTERDOWN|TRYAGAIN)")
        )
        assert downloads == []

        cluster.kill(1)
        go(page, "keys/0/k")
        for part in "#said", "#value":
            expect(page.locator(part)).to_contain_text("This node does not answer.")
        cluster.start(1)
        cluster.start(2)
        expect(page.locator("#said")).to_have_text("1 key.")
        expect(page.locator("#value textarea")).to_have_value("v")
