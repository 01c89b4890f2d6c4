"""SENTINEL: a client finds a node that lives, under the name that it knows."""

from __future__ import annotations

import pytest
from redis._parsers.helpers import parse_sentinel_masters, parse_sentinel_slaves_and_sentinels

from balsadb.protocol.reply import Publication
from balsadb.server.clients.commands.sentinel import MasterWatch, awaits_leader, watched

CLUSTER_ID = b"00112233445566778899aabbccddeeff"


def address(ask, name="mymaster"):
    return ask("SENTINEL", "get-master-addr-by-name", name)


def flat(mapping):
    return [item for pair in mapping.items() for item in pair]


def states(reply):
    return {state["name"]: state for state in parse_sentinel_slaves_and_sentinels(map(flat, reply))}


def test_the_leader_is_the_master(ask):
    assert address(ask) == [b"10.0.0.2", b"7001"]


@pytest.mark.parametrize("last_leader", [0, 1, 2])
@pytest.mark.parametrize("leader", [0, 1, 2])
@pytest.mark.parametrize("connected", [frozenset({3}), frozenset({2, 3})])
def test_a_node_names_only_the_leader_and_its_roles_agree(ask, node, leader, last_leader, connected):
    node.becomes(leader=leader, last_leader=last_leader, connected=connected)
    is_named = leader in {1, *connected}
    assert address(ask) == ([b"10.0.0.%d" % leader, b"7001"] if is_named else "null array")
    for state in states([ask("SENTINEL", "master", "mymaster"), *ask("SENTINEL", "masters")]).values():
        assert (state["is_sdown"], state["role-reported"] == "master") == (not is_named, is_named)
    assert ("status=ok" in dict(watched(node.now))["master0"]) == is_named
    assert (ask("ROLE")[0] == b"master") == (leader == 1)
    assert (ask("HELLO")[b"role"] == b"master") == (leader == 1)
    assert (b"role:master" in ask("INFO", "replication")) == (leader == 1)


def test_a_question_for_the_master_waits_for_an_election_that_can_succeed(node):
    node.becomes(leader=0, connected=frozenset({3}))
    assert awaits_leader(node.now, b"MASTERS")
    assert not awaits_leader(node.now, b"CKQUORUM")
    node.becomes(connected=frozenset())
    assert not awaits_leader(node.now, b"MASTERS")


def test_a_node_without_a_majority_names_no_master_so_that_clients_ask_the_next_one(ask, node):
    node.becomes(leader=0, connected=frozenset())
    assert address(ask) == "null array"
    assert states([ask("SENTINEL", "master", "mymaster")])["mymaster"]["is_sdown"]
    assert ask("SENTINEL", "ckquorum", "mymaster").startswith("-NOQUORUM 1 usable Sentinels.")


def test_masters_are_what_redis_py_looks_for(ask, node):
    node.becomes(master_names=(b"mymaster", b"cache"))
    masters = parse_sentinel_masters(map(flat, ask("SENTINEL", "MASTERS")))
    assert list(masters) == ["mymaster", "cache"]
    for state in masters.values():
        assert (state["ip"], state["port"]) == ("10.0.0.2", 7001)
        assert (state["is_master"], state["is_sdown"], state["is_odown"]) == (True, False, False)
        assert (state["num-other-sentinels"], state["num-slaves"], state["quorum"]) == (2, 2, 2)


def test_the_other_nodes_are_replicas_and_sentinels(ask, node):
    node.becomes(connected=frozenset({2}))
    replicas = states(ask("SENTINEL", "REPLICAS", "mymaster"))
    assert {name: state["is_sdown"] for name, state in replicas.items()} == {
        "10.0.0.1:7001": False,
        "10.0.0.3:7001": True,
    }
    assert ask("SENTINEL", "SLAVES", "mymaster") == ask("SENTINEL", "REPLICAS", "mymaster")
    sentinels = states(ask("SENTINEL", "SENTINELS", "mymaster"))
    assert [(state["ip"], state["flags"]) for state in sentinels.values()] == [
        ("10.0.0.2", "sentinel"),
        ("10.0.0.3", "s_down,sentinel,disconnected"),
    ]


def test_a_name_that_is_not_set_is_unknown_as_in_redis(ask):
    assert address(ask, "other") == "null array"
    for subcommand in ("master", "replicas", "sentinels", "ckquorum"):
        assert ask("SENTINEL", subcommand, "other") == "-ERR No such master with that name"


def test_the_rest(ask, node):
    assert ask("SENTINEL", "CKQUORUM", "mymaster") == (
        "+OK 3 usable Sentinels. Quorum and failover authorization can be reached"
    )
    assert ask("SENTINEL", "MYID") == CLUSTER_ID + b"00000001"
    node.becomes(connected=frozenset({2}))
    assert ask("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "10.0.0.3", "7001", "0", "*") == [1, b"*", 0]
    assert ask("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "10.0.0.2", "7001", "0", "*") == [0, b"*", 0]
    assert ask("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "10.0.0.2", "x", "0", "*") == (
        "-ERR value is not an integer or out of range"
    )


def test_subscribers_hear_of_another_master_under_each_name(node):
    watch = MasterWatch()

    def told():
        messages: list[Publication] = watch.switched(node.now)
        return [(message.channel, message.content) for message in messages]

    node.becomes(master_names=(b"mymaster", b"cache"))
    assert told() == []
    assert told() == []
    node.becomes(leader=3, connected=frozenset())
    assert told() == [
        (b"+switch-master", b"%b 10.0.0.2 7001 10.0.0.3 7001" % name) for name in (b"mymaster", b"cache")
    ]
