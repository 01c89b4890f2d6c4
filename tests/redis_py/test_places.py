"""Arguments, URLs and variables lead to the server, database, user and TLS that the program means."""

from __future__ import annotations

import asyncio
import json
import pickle
import socket

import pytest
import redis
import redis.asyncio

import balsadb.redis.asyncio
from balsadb import UsageError
from balsadb.redis import BlockingConnectionPool, Connection, ConnectionPool, Redis, SSLConnection
from balsadb.testing import LocalCluster
from installed import require_package
from redis_py.comparison.places import observe


@pytest.fixture(autouse=True)
def environment(monkeypatch):
    monkeypatch.setenv("BALSADB_SERVERS", "balsadb://alice:hers@env1,env2/5?client_name=shop")
    for name in ("BALSADB_TLS_CA", "BALSADB_TLS_CERT", "BALSADB_TLS_KEY"):
        monkeypatch.delenv(name, raising=False)


def seen(client, *names):
    found = observe(getattr(client, "connection_pool", client))
    return tuple(found[name] for name in names)


@pytest.mark.parametrize("kind", [Redis, balsadb.redis.asyncio.Redis, ConnectionPool])
def test_a_port_alone_is_one_of_this_machine(kind):
    for client in kind(port=7005), kind.from_url("balsadb://:7005"), kind.from_url("balsadb://", port=7005):
        assert seen(client, "servers", "db", "username") == ((("localhost", 7005),), 0, None)


@pytest.mark.parametrize("kind", [Redis, balsadb.redis.asyncio.Redis, ConnectionPool])
def test_arguments_fill_in_what_a_url_leaves_out(kind):
    assert seen(kind.from_url("balsadb://db1", db=3, port=7005), "servers", "db") == ((("db1", 7005),), 3)
    assert seen(kind.from_url("balsadb://db1:1/0", db=3, port=7005), "servers", "db") == ((("db1", 1),), 0)


def test_a_url_without_hosts_keeps_its_login_database_and_tls():
    names = "username", "password", "db", "tls", "client_name"
    assert seen(Redis.from_url("balsadb://"), *names) == ("alice", "hers", 5, False, "shop")
    assert seen(Redis.from_url("balsadbs://bob:his@/2"), *names) == ("bob", "his", 2, True, "shop")
    assert seen(Redis(password="the operator's"), "username") == (None,)
    assert seen(Redis(username="bob"), "password") == (None,)


def test_named_files_outrank_the_variables(monkeypatch):
    for name in "CA", "CERT", "KEY":
        monkeypatch.setenv(f"BALSADB_TLS_{name}", name)
    names = "tls ca_certs", "tls certfile", "tls keyfile"
    assert seen(ConnectionPool(host="db1"), *names) == ("CA", "CERT", "KEY")
    assert seen(Redis.from_url("balsadbs://db1", ssl_ca_certs="mine"), *names) == ("mine", "CERT", "KEY")
    assert seen(Redis("db1", ssl_ca_data="PEM", ssl_certfile="both"), *names) == (None, "both", "both")
    assert seen(Redis("db1", ssl=False), "tls") == (False,)


@pytest.mark.parametrize(
    ("make", "name"),
    [
        (lambda: Redis.from_url("balsadbs://db1", connection_class=Connection), "connection_class"),
        (lambda: Redis.from_url("balsadbs://db1", ssl=False), "ssl=False"),
        (lambda: ConnectionPool(connection_class=SSLConnection, ssl=False), "ssl=False"),
        (lambda: Redis.from_url("balsadb://db1?ssl=true"), "ssl"),
        (lambda: Redis.from_url("balsadb://db1?ssl_ca_certs=ca.pem"), "ssl_ca_certs needs TLS"),
        (lambda: Redis(port=0), "port"),
        (lambda: Redis(db="cache"), "db"),
    ],
)
def test_a_contradiction_is_refused_by_name(make, name):
    with pytest.raises(UsageError, match=name):
        make()


def test_arguments_may_be_positional_as_in_redis_py():
    assert seen(Redis("db1", 7001, 2, "secret"), "db", "password") == (2, "secret")
    pool = BlockingConnectionPool(5, 2, host="db1")
    assert (pool.max_connections, pool.timeout) == (5, 2)


def test_ssl_may_be_the_text_of_a_variable_as_in_redis_py():
    assert [seen(Redis("db1", ssl=text), "tls") for text in ("", "True")] == [(False,), (True,)]


def test_a_copy_of_the_settings_with_another_port_means_that_port():
    host = Redis("db1,db2").connection_pool.connection_kwargs["host"]
    assert seen(Redis(host, 7005), "servers") == ((("db1", 7005),),)


def test_a_pool_that_cannot_get_failover_is_named():
    with pytest.warns(RuntimeWarning, match="connection_pool: with this SentinelConnectionPool"):
        redis.Sentinel([("127.0.0.1", 1)]).master_for("mymaster", redis_class=Redis)


class FindsItsPort(redis.Connection):
    def connect(self):
        self.port = 7005
        super().connect()


class CallsItsBase(redis.Connection):
    def __init__(self, **settings):
        redis.Connection.__init__(self, **settings)


@pytest.mark.parametrize("kind", [FindsItsPort, CallsItsBase])
def test_a_class_that_cannot_run_on_top_of_failover_stays_as_it_is(kind):
    for make in (
        ConnectionPool,
        lambda **given: Redis(connection_pool=redis.ConnectionPool(**given)).connection_pool,
    ):
        with pytest.warns(RuntimeWarning, match=f"connection_class: with this {kind.__name__}"):
            assert type(make(host="db1", port=7001, connection_class=kind).make_connection()) is kind


@pytest.mark.parametrize("password", ["plain", "a/b+c", "a@b:c", "123?b"])
def test_the_backend_prints_no_password(password):
    require_package("celery")
    import celery

    import balsadb.redis.celery  # noqa: F401

    with celery.Celery(backend=f"balsadb://me:{password}@db1:7001/1", set_as_current=False, fixups=[]) as app:
        assert app.backend.as_uri() == "balsadb://me:**@db1:7001/1"
        assert seen(app.backend.client, "password", "servers") == (password, (("db1", 7001),))
        app.backend.url = f"balsadb://db1/1?password={password}&protocol=2"
        assert app.backend.as_uri() == "balsadb://db1/1?password=**&protocol=2"


class Provider(redis.UsernamePasswordCredentialProvider):
    def __init__(self):
        super().__init__("me", "provided")


def test_what_celery_shows_of_a_list_of_brokers_is_json_without_passwords():
    require_package("kombu")
    import kombu
    from kombu.utils.url import maybe_sanitize_url

    import balsadb.redis.kombu  # noqa: F401

    ours = f"balsadb://:hidden@a:1,b:2/3?heartbeat=10&credential_provider={__name__}:Provider"
    connection = kombu.Connection(f"redis://first:pw@dead/1;{ours}")
    connection.maybe_switch_next()
    info = connection.clone().info()
    assert (info["hostname"], info["virtual_host"], info["userid"], info["heartbeat"]) == (
        "a:1,b:2",
        "3",
        None,
        10,
    )
    shown = {**info, "password": "", "alternates": list(map(maybe_sanitize_url, info["alternates"]))}
    assert "hidden" not in json.dumps(shown)


def test_a_class_that_has_got_failover_can_be_pickled():
    kind = ConnectionPool(connection_class=Losing).connection_class
    assert pickle.loads(pickle.dumps(kind)) is kind


def test_each_url_of_a_list_of_brokers_has_its_own_servers_and_tls():
    require_package("kombu")
    import kombu

    import balsadb.redis.kombu  # noqa: F401

    urls = "balsadbs://me:one@a,b/1?ssl_ca_certs=a.pem", "balsadbs://c:1-2?protocol=2", "d", "redis://e"
    connection = kombu.Connection(";".join(urls)).clone()
    shown = []
    for _ in urls:
        shown.append((connection.as_uri(include_password=True), (connection.ssl or {}).get("ssl_ca_certs")))
        connection.maybe_switch_next()
    assert shown == [
        ("balsadbs://me:one@a:7001,b:7001/1", "a.pem"),
        ("balsadbs://c:1,c:2/0", None),
        ("balsadbs://d:1/0", None),
        ("redis://e:6379//", None),
    ]


class Losing(redis.Connection):
    """A program's own class. It loses the reply to the first write."""

    def __init__(self, **settings):
        super().__init__(**settings)
        self.losses = 0

    def _write(self, data, seconds):
        count = super()._write(data, seconds)
        if b"INCRBY" in bytes(data) and not self.losses:
            self.losses += 1
            self._sock.shutdown(socket.SHUT_RD)
        return count


@pytest.mark.slow
def test_a_pool_of_redis_py_with_the_programs_own_class_runs_a_write_once(url, cluster):
    host, port = cluster.servers[0].split(":")
    pool = redis.BlockingConnectionPool(host=host, port=port, connection_class=Losing, max_connections=1)
    with Redis(connection_pool=pool) as client:
        assert [client.incr("visits") for _ in range(2)] == [1, 2]
        assert (client.connection_pool, pool._connections[0].losses) == (pool, 1)
    pool.disconnect()


@pytest.mark.slow
# redis-py 5.0 leaves a Unix socket to the garbage collector if it fails to connect.
@pytest.mark.filterwarnings(f"{'ignore' if redis.VERSION < (5, 1) else 'error'}::ResourceWarning")
def test_a_unix_socket_has_a_session_and_outlives_a_restart(socket_path):
    async def count():
        async with balsadb.redis.asyncio.Redis(unix_socket_path=str(socket_path), db=2) as client:
            return await client.incr("visits")

    with (
        LocalCluster(nodes=1, settings={"unix_socket": str(socket_path)}) as cluster,
        Redis(unix_socket_path=str(socket_path), db=2, socket_timeout=60) as client,
    ):
        assert client.incr("visits") == 1
        cluster.kill(1)
        cluster.start(1)
        assert (client.incr("visits"), asyncio.run(count())) == (2, 3)
        assert "U" in client.client_info()["flags"]
        status = client.execute_command("RAFT", "STATUS")
        status = status if isinstance(status, dict) else dict(zip(status[::2], status[1::2], strict=True))
        assert status[b"sessions"] == 2
