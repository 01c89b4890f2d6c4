"""The base class of both Clerk frontends: their settings, and the decoding of replies."""

from __future__ import annotations

import os
import random
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from math import inf
from typing import Any, Self, TypedDict, TypeVar, cast

from balsadb.client.config.credentials import make_credentials
from balsadb.client.config.log import warn
from balsadb.client.config.resolution import only_servers, read_options, resolve
from balsadb.client.config.servers import SERVERS_VARIABLE, Said, read_servers
from balsadb.client.config.tls import TlsSetting, client_contexts
from balsadb.client.core.call import ClerkOptions
from balsadb.client.core.cluster.cluster_map import ClusterMap
from balsadb.client.core.cluster.unanswered import Unanswered
from balsadb.client.core.router import Router
from balsadb.client.protocol.encoding import to_text
from balsadb.client.protocol.operations import Operation
from balsadb.client.protocol.revisions import Revisions
from balsadb.errors import UsageError
from balsadb.util.address import format_addresses
from balsadb.util.values import read_flag

_UNANSWERED = Unanswered()
"""Shared by all Clerks, since a program may open one for each request."""

Text = TypeVar("Text", bytes, str, default=bytes)


DEFAULT_TIMEOUT = 10.0
"""Default limit for one call in seconds, retries included."""


type Servers = "str | Iterable[str] | None"


class Settings(TypedDict, total=False):
    """The keyword arguments of a Clerk, except `decode_responses`, which determines its type parameter."""

    timeout: float | None
    options: ClerkOptions | None
    username: str | None
    password: str | bytes | None
    tls: TlsSetting
    db: int | None
    read_leases: bool | None


class Front[Text: (bytes, str)]:
    """Base of `Clerk` and `BlockingClerk`. `Text` is `bytes`, or `str` with `decode_responses`."""

    def __init__(
        self,
        servers: Servers = None,
        *,
        timeout: float | None = DEFAULT_TIMEOUT,
        options: ClerkOptions | None = None,
        username: str | None = None,
        password: str | bytes | None = None,
        tls: TlsSetting = None,
        decode_responses: bool = False,
        db: int | None = None,
        read_leases: bool | None = None,
    ) -> None:
        if db is not None and (type(db) is not int or db < 0):
            raise UsageError(f"db: {db!r} is not the number of a database")
        self.timeout = timeout
        said = Said(database=db, username=username, password=password, tls=None if tls is None else bool(tls))
        if servers is not None:
            said = said.over(read_servers(servers, "servers"))
        target = resolve(said, os.environ if tls is None else only_servers(os.environ))
        in_url = read_options(target, SERVERS_VARIABLE if servers is None else "servers", "read_leases")
        self._addresses = target.addresses
        self._options = options or ClerkOptions()
        leases = in_url.get("read_leases") if read_leases is None else read_leases
        if leases is not None:
            self._options = replace(self._options, read_leases=read_flag(leases, "read_leases"))
        self._credentials = make_credentials(target.username, target.password)
        self._tls_setting = (target.tls or False) if tls is None else tls
        self._tls = client_contexts(self._tls_setting)
        self._decodes = decode_responses
        self._database = target.database
        self._cluster = ClusterMap(warn)
        self._cluster.unanswered = _UNANSWERED
        self._revisions = Revisions()
        self._begin()

    def _begin(self) -> None:
        """Initialize what a Clerk must not share with a forked child, such as its `Router`."""
        raise NotImplementedError

    def _make_core(self) -> Router:
        """Create a `Router`. It finds the members that others have discovered in the map."""
        chance = random.SystemRandom()
        secure = self._tls is not None
        return Router(
            self._addresses, self._options, chance, self._credentials, secure, self._database, self._cluster
        )

    def __reduce__(self) -> tuple[Callable[[], Self], tuple[()]]:
        """Pickle the settings only, so that a spawned process gets an equivalent Clerk.

        The pickle contains the password.
        """
        settings: dict[str, Any] = {
            "timeout": self.timeout,
            "options": self._options,
            "username": self._credentials and self._credentials.username,
            "password": self._credentials and self._credentials.password,
            "tls": self._tls_setting,
            "decode_responses": self._decodes,
            "db": self._database,
        }
        return partial(type(self), format_addresses(self._addresses), **settings), ()

    @property
    def timeout(self) -> float | None:
        """The limit for one call in seconds, retries included. None waits forever, even in an outage."""
        return None if self._patience == inf else self._patience

    @timeout.setter
    def timeout(self, seconds: float | None) -> None:
        if seconds is None:
            seconds = inf
        elif isinstance(seconds, bool) or not isinstance(seconds, int | float) or not seconds >= 0:
            raise UsageError(f"timeout: {seconds!r} is not a number of seconds, nor None to wait without end")
        self._patience = seconds

    def _time_for(self, operation: Operation[Any]) -> float:
        """Return an operation's timeout. A cluster that has never answered may be a wrong address."""
        seconds = self._patience
        if operation.endurance > seconds and (self._cluster.root.reachable or self._cluster.root.members):
            seconds = operation.endurance
        if operation.patience == inf:
            return seconds
        # The frontends add the time for blocking, which `patience` includes.
        blocking = 0.0 if operation.wait is None else self._options.first_wait(operation.wait.command())
        return min(seconds, operation.patience - blocking)

    def _read[T](self, operation: Operation[T], reply: Any) -> T:
        """Convert a reply into the operation's result."""
        value = operation.read(reply)
        return cast(T, to_text(value)) if self._decodes else value


def count_replacements(clerk: Front[Any]) -> int:
    """Return how often a Clerk has left the cluster or a shard for another, such as a restored one."""
    return clerk._cluster.replacements
