"""What users say about servers, and what they are told when it can't be."""

from __future__ import annotations

import pickle
import socket
import time

import pytest
import redis

from balsadb import NotApplied, UsageError
from balsadb.redis import ConnectionPool, Redis, SSLConnection
from balsadb.redis.asyncio import Redis as Twin


@pytest.fixture(autouse=True)
def environment(monkeypatch):
    for name in ("BALSADB_SERVERS", "BALSADB_TLS_CA", "BALSADB_TLS_CERT", "BALSADB_TLS_KEY"):
        monkeypatch.delenv(name, raising=False)


def settings(client, *names):
    connection = client.connection_pool.make_connection()
    return connection._servers, *(getattr(connection, name) for name in names)


@pytest.mark.parametrize("kind", [Redis, Twin])
def test_urls(kind):
    client = kind.from_url("balsadb://me:p%40ss@db1:7001-7002,db2/3?socket_timeout=5&decode_responses=yes")
    servers, db, username, password, patience = settings(client, "db", "username", "password", "_patience")
    assert servers == (("db1", 7001), ("db1", 7002), ("db2", 7001))
    assert (db, username, password, patience) == (3, "me", "p@ss", 5)
    assert client.get_encoder().decode_responses


@pytest.mark.parametrize("kind", [Redis, Twin])
def test_arguments_of_redis_py(kind):
    servers, db = settings(kind(host="db1,db2:7002", port=7001, db=2), "db")
    assert (servers, db) == ((("db1", 7001), ("db2", 7002)), 2)
    assert settings(kind(host="::1", port=7001)) == ((("::1", 7001),),)


@pytest.mark.parametrize(
    ("given", "found"),
    [
        (None, (("127.0.0.1", 7001), ("127.0.0.1", 7002), ("127.0.0.1", 7003))),
        ("db1:7001,db2:7001", (("db1", 7001), ("db2", 7001))),
        ("balsadb://db1,db2", (("db1", 7001), ("db2", 7001))),
    ],
)
def test_servers_of_the_environment(monkeypatch, given, found):
    if given:
        monkeypatch.setenv("BALSADB_SERVERS", given)
    for client in Redis(), Redis.from_url("balsadb://"), Twin():
        assert settings(client) == (found,)
    assert settings(Redis.from_url("balsadb:///5"), "db") == (found, 5)
    assert settings(Redis(db=4), "db") == (found, 4)


@pytest.mark.parametrize("client", [Redis("db1,db2", 7002), Twin.from_url("balsadb://db1:7002,db2:7002")])
def test_a_copy_of_the_settings_means_one_server_to_redis_py_and_all_to_us(client):
    given = client.connection_pool.connection_kwargs
    copy = pickle.loads(pickle.dumps({name: given[name] for name in ("host", "port")}))
    assert repr(copy) == "{'host': 'db1', 'port': 7002}"
    assert settings(Redis(**copy)) == ((("db1", 7002), ("db2", 7002)),)


def test_tls(monkeypatch):
    pool = ConnectionPool.from_url("balsadbs://db1/0?ssl_ca_certs=ca.pem")
    connection = pool.make_connection()
    assert isinstance(connection, SSLConnection)
    assert (connection.ca_certs, connection.check_hostname) == ("ca.pem", True)
    monkeypatch.setenv("BALSADB_TLS_CA", "mine.pem")
    for client in Redis("db1"), Redis(), Redis.from_url("balsadb://db1"):
        assert client.connection_pool.make_connection().ca_certs == "mine.pem"


@pytest.mark.parametrize(
    ("make", "sentence"),
    [
        (lambda: Redis.from_url("http://db1"), "a URL begins with balsadb:// or, with TLS, balsadbs://"),
        (lambda: Redis.from_url("balsadb://db1:x"), "'x' in 'db1:x' is not a port"),
        (lambda: Redis("db1:7001:7002"), "ambiguous"),
    ],
)
def test_nonsense_is_told_in_a_sentence(make, sentence):
    with pytest.raises(UsageError, match=sentence):
        make()


def test_a_port_where_nothing_listens_is_said_at_once():
    for error in redis.ConnectionError, NotApplied:
        with pytest.raises(error, match=r"no server answers at 127.0.0.1:1 \(connection refused\)"):
            Redis("127.0.0.1", 1).get("k")


def test_redis_py_repeats_nothing_by_itself():
    client = Redis("127.0.0.1", 1, retry_on_error=[redis.ConnectionError])
    client.connection_pool.set_retry(redis.retry.Retry(redis.backoff.NoBackoff(), 5))
    assert client.connection_pool.make_connection().retry._retries == 0


def test_errors_can_be_passed_to_another_process():
    with pytest.raises(NotApplied) as caught:
        Redis("127.0.0.1", 1).get("k")
    copy = pickle.loads(pickle.dumps(caught.value))
    assert (type(copy), str(copy)) == (type(caught.value), str(caught.value))


@pytest.mark.alone
def test_a_call_ends_when_its_time_is_up():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        host, port = silent.getsockname()
        begin = time.monotonic()
        with pytest.raises(redis.ConnectionError):
            Redis(host, port, socket_timeout=0.2, protocol=2).get("k")
        assert time.monotonic() - begin < 5
