"""Retries blocking commands such as BLPOP when an entry changes a key that they wait for."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from balsadb.kv.apply.blocking import awaited_by
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.sessions import last_attempt
from balsadb.kv.state.change_feed import Change
from balsadb.kv.state.observations import UNOWNED
from balsadb.protocol.errors import WRONG_TYPE
from balsadb.protocol.reply import Blocked, ErrorReply, Reply
from balsadb.replica.blocking.waiters import FOREVER, Waiter, Waiters
from balsadb.replica.requests.interface import Answers, Ending, RequestQueue
from balsadb.replica.requests.open_requests import OpenRequests
from balsadb.replica.requests.request import Request, RequestKind
from balsadb.replica.writes.proposals import Proposals

_READ: Final = RequestKind.READ
_WRITE: Final = RequestKind.WRITE

SESSIONS_MS: Final = 500
"""Interval between two looks at the sessions of blocked commands."""


class BlockedCommands(RequestQueue):
    """Decides which commands block and when they are retried. `Waiters` indexes them by key."""

    def __init__(
        self,
        machine: StateMachine,
        waiters: Waiters,
        requests: OpenRequests,
        proposals: Proposals,
        timeout_ms: int,
    ) -> None:
        self._machine = machine
        self.waiters = waiters
        self._requests = requests
        self._proposals = proposals
        """The proposal queue, to which woken writes are added so that they are retried through the log."""
        self._due = requests.due
        """The queue of runnable reads, to which woken reads are added. They need no new ReadIndex, because
        the entry that woke them is committed."""
        self._replaced_index = 0
        """The last entry after which any key may have had other contents, whatever its revision."""
        self._kept_ms = 0
        self._timeout_ms = timeout_ms

    def answer(self, request: Request, replies: list[Reply], now_ms: int) -> None:
        """Handle the replies of a blocking request: finish it, or block it if it found nothing."""
        last = replies[-1] if replies else None
        if request.leaving and isinstance(last, Blocked):
            self._requests.finish(request, [*replies[:-1], last.otherwise])
        elif not self._park(request, replies[-1], now_ms):
            waiter = self.waiters.find(request)
            if waiter is not None and not waiter.awaited.takes and type(last) is not ErrorReply:
                waiter.retrying = False  # it has had its turn, so it passes nothing on
            self._requests.finish(request, replies)
        if request.kind is not _WRITE:
            self.wake_passed()

    def wake_passed(self) -> None:
        """Offer to others what commands have left or missed. The state must be usable.

        For writes, this is called once after all answers of an entry, since it may walk a key's whole line.
        """
        if self.waiters.passed:
            names, self.waiters.passed = self.waiters.passed, {}
            self.wake(names)

    def _park(self, request: Request, reply: Reply, now_ms: int) -> bool:
        """Block a request whose command found nothing. Return False if it can be answered instead."""
        machine = self._machine
        waiter = self.waiters.find(request)
        if reply is WRONG_TYPE and waiter is not None and self._was_too_late(waiter):
            since = machine.applied_index, UNOWNED
            reply = Blocked(waiter.reply.timeout_ms, waiter.reply.otherwise, since)
        if not isinstance(reply, Blocked):
            return False
        if reply.argv is not None:
            request.commands = [[*request.commands[0][: -len(reply.argv)], *reply.argv]]
        if waiter is None:
            awaited = awaited_by(request.commands[0], 0 if request.asker is None else request.asker[2])
            waiter = self.waiters.park(request, awaited, machine.awaited.names_of(awaited), reply, now_ms)
        else:
            self.waiters.park_again(waiter, reply, now_ms)
        # Later commands of the same entry may have added data, or removed something that the command needs,
        # before this waiter was registered.
        awaited = waiter.awaited
        is_replaced = request.kind is _WRITE and reply.since[0] == self._replaced_index
        for name in waiter.names:
            if (
                is_replaced
                or machine.awaited.changed_since(name, reply.since)
                or (awaited.needed and machine.awaited.offer(name)[0] != awaited.kind)
            ):
                self.waiters.passed[name] = None
        return True

    def _was_too_late(self, waiter: Waiter) -> bool:
        """Tell whether the value that woke `waiter` was replaced by another type before the retry ran."""
        awaited = waiter.awaited
        kinds = [self._machine.awaited.offer(name)[0] for name in waiter.names]
        return not (awaited.needed or awaited.once or awaited.kind in kinds)

    def wake(self, names: Iterable[bytes]) -> None:
        """Retry the commands that are blocked on these changed storage keys."""
        for name in names:
            if name not in self.waiters.by_name:
                continue
            for request in self.waiters.wake(name, self._machine.awaited):
                self._run_again(request)

    def retry(self, is_affected: Callable[[Request], bool]) -> None:
        """Retry commands although no key has changed, since they may now be refused."""
        for request in self.waiters.everything():
            if is_affected(request):
                self._run_again(request)

    def _run_again(self, request: Request) -> None:
        waiter = self.waiters.find(request)
        assert waiter is not None
        waiter.retrying, request.deadline_ms = True, FOREVER
        if request.kind is _WRITE:
            self._proposals.add(request)
        else:
            self._skip_others(request, waiter.reply, self._machine.applied_index - 1)
            self._due.append(request)

    def wake_timed(self, now_ms: int) -> None:
        """Retry the writes that wait for time to pass, as XREADGROUP CLAIM does for an entry to be idle."""
        for request in self.waiters.wake_timed(now_ms):
            request.deadline_ms = FOREVER
            self._proposals.add(request)

    def keep_sessions(self, now_ms: int) -> None:
        """Renew the sessions of blocked commands, whose clients can't while they wait for a reply.

        A command is retried at once if its session has ended, or if another attempt has run it meanwhile.
        """
        if now_ms < self._kept_ms + SESSIONS_MS:
            return
        self._kept_ms = now_ms
        for waiter in self.waiters.in_sessions():
            request = waiter.request
            id, sequence = request.commands[0][1:3]
            session = self._machine.state.sessions.awaits(id, int(sequence))
            if session is None:
                waiter.retrying, request.deadline_ms = True, FOREVER
                self._proposals.add(request)
            elif now_ms >= waiter.renewed_ms + session.guaranteed_ms() // 3 and (
                waiter.renewal is None or waiter.renewal.replies is not None
            ):
                renewal = self._requests.own([b"SESSION", b"KEEPALIVE", id], len(id))
                waiter.renewed_ms, waiter.renewal, renewal.asker = now_ms, renewal, request.asker
                self._proposals.add(renewal)

    def _skip_others(self, request: Request, reply: Blocked, index: int) -> None:
        """Advance the start revision of a blocked CHANGES to `index`; no change up to there matched it.

        Otherwise its retry would scan the changes of all other keys, or fail because they are no longer
        retained.
        """
        argv, since = request.commands[0], reply.since[0]
        if (
            since < index
            and self._machine.awaited.has_followed(since)
            and awaited_by(argv, 0).prefix is not None
        ):
            request.commands = [[*argv[:-1], b"%d" % index]]

    def wake_following(self, changes: Sequence[Change]) -> None:
        """Retry the CHANGES commands whose prefix matches one of the changed keys."""
        self.wake(self.waiters.following(changes))

    def wake_all(self) -> None:
        """Recheck all blocked commands, after a database was replaced or a snapshot installed."""
        self._replaced_index = self._machine.applied_index
        self.waiters.rename(self._machine.awaited.names_of)
        self.wake(list(self.waiters.by_name))

    def is_idle(self) -> bool:
        """Return True: these commands are blocked."""
        return True

    def end(self, ending: Ending) -> Answers:
        """Return the affected commands. A node that stops only closes their connections."""
        return [] if ending.is_final and not ending.removed else ending.refuse(self.waiters.everything())

    @property
    def due_ms(self) -> int:
        """The time from which a tick may end or retry a command, or renew its session."""
        if self.waiters.passed:
            return 0
        return min(self.waiters.due_ms, self._kept_ms + SESSIONS_MS) if len(self.waiters) else FOREVER

    def tick(self, now_ms: int, late_ms: int, has_leader: bool) -> Answers:
        """End the blocked commands whose timeout has passed.

        A session's command (wrapped in ONCE) is proposed one last time, marked as its final attempt.
        """
        late: Answers = []
        for request, blocked in self.waiters.overdue(now_ms):
            if request.kind is _READ:
                request.leaving = True  # timed out: rerun the read without blocking, for an up-to-date reply
                self._skip_others(request, blocked, self._machine.applied_index)
                self._due.append(request)
            elif (last := last_attempt(request.commands[0])) is None:
                late.append((request, blocked.otherwise))
            else:
                request.commands, request.deadline_ms = [last], late_ms + self._timeout_ms
                self._proposals.add(request)
        return late
