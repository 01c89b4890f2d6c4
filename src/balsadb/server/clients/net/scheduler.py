"""Shares a node's turns between its clients, so that no client starves the others.

A client with a lot of input or output gets one slice per turn, and continues in the next turn.
"""

from __future__ import annotations

from time import perf_counter
from typing import Final

from balsadb.replica.requests.request import ConnectionOrder
from balsadb.replica.writes.admission import LIGHT_BYTES_MAX
from balsadb.server.clients.net.base import Client
from balsadb.server.runtime.driver import Driver

HELD_BYTES_HIGH: Final = 32 * 1024 * 1024
"""While the requests in flight exceed this many bytes, the node reads only from light clients. At twice this
size the replica rejects new requests."""
LIGHT_HELD_BYTES_HIGH: Final = HELD_BYTES_HIGH * 3 // 2
"""That limit for clients with at most `LIGHT_BYTES_MAX` in flight."""
HEAVY_HELD_BYTES_HIGH: Final = HELD_BYTES_HIGH // 2
"""That limit for heavy readers. Their requests may wait for minutes, and must leave room for all others."""
TURN_COMMANDS_MAX: Final = 8_192
"""Limit on the commands accepted from all clients in one turn; further input waits for the next turn. Peer
messages are handled between turns, so this bounds how long clients can delay those messages (rule B1). Small
inputs have a second budget of the same size, so that light clients don't queue behind heavy ones."""
TURN_INPUT_SECONDS_MAX: Final = 0.010
"""Approximate time budget for parsing large input. Each turn has it twice: once for newly arrived input, and
once for input deferred earlier."""
SHARED_INPUT_SECONDS_MAX: Final = 0.001
"""That budget while the node has heavy readers, from whom large input is then likely to come."""
TURN_OUTPUT_SECONDS_MAX: Final = 0.001
"""Approximate time budget per turn for sending replies that did not fit into one write. Writing until each
socket is full could take too long, because the kernel may accept megabytes per client."""
TURN_RESUMES_MAX: Final = 64
"""Limit on the clients for which reading is resumed in one turn, since each may have 256 KiB of input
waiting."""


class Scheduler:
    """Round-robin queues of the clients that have work left over."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._share = driver.replica.long_reads.share
        self._requests = driver.replica.requests
        self.commands_processed = 0
        """Number of commands received from all clients since startup."""
        self.commands_processed_max = TURN_COMMANDS_MAX
        """Once `commands_processed` reaches this, further input is deferred to the next turn."""
        self._resumes_left = TURN_RESUMES_MAX
        self._waiting: dict[Client, None] = {}
        """Clients with deferred input or paused reading, longest waiting first (an ordered set)."""
        self._held_back: dict[Client, None] = {}
        """Heavy readers whose input waits for memory."""
        self._released: Client | None = None
        """The one of them that may go on in this turn."""
        self._gathering: dict[Client, None] = {}
        """Clients with commands that were parsed in their time slices and still have to be dispatched."""
        self._writing: dict[Client, None] = {}
        """Clients with more replies than one write took, longest waiting first."""
        self._until = 0.0
        """When this turn's time budget for input ends; 0 until the budget is first used."""

    @property
    def overloaded(self) -> bool:
        """Whether the node has too many requests in flight to read from clients (rule B1)."""
        return self._requests.held_bytes > HELD_BYTES_HIGH

    @property
    def is_crowded(self) -> bool:
        """Whether the node has too many requests in flight to take more from heavy readers."""
        return self._requests.held_bytes > HEAVY_HELD_BYTES_HIGH and self._share.is_contended

    @property
    def has_clients(self) -> bool:
        """Whether any client waits for a turn."""
        return bool(self._waiting or self._held_back or self._gathering or self._writing)

    def holds_back(self, connection: Client) -> bool:
        """Let a heavy reader's input wait for memory, unless it is its turn; tell whether it waits."""
        if connection is self._released and not self.is_crowded:
            return False
        self._held_back[connection] = None
        return True

    def _release_one(self) -> None:
        """Let the largest command be finished. If all grew in turn, none would fit into memory."""
        if self._released in self._waiting:
            return
        self._released = None
        if self._held_back and not self.is_crowded:
            largest = max(self._held_back, key=lambda one: one.buffered_bytes)
            del self._held_back[largest]
            self._waiting[largest] = None
            self._released = largest

    @property
    def has_room_for_small(self) -> bool:
        """Whether short client input may still be parsed in this turn.

        Short input may exceed the turn's budget of commands by `TURN_COMMANDS_MAX`.
        """
        return self.commands_processed < self.commands_processed_max + TURN_COMMANDS_MAX

    def schedule(self, connection: Client) -> None:
        """Queue a connection for a time slice. No slices are given while the node is overloaded."""
        self._waiting[connection] = None

    def throttle(self, order: ConnectionOrder) -> None:
        """Stop reading from a client of an overloaded node. A light one would queue behind all heavy ones."""
        if order.held_bytes > LIGHT_BYTES_MAX or self._requests.held_bytes > LIGHT_HELD_BYTES_HIGH:
            connection: Client = order.owner
            connection.throttle()
            self.schedule(connection)

    def gathers(self, connection: Client) -> None:
        """Have a connection dispatch its parsed commands after all clients have had their slices."""
        self._gathering[connection] = None

    def write_later(self, connection: Client) -> None:
        """Queue a connection to send its remaining replies after the other clients have sent theirs."""
        self._writing[connection] = None

    def _input_seconds(self) -> float:
        if self._share.is_resting:
            return 0.0
        return SHARED_INPUT_SECONDS_MAX if self._share.is_contended else TURN_INPUT_SECONDS_MAX

    def has_time(self) -> bool:
        """Return whether this turn's budgets of time and commands allow parsing more buffered input."""
        now = perf_counter()
        if not self._until:
            self._until = now + self._input_seconds()
        return now < self._until and self.commands_processed < self.commands_processed_max

    def may_resume(self) -> bool:
        """Return whether reading may be resumed for one more client in this turn, and count that client."""
        self._resumes_left -= 1
        return self._resumes_left >= 0

    def end_turn(self) -> None:
        """Reset the turn's budgets and serve the queued clients, once the turn's replies are flushed."""
        if self._writing and not self._share.is_resting:  # the replica asks for a turn after the rest
            self._continue_writing()
        self._resumes_left = TURN_RESUMES_MAX
        self.commands_processed_max = self.commands_processed + TURN_COMMANDS_MAX
        self._until = 0.0
        if self._held_back or self._released is not None:
            self._release_one()
        if self._waiting and not self.overloaded:
            self._serve_waiting()

    def _continue_writing(self) -> None:
        """Continue long replies, client by client, until the time budget is used up."""
        began = perf_counter()
        until = began + TURN_OUTPUT_SECONDS_MAX
        while self._writing:
            connection = next(iter(self._writing))
            del self._writing[connection]
            try:
                connection.flush()
            except Exception as error:
                connection.fail(error)
            if perf_counter() >= until:
                break
        if self._writing and self._share.is_contended:
            self._share.contend()
            self._share.ran_on(perf_counter() - began)
            self._driver.wake()
        elif self._writing:
            self._driver.wake_to_end()

    def _serve_waiting(self) -> None:
        """Let queued clients process deferred input or resume reading, until the time budget is used up."""
        began = perf_counter()
        self._until = began + self._input_seconds()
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
        if self._waiting and not (self.overloaded or self._share.is_resting):
            self._share.ran_on(perf_counter() - began)
            self._driver.wake()

    def _give_slices(self) -> bool:
        """Let the queued clients parse their buffered input in slices; return whether time is left."""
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
