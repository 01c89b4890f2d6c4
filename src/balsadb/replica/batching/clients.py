"""Whether writes that could leave at once wait a moment for clients that were just answered.

Many clients send a command, wait for its answer and send the next one. When a batch has run, its clients
send their next commands within a fraction of a millisecond, while commands of other clients are waiting. If
those leave at once, the clients stay split into two groups, each with a batch of its own. If they wait, there
is one group and half the work, so that all clients are answered earlier.

How long the clients take depends on the machine, so the wait continues as long as commands follow each other
closely.

A wrong guess costs time, because clients may pause between two commands. So commands wait only if most
clients of the batch before were back by the time the next one had run. After waits in vain the next batches
leave at once, and more of them each time.
"""

from __future__ import annotations

from typing import Final

from balsadb.replica.batching.wait import Wait
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.request import ConnectionOrder, Request

TENTHS_ENOUGH: Final = 9
"""Once this many tenths of the expected commands have arrived, the first look without a new one ends the
wait."""
BACK_SHARE: Final = 3 / 4
"""Commands are expected when this share of the clients that were answered before came back at once."""
PATIENCE: Final = 2
"""No wait takes longer than this many times the batch before. A client that comes later loses less by waiting
for the next batch than all others by waiting for it."""
PAUSE_MAX: Final = 255
"""After waits in vain up to this many batches leave without a wait."""


class ClientBatching:
    """Expects the next commands of the clients that were answered last."""

    def __init__(self, options: ReplicaOptions) -> None:
        self._options = options
        self._enough = 0
        """Once this many commands wait, no others are expected. 0: none are."""
        self._all_back = 0
        """The number of commands when all clients are back."""
        self._seen = 0
        """How many of them there were at the last look."""
        self._until_ms = self._since_ms = 0
        """Until when commands wait at most, and when the last one came since clients were answered."""
        self._pause = 0
        """Batches that leave without a wait after the next wait in vain."""
        self._left = 0
        """How many of them are left."""
        self._watched = self._newest = 0
        """Number of the batch whose clients are watched, and of the newest one when they were answered."""
        self._clients = self._back = 0
        """How many connections had a part in it, and how many have sent something since."""
        self._regular = True
        """True when most of the clients that were watched before came back at once."""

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
        """Note that a batch with these requests was answered after `took_ms`, while `waiting` commands wait.

        `newest` is the number of the newest batch that was made.
        """
        if batch > self._newest:  # it left after the last ones were answered, so they could be back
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
        """Tell how long the `waiting` commands, with no batch under way, should wait for more."""
        if not self._enough:
            return Wait.NOT
        more = waiting > self._seen
        if more:  # others may be right behind, however slow this machine is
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
