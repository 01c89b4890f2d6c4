"""Makes a random client or pool of `balsadb.redis`, and one of redis-py with the same arguments.

redis-py knows no variables. It gets what they add, by the manual's rules, as further arguments.
"""

from __future__ import annotations

import random
from dataclasses import dataclass

import redis
import redis.asyncio

import balsadb.redis
import balsadb.redis.asyncio
from balsadb import UsageError
from redis_py.comparison.arguments import SAME, WITHOUT_EFFECT, parameters
from redis_py.comparison.places import DEFAULT_SERVERS, Url, Variables, differences, has_failover, observe

APIS = (balsadb.redis, redis), (balsadb.redis.asyncio, redis.asyncio)
VALUES = {name: values for name, values in (SAME | WITHOUT_EFFECT).items() if values}
COMMON = "host", "port", "db", "username", "password", "ssl", "ssl_ca_certs", "ssl_certfile"
OPTIONS = {
    "db": "6",
    "port": "7007",
    "username": "dave",
    "password": "of an option",
    "client_name": "a@b",
    "socket_timeout": "1.5",
    "ssl_ca_certs": "option/ca.pem",
    "ssl_certfile": "option.pem",
    "ssl_cert_reqs": "none",
}
TIMEOUTS = "socket_timeout", "socket_connect_timeout"
VERIFIES_NAMES = redis.VERSION >= (6,)


class Refused(Exception):
    """The manual says that a call is refused."""


@dataclass(frozen=True)
class Case:
    ours: object
    theirs: object
    kind: str
    """`Redis`, or the name of a pool."""
    is_foreign: bool
    """True for a pool of redis-py that is given to our client."""
    url: Url | None
    scheme: str
    arguments: dict
    variables: Variables

    @classmethod
    def draw(cls, seed: int) -> Case:
        rng = random.Random(f"clients {seed}")
        ours, theirs = rng.choice(APIS)
        kind = rng.choice(("Redis", "Redis", "ConnectionPool", "BlockingConnectionPool"))
        url = Url.draw(rng, OPTIONS) if rng.random() < 0.5 else None
        if kind == "Redis" and url is None:
            names = parameters(theirs.Redis)
        else:
            names = parameters(getattr(theirs, kind.replace("Redis", "ConnectionPool")), theirs.SSLConnection)
        names = [name for name in names if name in VALUES]
        chosen = [name for name in names if rng.random() < (0.25 if name in COMMON else 0.03)]
        arguments = {name: rng.choice(VALUES[name]) for name in chosen}
        if "ssl" not in names and rng.random() < 0.3:
            base = rng.choice((theirs.Connection, theirs.SSLConnection, theirs.SSLConnection))
            arguments["connection_class"] = rng.choice((base, SUBCLASSES[base]))
        elif "ssl" not in names and url is None and rng.random() < 0.05:
            arguments |= {"connection_class": theirs.UnixDomainSocketConnection, "path": VALUES["path"][0]}
        is_foreign = kind != "Redis" and rng.random() < 0.2
        scheme = "redis" if is_foreign or (url and url.host and rng.random() < 0.3) else "balsadb"
        return cls(ours, theirs, kind, is_foreign, url, scheme, arguments, Variables.draw(rng))

    def make(self, api, scheme: str, arguments: dict):
        """Return the pool that a call makes."""
        kind = getattr(api, self.kind)
        made = kind(**arguments) if self.url is None else kind.from_url(self.url.text(scheme), **arguments)
        return made.connection_pool if self.kind == "Redis" else made

    @property
    def may_be_a_piece(self) -> bool:
        """Tell whether a pool that Django can use gets a URL with one host, and no database."""
        url = self.url
        if url is None or self.is_foreign or self.kind == "Redis" or self.ours is not balsadb.redis:
            return False
        databases = url.database, dict(url.options).get("db"), self.arguments.get("db")
        return bool(url.host) and databases == (None, None, None)

    def our_pool(self):
        if self.is_foreign:
            pool = self.make(self.theirs, "redis", self.arguments)
            return self.ours.Redis(connection_pool=pool).connection_pool
        return self.make(self.ours, self.scheme, self.arguments)

    def expected(self) -> tuple[object, tuple | None]:
        """Return redis-py's pool, and the servers if they are those of the variable."""
        arguments = dict(self.arguments)
        in_url = redis.connection.parse_url(self.url.text("redis")) if self.url else {}
        said = arguments | in_url
        if said.get("unix_socket_path") or "path" in said:
            return self.make(self.theirs, "redis", arguments), None
        servers = None
        is_tls = bool(self.url and self.url.is_tls)
        if not self.is_foreign and "host" not in said and "port" not in said:
            servers = self.variables.servers or DEFAULT_SERVERS
            variable = self.variables.url
            is_tls = is_tls or bool(variable and variable.is_tls)
            arguments.setdefault("db", (variable and variable.database) or 0)
            if not said.get("credential_provider"):
                login = self.variables.login(said.get("username"), said.get("password"))
                arguments["username"], arguments["password"] = login
        elif self.scheme == "balsadb":
            arguments.setdefault("port", 7001)
        self._add_tls(arguments, said, is_tls)
        return self.make(self.theirs, "redis", arguments), servers

    def _add_tls(self, arguments: dict, said: dict, is_in_a_url: bool) -> None:
        kind = arguments.get("connection_class")
        wish = arguments.get("ssl") if kind is None else issubclass(kind, self.theirs.SSLConnection)
        if self.is_foreign:
            wish = is_in_a_url if wish is None else wish
        elif is_in_a_url and wish is False:
            raise Refused
        if wish is False or not (wish or is_in_a_url or self.variables.has_tls):
            return
        arguments |= self.variables.files(said)
        if self.kind == "Redis" and self.url is None:
            arguments["ssl"] = True
        else:
            arguments.setdefault("connection_class", self.theirs.SSLConnection)


SUBCLASSES = {
    base: type("Own", (base,), {}) for _, api in APIS for base in (api.Connection, api.SSLConnection)
}


def compare(seed: int) -> str:
    """Return "same", "refused", "piece", or "invalid" if redis-py refuses the call. Raises AssertionError."""
    case = Case.draw(seed)
    try:
        pool, servers = case.expected()
        expected = observe(pool, servers)
    except Refused:
        pool = expected = None
    except TypeError, redis.DataError:
        return "invalid"
    with case.variables.applied():
        try:
            ours = case.our_pool()
            seen = observe(ours)
        except UsageError as error:
            refusal = str(error)
        else:
            refusal = ""
    if case.may_be_a_piece:
        assert "must name its database" in refusal, f"what may be a piece of a URL is not refused: {case}"
        return "piece"
    if expected is None:
        assert "connection_class" in refusal, f"a conflict about TLS is not refused: {case}"
        return "refused"
    assert not refusal, f"{refusal}: {case}"
    if not VERIFIES_NAMES and seen.get("tls check_hostname"):
        expected["tls check_hostname"] = True
    for name in ("max_connections", "timeout"):
        seen[name] = getattr(ours, name, None)
        expected[name] = getattr(pool, name, None)
    for name in set(TIMEOUTS) & {*case.arguments, *dict(case.url.options if case.url else ())}:
        seen[name] = ours.connection_kwargs.get(name)
        expected[name] = pool.connection_kwargs.get(name)
    assert seen == expected, f"{differences(seen, expected)}: {case}"
    assert has_failover(ours), f"no failover: {case}"
    # In redis-py's own asyncio pool, a rediss:// URL may have replaced the argument.
    kind = pool.connection_class if case.is_foreign else case.arguments.get("connection_class", object)
    assert issubclass(ours.connection_class, kind), case
    return "same"
