"""Parses server addresses and URLs, and describes connection failures."""

from __future__ import annotations

import re
import socket
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from urllib.parse import unquote

from balsadb.errors import UsageError
from balsadb.util.address import format_address, parse_addresses

SERVERS_VARIABLE = "BALSADB_SERVERS"

SCHEMES = {"redis": 6379, "rediss": 6379, "balsadb": 7001, "balsadbs": 7001}
"""The URL schemes, each with its default port."""
_BEFORE_A_URL = re.compile(r",\s*(?=\w+://)")


class Turns:
    """Rotates the resolved addresses of a host name, so that each attempt starts with the next one.

    Otherwise a first address that never answers would use up every attempt's timeout, and the other addresses
    would never be tried.
    """

    def __init__(self) -> None:
        self._attempts: Counter[tuple[str, int]] = Counter()

    def order[Found](self, server: tuple[str, int], found: Sequence[Found]) -> list[Found]:
        """Return the resolved addresses `found`, rotated for this attempt."""
        first = self._attempts[server] % max(1, len(found))
        self._attempts[server] += 1
        return [*found[first:], *found[:first]]


@dataclass(frozen=True)
class Said:
    """What a URL or a set of arguments says about a connection. None means that it says nothing."""

    hosts: str | None = None
    """Separated by commas, each with or without a port."""
    port: int | None = None
    """The port of the hosts that have none."""
    default_port: int = SCHEMES["balsadb"]
    source: str = "servers"
    """Names where `hosts` comes from, in errors."""
    database: int | None = None
    username: str | None = None
    password: str | bytes | None = field(default=None, repr=False)
    tls: bool | None = None
    """True requires TLS, and False forbids it."""
    ca: str | None = None
    cert: str | None = None
    key: str | None = None
    options: str = field(default="", repr=False)
    """The other options of a URL, as a query string."""

    def over(self, weaker: Said) -> Said:
        """Fill in from a source of lower precedence. Raises UsageError if the two disagree about TLS."""
        if {self.tls, weaker.tls} == {True, False}:
            raise UsageError(
                "the URL asks for TLS, and tls=False forbids it, as do ssl=False and a plain connection_class"
            )
        place = self if self.hosts is not None or weaker.hosts is None else weaker
        said = {name: value for name, value in vars(self).items() if value is not None}
        said |= {"default_port": place.default_port, "source": place.source, "options": place.options}
        return replace(weaker, **said)


def read_servers(servers: str | Iterable[str], what: str) -> Said:
    """Read addresses, `db1:7001`, or URLs, `redis://user:password@db1:7001,db2:7001/1`."""
    text = servers if isinstance(servers, str) else ",".join(_check_texts(servers, what))
    parts = [
        read_url(part, what) if "://" in part else Said(hosts=part, source=what)
        for part in _BEFORE_A_URL.split(text)
    ]
    if (
        len({(part.tls, part.username, part.password, part.database or 0, part.options) for part in parts})
        > 1
    ):
        raise UsageError(
            f"{what}: a Clerk reaches all servers alike, so all URLs need the same scheme, user and database"
        )
    addresses = [one for part in parts for one in with_ports(part.hosts or "", part.default_port, what)]
    return replace(parts[0], hosts=",".join(format_address(*address) for address in addresses))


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


def with_ports(hosts: str, port: int, what: str) -> list[tuple[str, int]]:
    """Parse addresses that are separated by commas, and give `port` to those that have none."""
    if "@" in hosts:  # don't echo the text, which may contain a password
        raise UsageError(f"{what}: a user or password stands in a URL: redis://USER:PASSWORD@HOST:PORT")
    parts = [part.strip() for part in hosts.split(",")]
    # A number is more likely a port without its host than a host without its port.
    named = [one if one.isdigit() or not one else _with_port(one, port) for one in parts]
    return parse_addresses(",".join(named), what)


def _with_port(host: str, port: int) -> str:
    return host if ":" in host.rpartition("]")[2] else f"{host}:{port}"


def read_url(text: str, what: str) -> Said:
    """Read one URL, which may leave out its hosts."""
    scheme, mark, rest = text.strip().partition("://")
    if not mark or scheme.lower() not in SCHEMES:
        found = f", and not with {scheme}://" if mark else ""
        raise UsageError(
            f"{what}: a URL begins with balsadb:// or, with TLS, balsadbs://; "
            f"or it begins with redis:// or rediss://{found}"
        )
    # Split from the right, since passwords often contain an unescaped "@".
    login, _, place = rest.rpartition("@")
    place, _, query = place.partition("?")
    hosts, _, path = place.partition("/")
    options = [option for option in query.split("&") if option]
    numbers = [option.removeprefix("db=") for option in options if option.startswith("db=")]
    number = next(filter(None, numbers), path.strip("/"))
    name, _, password = login.partition(":")
    is_port = hosts.startswith(":") and hosts[1:].isdigit()
    return Said(
        hosts=None if is_port else hosts or None,
        port=read_port(hosts[1:]) if is_port else None,
        default_port=SCHEMES[scheme.lower()],
        source=what,
        database=read_database(number, what) if number else None,
        username=unquote(name) or None,
        password=unquote(password) or None,
        tls=scheme.lower() in ("rediss", "balsadbs") or None,
        options="&".join(option for option in options if not option.startswith("db=")),
    )


def read_port(port: object) -> int:
    """Return a port that is given as a number or as its text. Raises UsageError."""
    text = str(port).strip()
    if not (text.isascii() and text.isdigit() and len(text) <= 5 and 0 < int(text) < 65536):
        raise UsageError(f"port: {port!r} is not a port from 1 to 65535")
    return int(text)


def read_database(text: str, what: str) -> int:
    """Return the number of a database. Raises UsageError."""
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
