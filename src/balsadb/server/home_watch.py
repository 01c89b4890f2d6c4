"""Asks who answers at home's addresses, and stops a shard's node from serving while home is replaced.

Each node decides by itself and not through the log, so that it needs neither a leader nor a feature level.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from balsadb.errors import BalsaError, StorageError, UsageError
from balsadb.kv.protocol.reply import ErrorReply
from balsadb.replica.replica import Replica
from balsadb.server.clients.net.cut_off import CutOffClients
from balsadb.server.peers import joining
from balsadb.server.peers.client_ports import ClientPorts
from balsadb.server.runtime.failure import stop_process
from balsadb.server.telemetry.event_log import event_log
from balsadb.shards.reports import (
    ASK_FOR_REPORT,
    HOME_REPLACED_ADVICE,
    HOME_REPLACED_REASON,
    Report,
    read_report,
)
from balsadb.shards.succession import Succession, is_home
from balsadb.shards.surroundings import report_of
from balsadb.storage.directory.datadir import DataDirectory

ASK_SECONDS: Final = 1.0
QUIET_SECONDS: Final = 1.0
URGENT_SECONDS: Final = 0.02
"""The pause between two looks while home is absent. It is multiplied by the number of shards, to limit the
load on what is left of home."""
REFUSED_SECONDS: Final = 5.0
"""For this long an address that has refused the login is not asked, since failed logins delay others."""


class HomeWatch:
    """Does the I/O for a `Succession`. It asks nobody at home, or in a cluster without shards."""

    def __init__(
        self, replica: Replica, directory: DataDirectory, clients: CutOffClients, ports: ClientPorts
    ) -> None:
        self._replica = replica
        self._directory = directory
        self._clients = clients
        self._ports = ports
        self._loop = asyncio.get_running_loop()
        self._succession = Succession(directory.meta.home_replaced)
        self._turns = itertools.count(replica.view.id)
        self._refusing: set[str] = set()
        self._siblings_due = 0.0
        self.has_looked = asyncio.Event()
        """Set when the node may let clients in. Home may have been replaced while it was down."""

    async def run(self) -> None:
        """Look at home's addresses until cancelled."""
        while True:
            seconds = QUIET_SECONDS
            try:
                self._follow()
                if self._replica.view.shards.is_child:
                    seconds = await self._look()
            except Exception as error:
                event_log.unexpected("asking for this shard's home failed and will be tried again", error)
            self.has_looked.set()
            await asyncio.sleep(seconds)

    async def _look(self) -> float:
        """Ask home, act on its answers, and return the seconds until the next look."""
        succession = self._succession
        own = report_of(self._replica)
        servers = own.map.shards[0].servers
        if succession.is_home_present and servers:
            sample = await self._ask(servers[next(self._turns) % len(servers)])
            if is_home(sample, own.map.family):
                return QUIET_SECONDS
        answers = await self._ask_home(servers, own.map.family)
        succession.judge(own, answers)
        if not (succession.is_home_present or succession.is_replaced):
            succession.judge(own, answers, await self._ask_siblings(own))
        self._follow()
        if succession.is_home_present or succession.is_replaced:
            return QUIET_SECONDS
        return min(QUIET_SECONDS, URGENT_SECONDS * len(own.map.shards))

    async def _ask_home(self, servers: Sequence[str], family: str) -> list[Report | None]:
        answers: list[Report | None] = []

        async def ask(server: str) -> None:
            answers.append(await self._ask(server))
            if 2 * sum(is_home(one, family) for one in answers) > len(servers):
                self.has_looked.set()  # so that a hung node of home does not prolong the pause of a split

        await asyncio.gather(*map(ask, servers))
        return answers

    async def _ask_siblings(self, own: Report) -> list[Report]:
        """Ask this shard's nodes now and then. They may have seen what this one has missed."""
        if self._loop.time() < self._siblings_due:
            return []
        reports = await asyncio.gather(*map(self._ask, own.map.itself.servers))
        self._siblings_due = self._loop.time() + QUIET_SECONDS
        return [one for one in reports if one is not None]

    async def _ask(self, server: str) -> Report | None:
        if server in self._refusing:
            return None
        try:
            async with asyncio.timeout(ASK_SECONDS):
                reply = await joining.ask(server, ASK_FOR_REPORT, self._ports)
            if not isinstance(reply, ErrorReply):
                return read_report(reply)
        except UsageError:
            pass  # the password was refused
        except (OSError, BalsaError):
            return None
        self._refusing.add(server)
        self._loop.call_later(REFUSED_SECONDS, self._refusing.discard, server)
        return None

    def _follow(self) -> None:
        """Stop or resume serving, and remember that for the next start."""
        is_replaced = self._succession.is_replaced
        requests = self._replica.queues.shards
        if is_replaced != requests.is_home_replaced:
            requests.is_home_replaced = is_replaced
            self._remember(is_replaced)
            if is_replaced:
                self._clients.close_all()
                message = f"{HOME_REPLACED_REASON}. {HOME_REPLACED_ADVICE}"
                event_log.say("home-replaced", "error", message=message)
            else:
                event_log.say("home-back", message="this shard's home is back, and this node serves again")
        if is_replaced:
            for connection in self._clients.listeners():
                connection.drop()

    def _remember(self, is_replaced: bool) -> None:
        try:
            self._directory.update_meta(replace(self._directory.meta, home_replaced=is_replaced))
        except StorageError as error:
            stop_process(str(error))  # rule W4
