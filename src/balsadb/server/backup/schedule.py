"""Scheduled backups (`--backup-dir`): one node at a time takes them, preferably a follower.

There is no coordinator, and nothing is written to the Raft log. A node whose newest backup is too old asks
the other members for the age of their backups (RAFT STATUS). If all are too old, the preferred node takes a
backup: the follower with the lowest id and a working backup directory, or the leader if there is no such
follower. If the preferred node does not begin a backup, the others do after a while: a duplicate backup is
harmless, a missing one is not.

A subprocess (`storage.backup.saved`) writes the file from a hard-linked snapshot. Failures show in the event
log, /status and /metrics, and the node keeps running. A hung subprocess is killed. After any failure the node
backs off, so that another node takes over.

With shards, only home's nodes take backups, and each covers all shards (`of_shards`). While a shard gives no
state, the subprocess writes partial backups, which count as failures here, so that the alarms stay on.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import msgspec

from balsadb.daemon.event_log import event_log
from balsadb.errors import BalsaError
from balsadb.protocol.reply import ErrorReply
from balsadb.raft.types import Millis, NodeId
from balsadb.server.backup.taking import STALL_SECONDS_MAX, Backups, Hung, NodeLogin, Unavailable, run_process
from balsadb.server.clients.commands.view import NodeStatus
from balsadb.server.peers import joining
from balsadb.server.runtime.clock import Clock
from balsadb.server.runtime.ticker import TICK_SECONDS
from balsadb.storage.backup.saved import Outcome

LOOK_SECONDS: Final = 10.0
"""Interval between checks whether a backup is due; shortened when backups are frequent."""
PATIENCE_LOOKS: Final = 6
"""Number of scheduling checks for which a node leaves a due backup to the preferred node (normally the
follower with the lowest id), before it takes the backup itself."""
PROBLEM_MS: Final = 600_000
"""Backoff before the directory is checked again after a failure; capped by the backup interval."""
FIRST_PROBLEM_MS: Final = 60_000
"""Backoff after the first failure, which may be transient."""
LIMIT_MS_MIN: Final = 10_000
"""Lower bound of two times derived from the backup interval: the age at which a backup is overdue, and the
timeout for a backup subprocess that makes no progress."""


class Report(msgspec.Struct, frozen=True):
    """The backup status that another member reports."""

    node: NodeId
    leads: bool
    age_ms: Millis
    """Age of the newest backup in the member's directory; -1 if there is none."""
    sound: bool
    """False if the member can't take a backup."""
    busy: bool
    """True while the member is taking a backup."""


def read_report(answer: object) -> Report | None:
    """Parse a member's reply to RAFT STATUS; None if the member takes no backups or did not reply."""
    if isinstance(answer, BaseException | ErrorReply):
        return None
    facts = joining.fields(answer)
    if not facts.get(b"backups"):
        return None
    return Report(
        node=int(facts[b"id"]),
        leads=facts[b"role"] == b"leader",
        age_ms=int(facts[b"backup_age_ms"]),
        sound=not facts[b"backup_problem"] and bool(facts[b"ready"]),
        busy=facts[b"backups"] == b"working",
    )


class BackupSchedule:
    """Takes scheduled backups on one node, in coordination with the other members."""

    def __init__(
        self,
        backups: Backups,
        clock: Clock,
        status: Callable[[], NodeStatus],
        ask_others: Callable[[], Awaitable[Sequence[Report]]],
        directory: str,
        every_ms: Millis,
        keep: int,
    ) -> None:
        """`ask_others` returns the reports of the other members that have a backup directory."""
        self._backups, self._clock, self._status, self._ask_others = backups, clock, status, ask_others
        self._directory, self._every_ms, self._keep = directory, every_ms, keep
        self._run = run_process
        self._made_at_ms: Millis | None = None
        """Monotonic time of the newest backup in this node's directory; None if there is none."""
        self._others_made_at_ms: Millis | None = None
        """Monotonic time of the newest backup of any other member."""
        self._known_ms: Millis = 0
        """The timestamp in the file name of the newest known good backup. Older files need not be
        verified."""
        self._check_at_ms: Millis | None = 0
        """When to check the backup directory next, at startup or after a failure; None if no check is
        needed."""
        self._backoff_ms = FIRST_PROBLEM_MS
        self._busy_since_ms: Millis | None = None
        """When this node first saw that another member is taking a backup."""
        self._stall_seconds = min(max(every_ms, LIMIT_MS_MIN) / 1000, STALL_SECONDS_MAX)
        self._passed_on = 0
        """Number of scheduling checks in which this node has left a due backup to the preferred node."""
        self.problem = ""
        """Why the last backup or directory check failed; empty if it succeeded."""
        self.retention = ""
        """Why old backups could not be deleted; empty if they were."""
        self.requested = asyncio.Event()
        """Set by BGSAVE: take a backup now, whatever the schedule and the other members say."""
        self._is_making = False
        self.made = self.failed = 0
        self.newest_bytes = 0
        self.took_ms = -1
        """How long the last backup took; -1 before the first."""

    @property
    def age_limit_ms(self) -> Millis:
        """A backup is overdue once the cluster's newest one is older than this."""
        return max(2 * self._every_ms, LIMIT_MS_MIN)

    @property
    def busy(self) -> bool:
        """True while a backup is requested or being taken."""
        return self._is_making or self.requested.is_set()

    @property
    def age_ms(self) -> Millis:
        """Age of the newest valid backup in this node's directory; -1 if there is none."""
        return self._age_ms(self._made_at_ms)

    @property
    def cluster_age_ms(self) -> Millis:
        """Age of the newest valid backup of any member; -1 if none is known."""
        return self._age_ms(self._made_at_ms, self._others_made_at_ms)

    def _age_ms(self, *made_at_ms: Millis | None) -> Millis:
        now_ms = self._clock.monotonic_ms()
        return min((now_ms - at_ms for at_ms in made_at_ms if at_ms is not None), default=-1)

    async def run(self) -> None:
        """Take backups on schedule, for as long as this node belongs to home."""
        while not self._backups.is_in_child:
            try:
                await self.look()
            except (Unavailable, BalsaError, OSError) as error:
                self._note(str(error))
            except Exception as error:
                event_log.unexpected("a backup failed and is tried again", error)
                self._note(f"unexpected {type(error).__name__}")
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self.requested.wait(), self.pause_seconds())

    def pause_seconds(self) -> float:
        """Return the delay until the next scheduling check, capped by the time until a backup is due."""
        pause = min(LOOK_SECONDS, self._every_ms / 10_000)
        if 0 <= (age_ms := self.age_ms) < self._every_ms:
            return min(pause, (self._every_ms - age_ms) / 1000)
        return pause

    def _note(self, problem: str) -> None:
        if problem != self.problem:
            event_log.say("backup-failed", "warning", message=problem)
        self.problem, self.failed = problem, self.failed + 1
        self._check_at_ms = self._clock.monotonic_ms() + min(self._backoff_ms, self._every_ms)
        self._backoff_ms = PROBLEM_MS

    async def look(self) -> None:
        """Take a backup if one is requested, or if one is due and this node is the one to take it."""
        while (status := self._status()).ready and not status.cluster_id and self.requested.is_set():  # noqa: ASYNC110
            await asyncio.sleep(TICK_SECONDS)  # a new cluster serves a moment before its id is in the log
        is_requested = self.requested.is_set()
        self.requested.clear()
        if not status.ready or not status.cluster_id:
            if is_requested:
                raise Unavailable(f"BGSAVE found this node not ready: {status.unready}")
            return
        cluster = status.cluster_id[:8]
        if is_requested:
            await self._make(cluster, status.id)
            return
        if self._check_at_ms is not None and self._check_at_ms <= self._clock.monotonic_ms():
            await self._check(cluster, status.id)
        if not self._is_due():
            return
        # Ask the other members even if this node can't take backups, because its status reports the age of
        # the cluster's newest backup.
        others = await self._ask_others()
        if ages_ms := [other.age_ms for other in others if other.age_ms >= 0]:
            at_ms = self._clock.monotonic_ms() - min(ages_ms)
            self._others_made_at_ms = max(at_ms, self._others_made_at_ms or at_ms)
        if self._waits_for(others) or self.problem or not self._is_due():
            return
        turns = sorted([(other.leads, other.node) for other in others if other.sound])
        first = not turns or (status.leader == status.id, status.id) < turns[0]
        if not first and self._passed_on < PATIENCE_LOOKS:
            self._passed_on += 1
            return
        self._passed_on = 0
        await self._make(cluster, status.id)

    def _is_due(self) -> bool:
        return not 0 <= self.cluster_age_ms < self._every_ms

    def _waits_for(self, others: Sequence[Report]) -> bool:
        """Tell whether to wait for another member's backup.

        The wait is bounded, because a node of an earlier release may hang in a backup forever.
        """
        now_ms = self._clock.monotonic_ms()
        if not any(other.busy for other in others) or not self._is_due():
            self._busy_since_ms = None
            return False
        if self._busy_since_ms is None:
            self._busy_since_ms = now_ms
        return now_ms - self._busy_since_ms < max(self._every_ms, STALL_SECONDS_MAX * 1000)

    async def _check(self, cluster: str, node: NodeId) -> None:
        """Check that the backup directory is usable, and find the newest valid backup in it."""
        numbers = self.newest_bytes, node, self._known_ms
        found = await self._process("check", self._directory, cluster, *map(str, numbers))
        # A timestamp in the future means that a clock was set back, so the file's age is unknown.
        if found.newest_ms and (age_ms := self._clock.wall_ms() - found.newest_ms) >= 0:
            self._made_at_ms, self._known_ms = self._clock.monotonic_ms() - age_ms, found.newest_ms
        self._check_at_ms, self.problem = None, ""

    async def _make(self, cluster: str, node: NodeId) -> None:
        self._is_making = True
        began_ms = self._clock.monotonic_ms()
        try:
            async with self._backups.copy() as copy:
                where = self._directory, cluster, str(self._keep), str(node), str(self._every_ms)
                saved = await self._process("save", copy.path, *where, login=self._backups.login_at_shards())
        finally:
            self._is_making = False
        self._made_at_ms, self._known_ms, self.newest_bytes = began_ms, saved.newest_ms, saved.length
        self.made, self._backoff_ms, self.problem = self.made + 1, FIRST_PROBLEM_MS, ""
        took_ms = self.took_ms = self._clock.monotonic_ms() - began_ms
        event_log.say("backup", file=saved.path, index=saved.index, bytes=saved.length, took_ms=took_ms)
        if saved.retention and saved.retention != self.retention:
            event_log.caution(saved.retention)
        self.retention = saved.retention

    async def _process(self, *words: str, login: NodeLogin | None = None) -> Outcome:
        try:
            return await self._run(*words, stall_seconds=self._stall_seconds, login=login)
        except Hung:
            # The backup destination may just be slow. Double the timeout, so that not every backup fails.
            self._stall_seconds = min(2 * self._stall_seconds, STALL_SECONDS_MAX)
            raise
