"""A core skips a node of another cluster, and still follows a restore or a recovery."""

import random
from itertools import permutations
from math import inf

import pytest

from balsadb.client.core.call import ClerkOptions, Connect, Send
from balsadb.client.core.cluster.cluster_map import ClusterMap
from balsadb.client.core.router import Router
from balsadb.client.protocol import operations
from balsadb.errors import NoServer, NotApplied
from balsadb.protocol.reply import ErrorReply
from balsadb.replica.requests.refusals import NOT_APPLIED, NOT_YET, removed_refusal
from balsadb.resp.encode import encode_reply
from balsadb.resp.parser import CommandParser

NODES = {
    "own": (b"one", b"own"),
    "leaderless": (b"one", NOT_APPLIED),
    "blocking": (b"one", None),
    "removed": (b"one", removed_refusal(1)),
    "other": (b"two", b"other"),
    "restored": (b"three", b"restored"),
    "locked": (b"four", ErrorReply(b"NOAUTH Authentication required.")),
    "forming": (b"", b"forming"),
    "joining": (b"", NOT_YET),
}
"""For each kind of node, its cluster id and its reply to a GET."""
SERVERS = [("a", 1), ("b", 1), ("c", 1)]
CACHE = [("cache", port) for port in range(1, 41)]
"""The nodes of a second shard."""
CACHE_ROW = [b"cache@9", [1], ",".join(f"{host}:{port}" for host, port in CACHE).encode(), 0, 0]


class Network:
    """A core that has used its cluster, and three addresses whose nodes change."""

    def __init__(self, shards=(), is_new=False, **options):
        self.shards = list(shards)
        self.log = []
        self.core = Router(
            SERVERS, ClerkOptions(**options), random.Random(1), cluster=ClusterMap(self.log.append)
        )
        self.now, self.links = 1.0, {}
        assert is_new or self.get("own", "own", "own").reply == b"own"

    def get(self, *kinds, cache="down"):
        """Break all connections, put these nodes at the addresses, and return a finished GET."""
        return self.run(self.core.submit(operations.get("k").command, self.now + 10), kinds, cache)

    def run(self, call, kinds, cache="down", seconds=inf):
        """Do the same for a submitted call, and return it after `seconds` at the latest."""
        for number in self.links:
            self.core.lost(number, "reset", self.now)
        nodes = dict(zip(SERVERS, kinds, strict=True)) | dict.fromkeys(CACHE, "down") | {CACHE[0]: cache}
        end = self.now + seconds
        while not call.done and self.now < end:
            self.now += 0.01
            self.core.tick(self.now)
            for action in self.core.actions(self.now):
                match action:
                    case Connect(number, address) if nodes[address] == "down":
                        self.core.connect_failed(number, "refused", self.now, lasting=True)
                    case Connect(number, address):
                        self.links[number] = address
                        self.core.connected(number, self.now)
                    case Send(number, data) if nodes[self.links[number]] != "silent":
                        for argv in CommandParser().feed(data):
                            address = self.links[number]
                            reply = answer(address, nodes[address], argv[0], self.shards)
                            if reply is not None:
                                self.core.received(number, encode_reply(reply, False), self.now)
        return call


def answer(address, kind, name, shards):
    cluster_id, reply = NODES[kind]
    if kind == "locked":
        return reply
    if name == b"CLERK":
        members = [[host.encode(), port] for host, port in ([address] if kind == "forming" else SERVERS)]
        own, rows = b"cache@9" if address in CACHE else b"home@0", shards if cluster_id == b"one" else []
        lineage = [cluster_id + own if address in CACHE else cluster_id, [b"one"] * (kind == "restored"), 0]
        return [b"tag", [[0, 16383, *members]], 0, [cluster_id, own, rows], lineage]
    if name == b"HEARTBEAT":
        return b"HEARTBEAT x"
    return ErrorReply(b"tag " + reply.text) if isinstance(reply, ErrorReply) else reply


def orders(*lines):
    return sorted({order for line in lines for order in permutations(line.split())})


@pytest.mark.parametrize(
    "kinds",
    orders("other own own", "other down own", "forming other own", "restored down own", "locked down own"),
)
def test_a_node_of_the_own_cluster_is_preferred(kinds):
    network = Network()
    assert [network.get(*kinds).reply for _ in range(3)] == [b"own"] * 3
    assert network.core._main.cursor.servers == SERVERS


@pytest.mark.parametrize(
    "kinds", orders("other down leaderless", "other other leaderless", "restored restored leaderless")
)
def test_a_cluster_without_a_majority_is_not_left(kinds):
    error = Network().get(*kinds).error
    assert isinstance(error, NotApplied)
    assert "does not belong to this cluster" in str(error)


@pytest.mark.parametrize("fail_fast", [None, True])
@pytest.mark.parametrize(
    "kinds", orders(*[f"restored down {kind}" for kind in ("down", "removed", "joining", "silent", "other")])
)
def test_a_restored_or_recovered_cluster_is_followed(kinds, fail_fast):
    network = Network(fail_fast=fail_fast)
    assert network.get(*kinds).reply == b"restored"
    assert network.get("own", "own", "restored").reply == b"restored"
    assert network.log == [
        "this client has left cluster one for cluster three, which was restored or recovered from it"
    ]


def test_a_cluster_that_answers_at_every_address_is_followed():
    network = Network()
    assert network.get("other", "other", "other").reply == b"other"
    assert len(network.log) == 1


@pytest.mark.parametrize(
    "kinds",
    orders(
        "other down down",
        "other other down",
        "other silent silent",
        "other other forming",
        "locked down down",
    ),
)
def test_silence_and_refusals_prove_nothing(kinds):
    network = Network()
    for _ in range(3):
        assert isinstance(network.get(*kinds).error, NotApplied)
    assert network.get("own", "own", "other").reply == b"own"
    assert not network.log


def test_an_error_names_the_foreign_server():
    assert "b:1 does not belong to this cluster" in str(Network().get("down", "other", "down").error)


@pytest.mark.parametrize("sessions", [True, False])
def test_a_cluster_gets_no_data_before_it_has_an_id(sessions):
    network = Network(is_new=True, sessions=sessions)

    def run(*words):
        call = network.core.submit(operations.execute(*words).command, network.now + 10)
        return network.run(call, ["forming"] * 3)

    for words in ("SET", "k", "v"), ("GET", "k"):
        error = run(*words).error
        assert isinstance(error, NotApplied)
        assert "still forming" in str(error)
    assert [run(*words.split()).reply for words in ("PING", "INFO", "RAFT STATUS")] == [b"forming"] * 3
    assert network.get("forming", "own", "forming").reply == b"own"


def test_a_password_that_the_cluster_now_demands_is_reported():
    assert Network().get("locked", "locked", "down").error.code == "NOAUTH"


@pytest.mark.parametrize("kinds", orders("forming down down", "forming forming forming"))
def test_a_server_without_a_cluster_id_is_not_used(kinds):
    network = Network()
    assert isinstance(network.get(*kinds).error, NotApplied)
    assert network.get("other", "other", "other").reply == b"other"


@pytest.mark.parametrize("kinds", orders("restored own own"))
def test_servers_that_were_down_earlier_are_tried_again_first(kinds):
    network = Network(fail_fast=True)
    assert isinstance(network.get("down", "down", "down").error, NoServer)
    assert network.get(*kinds).reply == b"own"


@pytest.mark.parametrize("kinds", orders("restored down blocking"))
def test_a_server_that_returns_while_a_call_blocks_is_tried_again(kinds):
    network = Network()
    call = network.core.submit(operations.get("k").command, network.now + 10)
    assert not network.run(call, kinds, seconds=0.5).done
    later = [{"down": "own", "blocking": "down"}.get(kind, kind) for kind in kinds]
    assert network.run(call, later).reply == b"own"


def test_failures_are_not_recorded_without_a_foreign_server():
    network = Network()
    assert network.get("down", "removed", "own").reply == b"own"
    assert not network.core.cluster.root.sightings.found


@pytest.mark.parametrize("kinds", orders("down removed own", "down leaderless own", "other leaderless own"))
def test_a_node_that_names_a_former_leader_hides_no_other_server(kinds):
    assert Network().get(*kinds).reply == b"own"


@pytest.mark.parametrize("kinds", orders("restored down down", "restored restored restored"))
def test_a_cluster_is_not_left_while_another_shard_has_a_node(kinds):
    network = Network([CACHE_ROW])
    assert isinstance(network.get(*kinds, cache="own").error, NotApplied)
    assert len(network.links) < 100, "it must back off"
    assert network.get(*kinds).reply == b"restored"
    assert Network([CACHE_ROW]).get(*kinds).reply == b"restored"
    assert isinstance(Network([CACHE_ROW]).get("other", "other", "other").error, NotApplied)
