"""Shares the turns of a node between its clients, so that none of them keeps the others waiting.

A client that sends or asks for much has a slice in each turn, in which it goes on where it was.
"""

from __future__ import annotations

from time import perf_counter
from typing import Final

from balsadb.server.clients.net.base import Client
from balsadb.server.runtime.driver import Driver

HELD_BYTES_HIGH: Final = 32 * 1024 * 1024
"""Past this many bytes of unanswered requests on this node no client is read; half of the refusing bound."""
TURN_COMMANDS_MAX: Final = 8_192
"""Commands that are taken from all clients in one turn; what else has come waits for the next one. So the
messages of the other servers, which come between turns, never wait long behind clients (rule B1). As many
again are taken from clients that send little, so that they don't wait behind clients that send much."""
TURN_INPUT_SECONDS_MAX: Final = 0.010
"""Time for input that takes long, about: when it comes, and once more for what had to wait."""
TURN_OUTPUT_SECONDS_MAX: Final = 0.002
"""Time for replies that are too long to be written at once, about: the kernel takes megabytes of each."""
TURN_RESUMES_MAX: Final = 64
"""Clients that had to wait and are read again in one turn: each may have a quarter of a megabyte ready."""


class Scheduler:
    """The clients that have more to do than they had a turn for."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._requests = driver.replica.requests
        self.commands_processed = 0
        """Commands of all clients since the start."""
        self.commands_processed_max = TURN_COMMANDS_MAX
        """When `commands_processed` has come so far, whatever else arrives waits for the next turn."""
        self._resumes_left = TURN_RESUMES_MAX
        self._waiting: dict[Client, None] = {}
        """Clients with more input than they had a turn for, or that are not read; the one that waits longest
        is first. A dict, so that each is in it once."""
        self._gathering: dict[Client, None] = {}
        """Those whose commands of this turn are passed on together at its end."""
        self._writing: dict[Client, None] = {}
        """Clients with more replies than were written at once; the one that waits longest is first."""
        self._until = 0.0
        """When this turn's time for input is over; 0 when none was spent."""

    @property
    def overloaded(self) -> bool:
        """Tell whether the node holds too many requests to read clients (rule B1)."""
        return self._requests.held_bytes > HELD_BYTES_HIGH

    @property
    def has_room_for_small(self) -> bool:
        """Tell whether clients that send little may be served although this turn has had its commands."""
        return self.commands_processed < self.commands_processed_max + TURN_COMMANDS_MAX

    def go_on_later(self, connection: Client) -> None:
        """Let a connection go on after all others that wait, and not while the node is overloaded."""
        self._waiting[connection] = None

    def gathers(self, connection: Client) -> None:
        """Let a connection pass on what it has parsed when all had their turn."""
        self._gathering[connection] = None

    def write_later(self, connection: Client) -> None:
        """Let a connection write more replies after those of all others."""
        self._writing[connection] = None

    def has_time(self) -> bool:
        """Tell whether more input that takes long may be taken in this turn."""
        now = perf_counter()
        if not self._until:
            self._until = now + TURN_INPUT_SECONDS_MAX
        return now < self._until and self.commands_processed < self.commands_processed_max

    def may_resume(self) -> bool:
        """Tell whether one more client may be read again in this turn."""
        self._resumes_left -= 1
        return self._resumes_left >= 0

    def end_turn(self) -> None:
        """Let clients that had to wait go on, when all others have their answers."""
        if self._writing:
            self._write_on()
        self._resumes_left = TURN_RESUMES_MAX
        self.commands_processed_max = self.commands_processed + TURN_COMMANDS_MAX
        self._until = 0.0
        if self._waiting and not self.overloaded:
            self._go_on()

    def _write_on(self) -> None:
        """Write more of long replies, client by client, for a while."""
        until = perf_counter() + TURN_OUTPUT_SECONDS_MAX
        while self._writing:
            connection = next(iter(self._writing))
            del self._writing[connection]
            try:
                connection.flush()
            except Exception as error:
                connection.fail(error)
            if perf_counter() >= until:
                break
        if self._writing:
            self._driver.wake_to_end()

    def _go_on(self) -> None:
        """Let clients that wait take more of their input or read again, one after the other, for a while."""
        self._until = perf_counter() + TURN_INPUT_SECONDS_MAX
        before = -1
        while self._waiting and self.commands_processed != before:
            before = self.commands_processed
            there_is_time = self._give_slices()
            gathering, self._gathering = self._gathering, {}
            for connection in gathering:
                try:
                    connection.pass_on_gathered()
                except Exception as error:
                    connection.fail(error)
            if not there_is_time:
                break
        self.commands_processed_max = self.commands_processed + TURN_COMMANDS_MAX
        self._until = 0.0
        if self._waiting and not self.overloaded:
            self._driver.wake()

    def _give_slices(self) -> bool:
        """Parse some input of all waiting clients; tell whether there is time for more."""
        before = -1
        # Round by round: each client has its slice before any has two, so that a few can't use all of the
        # time.
        while self._waiting and self.commands_processed != before:
            before = self.commands_processed
            for connection in list(self._waiting):
                del self._waiting[connection]
                try:
                    connection.go_on()
                except Exception as error:
                    connection.fail(error)
                if self.overloaded or not self.has_time():
                    return False
        return True
