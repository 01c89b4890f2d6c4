"""Random URLs and variables, and what can be seen of a connection before it connects."""

from __future__ import annotations

import os
from dataclasses import dataclass
from unittest import mock
from urllib.parse import quote, urlencode

import redis
import redis.asyncio

from balsadb.redis.connection import FailOver  # 0.5.0, which is compared too, has no `adapter`

DEFAULT_SERVERS = tuple(("127.0.0.1", port) for port in (7001, 7002, 7003))
TLS_KINDS = redis.SSLConnection, redis.asyncio.SSLConnection
UNIX_KINDS = redis.UnixDomainSocketConnection, redis.asyncio.UnixDomainSocketConnection
SHOWN = (
    *("path", "username", "password", "credential_provider", "client_name", "protocol", "legacy_responses"),
    *("redis_connect_func", "socket_keepalive", "socket_keepalive_options", "socket_type"),
    *("ssl_validate_ocsp", "ssl_validate_ocsp_stapled", "ssl_ocsp_context", "ssl_ocsp_expected_cert"),
)
SHOWN_OF_TLS = (
    *("ca_certs", "ca_path", "ca_data", "certfile", "keyfile", "cert_reqs", "check_hostname"),
    *("certificate_password", "password", "ssl_min_version", "min_version", "ssl_ciphers", "ciphers"),
    *("ssl_include_verify_flags", "include_verify_flags", "ssl_exclude_verify_flags", "exclude_verify_flags"),
)


@dataclass(frozen=True)
class Url:
    is_tls: bool
    host: str
    port: int | None
    username: str
    password: str
    database: int | None
    options: tuple[tuple[str, str], ...]

    @classmethod
    def draw(cls, rng, options, hosts=("db2", "db2", "[::2]", "")):
        return cls(
            rng.random() < 0.4,
            rng.choice(hosts),
            rng.choice((None, None, 7002)),
            rng.choice(("", "", "carol")),
            rng.choice(("", "of the URL", "a/b@c:d?e%20")),
            rng.choice((None, 0, 2)),
            tuple(rng.sample(sorted(options.items()), rng.choice((0, 0, 1, 2)))),
        )

    def text(self, scheme: str) -> str:
        login = self.username + (f":{quote(self.password, safe='')}" if self.password else "")
        place = self.host + ("" if self.port is None else f":{self.port}")
        path = "" if self.database is None else f"/{self.database}"
        query = f"?{urlencode(self.options)}" if self.options else ""
        return f"{scheme}{'s' * self.is_tls}://{login and login + '@'}{place}{path}{query}"


@dataclass(frozen=True)
class Variables:
    """The environment of a program."""

    servers: tuple[tuple[str, int], ...]
    url: Url | None
    """If BALSADB_SERVERS is a URL."""
    ca: str | None
    cert: str | None
    key: str | None

    @classmethod
    def draw(cls, rng):
        servers = rng.choice(((), (("env1", 7001), ("env2", 7001))))
        is_url = servers and rng.random() < 0.6
        login = rng.choice((("", ""), ("", "of the variable"), ("alice", "of the variable"), ("alice", "")))
        url = (
            Url(rng.random() < 0.3, "env1,env2", None, *login, rng.choice((None, 5)), ()) if is_url else None
        )
        ca = rng.choice((None, None, None, "variable-ca.pem"))
        cert, key = rng.choice(
            (*[(None, None)] * 6, ("variable.pem", None), ("variable.pem", "variable.key"))
        )
        return cls(servers, url, ca, cert, key)

    @property
    def has_tls(self) -> bool:
        return bool(self.ca or self.cert)

    def applied(self):
        servers = self.url.text("balsadb") if self.url else ",".join(host for host, _ in self.servers)
        values = {"SERVERS": servers, "TLS_CA": self.ca, "TLS_CERT": self.cert, "TLS_KEY": self.key}
        return mock.patch.dict(os.environ, {f"BALSADB_{name}": value or "" for name, value in values.items()})

    def login(self, username, password):
        """Return the login at the servers of the variable, as the manual has it."""
        theirs = (self.url.username or None, self.url.password or None) if self.url else (None, None)
        if (username or password) and all(theirs) and username != theirs[0]:
            return username, password
        return username or theirs[0], password or theirs[1]

    def files(self, given):
        """Return the TLS files that the variables add to a program's."""
        files = {}
        if not any(given.get(name) for name in ("ssl_ca_certs", "ssl_ca_path", "ssl_ca_data")):
            files["ssl_ca_certs"] = self.ca
        if not given.get("ssl_certfile"):
            files |= {"ssl_certfile": self.cert, "ssl_keyfile": given.get("ssl_keyfile") or self.key}
        return {name: file for name, file in files.items() if file}


def observe(pool, servers=None) -> dict:
    """Return where and how a pool's connections connect. For one of redis-py, `servers` replaces its one."""
    connection = pool.connection_class(**pool.connection_kwargs)
    seen = {name: getattr(connection, name, None) for name in SHOWN}
    seen |= {"username": seen["username"] or None, "password": seen["password"] or None}
    seen |= {"db": int(connection.db), "tls": isinstance(connection, TLS_KINDS)}
    seen |= {name: getattr(connection.encoder, name) for name in ("encoding", "encoding_errors")}
    seen["decodes"] = bool(connection.encoder.decode_responses)
    if not isinstance(connection, UNIX_KINDS):
        is_ours = isinstance(connection, FailOver)
        seen["servers"] = (
            connection._servers if is_ours else servers or ((connection.host, int(connection.port)),)
        )
    if seen["tls"]:
        settings = getattr(connection, "ssl_context", connection)
        seen |= {f"tls {name}": getattr(settings, name, None) for name in SHOWN_OF_TLS}
        seen["tls keyfile"] = seen["tls keyfile"] or seen["tls certfile"]
    return seen


def has_failover(pool) -> bool:
    return issubclass(pool.connection_class, FailOver)


def differences(ours: dict, theirs: dict) -> str:
    names = [name for name in sorted({*ours, *theirs}) if ours.get(name) != theirs.get(name)]
    return "; ".join(f"{name} is {ours.get(name)!r}, and not {theirs.get(name)!r}" for name in names)
