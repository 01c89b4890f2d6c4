"""What the owner of a `FailoverConnection` decides: how long a call waits, and what follows its failure."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from balsadb.client.core.call import Call
from balsadb.client.core.router import Router
from balsadb.client.failover.replies import Pending, has_failed, has_met_full_disks, may_have_written
from balsadb.client.protocol.encoding import Command


class Policy:
    """The policy for a caller in this process, which ends the connection at a call that gets no reply."""

    def __init__(
        self,
        core: Router,
        timeout: float,
        owner: Any = None,
        waits_for_room: Callable[[], bool] | None = None,
    ) -> None:
        """`owner` is that of all calls. `waits_for_room` is asked when full disks refuse a write."""
        self.core = core
        self.timeout = timeout
        """That of further calls."""
        self.owner = owner
        self.now = 0.0
        """The time from which their timeouts count."""
        self.is_held = False
        """While this is set, no further command starts."""
        self.has_written = False
        """Set when a write that may have run has finished or was given up. The owner clears it."""
        self.failed: Call | None = None
        """The call at which the connection has ended."""
        self.shares = False
        """Whether a lone quick command is offered to `share`."""
        self.edited: frozenset[bytes] = frozenset()
        """The names of the reads whose replies must pass `answer`."""
        self._waits_for_room = waits_for_room

    @property
    def outlives_kill(self) -> bool:
        """Whether a caller that awaits no messages stays connected after CLIENT KILL."""
        return True

    @property
    def is_as_node(self) -> bool:
        """Whether the caller is itself one of our clients, and gets the replies that a node gives those."""
        return False

    def submit(self, command: Command, once: bool = False) -> Call:
        """Send a command. With `once` even a read runs in the session."""
        seconds = self.timeout + (command.seconds and self.core.options.first_wait(command))
        return self.core.submit(command, self.now + seconds, self.owner, True, once)

    def share(self, command: Command) -> Call | None:
        """Send a command on a connection that others use too, or return None."""
        return None

    def block(self, argv: list[bytes], command: Command, shows: bool) -> bool:
        """Take over a command that may block, or return False to have it run like any other."""
        return False

    def run_of_nodes(self, argv: list[bytes]) -> bytes:
        """Return the reply to CLERK or HEARTBEAT outside MULTI; empty to refuse it."""
        return b""

    def note_state(self) -> None:
        """Note that the connection's state may have changed."""

    def stop_sharing(self) -> None:
        """Send all further commands on the own connection, since large replies would delay others."""

    def note_finished(self, calls: list[Call], has_more: bool) -> bool:
        """Note any one call, or several successes. Tell whether further commands may run.

        With `has_more`, later commands have arrived already.
        """
        for call in calls:
            self.has_written = self.has_written or may_have_written(call)
        return True

    def repeat_seconds(self, call: Call) -> float:
        """Return for how long a call that has an error is repeated. That must not double any effect."""
        waits = self._waits_for_room is not None and has_met_full_disks(call) and self._waits_for_room()
        return self.timeout if waits else 0.0

    def ends_at(self, call: Call) -> bool:
        """Tell whether the connection ends at a call that has an error, instead of replying with that."""
        if has_failed(call) or self.core.status.was_shut_out:
            self.failed = call
        return self.failed is call

    def answer(self, finished: Pending, replies: list[bytes]) -> list[bytes]:
        """Return what the caller gets for a call, given its replies. Plain successes bypass this."""
        return replies
