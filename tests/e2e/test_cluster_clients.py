"""What clients for Redis Cluster expect of any node. `test_beside_redis_cluster.py` has the comparison."""

import contextlib
import socket
from types import SimpleNamespace

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from balsadb import BlockingClerk
from balsadb.errors import CommandError
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from e2e.splits import split
from e2e.test_shards import shard
from e2e.test_spreading import HIGH, LOW
from kit.waiting import wait_until
from spreads import spread_over

pytestmark = pytest.mark.extra

LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return 1 end)"


def direct(server, **options):
    """Return a client that hides no lost connection."""
    return redis.Redis(*parse_address(server), socket_timeout=30, retry=Retry(NoBackoff(), 0), **options)


@contextlib.contextmanager
def listening(client, name, command="subscribe"):
    with client.pubsub() as listener:
        getattr(listener, command)(name)
        assert listener.get_message(timeout=30)["type"] == command
        yield listener


def heard(listener, count=1):
    return [listener.get_message(timeout=30)["data"] for _ in range(count)]


@pytest.fixture(scope="module")
def shards():
    with LocalCluster(nodes=1) as home:
        yield spread_over(home, 0, 2)


@pytest.fixture
def at(shards):
    with direct(shards[0].servers[0]) as home, direct(shards[1].servers[0]) as other:
        yield SimpleNamespace(home=home, other=other)


@pytest.mark.parametrize("protocol", [2, 3])
def test_each_subscriber_gets_each_message_once_and_in_order(shards, at, protocol):
    numbers = [b"%d" % number for number in range(60)]
    with (
        direct(shards[1].servers[0], protocol=protocol) as other,
        listening(at.home, "news") as first,
        listening(other, "news") as second,
        listening(other, "n*", "psubscribe") as third,
    ):
        for publisher, key in (other, HIGH), (at.home, LOW):
            together = publisher.pipeline(transaction=False)
            for number in numbers:
                together.publish("news", number)
                if number.endswith(b"7"):
                    together.set(key, number).get(key)
            assert together.execute()[7:11] == [3, True, b"7", 3]
        assert [heard(one, 120) for one in (first, second, third)] == [numbers * 2] * 3
    wait_until(lambda: at.other.publish("news", "") == 0)


def test_a_message_right_after_a_subscription_arrives(at):
    with listening(at.other, "first") as listener:
        for number in range(20):
            listener.subscribe(f"quick{number}")
            at.other.ping()
            at.other.publish(f"quick{number}", "now")
            assert heard(listener, 2) == [number + 2, b"now"]


def test_a_write_does_not_overtake_a_message_of_its_connection(shards, at):
    at.other.set(HIGH, "old")
    with socket.create_connection(parse_address(shards[1].servers[0]), 30) as raw:
        # That is refused until home has removed the node that the spread has taken.
        wait_until(lambda: at.home.client_pause(30_000, all=False), despite=redis.ResponseError)
        for line in b"PUBLISH late 1\r\n", b"SET a new\r\n":
            raw.sendall(line)
            at.other.set("{a}other", 1)
        before = at.other.get(HIGH)
        at.home.client_unpause()
        assert before == b"old"
        wait_until(lambda: at.other.get(HIGH) == b"new")


def test_a_pattern_gets_no_notifications_of_another_shard(at):
    at.home.config_set("notify-keyspace-events", "KA")
    with listening(at.other, "*", "psubscribe") as listener:
        at.home.set(LOW, 1)
        at.home.publish("news", "only this")
        assert heard(listener) == [b"only this"]


def test_channel_permissions_hold_at_every_shard(shards, at):
    at.home.execute_command("ACL", "SETUSER", "few", "on", ">secret", "resetchannels", "&open", "+@all")
    with (
        direct(shards[1].servers[0], username="few", password="secret") as few,
        listening(few, "open") as one,
    ):
        assert few.publish("open", "yes") == 1
        assert heard(one) == [b"yes"]
        for words in ("PUBLISH", "closed", ""), ("SUBSCRIBE", "closed"), ("PSUBSCRIBE", "*"):
            with pytest.raises(redis.exceptions.NoPermissionError):
                few.execute_command(*words)
        at.home.execute_command("ACL", "SETUSER", "few", "resetchannels")
        at.home.publish("open", "no")
        with pytest.raises(redis.ConnectionError):
            heard(one)


def test_a_subscriber_that_does_not_read_is_closed_alone(at):
    with listening(at.other, "large"), listening(at.other, "large") as reading:
        for _ in range(200):
            at.other.publish("large", b"x" * 2**19)
            assert heard(reading) == [b"x" * 2**19]
            if at.other.pubsub_numsub("large") == [(b"large", 1)]:
                return
    pytest.fail("the node keeps all messages")


def test_a_subscriber_is_closed_when_its_node_may_have_missed_messages(at):
    with listening(at.other, "news") as listener, listening(at.other, HIGH, "ssubscribe") as local:
        at.home.client_kill_filter(_type="pubsub")
        with pytest.raises(redis.ConnectionError):
            heard(listener)
        assert heard(listener) == [1]
        at.home.publish("news", "again")
        at.other.spublish(HIGH, "still")
        assert heard(listener) + heard(local) == [b"again", b"still"]


@pytest.mark.parametrize("step", [1, -1], ids=["home first", "home last"])
def test_each_master_takes_a_change_of_functions_once(at, step):
    masters = [at.home, at.other][::step]

    def refused(*words):
        for master in masters:
            with pytest.raises(redis.ResponseError, match="Library"):
                master.execute_command("FUNCTION", *words)

    assert masters[0].function_load(LIBRARY) == b"lib"
    refused("LOAD", LIBRARY + " ")
    assert masters[1].function_load(LIBRARY) == b"lib"
    refused("LOAD", LIBRARY)
    dump = at.home.function_dump()
    assert all(master.function_delete("lib") for master in masters)
    refused("DELETE", "lib")
    assert all(master.function_restore(dump) for master in masters)
    refused("RESTORE", dump)
    assert all(master.function_flush() for master in masters)
    refused("DELETE", "lib")


def test_a_command_of_our_own_clients_is_never_a_copy(shards, at):
    with BlockingClerk(shards[0].servers) as clerk:
        at.other.function_load(LIBRARY)
        with pytest.raises(CommandError, match="already exists"):
            clerk.execute("FUNCTION", "LOAD", LIBRARY)
        clerk.execute("FUNCTION", "DELETE", "lib")
        with pytest.raises(redis.ResponseError, match="not found"):
            at.home.function_delete("lib")


def test_flushall_empties_the_shard_that_gets_it(shards, at):
    with direct(shards[0].servers[0], db=2) as further:
        places = (at.other, HIGH), (at.home, LOW), (further, LOW)
        assert all(client.set(key, 1) for client, key in places)
        assert at.other.flushall()
        assert [client.exists(key) for client, key in places] == [0, 1, 1]
        assert at.home.flushall()
        assert [client.exists(key) for client, key in places] == [0, 0, 0]


@pytest.mark.long
def test_another_spread_database_has_its_own_channels_and_prevents_flushall():
    with LocalCluster(nodes=1, password="a long secret") as home:
        secret = "--password-file", str(home.password_file)
        first = split(home, "first", 1, *secret)
        for parent, name, database in (home, "zero", "0"), (first, "second", "1"):
            parent.start_shard(name, 1).wait_ready()
            assert not shard(home, "spread", name, "--database", database, "--force", *secret).returncode
        with (
            direct(home.servers[0], password="a long secret") as zero,
            direct(first.servers[0], db=1, password="a long secret") as one,
            direct(first.shards["second"].servers[0], db=1, password="a long secret") as other,
            listening(other, "news") as listener,
        ):
            assert [client.publish("news", "x") for client in (zero, one, other)] == [0, 1, 1]
            assert heard(listener, 2) == [b"x", b"x"]
            with pytest.raises(redis.ResponseError, match="shard"):
                zero.flushall()


@pytest.mark.long
def test_no_subscriber_stays_deaf_when_nodes_of_home_freeze_or_die():
    with LocalCluster() as home:
        other = home.start_shard("other", 1)
        assert not shard(home, "spread", "other", "--database=0", "--nodes=1", "--force").returncode

        def relays(node):
            with direct(node.client_address) as client:
                return client.client_list("pubsub")

        def is_offered(node):
            with direct(other.servers[0]) as client:
                return f" {parse_address(node.client_address)[1]}," in str(
                    client.execute_command("CLUSTER", "SLOTS")
                )

        with direct(other.servers[0]) as client, listening(client, "news") as listener:
            for fail, mend in (home.pause, home.resume), (home.kill, home.start):
                used = next(filter(relays, home.running))
                fail(used.id)
                with pytest.raises(redis.ConnectionError):
                    heard(listener)
                wait_until(lambda used=used: not is_offered(used))
                assert heard(listener) == [1]
                client.publish("news", "again")
                assert heard(listener) == [b"again"]
                mend(used.id)
                wait_until(lambda used=used: is_offered(used))
            home.kill()
            with pytest.raises(redis.ConnectionError):
                heard(listener)
            with pytest.raises(redis.exceptions.ClusterDownError, match="slot 0"):
                client.publish("news", "lost")
            assert client.set(HIGH, 1)
