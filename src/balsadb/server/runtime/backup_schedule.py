"""Backups that a cluster makes by itself, by `--backup-dir`: one node at a time, a follower if there is one.

No node decides for the others, and nothing about it is in the log. A node whose own newest backup is too old
asks the other members for theirs (RAFT STATUS). When all are too old, it is the turn of the first follower
that has a directory and no problem with it, and of the leader when there is none. If that one does not begin,
the others do after a while: two backups do no harm, and none does.

The file is written by a process of its own (`storage.saved_backups`) from a copy of the state by hard links.
Whatever goes wrong with it is told by the log, /status and /metrics, and the node goes on.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import msgspec

from balsadb.errors import BalsaError
from balsadb.kv.reply import Refusal
from balsadb.raft.types import Millis, NodeId
from balsadb.server.clients.commands.view import NodeStatus
from balsadb.server.observability.backups import Backups, Unavailable, run_process
from balsadb.server.observability.event_log import event_log
from balsadb.server.peers import joining
from balsadb.server.runtime.clock import Clock

LOOK_SECONDS: Final = 10.0
"""How often it is looked whether a backup is due, or more often when there are to be many."""
PATIENCE_LOOKS: Final = 6
"""So often a node sees that it is another one's turn before it makes the backup itself."""
PROBLEM_MS: Final = 600_000
"""When the directory is looked at again after a problem, or sooner when backups are more frequent."""


class Report(msgspec.Struct, frozen=True):
    """What a member says of its backups."""

    node: NodeId
    leads: bool
    age_ms: Millis
    """Of the newest one in its directory; -1: there is none."""
    sound: bool
    """False when it can't make one."""
    busy: bool
    """True while it makes one."""


def read_report(answer: object) -> Report | None:
    """Read what a member has answered to RAFT STATUS; None: it makes no backups, or there is no answer."""
    if isinstance(answer, BaseException | Refusal):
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
    """Makes the backups of one node when it is its turn."""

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
        """`ask_others` returns what those members say that have a directory for backups, too."""
        self._backups, self._clock, self._status, self._ask_others = backups, clock, status, ask_others
        self._directory, self._every_ms, self._keep = directory, every_ms, keep
        self._run = run_process
        self._made_at_ms: Millis | None = None
        """When the newest backup was made, by the monotonic clock; None: there is none."""
        self._checked_at_ms: Millis | None = None
        """When the directory was looked at last; None: not yet."""
        self._due_ms: Millis = 0
        """When the newest backup of the others is too old, by the monotonic clock."""
        self._passed_on = 0
        """How often it was seen to be another one's turn."""
        self.problem = ""
        """Why the last attempt has failed; empty when it has not."""
        self.busy = False
        self.made = self.failed = 0
        self.newest_bytes = 0

    @property
    def age_ms(self) -> Millis:
        """How old the newest backup in the directory is; -1: there is none."""
        return -1 if self._made_at_ms is None else self._clock.monotonic_ms() - self._made_at_ms

    async def run(self) -> None:
        """Make backups for ever."""
        while True:
            try:
                await self.look()
            except (Unavailable, BalsaError, OSError) as error:
                self._note(str(error))
            except Exception as error:
                event_log.unexpected("a backup failed and is tried again", error)
                self._note(f"unexpected {type(error).__name__}")
            await asyncio.sleep(self.pause_seconds())

    def pause_seconds(self) -> float:
        """Return the time until the next look: not past the moment at which this node's backup is too old."""
        pause = min(LOOK_SECONDS, self._every_ms / 10_000)
        if 0 <= (age_ms := self.age_ms) < self._every_ms:
            return min(pause, (self._every_ms - age_ms) / 1000)
        return pause

    def _note(self, problem: str) -> None:
        if problem != self.problem:
            event_log.say("backup-failed", "warning", message=problem)
        self.problem, self.failed = problem, self.failed + 1

    async def look(self) -> None:
        """Make a backup if one is due and it is this node's turn."""
        status = self._status()
        if not status.ready or not status.cluster_id:
            return
        if not await self._check(status.cluster_id[:8]) or 0 <= self.age_ms < self._every_ms:
            return
        if self._clock.monotonic_ms() < self._due_ms:
            return
        others = await self._ask_others()
        youngest_ms = min((other.age_ms for other in others if other.age_ms >= 0), default=self._every_ms)
        self._due_ms = self._clock.monotonic_ms() + self._every_ms - youngest_ms
        if youngest_ms < self._every_ms or any(other.busy for other in others):
            return
        turns = sorted([(other.leads, other.node) for other in others if other.sound])
        first = not turns or (status.leader == status.id, status.id) < turns[0]
        if not first and self._passed_on < PATIENCE_LOOKS:
            self._passed_on += 1
            return
        self._passed_on = 0
        await self._make(status.cluster_id[:8], status.id)

    async def _check(self, cluster: str) -> bool:
        """Look at the directory at the start, and after a problem; tell whether it is of use."""
        now_ms = self._clock.monotonic_ms()
        if self._checked_at_ms is not None:
            if not self.problem:
                return True
            if now_ms - self._checked_at_ms < min(PROBLEM_MS, self._every_ms):
                return False
        self._checked_at_ms = now_ms
        found = await self._run("check", self._directory, cluster, str(self.newest_bytes))
        if found.newest_ms:
            # A file of the future: a clock was set back, and how old it is can't be known.
            age_ms = self._clock.wall_ms() - found.newest_ms
            self._made_at_ms = now_ms - age_ms if age_ms >= 0 else None
        self.problem = ""
        return True

    async def _make(self, cluster: str, node: NodeId) -> None:
        self.busy = True
        began_ms = self._clock.monotonic_ms()
        try:
            async with self._backups.copy() as copy:
                where = self._directory, cluster, str(self._keep), str(node)
                saved = await self._run("save", copy.path, *where)
        finally:
            self.busy = False
        self._made_at_ms, self.newest_bytes = began_ms, saved.length
        self.made += 1
        took_ms = self._clock.monotonic_ms() - began_ms
        event_log.say("backup", file=saved.path, index=saved.index, bytes=saved.length, took_ms=took_ms)
