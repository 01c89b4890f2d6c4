"""A shard's node asks who answers at home's addresses, and finds home again if they have changed.

It stops serving while home is replaced, and for good if its shard was abandoned (rule D11). Each node decides
by itself and not through the log, so that it needs neither a leader nor a feature level.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Sequence
from typing import Final, Protocol

from balsadb.daemon.event_log import event_log
from balsadb.errors import BalsaError, UsageError
from balsadb.kv.protocol.shard_map import ShardMap, encode_map
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.replica.replica import Replica
from balsadb.shards.reports import (
    ABANDONED_ADVICE,
    ABANDONED_REASON,
    ASK_FOR_REPORT,
    HOME_REPLACED_ADVICE,
    HOME_REPLACED_REASON,
    Report,
    read_report,
)
from balsadb.shards.succession import Succession, is_home
from balsadb.shards.surroundings import Proposer, report_of

ASK_SECONDS: Final = 1.0
QUIET_SECONDS: Final = 1.0
URGENT_SECONDS: Final = 0.02
"""The pause between two looks while home is absent. It is multiplied by the number of shards, to limit the
load on what is left of home."""
CHECKED_MS: Final = 8_000
"""If the last look began longer ago, the process was frozen, and requests wait for the next one. This exceeds
a pause and two looks at a silent home. Abandoning a shard whose nodes are silent takes longer."""
REFUSED_SECONDS: Final = 5.0
"""For this long an address that has refused the login is not asked, since failed logins delay others."""


class Process(Protocol):
    """What a `HomeWatch` needs of its node."""

    async def call(self, address: str, words: Sequence[bytes], seconds: float) -> Reply:
        """Send a command to a client port. Raises OSError or BalsaError; UsageError for a refused login."""

    def refusal_changed(self) -> None:
        """Durably record why the node serves no data. If there is a reason, close its clients."""


class HomeWatch:
    """It asks nobody at home, or in a cluster without shards."""

    def __init__(self, replica: Replica, process: Process, proposer: Proposer, join: str | None) -> None:
        """`join` is the node's `--join`, which may be newer than the addresses in its map."""
        self._replica = replica
        self._requests = replica.queues.shards
        self._process = process
        self._seeds = [join] if join else []
        self._proposer = proposer
        self._succession = Succession(self._requests.is_home_replaced)
        self._turns = itertools.count(replica.view.id)
        self._refusing: set[str] = set()
        self._others_due = 0.0
        self.has_looked = asyncio.Event()
        """Set when the node may let clients in. It may have been replaced while it was down."""

    async def run(self) -> None:
        """Look at home's addresses, until cancelled or until the shard turns out to be abandoned."""
        if self._requests.is_home_replaced:
            self._log_home()
        if self._requests.is_abandoned:
            self._replica.note_removed()
        while not self._requests.is_abandoned:
            seconds = QUIET_SECONDS
            try:
                if self._replica.view.shards.is_child:
                    seconds = await self._check()
            except Exception as error:
                event_log.unexpected("asking for this shard's home failed and will be tried again", error)
            self.has_looked.set()
            if not self._requests.is_abandoned:
                await asyncio.sleep(seconds)
        self.has_looked.set()
        event_log.say("shard-abandoned", "error", message=f"{ABANDONED_REASON}. {ABANDONED_ADVICE}")

    async def _check(self) -> float:
        """Look at home, and let requests pass for a while. A look that spans a freeze does not count."""
        until_ms = self._replica.now_ms + CHECKED_MS
        try:
            seconds = await self._look()
        finally:
            self._requests.note_checked(until_ms)
        return seconds if self._replica.now_ms + 1000 * seconds < until_ms else URGENT_SECONDS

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
        self._follow()
        if not succession.is_home_present:
            succession.judge(own, answers, await self._ask_others(own.map))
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

    async def _ask_others(self, shards: ShardMap) -> list[Report]:
        """Now and then, ask this shard's nodes, `--join` and one more node for what this one has missed."""
        loop = asyncio.get_running_loop()
        if loop.time() < self._others_due:
            return []
        home = shards.shards[0]
        further = [at for one in shards.shards[1:] if one.key != shards.own for at in one.servers]
        sample = [further[next(self._turns) % len(further)]] if further else []
        servers = [at for at in (*shards.itself.servers, *self._seeds, *sample) if at not in home.servers]
        reports = [one for one in await asyncio.gather(*map(self._ask, servers)) if one is not None]
        self._others_due = loop.time() + QUIET_SECONDS
        return reports

    async def _ask(self, server: str) -> Report | None:
        if server in self._refusing:
            return None
        try:
            reply = await self._process.call(server, ASK_FOR_REPORT, ASK_SECONDS)
            if not isinstance(reply, ErrorReply):
                return self._learn(read_report(reply))
        except UsageError:
            pass  # the password was refused
        except OSError, BalsaError:
            return None
        self._refusing.add(server)
        asyncio.get_running_loop().call_later(REFUSED_SECONDS, self._refusing.discard, server)
        return None

    def _learn(self, report: Report | None) -> Report | None:
        """Act on the news that any node of the family can bring, and return its report."""
        ours = self._replica.view.shards.map
        if report is None or report.map.family != ours.family or self._requests.is_abandoned:
            return report
        if ours.is_outdated_by(report.map):
            self._requests.is_abandoned = True
            self._replica.note_removed()  # or it would help a node to serve that has not heard the news
            self._process.refusal_changed()
        elif not self._succession.is_home_present and _has_home_moved(ours, report.map):
            self._proposer.propose(b"MERGE", encode_map(report.map))
        return report

    def _follow(self) -> None:
        """Stop or resume serving."""
        if self._succession.is_replaced != self._requests.is_home_replaced:
            self._requests.is_home_replaced = self._succession.is_replaced
            self._process.refusal_changed()
            self._log_home()

    def _log_home(self) -> None:
        if self._requests.is_home_replaced:
            event_log.say("home-replaced", "error", message=f"{HOME_REPLACED_REASON}. {HOME_REPLACED_ADVICE}")
        else:
            event_log.say("home-back", message="this shard's home is back, and this node serves again")


def _has_home_moved(ours: ShardMap, theirs: ShardMap) -> bool:
    return set(ours.merged(theirs).shards[0].servers) != set(ours.shards[0].servers)
