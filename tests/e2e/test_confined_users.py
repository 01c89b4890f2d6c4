"""A user with `db=2` on the paths that Valkey lacks or leaves open, and through every client."""

from __future__ import annotations

import contextlib

import pytest
import redis

import balsadb.redis
from balsadb import BlockingClerk, CommandError
from balsadb.testing import LocalCluster
from kit.waiting import wait_until
from local_proxy import local_proxy
from proxy.wire import Wire

pytestmark = pytest.mark.slow

OK, QUEUED = b"+OK\r\n", b"+QUEUED\r\n"
CLOSED = b"-NOPERM No permissions to access database\r\n"


@pytest.fixture(scope="module")
def ports():
    with LocalCluster(nodes=1) as cluster, local_proxy(cluster.servers) as proxy:
        cluster.wait_ready()
        yield {"node": int(cluster.servers[0].rpartition(":")[2]), "proxy": proxy.port}


@pytest.fixture(params=["node", "proxy"])
def port(ports, request):
    return ports[request.param]


@pytest.fixture
def admin(ports):
    with Wire(ports["node"]) as wire:
        user = "ACL SETUSER ada reset on nopass db=2 ~* &* +@all"
        assert wire.ask_all("FLUSHALL", "SET secret 1", user) == [OK] * 3
        yield wire


@contextlib.contextmanager
def logged_in(port):
    with Wire(port) as wire:
        assert wire.ask("AUTH ada any") == OK
        yield wire


@pytest.mark.parametrize("client", [redis, balsadb.redis], ids=["redis-py", "balsadb.redis"])
@pytest.mark.parametrize("protocol", [2, 3])
def test_a_redis_client_connects_only_to_the_users_database(admin, port, client, protocol):
    def connect(database):
        url = f"redis://ada:any@127.0.0.1:{port}/{database}"
        return client.Redis.from_url(url, protocol=protocol, socket_timeout=60)

    with connect(2) as own:
        assert own.pipeline().incr("a").get("secret").flushdb().execute() == [1, None, True]
    for database in 0, 1:
        with pytest.raises(redis.exceptions.NoPermissionError, match="database"), connect(database) as other:
            other.flushdb()
    assert admin.ask("EXISTS secret") == b":1\r\n"


def test_a_clerk_connects_only_to_the_users_database(admin, port):
    def connect(database):
        return BlockingClerk(f"127.0.0.1:{port}", db=database, username="ada", password="any", timeout=60)

    with connect(2) as own:
        assert (own.increment("a"), own.get("a"), own.get("secret")) == (1, b"1", None)
    for database in 0, 1:
        for command in ("GET", "secret"), ("DEL", "secret"), ("CHANGES", "", "$"):
            with connect(database) as other, pytest.raises(CommandError, match="access database"):
                other.execute(*command)
    assert admin.ask("EXISTS secret") == b":1\r\n"


def test_a_transaction_may_begin_in_a_forbidden_database(admin, port):
    with logged_in(port) as ada:
        assert [*map(ada.ask, ("MULTI", "SELECT 2", "INCR a", "DISCARD"))] == [OK, QUEUED, QUEUED, OK]
        assert ada.ask_all("MULTI", "SELECT 2") == [OK, QUEUED]
        assert ada.ask_all("DISCARD", "MULTI", "GET secret", "DISCARD") == [OK, OK, CLOSED, OK]
        assert ada.ask_all("MULTI", "SELECT 2", "INCR a", "EXEC")[3] == b"*2\r\n+OK\r\n:1\r\n"
        assert ada.ask("GET a") == b"$1\r\n1\r\n"


def test_a_queued_select_does_not_open_the_watches_of_a_forbidden_database(admin, ports):
    with logged_in(ports["node"]) as ada:
        assert [*map(ada.ask, ("MULTI", "SELECT 2", "CLERK WATCH secret 1"))] == [OK, QUEUED, CLOSED]


def test_nothing_is_moved_or_copied_out_of_a_forbidden_database(admin, port):
    with logged_in(port) as ada:
        assert ada.ask_all("MOVE secret 2", "COPY secret a DB 2", "COPY secret a") == [CLOSED] * 3


def test_what_shows_other_databases_is_refused_or_redacted(admin, ports):
    with logged_in(ports["node"]) as ada:
        lines = "SELECT 2", "MONITOR", "CLUSTER GETKEYSINSLOT 1 1", "CLUSTER COUNTKEYSINSLOT 1"
        assert ada.ask_all(*lines) == [OK, CLOSED, CLOSED, CLOSED]
        for line in "CONFIG SET slowlog-log-slower-than 0", "SET secret 2":
            assert admin.ask(line) == OK
        wait_until(lambda: b"secret" in admin.ask("SLOWLOG GET -1"))
        assert admin.ask("CONFIG SET slowlog-log-slower-than -1") == OK
        shown = ada.ask("SLOWLOG GET -1")
        assert (b"\r\nSET\r\n" in shown, b"secret" in shown) == (True, False)


def test_a_broadcast_names_only_the_keys_of_the_users_databases(admin, port):
    with logged_in(port) as ada:
        assert ada.ask_all("HELLO 3", "CLIENT TRACKING ON BCAST")[1] == OK
        admin.ask_all("SET secret 2", "SELECT 1", "SET other 1", "SELECT 2", "SET own 1")
        assert ada.read() == b">2\r\n$10\r\ninvalidate\r\n*1\r\n$3\r\nown\r\n"


def test_a_blocked_command_takes_nothing_from_a_database_that_the_user_has_lost(admin, port):
    with logged_in(port) as ada:
        assert ada.ask("SELECT 2") == OK
        ada.send("BLPOP jobs 0")
        wait_until(lambda: b"blocked_clients:1\r\n" in admin.ask("INFO clients"))
        assert admin.ask("ACL SETUSER ada db=3") == OK
        admin.ask_all("SELECT 2", "RPUSH jobs one")
        assert (ada.read(), admin.ask("LLEN jobs")) == (CLOSED, b":1\r\n")


def test_the_proxy_shares_no_connection_of_a_user_who_may_use_a_database(admin, ports):
    with Wire(ports["proxy"]) as other, logged_in(ports["proxy"]) as ada:
        for _ in range(20):
            assert (other.ask("GET secret"), ada.ask("GET secret")) == (b"$1\r\n1\r\n", CLOSED)


def test_a_connection_that_cannot_select_its_database_again_runs_nothing_in_another(admin, ports):
    with logged_in(ports["proxy"]) as ada:
        assert ada.ask_all("SELECT 2", "SET a 1") == [OK, OK]
        assert admin.ask("ACL SETUSER ada db=0") == OK
        admin.ask("CLIENT KILL USER ada")
        assert not ada.ask("DEL secret").startswith(b":")
    assert admin.ask("EXISTS secret") == b":1\r\n"
