"""Decides whether ready writes wait briefly for the clients that were just answered.

Many clients run a closed loop: send a command, await the reply, send the next. After a batch has run, its
clients send again within a fraction of a millisecond, while other clients' commands are already queued.
Proposing those at once keeps the clients split into two groups with a batch each. Waiting merges the groups
and halves the work, which lowers the latency for all.

Client turnaround depends on the machine, so the wait lasts as long as commands keep arriving in quick
succession.

A wrong guess adds latency, because clients may pause between commands. So commands wait only if most clients
of the previous batch had sent again by the time the next batch ran. After a wait that times out, waiting
backs off exponentially.
"""

from __future__ import annotations

from typing import Final

from balsadb.replica.batching.wait import Wait
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.requests.request import ConnectionOrder, Request

TENTHS_ENOUGH: Final = 9
"""Queued writes wait for the next commands of the clients that were just answered. The wait ends once this
many tenths of the expected commands are queued and no more are arriving."""
BACK_SHARE: Final = 3 / 4
"""Writes wait for more only if at least this fraction of the previously answered clients sent their next
command promptly."""
PATIENCE: Final = 2
"""Longest wait for answered clients to send again, as a multiple of the previous batch's latency.

A slower client loses less by joining the next batch than all the others would by waiting for it.
"""
PAUSE_MAX: Final = 255
"""Maximum backoff: the number of batches proposed without waiting after a wait for clients timed out."""


class ClientBatching:
    """Decides how long queued writes wait for the next commands of the clients that were just answered."""

    def __init__(self, options: ReplicaOptions) -> None:
        self._options = options
        self._enough = 0
        """Number of queued commands at which the wait may end; 0 if none are expected."""
        self._all_back = 0
        """Number of commands expected in the queue once every answered client has sent its next one."""
        self._seen = 0
        """Number of queued commands when last checked, to tell whether more are still arriving."""
        self._until_ms = self._since_ms = 0
        """The deadline of the wait, and the time at which a batch was last answered or a command arrived."""
        self._pause = 0
        """The number of batches that will skip waiting if the next wait times out."""
        self._left = 0
        """The number of batches that still skip waiting, because an earlier wait timed out."""
        self._watched = self._newest = 0
        """`_watched` is the sequence number of the batch whose clients are observed for their next write.
        `_newest` is that of the last batch that had been proposed when `_watched` ran."""
        self._clients = self._back = 0
        """Number of connections in batch `_watched`, and how many of them have sent a write since."""
        self._regular = True
        """True if most clients of the last observed batch sent their next write promptly."""

    def came(self, order: ConnectionOrder) -> None:
        """Note that a connection has sent a write."""
        if order.answered == self._watched:
            order.answered = 0
            self._back += 1

    def answered(
        self,
        batch: int,
        newest: int,
        requests: list[Request],
        commands: int,
        waiting: int,
        took_ms: int,
        now_ms: int,
    ) -> None:
        """Record that batch number `batch` was answered, and start expecting its clients' next commands.

        The batch had `commands` commands in `requests`, and took `took_ms`. `waiting` is the number of
        commands queued now, and `newest` the number of the last batch proposed.
        """
        # If `batch` was proposed after the observed batch (`_watched`) ran, the observed batch's clients have
        # had time to send again. Check how many did, then observe the clients of `batch`.
        if batch > self._newest:
            self._regular = self._back >= BACK_SHARE * self._clients
            self._watched, self._newest, self._clients, self._back = batch, newest, 0, 0
            for request in requests:
                if request.order.answered != batch:
                    request.order.answered = batch
                    self._clients += 1
        patience_ms = max(self._options.return_ms_max, PATIENCE * took_ms)
        self._until_ms, self._since_ms = now_ms + min(patience_ms, self._options.collect_ms_max), now_ms
        self._seen = waiting
        if self._left:
            self._left -= 1
        else:
            self._all_back = commands + waiting
            self._enough = self._all_back * TENTHS_ENOUGH // 10 if self._regular else 0

    def wait(self, waiting: int, now_ms: int) -> Wait:
        """Return how long the `waiting` commands should wait for more, with no batch in flight."""
        if not self._enough:
            return Wait.NOT
        more = waiting > self._seen
        if more:  # commands are still arriving, so extend the wait
            self._seen, self._since_ms = waiting, now_ms
        options = self._options
        if waiting < min(self._enough, options.collect_commands_min):
            if now_ms < min(self._until_ms, self._since_ms + options.return_ms_max):
                return Wait.BRIEFLY
            self._left = self._pause
            self._pause = min(2 * self._pause + 1, PAUSE_MAX)
        elif more and waiting < min(self._all_back, options.collect_commands_min):
            return Wait.LOOK
        else:
            self._pause = 0
        self._enough = 0
        return Wait.NOT
