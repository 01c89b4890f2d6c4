"""The running Redis or Valkey to import from: a standalone server, or the masters of a cluster."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

from balsadb.client.config.tls import from_environment
from balsadb.client.core.call import Address
from balsadb.errors import CommandError
from balsadb.migration.batches import Command
from balsadb.migration.live.login import Login
from balsadb.migration.live.sentinels import Sentinels
from balsadb.migration.live.server import Counts, Server, SourceError, SourceUnreachable
from balsadb.migration.live.standstill import Position, position_of
from balsadb.migration.stream_groups import Ask
from balsadb.protocol.hash_slots import SLOTS, key_slot

_TLS_SECONDS: Final = 10.0
"""Timeout for probing whether a port uses TLS."""

type _Slots = list[tuple[int, int, bytes]]
"""Sorted hash slot ranges: (first slot, last slot, master id)."""


class Source:
    """Routes commands to the source's servers. Thread-safe.

    A cluster's masters and slot assignment must not change during the import.
    """

    def __init__(self, login: Login, seconds: float) -> None:
        """Connect, and discover the shards of a cluster. Raises SourceError."""
        login, first, info = _connect(login, seconds)
        self.name = first.name
        self.servers = [first]
        self._is_balsadb = first.is_balsadb
        self._slots: _Slots = []
        self._owners: list[Server] = []
        """The master of each hash slot; empty for a standalone server."""
        if info.get("cluster_enabled") == "1" or "cluster" in (
            info.get("redis_mode"),
            info.get("server_mode"),
        ):
            try:
                self._slots, addresses = _read_slots(first, login.address[0])
            finally:
                first.close()
            masters = {id: Server(replace(login, address=at), seconds) for id, at in addresses.items()}
            self._owners = [masters[id] for low, high, id in self._slots for _ in range(low, high + 1)]
            self.servers = list(masters.values())
            if len(masters) > 1:
                self.name = f"the {len(masters)} shards of the cluster at {first.name}"
            if len(self._owners) != SLOTS:
                missing = SLOTS - len(self._owners)
                raise SourceError(f"the source is a cluster in which {missing:,} slots have no master")
        may_have_sentinels = not (self._owners or self._is_balsadb)
        self._sentinels = Sentinels(first) if may_have_sentinels else None

    def check_unsplit(self) -> None:
        """Raise SourceError if the source is one shard of a BalsaDB cluster, which would pass for all."""
        match self.servers[0].ask_all(0, [["CLERK", "HELLO"]]) if self._is_balsadb else None:
            case [[_, _, _, [_, _, [_, _, *_]], *_]]:
                raise SourceError("the source is a BalsaDB with shards; export it, and import the file")

    def server_of(self, key: bytes) -> Server:
        """Return the server that owns a key."""
        return self._owners[key_slot(key)] if self._owners else self.servers[0]

    def asker(self, database: int, key: bytes) -> Ask:
        """Return a function that runs commands on the server that owns a key."""
        return partial(self.server_of(key).ask, database)

    def ask_each(
        self, database: int, keys: Sequence[bytes], command: Callable[[bytes], Command]
    ) -> list[Any]:
        """Run one command per key and return the replies; error replies are returned as CommandError."""
        if not self._owners:
            return self.servers[0].ask_all(database, [command(key) for key in keys])
        by_server: dict[Server, list[bytes]] = defaultdict(list)
        for key in keys:
            by_server[self.server_of(key)].append(key)
        replies: dict[bytes, Any] = {}
        for server, own in by_server.items():
            replies.update(zip(own, server.ask_all(database, [command(key) for key in own]), strict=True))
        return [replies[key] for key in keys]

    def databases(self) -> dict[int, Counts]:
        """Return the databases that have keys."""
        total: dict[int, Counts] = {}
        for server in self.servers:
            for number, counts in server.databases().items():
                before = total.get(number, Counts(0, 0))
                total[number] = Counts(before.keys + counts.keys, before.persistent + counts.persistent)
        return total

    def scan(self, database: int) -> Iterator[list[bytes]]:
        """Yield all keys in batches; a key may appear twice."""
        for server in self.servers:
            yield from server.scan(database)

    def verify(self) -> None:
        """Raise SourceError if a server fails `Server.verify`, or slots have moved."""
        for server in self.servers:
            server.verify()
            if self._owners and (server.is_replica or _read_slots(server, "")[0] != self._slots):
                raise SourceError("the source is a cluster whose masters or slots have changed")
            if self._owners and b"->-" in server.ask(0, "CLUSTER", "NODES"):
                raise SourceError(f"slots are moving from {server.name}; wait until the resharding is over")

    def check_master(self) -> None:
        """Raise SourceError if Sentinel may have replaced the source's master. This can take seconds."""
        if self._sentinels is not None:
            self._sentinels.confirm()

    def positions(self) -> list[Position]:
        """Return each server's count of changes."""
        return [position_of(server.verify()) for server in self.servers]

    def close(self) -> None:
        """Close all connections, which interrupts calls that are blocked in other threads."""
        for server in self.servers:
            server.close()


def _connect(login: Login, seconds: float) -> tuple[Login, Server, dict[str, str]]:
    """Connect, with TLS if the source requires it; return the `Login`, the `Server` and its INFO fields."""
    server = Server(login, seconds)
    try:
        return login, server, server.verify()
    except SourceUnreachable as error:
        if login.tls is not None:
            if "connection refused" not in str(error):
                raise SourceError(f"{error}; look at --source-tls-ca and --source-tls-cert") from None
            raise
        from balsadb.util.tls import is_spoken_at  # imported late, because `ssl` is slow to import

        if not is_spoken_at(*login.address, min(seconds, _TLS_SECONDS)):
            raise
    if from_environment() is None:
        raise SourceError(
            f"the source at {server.name} speaks TLS; write rediss://, "
            "and give a private CA with --source-tls-ca"
        )
    # Use the target's TLS settings, such as `--tls-ca`, for the source too.
    return _connect(login.with_tls(), seconds)


def _read_slots(server: Server, own_host: str) -> tuple[_Slots, dict[bytes, Address]]:
    """Return the slot ranges, and the masters' addresses by node id."""
    try:
        reply = server.ask(0, "CLUSTER", "SLOTS")
    except CommandError as error:
        raise SourceError(f"the source is a cluster, and does not name its shards: {error}") from None
    slots: _Slots = []
    addresses: dict[bytes, Address] = {}
    for low, high, (host, port, id, *_), *_replicas in sorted(reply, key=lambda one: one[0]):
        addresses[id] = host.decode() if host and host != b"?" else own_host, port
        slots.append((low, high, id))
    return slots, addresses
