"""Gives Celery random settings for our transport and backend, and the same for its own with `redis://`.

The broker is also looked at in a clone of its connection, as pools make them, and at its further URLs.
"""

from __future__ import annotations

import random
import ssl
from contextlib import contextmanager
from dataclasses import replace
from unittest import mock

from celery import Celery
from kombu.transport import redis as kombu_redis

import balsadb.redis.celery  # noqa: F401
from redis_py.comparison.places import DEFAULT_SERVERS, Url, Variables, differences, has_failover, observe

TLS = {"ssl_cert_reqs": ssl.CERT_REQUIRED}
NAMED = (
    TLS | {"ssl_ca_certs": "named-ca.pem"},
    TLS | {"ssl_certfile": "named.pem"},
    {"ssl_cert_reqs": ssl.CERT_NONE},
)
BROKER = {
    "broker_user": ("bob",),
    "broker_password": ("of the setting",),
    "broker_port": (7005,),
    "broker_vhost": ("3", "/4"),
    "broker_use_ssl": (TLS, *NAMED),
    "broker_transport_options": ({"socket_keepalive": True}, {"global_keyprefix": "shop:"}),
}
BACKEND = {
    "redis_username": ("bob",),
    "redis_password": ("of the setting",),
    "redis_host": ("db1",),
    "redis_port": (7005,),
    "redis_db": (3,),
    "redis_backend_use_ssl": (TLS, *NAMED),
    "redis_socket_keepalive": (True,),
}
OPTIONS = {"ssl_ca_certs": "option/ca.pem", "ssl_cert_reqs": "CERT_REQUIRED", "ssl_certfile": "option.pem"}


def draw_url(rng, hosts=("db2", "db2", "")) -> Url:
    url = Url.draw(rng, OPTIONS, hosts)
    return url if url.is_tls else replace(url, options=())


def draw_settings(rng, table: dict) -> dict:
    return {name: rng.choice(values) for name, values in table.items() if rng.random() < 0.25}


def as_for_redis(
    url: Url, names: dict, settings: dict, variables: Variables, scheme: str
) -> tuple[Url, dict, tuple | None]:
    """Return a URL and TLS settings that leave nothing to defaults and variables, and the servers."""
    host = url.host or settings.get(names.get("host"))
    port = url.port or settings.get(names["port"])
    username = url.username or settings.get(names["username"])
    password = url.password or settings.get(names["password"])
    vhost = settings.get(names.get("db"))
    database = int(vhost.strip("/")) if url.database is None and vhost else url.database
    is_tls = url.is_tls or names["tls"] in settings or variables.has_tls
    servers = None
    if not host and not port:
        servers = variables.servers or DEFAULT_SERVERS
        username, password = variables.login(username, password)
        is_tls = is_tls or bool(variables.url and variables.url.is_tls)
        database = (variables.url and variables.url.database) if database is None else database
    tls = {**TLS, **settings.get(names["tls"], {}), **dict(url.options)}
    tls["ssl_cert_reqs"] = (
        TLS["ssl_cert_reqs"] if tls["ssl_cert_reqs"] == "CERT_REQUIRED" else tls["ssl_cert_reqs"]
    )
    port = port or (6379 if scheme == "redis" and url.host else 7001)
    plain = Url(is_tls, host or "localhost", port, username or "", password or "", database or 0, ())
    return plain, {names["tls"]: tls | variables.files(tls)} if is_tls else {}, servers


@contextmanager
def application(settings: dict, **urls):
    with Celery(set_as_current=False, fixups=[], **urls) as app:
        app.conf.update(settings)
        yield app


def broker_pool(connection):
    """Return the pool of a channel, without letting it connect."""
    with mock.patch.object(kombu_redis.Channel, "client", mock.MagicMock()):
        channel = connection.transport.Channel(connection.transport)
    return channel._get_pool()


def check(ours, theirs, servers, case) -> None:
    seen, expected = observe(ours), observe(theirs, servers)
    if seen.get("tls check_hostname"):  # which is not the default of every redis-py
        expected["tls check_hostname"] = expected.get("tls cert_reqs") != ssl.CERT_NONE
    assert seen == expected, f"{differences(seen, expected)}: {case}"
    assert has_failover(ours), f"no failover: {case}"


def compare_brokers(seed: int, scheme: str = "balsadb") -> str:
    rng = random.Random(f"brokers {seed}")
    urls = [draw_url(rng) for _ in range(rng.choice((1, 2, 3)))]
    settings, variables = draw_settings(rng, BROKER), Variables.draw(rng)
    names = {"port": "broker_port", "username": "broker_user", "password": "broker_password"}
    names |= {"db": "broker_vhost", "tls": "broker_use_ssl"}
    texts = [url.text(scheme) for url in urls]
    named = {"broker_transport": "balsadb.redis.kombu:Transport"} if scheme == "redis" else {}
    broker = rng.choice((texts, ";".join(texts)))
    with variables.applied(), application(settings | named | {"broker_url": broker}) as app:
        connection = app.connection_for_write()
        for number in range(len(urls) + 1):
            if rng.random() < 0.5 and number == 0:
                connection = connection.clone()
            plain, tls, servers = as_for_redis(urls[number % len(urls)], names, settings, variables, scheme)
            with application(settings | tls, broker=plain.text("redis")) as other:
                theirs = broker_pool(other.connection_for_write())
            case = f"broker {number} of {broker}, {settings}, {variables}"
            check(broker_pool(connection), theirs, servers, case)
            check(broker_pool(connection.clone()), theirs, servers, f"a clone of {case}")
            shown = connection.as_uri() + repr({**connection.info(), "password": "", "alternates": ""})
            assert not plain.password or plain.password not in shown, f"the password is shown: {case}"
            connection.maybe_switch_next()
    return "same"


def compare_backends(seed: int, scheme: str = "balsadb") -> str:
    rng = random.Random(f"backends {seed}")
    url, settings, variables = draw_url(rng), draw_settings(rng, BACKEND), Variables.draw(rng)
    names = {name: f"redis_{name}" for name in ("host", "port", "username", "password")}
    plain, tls, servers = as_for_redis(
        url, names | {"tls": "redis_backend_use_ssl"}, settings, variables, scheme
    )
    with application(settings | tls, backend=plain.text("redis")) as other:
        theirs = other.backend.client.connection_pool
    text = url.text("balsadb+redis" if scheme == "redis" else scheme)
    with variables.applied(), application(settings, backend=text) as app:
        check(app.backend.client.connection_pool, theirs, servers, f"{text}, {settings}, {variables}")
    return "same"
