"""Shares a node's turns between its clients, so that no client starves the others.

A client with a lot of input or output gets one slice per turn, and continues in the next turn.
"""

from __future__ import annotations

from time import perf_counter
from typing import Final

from balsadb.server.clients.net.base import Client
from balsadb.server.runtime.driver import Driver

HELD_BYTES_HIGH: Final = 32 * 1024 * 1024
"""With more bytes of requests in flight no client is read. At twice as much the replica rejects requests."""
TURN_COMMANDS_MAX: Final = 8_192
"""Commands accepted from all clients in one turn; the rest waits for the next. Peer messages are handled
between turns, so this bounds how long clients can delay them (rule B1). Clients that send little have a
second budget of this size, so that they don't queue behind clients that send a lot."""
TURN_INPUT_SECONDS_MAX: Final = 0.010
"""Approximate time budget of a turn for large input: once on arrival, and once more for deferred input."""
TURN_OUTPUT_SECONDS_MAX: Final = 0.002
"""Approximate time budget of a turn for replies too long for one write; the kernel accepts megabytes each."""
TURN_RESUMES_MAX: Final = 64
"""Paused clients that are resumed in one turn: each may have 256 KiB ready to read."""


class Scheduler:
    """Round-robin queues of the clients that have work left over."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._requests = driver.replica.requests
        self.commands_processed = 0
        """Commands of all clients since the start."""
        self.commands_processed_max = TURN_COMMANDS_MAX
        """Once `commands_processed` reaches this, further input is deferred to the next turn."""
        self._resumes_left = TURN_RESUMES_MAX
        self._waiting: dict[Client, None] = {}
        """Clients with deferred input or paused reading, longest waiting first (an ordered set)."""
        self._gathering: dict[Client, None] = {}
        """Clients whose commands parsed in this turn are dispatched together at its end."""
        self._writing: dict[Client, None] = {}
        """Clients with more replies than one write took, longest waiting first."""
        self._until = 0.0
        """When this turn's time budget for input ends; 0 until it is first used."""

    @property
    def overloaded(self) -> bool:
        """Whether the node has too many requests in flight to read from clients (rule B1)."""
        return self._requests.held_bytes > HELD_BYTES_HIGH

    @property
    def has_room_for_small(self) -> bool:
        """Whether clients that send little may still be served after the turn's main budget is used up."""
        return self.commands_processed < self.commands_processed_max + TURN_COMMANDS_MAX

    def schedule(self, connection: Client) -> None:
        """Queue a connection for a time slice. No slices are given while the node is overloaded."""
        self._waiting[connection] = None

    def gathers(self, connection: Client) -> None:
        """Have a connection dispatch its parsed commands after all clients have had their slices."""
        self._gathering[connection] = None

    def write_later(self, connection: Client) -> None:
        """Queue a connection to write more replies after the others."""
        self._writing[connection] = None

    def has_time(self) -> bool:
        """Return whether this turn's budget allows more large input."""
        now = perf_counter()
        if not self._until:
            self._until = now + TURN_INPUT_SECONDS_MAX
        return now < self._until and self.commands_processed < self.commands_processed_max

    def may_resume(self) -> bool:
        """Use up one of this turn's resumes of a paused client; return False if none is left."""
        self._resumes_left -= 1
        return self._resumes_left >= 0

    def end_turn(self) -> None:
        """Reset the budgets and serve the queued clients, after all other clients have their replies."""
        if self._writing:
            self._continue_writing()
        self._resumes_left = TURN_RESUMES_MAX
        self.commands_processed_max = self.commands_processed + TURN_COMMANDS_MAX
        self._until = 0.0
        if self._waiting and not self.overloaded:
            self._serve_waiting()

    def _continue_writing(self) -> None:
        """Continue long replies, client by client, until the time budget is used up."""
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

    def _serve_waiting(self) -> None:
        """Let queued clients process deferred input or resume reading, until the time budget is used up."""
        self._until = perf_counter() + TURN_INPUT_SECONDS_MAX
        before = -1
        while self._waiting and self.commands_processed != before:
            before = self.commands_processed
            there_is_time = self._give_slices()
            gathering, self._gathering = self._gathering, {}
            for connection in gathering:
                try:
                    connection.dispatch_gathered()
                except Exception as error:
                    connection.fail(error)
            if not there_is_time:
                break
        self.commands_processed_max = self.commands_processed + TURN_COMMANDS_MAX
        self._until = 0.0
        if self._waiting and not self.overloaded:
            self._driver.wake()

    def _give_slices(self) -> bool:
        """Give each queued client slices for parsing; return whether time is left."""
        before = -1
        # Round-robin: every client gets one slice before any gets two, so a few can't use up the budget.
        while self._waiting and self.commands_processed != before:
            before = self.commands_processed
            for connection in list(self._waiting):
                del self._waiting[connection]
                try:
                    connection.run_slice()
                except Exception as error:
                    connection.fail(error)
                if self.overloaded or not self.has_time():
                    return False
        return True
