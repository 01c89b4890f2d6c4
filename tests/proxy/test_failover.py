"""What a client of the proxy sees when the proxy's connections break, or its node freezes."""

import random
import re
import time
import urllib.error
import urllib.request

import pytest

from balsadb.testing import LocalCluster
from kit.relay import Relay
from kit.waiting import wait_until
from local_proxy import local_proxy
from proxy.wire import Wire

pytestmark = pytest.mark.slow
OK = b"+OK\r\n"


class Losing(Relay):
    def __init__(self, target):
        super().__init__(target)
        self.loses = lambda data: False
        """Tells whether to break a connection instead of passing on these replies."""

    def on_reply(self, link, data):
        return None if self.loses(data) else data

    def lose_once(self, part):
        losses = [True]
        self.loses = lambda data: part in data and bool(losses) and losses.pop()
        return losses


@pytest.fixture(scope="module")
def relayed():
    cluster = LocalCluster(nodes=1)
    with Losing(cluster.servers[0]) as relay:
        cluster.advertise[1] = relay.address
        with cluster, local_proxy([relay.address]) as proxy:
            yield relay, proxy.port, int(cluster.servers[0].rpartition(":")[2])


@pytest.fixture
def place(relayed):
    """The relay, a client of the proxy, and a client of the node."""
    relay, proxy_port, node_port = relayed
    relay.loses = lambda data: False
    with Wire(proxy_port) as wire, Wire(node_port) as direct:
        direct.ask("FLUSHALL")
        yield relay, wire, direct


def test_a_pipeline_runs_once_and_in_order_while_replies_are_lost(place):
    relay, wire, _ = place
    chance, cuts = random.Random(1), []
    relay.loses = lambda data: b":" in data[:60] and chance.random() < 0.3 and not cuts.append(1)
    count = 0
    while len(cuts) < 10:
        commands = ["INCR n", "GET n", "MULTI", "INCR n", "EXEC", "KEYS later", "SET later 1", "DEL later"]
        replies = wire.ask_all(*commands * 5)
        for at in range(0, len(replies), len(commands)):
            count += 2
            first = b"%d" % (count - 1)
            read = b"$%d\r\n%b\r\n" % (len(first), first)
            last = b"*1\r\n:%d\r\n" % count
            expected = [b":%b\r\n" % first, read, OK, b"+QUEUED\r\n", last, b"*0\r\n", OK, b":1\r\n"]
            assert replies[at : at + len(commands)] == expected


def test_a_large_popped_element_survives_the_loss_of_its_reply(place):
    relay, wire, direct = place
    direct.ask([b"RPUSH", b"l", b"x" * 1_000_000, b"second"])
    losses = relay.lose_once(b"xxxx")
    assert wire.ask("BLPOP l 0").count(b"x") == 1_000_000
    assert not losses
    assert direct.ask("LLEN l") == b":1\r\n"


def test_the_state_of_a_connection_is_restored(place):
    relay, wire, _ = place
    wire.ask_all("HELLO 3 SETNAME me", "MULTI", "SELECT 5", "EXEC", "CLIENT SETINFO LIB-NAME mine")
    relay.reset()
    info = wire.ask("CLIENT INFO")
    assert all(part in info for part in (b" name=me ", b" db=5 ", b" resp=3", b" lib-name=mine "))


def test_a_monitor_is_closed_if_its_node_still_serves(place):
    relay, wire, _ = place
    wire.ask("MONITOR")
    relay.reset()
    while line := wire.read():
        assert line.startswith(b"+")


@pytest.mark.parametrize(("changes", "reply"), [(True, b"*-1\r\n"), (False, b"*1\r\n+OK\r\n")])
def test_a_watch_survives_a_move(place, changes, reply):
    relay, wire, direct = place
    wire.ask("WATCH k")
    relay.reset()
    direct.ask("SET k theirs" if changes else "SET other theirs")
    assert wire.ask_all("MULTI", "SET k mine", "EXEC")[-1] == reply
    direct.ask("SET k theirs")
    relay.reset()
    assert wire.ask_all("MULTI", "GET k", "SET k mine", "EXEC")[-1] == b"*2\r\n$6\r\ntheirs\r\n+OK\r\n"


@pytest.mark.parametrize(("before", "after"), [("READONLY", "READWRITE"), ("PING", "READONLY")])
def test_a_move_aborts_a_watch_whose_reads_may_be_stale(place, before, after):
    relay, wire, _ = place
    wire.ask_all(before, "WATCH k")
    relay.reset()
    wire.ask_all("GET k", after, "GET k")
    assert wire.ask_all("MULTI", "SET k mine", "EXEC")[-1] == b"*-1\r\n"


def test_a_cache_is_flushed_after_a_reply_that_the_session_has_kept(place):
    relay, wire, direct = place
    direct.ask("SET k cached")
    wire.ask_all("HELLO 3", "CLIENT TRACKING ON")
    relay.lose_once(b"cached")
    wire.send([b"EVAL", b"return redis.call('GET', KEYS[1])", b"1", b"k"], "PING")
    replies = list(iter(wire.read, b"+PONG\r\n"))
    assert replies[-2:] == [b"$6\r\ncached\r\n", b">2\r\n$10\r\ninvalidate\r\n_\r\n"]


def test_client_caching_ends_with_its_transaction(place):
    _, wire, _ = place
    wire.ask_all("HELLO 3", "CLIENT TRACKING ON OPTOUT", "CLIENT CACHING NO", "MULTI", "INCR n", "EXEC")
    assert b"caching-no" not in wire.ask("CLIENT TRACKINGINFO")


@pytest.mark.parametrize(("changes", "reply"), [(True, b"*-1\r\n"), (False, b"*1\r\n+OK\r\n")])
def test_an_exec_that_is_sent_again_in_a_new_session_keeps_its_watch(place, changes, reply):
    relay, wire, direct = place
    seen = []
    relay.loses = seen.append
    wire.ask_all("INCR n", "INCR n", "WATCH k")
    id = re.search(rb"evictable:[0-9a-f]{32}-\d+-\d+", b"".join(seen))[0]
    direct.ask_all([b"SESSION", b"CLOSE", id], "SET k theirs" if changes else "PING")
    assert wire.ask_all("MULTI", "SET k mine", "EXEC")[-1] == reply
    assert b"SESSIONEXPIRED" in b"".join(seen)


def test_a_watched_transaction_that_has_run_is_not_reported_as_aborted(place):
    relay, wire, direct = place
    wire.ask("WATCH k")
    losses = relay.lose_once(b":77")
    assert wire.ask_all("MULTI", "INCRBY k 77", "EXEC")[-1] == b"*1\r\n:77\r\n"
    assert not losses
    assert direct.ask("GET k") == b"$2\r\n77\r\n"


def test_a_cache_is_flushed_and_a_retried_read_is_tracked(place):
    relay, wire, direct = place
    direct.ask("SET k old")
    wire.ask_all("HELLO 3", "CLIENT TRACKING ON OPTIN", "CLIENT CACHING YES")
    relay.lose_once(b"old")
    assert wire.ask("GET k") == b">2\r\n$10\r\ninvalidate\r\n_\r\n"
    assert wire.read() == b"$3\r\nold\r\n"
    direct.ask("SET k new")
    assert wire.read() == b">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n"


def test_both_ends_of_a_redirect_are_closed(place, relayed):
    relay, wire, direct = place
    with Wire(relayed[1]) as target:
        id = target.ask("CLIENT ID")[1:-2].decode()
        target.ask("SUBSCRIBE __redis__:invalidate")
        wire.ask_all(f"CLIENT TRACKING ON REDIRECT {id}", "GET k")
        direct.ask("SET k new")
        assert target.read().endswith(b"*1\r\n$1\r\nk\r\n")
        relay.reset()
        assert target.read() == wire.read() == b""


def test_a_stream_reader_misses_no_entry(place):
    relay, wire, direct = place
    direct.ask("XADD s 1-1 f old")
    wire.send("XREAD BLOCK 0 STREAMS s $")
    wait_until(lambda: b"blocked_clients:1" in direct.ask("INFO clients"))
    losses = relay.lose_once(b"2-2")
    direct.ask("XADD s 2-2 f new")
    assert b"new" in wire.read()
    assert not losses


@pytest.mark.extra
def test_a_frozen_leader_is_only_a_pause_and_a_lost_majority_is_an_error():
    with (
        LocalCluster(nodes=3) as cluster,
        local_proxy([cluster.servers[cluster.wait_leader() - 1]], "--timeout", "8") as proxy,
        Wire(proxy.port) as wire,
        Wire(proxy.port) as worker,
        Wire(proxy.port) as subscriber,
    ):
        wire.ask_all("SELECT 1", "INCR n")
        worker.ask("SELECT 1")
        worker.send("BLPOP jobs 0")
        subscriber.ask("SUBSCRIBE c")
        wait_until(lambda: proxy.metric("members") == 3)
        leader = cluster.wait_leader()
        cluster.pause(leader)
        assert wire.ask_all("INCR n", "RPUSH jobs one") == [b":2\r\n", b":1\r\n"]
        assert worker.read().endswith(b"one\r\n")
        wait_until(lambda: wire.ask("PUBLISH c x") != b":0\r\n" and not time.sleep(0.1))
        wire.ask("PUBLISH c x")
        assert subscriber.read().endswith(b"x\r\n")
        assert urllib.request.urlopen(f"{proxy.http}/readyz").status == 200

        cluster.kill(leader % 3 + 1)
        wire.send("INCR n")
        with pytest.raises(urllib.error.HTTPError, match="503") as unready:
            urllib.request.urlopen(f"{proxy.http}/readyz")
        unready.value.close()
        assert wire.read().startswith((b"-CLUSTERDOWN ", b"-UNKNOWN "))
        assert proxy.metric("failures_total") == 1
        cluster.resume(leader)
        cluster.kill()
