"""Asks the Sentinels that monitor an import's source whether it is still their master.

A master that Sentinel has replaced reports `role:master` until Sentinel reaches it again. But every Sentinel
publishes the master's address on each server that it monitors.
"""

from __future__ import annotations

import socket
import time
from contextlib import suppress
from typing import Final

from balsadb.client.core.call import Address
from balsadb.errors import CommandError, NoServer, OutcomeUnknown
from balsadb.migration.live.server import RETRY_SECONDS, Server, SourceError
from balsadb.util.address import format_address, parse_address

CHANNEL: Final = "__sentinel__:hello"
"""Each Sentinel subscribes to this channel on the servers that it monitors, and publishes there every 2 s."""
_IMPORT_AGAIN: Final = "Ask Sentinel for the master, and import from that address with --continue"


class Sentinels:
    """The Sentinels of one server."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self._count = 0
        """The most Sentinels that were connected at once. One that has left may have begun a failover."""

    def confirm(self) -> None:
        """Raise SourceError unless the next messages of any Sentinels name the source's master."""
        try:
            self._count = max(self._count, self._count_subscribers())
            named = self._listen() if self._count else set()
        except CommandError as error:
            raise SourceError(
                f"the source at {self._server.name} does not tell whether Sentinel has replaced it: {error}. "
                f"Its user needs the permissions +pubsub +subscribe &{CHANNEL}"
            ) from None
        if self._count and not named:
            raise SourceError(
                f"the source at {self._server.name} hears nothing from its Sentinels, which may have "
                f"replaced it. {_IMPORT_AGAIN}"
            )
        for master in named:
            if not any(_is_same(master, address) for address in self._addresses_of_master()):
                raise SourceError(
                    f"Sentinel names {format_address(*master)} as the master, whose writes the source at "
                    f"{self._server.name} may lack. {_IMPORT_AGAIN}"
                )

    def _count_subscribers(self) -> int:
        match self._server.ask_all(0, [["PUBSUB", "NUMSUB", CHANNEL]]):
            case [[_, int(subscribers)]]:
                return subscribers
            case [CommandError() as error] if error.code == "NOPERM":
                raise error
        return 0  # a server without Pub/Sub, which Sentinel needs

    def _listen(self) -> set[Address]:
        """Return the masters that the Sentinels name, once each has spoken or one has spoken twice."""
        deadline = time.monotonic() + self._server.seconds
        masters: dict[bytes, Address] = {}
        while time.monotonic() < deadline:
            with suppress(NoServer, OutcomeUnknown), self._server.connect() as connection:
                connection.ask(["SUBSCRIBE", CHANNEL], deadline)
                while time.monotonic() < deadline:
                    if (hello := _parse_hello(connection.receive(deadline))) is not None:
                        is_repeated, masters[hello[0]] = hello[0] in masters, hello[1]
                        if is_repeated or len(masters) == self._count:
                            return set(masters.values())
            time.sleep(RETRY_SECONDS)
        return set(masters.values())

    def _addresses_of_master(self) -> list[Address]:
        """Return the addresses of the source, or of its master if it is a replica."""
        info = self._server.verify()
        if self._server.is_replica:
            return [(info["master_host"], int(info["master_port"]))]
        # The Sentinels may reach the source by another network. CLIENT LIST tells that since Redis 6.2.
        (clients,) = self._server.ask_all(0, [["CLIENT", "LIST", "TYPE", "pubsub"]])
        words = clients.decode(errors="replace").split() if isinstance(clients, bytes) else []
        local = {word.removeprefix("laddr=") for word in words if word.startswith("laddr=")}
        return [self._server.address, *(parse_address(one) for one in local if not one.startswith("/"))]


def _parse_hello(message: object) -> tuple[bytes, Address] | None:
    """Return the id of the Sentinel that has sent a message, and the master that it names."""
    match message:
        case [b"message", _, bytes(text)]:
            match text.split(b","):
                case [_, _, sentinel, _, _, host, port, _] if port.isdigit():
                    return sentinel, (host.decode(errors="replace"), int(port))
    return None


def _is_same(one: Address, other: Address) -> bool:
    return one[1] == other[1] and not _resolve(one[0]).isdisjoint(_resolve(other[0]))


def _resolve(host: str) -> set[object]:
    try:
        return {host, *(found[4][0] for found in socket.getaddrinfo(host, None))}
    except OSError, UnicodeError:
        return {host}
