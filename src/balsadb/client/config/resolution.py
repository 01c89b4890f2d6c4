"""Decides where and how every client connects: the servers, the database, the login and TLS.

Each client turns its arguments and its URL into a `Said`, in its own order of precedence. `resolve` adds what
the environment says, which never outranks the program.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from balsadb.client.config.servers import SERVERS_VARIABLE, Said, read_servers, with_ports
from balsadb.client.config.tls import Tls, from_environment
from balsadb.errors import UsageError
from balsadb.util.address import DEFAULT_SERVERS

THIS_MACHINE: Final = "localhost"
"""The host of a port that is given alone, as in redis-py."""


@dataclass(frozen=True)
class Target:
    """Where and how a client connects."""

    addresses: list[tuple[str, int]]
    username: str | None = None
    password: str | bytes | None = field(default=None, repr=False)
    tls: Tls | None = None
    """None means plaintext."""
    database: int = 0
    names_database: bool = field(default=False, compare=False)
    options: str = field(default="", repr=False)
    """The other options of the URL that names the servers, as a query string."""


def resolve(program: Said, environment: Mapping[str, str]) -> Target:
    """Combine what a program says with the BALSADB_* variables. Raises UsageError.

    The login, database and scheme in BALSADB_SERVERS belong to its servers, and apply to no others.
    """
    if program.hosts is not None:
        said = program
    elif program.port is not None:
        said = replace(program, hosts=THIS_MACHINE)
    else:
        variable = read_servers(environment.get(SERVERS_VARIABLE) or DEFAULT_SERVERS, SERVERS_VARIABLE)
        said = program.over(_without_other_login(variable, program))
    return Target(
        with_ports(said.hosts or "", said.port or said.default_port, said.source),
        said.username,
        said.password,
        _find_tls(said, environment),
        said.database or 0,
        said.database is not None,
        said.options,
    )


def _without_other_login(variable: Said, program: Said) -> Said:
    """Drop a complete login of the environment if the program logs in as another user."""
    has_login = program.username is not None or program.password is not None
    if has_login and variable.password is not None and variable.username not in (None, program.username):
        return replace(variable, username=None, password=None)
    return variable


def _find_tls(said: Said, environment: Mapping[str, str]) -> Tls | None:
    if said.tls is False:
        return None
    variables = from_environment(environment)
    if variables is None and not said.tls:
        return None
    variables = variables or Tls()
    cert = said.cert or variables.cert
    key = said.key or (variables.key if cert == variables.cert else None)
    return Tls(said.ca or variables.ca, cert, key)


def only_servers(environment: Mapping[str, str]) -> Mapping[str, str]:
    """Return the environment for a caller that has TLS settings of its own."""
    return {SERVERS_VARIABLE: environment.get(SERVERS_VARIABLE, "")}


def read_options(target: Target, source: str, *known: str) -> dict[str, str]:
    """Return the options of a target's URL. Raises UsageError for one that is not `known`."""
    options: dict[str, str] = {}
    for option in filter(None, target.options.split("&")):
        name, _, value = option.partition("=")
        if name not in known:
            names = " and ".join(("db", *known))
            raise UsageError(
                f"{source}: a URL has no other options here than {names}, and this one has {name!r}"
            )
        options[name] = value
    return options


def find_target(servers: str | Iterable[str] | None, what: str = "servers") -> Target:
    """Return the servers given, else those of BALSADB_SERVERS, else those of `balsadb demo`.

    Only a URL's scheme turns TLS on here.
    """
    said = Said() if servers is None else read_servers(servers, what)
    target = resolve(said, only_servers(os.environ))
    read_options(target, SERVERS_VARIABLE if servers is None else what)
    return target
