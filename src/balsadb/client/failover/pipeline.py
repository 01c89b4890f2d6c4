"""One client's commands, from those that wait to those in flight."""

from __future__ import annotations

from collections import deque
from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.failover.policy import Policy
from balsadb.client.failover.replies import Pending, Replies, Then
from balsadb.client.failover.routes import (
    ASK,
    QUICK_ASK,
    QUICK_READ,
    QUICK_WRITE,
    READ,
    WRITE,
    is_write_near,
    route_of,
)
from balsadb.client.failover.state import ConnectionState
from balsadb.client.protocol.administration import pin_for
from balsadb.client.protocol.encoding import Command, Kind, unchecked
from balsadb.protocol.command_slots import NO_SLOT

_READ: Final = Kind.READ
_ONCE: Final = Kind.ONCE
_CONFIG_OR_SCRIPT: Final = 6
"""The length of the only names of administrative commands that come here."""


def direct_commands(commands: list[list[bytes]]) -> list[Command]:
    """Return commands for a `DirectPath`; none if any blocks, or concerns the connection or the shard."""
    made: list[Command] = []
    for argv in commands:
        route = route_of(argv)
        if route > READ or (len(argv[0]) == _CONFIG_OR_SCRIPT and pin_for(argv) is not None):
            return []
        made.append(unchecked(_ONCE if route <= WRITE else _READ, argv))
    return made


class Pipeline:
    """Starts commands so that they take effect in their order, however often they are retried."""

    def __init__(self, policy: Policy, state: ConnectionState, replies: Replies) -> None:
        self.policy = policy
        self.core = policy.core
        self.state = state
        self.replies = replies
        self.queued: deque[list[bytes]] = deque()
        self.has_ended = False
        """True once no more commands are taken."""
        self._caching = b""
        """An encoded CLIENT CACHING. It applies to the next command, so it is repeated in every attempt."""

    @property
    def is_plain(self) -> bool:
        """Tell whether the next commands would run as they are, and their replies be passed on."""
        return self.replies.shows_all and not (self.has_ended or self._caching or self.policy.is_held)

    def run(self, argv: list[bytes], route: int, is_lone: bool = False) -> bool:
        """Send a command that neither blocks nor changes the connection. Return False if it has to wait."""
        replies = self.replies
        only_listens = self.state.only_listens
        writes = route <= WRITE and not only_listens
        if writes and replies.reads:
            return False
        command = unchecked(_ONCE if writes else _READ, argv)
        once = False
        if only_listens:
            command.slot = NO_SLOT  # only the connection that has subscribed refuses it
        if is_lone and route in (QUICK_WRITE, QUICK_READ, QUICK_ASK):
            if (shared := self.policy.share(command)) is not None:
                replies.expect(shared, route == QUICK_READ, None, True)
                return True
        elif route == QUICK_READ and self.queued and not (replies.reads or self.state.listens):
            once = is_write_near(self.queued)
        elif route in (READ, WRITE) and len(argv[0]) == _CONFIG_OR_SCRIPT:
            command.pin = pin_for(argv)
        call = self.policy.submit(self.cached(command) if self._caching else command, once)
        if route in (READ, ASK) and self.policy.edited and command.name in self.policy.edited:
            replies.expect(call, route == READ, Pending.reply)
        else:
            replies.expect(call, route in (QUICK_READ, READ) and not once)
        return True

    def run_alone(self, call: Call, then: Then, shows: bool | None = None, is_shared: bool = False) -> None:
        """Make later commands wait for a call, and pass it to `then` when it has finished.

        Without `shows` the call is the client's next command, which CLIENT REPLY applies to.
        """
        self.core.pin(True)
        self.replies.expect_alone(
            Pending(call, self.replies.next_shows() if shows is None else shows, False, then), is_shared
        )

    def run_next(self, commands: list[list[bytes]]) -> None:
        """Put commands before those that wait."""
        if not self.has_ended:
            self.queued.extendleft(reversed(commands))

    def end(self) -> None:
        """Run no further commands. Those in flight still get their replies."""
        self.has_ended = True
        self.queued.clear()

    def follow_state(self) -> None:
        """Make the core restore the present state whenever it moves, after a command may have changed it."""
        state = self.state
        state.settle()
        self.policy.note_state()
        self.core.listen(state.listens and not self.has_ended)
        self.core.pin(state.is_pinned)
        self.core.set_handshake(state.handshake())

    def keep_caching(self, encoded: bytes) -> None:
        """Keep a CLIENT CACHING for the next command."""
        self._caching = encoded

    def take_caching(self) -> bytes:
        """Remove and return the CLIENT CACHING that applies to the next command; empty if there is none."""
        caching = self._caching
        self._caching = b""
        return caching

    def cached(self, command: Command) -> Command:
        """Return the next command, preceded by any CLIENT CACHING."""
        if self._caching:
            command.precede(self.take_caching(), 1)
        return command
