"""What the operator's tools say about a shard that is lost or was abandoned. The test plays the nodes."""

from __future__ import annotations

import json

import msgspec
import pytest
from msgspec.structs import replace

from balsadb.cli.doctor import doctor
from balsadb.cli.observe import status
from balsadb.cli.shard import listing
from balsadb.cli.upgrade.run import finish_upgrade
from balsadb.client.tools.contact import Contact
from balsadb.errors import NoServer, NotApplied, UsageError
from balsadb.kv.protocol.shard_map import INDEX_GAP, Shard, ShardMap
from balsadb.shards.reports import Report

HOME = Shard("home", 0, (0, 1, 2), ("home:1",))
OLD = Shard("cache", 9, (1, 2), ("old:1",))
NEW = replace(OLD, servers=("new:1",), restarted=INDEX_GAP)


@pytest.fixture
def start(monkeypatch):
    """Return what starts the only node of a shard, and returns its status. Its host is its cluster id."""
    nodes = {}

    def ask(_, address, words, seconds):
        if address[0] not in nodes:
            raise NoServer(f"no server answers at {address[0]}:1 (connection refused)")
        facts, report = nodes[address[0]]
        if words[1] == "FINISH":
            facts[b"feature_level"] = 6
        return {"STATUS": facts, b"SHARDS": msgspec.json.encode(report)}.get(words[1])

    def start(own: Shard, *shards: Shard) -> dict:
        host = own.servers[0].partition(":")[0]
        facts = {b"id": 1, b"role": b"leader", b"leader": 1, b"term": 1, b"voters": [1], b"ready": 1}
        facts |= {b"shards": 2, b"cluster_id": host.encode(), b"client_address": own.servers[0].encode()}
        facts |= {b"feature_level": 5, b"supported_level": 6}
        nodes[host] = facts, Report(host, own.log_start, ShardMap("home", own.key, shards))
        return facts

    monkeypatch.setattr(Contact, "ask", ask)
    return start


def test_doctor_and_status_name_the_ways_on(start, capsys):
    start(HOME, HOME, OLD)
    assert doctor(Contact("home:1"), 1, as_json=False) == 3
    with pytest.raises(NoServer, match="no server of the shard cache answers") as raised:
        status(Contact("home:1"), 1, as_json=True, watch=False)
    for said in capsys.readouterr().out, str(raised.value):
        for way in "Start its", "balsadb recover", "backup FILE --without cache", "shard abandon cache":
            assert way in said


def test_home_is_restored_and_not_abandoned(start, capsys):
    start(OLD, HOME, OLD)
    doctor(Contact("old:1"), 1, as_json=False)
    said = capsys.readouterr().out
    assert "balsadb restore" in said
    assert "abandon" not in said
    with pytest.raises(UsageError):
        finish_upgrade(Contact("old:1"), 30, ["home"])


@pytest.mark.parametrize("servers", ["old:1", "old:1,new:1", "home:1,old:1"])
def test_an_old_node_is_stale_and_the_new_cluster_is_the_shard(start, capsys, servers):
    start(HOME, HOME, NEW)
    start(NEW, HOME, NEW)
    start(OLD, HOME, OLD, Shard("unknown-at-home", 20, (2,), ("child:1",)))[b"term"] = 7
    assert doctor(Contact(servers), 1, as_json=True) == 1
    (finding,) = [one for one in json.loads(capsys.readouterr().out)["findings"] if one["severity"] != "note"]
    assert finding["shard"] == "cache"
    assert finding["problem"].startswith("the node at old:1 is stale")

    status(Contact(servers), 1, as_json=True, watch=False)
    rows = {row["address"]: row for row in json.loads(capsys.readouterr().out)["servers"]}
    assert "abandoned" in rows["old:1"]["error"]
    assert rows["new:1"]["role"] == "leader"

    listing.show(Contact(servers), 1, as_json=True)
    assert [one["leader"] for one in json.loads(capsys.readouterr().out)["shards"]] == ["home:1", "new:1"]


def test_an_upgrade_is_finished_without_a_lost_shard_only_if_it_is_named(start, capsys):
    home = start(HOME, HOME, OLD)
    with pytest.raises(NotApplied, match="add --without cache"):
        finish_upgrade(Contact("home:1"), 30)
    assert home[b"feature_level"] == 5
    finish_upgrade(Contact("home:1"), 30, ["cache"])
    assert home[b"feature_level"] == 6
    assert "balsadb shard abandon cache" in capsys.readouterr().out


@pytest.mark.parametrize("name", ["cache", "misspelt"])
def test_only_a_silent_shard_is_left_out_of_an_upgrade(start, name):
    home = start(HOME, HOME, OLD)
    start(OLD, HOME, OLD)
    with pytest.raises(UsageError):
        finish_upgrade(Contact("home:1"), 30, [name])
    assert home[b"feature_level"] == 5
