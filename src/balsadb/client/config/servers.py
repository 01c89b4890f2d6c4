"""Parses server addresses and URLs, and describes connection failures."""

from __future__ import annotations

import os
import re
import socket
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeVar
from urllib.parse import unquote

from balsadb.errors import UsageError
from balsadb.util.address import DEFAULT_SERVERS, parse_addresses

SERVERS_VARIABLE = "BALSADB_SERVERS"

SCHEMES = {"redis": 6379, "rediss": 6379, "balsadb": 7001, "balsadbs": 7001}
"""The URL schemes, each with its default port."""
_BEFORE_A_URL = re.compile(r",\s*(?=\w+://)")

Found = TypeVar("Found")


class Turns:
    """Rotates the resolved addresses of a host name, so that each attempt starts with the next one.

    Otherwise a first address that never answers would use up every attempt's timeout, and the other addresses
    would never be tried.
    """

    def __init__(self) -> None:
        self._attempts: Counter[tuple[str, int]] = Counter()

    def order(self, server: tuple[str, int], found: Sequence[Found]) -> list[Found]:
        """Return the resolved addresses `found`, rotated for this attempt."""
        first = self._attempts[server] % max(1, len(found))
        self._attempts[server] += 1
        return [*found[first:], *found[:first]]


@dataclass(frozen=True)
class Target:
    """The server addresses, and the other settings that a URL carries."""

    addresses: list[tuple[str, int]]
    username: str | None = None
    password: str | None = field(default=None, repr=False)
    tls: bool = False
    """True if the URL's scheme requires TLS. False does not forbid TLS."""
    database: int = 0
    names_database: bool = field(default=False, compare=False)


def find_target(servers: str | Iterable[str] | None, what: str = "servers") -> Target:
    """Return the servers given, else those of BALSADB_SERVERS, else those of `balsadb demo`.

    Each is written as an address, `db1:7001`, or as a URL, `redis://user:password@db1:7001,db2:7001/1`.
    """
    if servers is None:
        return find_target(os.environ.get(SERVERS_VARIABLE) or DEFAULT_SERVERS, SERVERS_VARIABLE)
    text = servers if isinstance(servers, str) else ",".join(_check_texts(servers, what))
    first, *others = (
        _read_url(part, what) if "://" in part else _read_addresses(part, what)
        for part in _BEFORE_A_URL.split(text)
    )
    if any(replace(other, addresses=first.addresses) != first for other in others):
        raise UsageError(
            f"{what}: a Clerk reaches all servers alike, so all URLs need the same scheme, user and database"
        )
    addresses = [address for part in (first, *others) for address in part.addresses]
    return replace(first, addresses=list(dict.fromkeys(addresses)))


def _check_texts(servers: object, what: str) -> list[str]:
    """Check at runtime that `servers` holds only strings, and return them as a list."""
    texts: list[str] = []
    for one in servers if isinstance(servers, Iterable) and not isinstance(servers, bytes) else [servers]:
        if isinstance(one, str):
            texts.append(one)
        else:
            host, port = one if isinstance(one, tuple) and len(one) == 2 else ("127.0.0.1", 7001)
            raise UsageError(f"{what}: {one!r} is not an address; write it as a text: '{host}:{port}'")
    return texts


def _read_addresses(text: str, what: str) -> Target:
    if "@" in text:  # don't echo the text, which may contain a password
        raise UsageError(f"{what}: a user or password stands in a URL: redis://USER:PASSWORD@HOST:PORT")
    hosts = [part.strip() for part in text.split(",")]
    # A number is more likely a port without its host than a host without its port.
    named = [one if one.isdigit() or not one else _with_port(one, SCHEMES["balsadb"]) for one in hosts]
    return Target(parse_addresses(",".join(named), what))


def _with_port(host: str, port: int) -> str:
    return host if ":" in host.rpartition("]")[2] else f"{host}:{port}"


def _read_url(text: str, what: str) -> Target:
    scheme, _, rest = text.strip().partition("://")
    port = SCHEMES.get(scheme.lower())
    if port is None:
        raise UsageError(
            f"{what}: a URL begins with redis:// or, with TLS, rediss://, and not with {scheme}://"
        )
    # Split from the right, since passwords often contain an unescaped "@".
    login, _, place = rest.rpartition("@")
    hosts, _, database = place.partition("/")
    hosts, _, options = hosts.partition("?")
    database, _, more = database.partition("?")
    name, _, value = (options or more).partition("=")
    if name not in ("", "db"):
        raise UsageError(f"{what}: a URL has no other options here than db: {place!r}")
    addresses = ",".join(_with_port(host, port) for host in hosts.split(","))
    name, _, password = login.partition(":")
    number = value or database.strip("/")
    return Target(
        parse_addresses(addresses, what),
        unquote(name) or None,
        unquote(password) or None,
        scheme.lower() in ("rediss", "balsadbs"),
        _read_database(number, what),
        bool(number),
    )


def _read_database(text: str, what: str) -> int:
    if not text:
        return 0
    if not (text.isascii() and text.isdigit()):
        raise UsageError(f"{what}: {text!r} is not the number of a database")
    return int(text)


def is_lasting(error: OSError) -> bool:
    """Tell whether a connection error is likely to persist: wrong port or host name, or a TLS mismatch."""
    return (
        isinstance(error, ConnectionRefusedError)
        or (isinstance(error, socket.gaierror) and error.errno == socket.EAI_NONAME)
        or type(error).__name__ in ("SSLError", "SSLCertVerificationError")
    )


def describe_failure(error: OSError) -> str:
    """Return a short phrase that says why a connection failed or closed."""
    if isinstance(error, TimeoutError):
        return "no answer in time"
    if isinstance(error, socket.gaierror):
        return "unknown host name"
    if isinstance(error, ConnectionRefusedError):
        # Use a fixed text, because asyncio words this error differently for a host with several addresses.
        return "connection refused"
    if type(error).__module__ == "ssl":
        from balsadb.util.tls import describe  # this import is cheap, because `ssl` is already loaded

        return describe(error)
    return (error.strerror or str(error) or type(error).__name__).lower()
