"""Batches this node's writes into payloads, proposes them and tracks their outcome (rules P1-P3).

A payload goes through these states:

    queue (requests) -> window (payload made, handed to Raft) -> applied: answered
                  ^                    |
                  +--- proved dead ----+

The *window* holds the payloads in flight. All of them were proposed in the same term: a payload for a newer
term is made only once the outcome of the older ones is known. So a node's sequence numbers have no gaps, as
the state machine requires (rule P2).

A payload is *dead* when it can never run (rule P1). A payload proposed in term T can enter the log only as an
entry of term T, and terms never decrease along the log. So once this node applies an entry of a later term,
every payload of T that has not run is dead. If an entry ends early because it has changed too many bytes, its
origin's later payloads in flight are dead too (rule S5).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Container, Iterable, Iterator
from itertools import accumulate, chain, takewhile
from typing import Final

from balsadb.errors import InvariantError
from balsadb.kv.protocol.batch import SEQUENCE_GAP, encode_batch
from balsadb.kv.protocol.batch_types import Batch, SelectedBatch, SelectedCaller
from balsadb.kv.protocol.features import OLDEST_SERVED
from balsadb.kv.state.parts import WHOLE
from balsadb.protocol.reply import Reply
from balsadb.raft.node import Node
from balsadb.raft.types import Term
from balsadb.replica.batching.wait import Wait
from balsadb.replica.batching.writes import WriteBatching
from balsadb.replica.blocking.waiters import FOREVER
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.requests.interface import Answers, Ending, RequestQueue
from balsadb.replica.requests.refusals import NOT_APPLIED, UNKNOWN, not_proposed
from balsadb.replica.requests.request import Command, Request
from balsadb.replica.writes.admission import Admission
from balsadb.replica.writes.held_writes import HeldWrites
from balsadb.replica.writes.renewal import RENEWAL_MS, Renewal

_NOT: Final = Wait.NOT


class Payload:
    """A batch of this node's write commands that was proposed to Raft, with the requests that it serves."""

    __slots__ = ("batch", "data", "left_ms", "reads", "requests", "term", "window_bytes")

    def __init__(
        self,
        batch: Batch,
        term: Term,
        data: bytes,
        requests: list[Request],
        reads: list[tuple[int, Command]],
    ) -> None:
        self.batch = batch
        """The decoded form of `data`, so that the origin need not decode its own entry."""
        self.term = term
        """The only term in which this payload can be appended."""
        self.data = data
        """The encoded batch. A resend uses exactly these bytes (rule P3)."""
        self.requests = requests
        self.reads = reads
        """The reads pipelined between the writes, as (position in the batch, command). They run only on this
        node (rule P6)."""
        self.left_ms = 0
        """When it was proposed, less `Admission.long_ms`."""
        self.window_bytes = 0
        """The bytes in flight then, with its own."""

    def ends(self) -> list[int]:
        """Return, for each request, the position in the entry just past its last command."""
        return list(accumulate([_count_left(request) for request in self.requests]))

    def read_ends(self) -> list[int]:
        """Return, for each request, the position in `reads` just past its last read."""
        counts = [
            len(one.reads) - (0 if one.progress is None else one.progress.reads) for one in self.requests
        ]
        return list(accumulate(counts))


def _count_left(request: Request) -> int:
    """Return how many of a request's commands have not run yet."""
    return len(request.commands) - (0 if request.progress is None else request.progress.commands)


def _callers_of(requests: list[Request]) -> list[SelectedCaller]:
    """Return the user and database for each range of a batch's commands.

    Adjacent requests of `default` in one database share a range. Those of another user don't, because
    permissions are looked up once for a range, and a request may change them (rule S7).
    """
    callers: list[SelectedCaller] = []
    start = end = 0
    for following, request in enumerate(requests, 1):
        end += _count_left(request)
        if request.asker is not None:
            user, born, database = request.asker
            if not born and following < len(requests) and requests[following].asker == request.asker:
                continue
            callers.append(SelectedCaller(start, end - start, user, born, database))
        start = end
    return callers


class Proposals(RequestQueue):
    """This node's queued write requests, and its payloads in flight (the window)."""

    def __init__(self, node: Node, boot: int, options: ReplicaOptions) -> None:
        self._node = node
        self._boot = boot
        self._options = options
        self._queue: list[Request] = []
        self._queued_commands = 0
        self._first: Request | None = None
        """The request that stays ahead of all others."""
        self.is_paused = False
        """True while a node's disk can't keep up (`replica/space/room.py`). Only `add_first` gets through."""
        self.held = HeldWrites()
        self.admission = Admission(options)
        self._renewal = Renewal(options.request_timeout_ms)
        self._window: deque[Payload] = deque()
        self._window_bytes, self._window_bytes_max = 0, options.window_bytes_max
        self.sequence = 0
        """Sequence number of the newest payload in flight or, if there is none, of the last one applied."""
        self._progress_ms = 0
        """When a payload was last proposed, resent or applied."""
        self._refused_ms = -1
        """When Raft last refused a payload. No new attempt is made until the clock has advanced."""
        self.level = OLDEST_SERVED
        """Feature level of the batches that are made from now on (`kv.protocol.features`)."""
        self.batching = WriteBatching(options)
        self.wait = Wait.NOT
        """How long the queued requests wait for more requests to join their batch."""

    def add(self, request: Request) -> None:
        """Queue a request's writes for the next payload."""
        admission = self.admission
        if admission.holds_back(self._window_bytes) and admission.lets_pass(request):
            self._queue.insert(1 if self._queue and self._queue[0] is self._first else 0, request)
        else:
            self._queue.append(request)
        self._queued_commands += len(request.commands)
        self.batching.clients.came(request.order)

    def add_first(self, request: Request) -> None:
        """Queue a request ahead of all others."""
        self._first = request
        self._requeue([request])

    def release(self, requests: list[Request]) -> None:
        """Queue requests that were held. Earlier requests of their connections may have been requeued."""
        self._requeue(requests)
        self._queue.sort(key=lambda request: request.number)

    def limit_window(self, size: int) -> None:
        """Keep the payloads in flight to about `size` bytes, if that is less than the options allow."""
        # A window that is not yet full takes a whole payload more. Small payloads must still be pipelined.
        full = max(size - self._options.payload_bytes_max, size // 8)
        self._window_bytes_max = min(full, self._options.window_bytes_max)

    def has_work(self) -> bool:
        """Tell whether requests are queued that are not yet in a payload."""
        return bool(self._queue)

    @property
    def depths(self) -> tuple[int, int]:
        """The number of queued commands, and of payloads in flight."""
        return self._queued_commands, len(self._window)

    def is_idle(self) -> bool:
        """Tell whether nothing is queued or in flight."""
        return not (self._queue or self._window or self.held.requests)

    def flush(self, now_ms: int, disk_idle: bool) -> list[Request] | None:
        """Propose the queued requests as payloads, as far as limits and older payloads in flight allow.

        Stops at requests that can't be answered in time, and returns them (rule B7). The caller must refuse
        them before it calls again, since that may affect the requests behind them (rule P9).
        """
        node, window = self._node, self._window
        self.wait = _NOT
        if self.held.databases:
            self._queue = [request for request in self._queue if not self.held.takes(request)]
            self._queued_commands = sum([len(request.commands) for request in self._queue])
        while self._queue and node.leader:
            # Payloads of an older term may still commit, and newer ones must not overtake them (rule P2).
            if window and window[-1].term != node.term:
                break
            if self._queue[0] is not self._first and not self._has_room():
                break
            earliest_ms = self.admission.earliest_deadline_ms(node.term, now_ms)
            if _is_too_late(self._queue[0], earliest_ms):
                if late := self._take_late(earliest_ms):
                    return late
                continue
            in_flight = sum(len(payload.requests) for payload in window) if window else 0
            waiting, commands = len(self._queue), self._queued_commands
            self.wait = self.batching.wait(waiting, commands, in_flight, disk_idle, now_ms)
            if self.wait is not _NOT or self._refused_ms == now_ms:
                break
            if not self._propose_next(now_ms, earliest_ms):
                break
        return None

    def _has_room(self) -> bool:
        """Tell whether the limits let the head of the queue be proposed."""
        if self.is_paused or (len(self._window) > 0 and self._window_bytes >= self._window_bytes_max):
            return False
        return not self.admission.holds_back(self._window_bytes) or self._queue[0] in self.admission.light

    def _renew(self) -> None:
        self._renewal.renew(chain(self._queue, *[payload.requests for payload in self._window]))

    def _take_late(self, earliest_ms: int) -> list[Request]:
        self._renew()
        late = list(takewhile(lambda request: _is_too_late(request, earliest_ms), self._queue))
        del self._queue[: len(late)]
        self._queued_commands -= sum([len(request.commands) for request in late])
        return [request for request in late if request.replies is None]

    def _propose_next(self, now_ms: int, earliest_ms: int) -> bool:
        """Propose a payload from the head of the queue. If Raft refuses, requeue it and return False."""
        requests, commands, reads, askers = self._take(earliest_ms)
        if not requests:
            return True
        node, sequence = self._node.id, self.sequence + 1
        data = encode_batch(node, self._boot, sequence, commands, askers, self.level)
        term = self._node.term
        batch = Batch(node, self._boot, sequence, commands)
        if askers:
            batch = SelectedBatch(node, self._boot, sequence, commands, askers)
        if not self._node.propose(data, term):
            # The payload was neither appended nor sent, so its sequence number can be reused and its requests
            # go back to the head of the queue.
            self._requeue(requests)
            self._refused_ms = now_ms
            return False
        self.sequence += 1
        self.batching.left(now_ms)
        if not self._window:
            self._progress_ms = now_ms
        for request in requests:
            request.sent = True
        payload = Payload(batch, term, data, requests, reads)
        self._window.append(payload)
        self._window_bytes += len(data)
        payload.left_ms, payload.window_bytes = now_ms - self.admission.long_ms, self._window_bytes
        return True

    def _take(
        self, earliest_ms: int
    ) -> tuple[list[Request], list[Command], list[tuple[int, Command]], list[SelectedCaller]]:
        bytes_max = min(self._options.payload_bytes_max, self.admission.bytes_max // 4)
        commands_max = self._options.payload_commands_max
        light = self.admission.light
        is_light = len(light) > 0 and self._queue[0] in light
        requests: list[Request] = []
        commands: list[Command] = []
        reads: list[tuple[int, Command]] = []
        has_askers = False
        size = count = taken = 0
        for request in self._queue:
            progress = request.progress
            length = len(request.commands)
            size += request.size if progress is None or not progress.parts else bytes_max + 1
            if requests and (size > bytes_max or len(commands) + length > commands_max):
                break
            if (is_light and request not in light) or (
                request.deadline_ms < earliest_ms and progress is None
            ):
                break
            taken += 1
            count += length
            if request.replies is not None:  # the request timed out in the queue and was answered
                continue
            if request.reads:
                base = len(commands)
                start = 0 if progress is None else progress.commands
                left = request.reads if progress is None else request.reads[progress.reads :]
                reads += [(base + position - start, command) for position, command in left]
            has_askers = has_askers or request.asker is not None
            if progress is None:
                commands += request.commands
            elif progress.parts:
                commands.append([WHOLE, b"%d" % progress.parts, b"%d" % progress.commands])
            else:
                commands += request.commands[progress.commands :]
            requests.append(request)
        del self._queue[:taken]
        self._queued_commands -= count
        return requests, commands, reads, _callers_of(requests) if has_askers else []

    def _requeue(self, requests: Iterable[Request]) -> None:
        """Put requests back at the head of the queue, in order, dropping those already answered."""
        alive = [request for request in requests if request.replies is None]
        self._queue[:0] = alive
        self._queued_commands += sum(len(request.commands) for request in alive)

    def find(self, data: bytes) -> Payload | None:
        """Return our oldest payload in flight if it equals `data`, the payload about to be applied."""
        return self._window[0] if self._window and self._window[0].data == data else None

    def _retire(self, sequence: int, now_ms: int) -> Payload:
        if not self._window or self._window[0].batch.sequence != sequence:
            expected = self._window[0].batch.sequence if self._window else None
            raise InvariantError(f"own payload {sequence} ran while {expected} is the oldest in flight")
        payload = self._window.popleft()
        self._window_bytes -= len(payload.data)
        self._progress_ms = now_ms
        self.admission.applied(payload.term, payload.window_bytes, payload.left_ms, now_ms)
        return payload

    def ran(self, sequence: int, replies: list[Reply], now_ms: int) -> Iterator[tuple[Request, list[Reply]]]:
        """Retire the applied payload `sequence`; yield its unanswered requests with their replies."""
        payload = self._retire(sequence, now_ms)
        if not replies:  # the leader has abandoned the parts of this payload's large request
            large = payload.requests[0]
            replies = [NOT_APPLIED] * (large.answers - len(large.interrupt().replies))
        start = 0
        for request in payload.requests:
            end = start + request.answers - (0 if request.progress is None else len(request.progress.replies))
            if request.replies is None:
                yield request, replies[start:end]
            start = end
        self.batching.answered(
            sequence, self.sequence, payload.requests, start, self._queued_commands, now_ms
        )
        if start != len(replies):
            raise InvariantError(f"payload {sequence} has {start} answers due and {len(replies)} replies")

    def ran_partly(
        self, sequence: int, replies: list[Reply], stop: int, now_ms: int, deadline_ms: int
    ) -> list[tuple[Request, list[Reply]]]:
        """Retire a payload that ran only up to command position `stop`; return its completed requests.

        The state machine skips the rest of this payload and all later payloads in flight (rule S5). So their
        requests are queued to be proposed again, with a deadline of at least `deadline_ms`. The requests of
        the connection whose command used up the entry's budget move to the end of the queue.
        """
        payload = self._retire(sequence, now_ms)
        completed: list[tuple[Request, list[Reply]]] = []
        left: list[Request] = []
        costly = payload.requests[0].order
        begin = start = 0
        for request, end in zip(payload.requests, payload.ends(), strict=True):
            costly = request.order if begin < stop else costly
            if end <= stop:
                due = request.answers - (0 if request.progress is None else len(request.progress.replies))
                completed.append((request, replies[start : start + due]))
                start += due
            else:
                left.append(request)
                if begin <= stop:
                    progress = request.interrupt()
                    progress.replies = progress.replies + replies[start:]
                    progress.commands += stop - begin
                    progress.reads = sum([position <= progress.commands for position, _ in request.reads])
            begin = end
        self._requeue(left + [request for later in self._window for request in later.requests])
        self._window.clear()
        self._window_bytes, self.sequence = 0, sequence + SEQUENCE_GAP
        self._queue.sort(key=lambda request: -1 if request is self._first else int(request.order is costly))
        for request in self._queue:
            request.extend(deadline_ms)
        return [(request, some) for request, some in completed if request.replies is None]

    def could_reach(self, last: int) -> bool:
        """Tell whether this process's own proposals explain the sequence number `last`.

        `last` is what a snapshot records as this process's last applied payload.
        """
        ended_early = last - SEQUENCE_GAP
        return last <= self.sequence or any(one.batch.sequence == ended_early for one in self._window)

    def passed(self, last: int) -> Iterator[Request]:
        """Retire the payloads up to sequence number `last`, which an installed snapshot covers (rule P4).

        Yields their unanswered requests: these may have run, but their replies are lost.
        """
        window = self._window
        self.sequence = max(self.sequence, last)
        while window and window[0].batch.sequence <= last:
            payload = window.popleft()
            self._window_bytes -= len(payload.data)
            yield from [request for request in payload.requests if request.replies is None]

    def discard_dead(self, term: Term) -> bool:
        """Discard the payloads of terms before `term`, now that an entry of `term` was applied (rule P1).

        They can never commit, so their requests return to the head of the queue. Returns True if any payload
        was discarded.
        """
        window = self._window
        if not window or window[0].term >= term:
            return False
        self._requeue([request for payload in window for request in payload.requests])
        # Reuse the sequence numbers of the discarded payloads: none of them has run or ever will.
        self.sequence = window[0].batch.sequence - 1
        window.clear()
        self._window_bytes = 0
        return True

    def resend(self, now_ms: int) -> None:
        """Resend all payloads in flight to the leader, in order (rule P3). Duplicates don't run twice."""
        self._progress_ms = now_ms
        node = self._node
        if self._window and node.leader != node.id and self._window[0].term == node.term:
            # Resend in one message: separate ones could be reordered, and out-of-order payloads are skipped.
            node.propose_again([payload.data for payload in self._window], node.term)

    def tick(self, now_ms: int, late_ms: int, has_leader: bool) -> Answers:
        """Resend stalled payloads, and return the requests that have timed out."""
        admission = self.admission
        admission.tick(now_ms - late_ms)
        if self._window and now_ms - self._progress_ms >= self._options.resend_ms + 2 * admission.latency_ms:
            self.resend(now_ms)
        if late_ms >= self._renewal.looked_ms + RENEWAL_MS:
            self._renew()
            self._renewal.looked_ms = late_ms
        answered = list(takewhile(lambda request: request.replies is not None, self._queue))
        del self._queue[: len(answered)]
        self._queued_commands -= sum(len(request.commands) for request in answered)
        in_flight: list[Request] = []
        for payload in self._window:
            in_flight += _overdue(payload.requests, late_ms)
        late: Answers = [(request, UNKNOWN) for request in in_flight]
        for waiting in self._queue, self.held.requests:
            for request in _overdue(waiting, late_ms, admission.light):
                late.append((request, not_proposed(request.sent or has_leader)))
        return late

    def end(self, ending: Ending) -> Answers:
        """Return the affected requests. They stay where they are, and are skipped once they are answered."""
        in_flight = [request for payload in self._window for request in payload.requests]
        ended: Answers = [(request, ending.unknown) for request in in_flight if ending.affects(request)]
        return ended + ending.refuse(self._queue + self.held.requests)


def _is_too_late(request: Request, earliest_ms: int) -> bool:
    """Tell whether a request must not be proposed. One that has begun to run uses all of its time."""
    return request.deadline_ms < earliest_ms and request.progress is None


def _overdue(requests: Iterable[Request], now_ms: int, passing: Container[Request] = ()) -> list[Request]:
    late: list[Request] = []
    for request in requests:
        if request.deadline_ms == FOREVER:
            continue
        if request.deadline_ms > now_ms:
            if request in passing:
                continue
            break  # the others are ordered by deadline, except for a few that were requeued
        if request.replies is None:
            late.append(request)
    return late
