"""Decides which shard's client has which call, also while the shards change (rule D9).

When they do, some calls are *misplaced*. All clients then send nothing until none of those is in flight, and
they move to their clients in the order of submission. So the calls for one key keep their order. A write
takes its sequence number along, in a fork of its session, which the new shard has inherited. A write that
must be divided, and may have run, is first sent whole once more, which only asks its session for the reply.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from balsadb.client.core.call import Call
from balsadb.client.core.cluster.cluster_map import Spread
from balsadb.client.core.context import Context
from balsadb.client.core.session import Session
from balsadb.client.core.shard.client import ShardClient
from balsadb.client.core.spread.division import Divider, find_slot, slots_named
from balsadb.client.core.spread.whole import Whole
from balsadb.client.protocol.encoding import Command
from balsadb.client.protocol.handshake import Handshake
from balsadb.errors import CommandError
from balsadb.protocol.command_slots import MANY_SLOTS, NO_SLOT
from balsadb.protocol.errors import CROSS_SLOT

UNSPREAD: Final = Spread((0,), False)


class Placement:
    """The calls of one `Router`, from the first spread on."""

    def __init__(self, context: Context, main: ShardClient, add_client: Callable[[], ShardClient]) -> None:
        self._context = context
        self._main = main
        self._add_client = add_client
        self._others: dict[tuple[int, int], ShardClient] = {}  # by database and first slot
        self._handshake = Handshake([], [])  # of the other clients
        self._spread = UNSPREAD
        self._divider = Divider(context.is_raw, context.random)

    def follow(self, spread: Spread) -> None:
        """Take the shards of the selected database, and the state of the main client's connection."""
        if spread != self._spread:
            self._spread = spread
            self._context.is_settling = True
        old = self._handshake
        new = self._main.connector.handshake
        if old.logins != new.logins or old.state != new.settings or old.database != new.database:
            self._handshake = Handshake(new.logins, new.settings, new.database)

    def submit(self, command: Command, deadline: float, owner: Any, ordered: bool, once: bool) -> Call:
        """See `Router.submit`."""
        client = self._client_for(command)
        call = (client or self._main).queue.submit(command, deadline, owner, ordered, once)
        call.holder = client
        if client is None and not self._context.is_settling:
            self._main.queue.withdraw_newest(call)
            self._divide(call)
        return call

    def _client_for(self, command: Command) -> ShardClient | None:
        """Return the client of a command; None if it must be divided."""
        spread = self._spread
        slot = NO_SLOT if spread is UNSPREAD else find_slot(command)
        if slot == NO_SLOT:
            return self._main
        if slot == MANY_SLOTS:
            return None
        start = spread.start_of(slot)
        if slot == start and (slots := slots_named(command)) is not None and slots not in spread.ranges():
            return None
        return self._main if start == 0 and self._main.cursor.slot == 0 else self._client_at(start)

    def _client_at(self, start: int) -> ShardClient:
        database = self._handshake.database
        client = self._others.get((database, start))
        if client is None:
            client = self._add_client()
            self._others[database, start] = client
            client.connections.aim(database, start)
            client.connections.change_shard()
        if client.connector.handshake is not self._handshake:
            client.connector.set_handshake(self._handshake, None)
        return client

    def _divide(self, call: Call) -> None:
        """Queue the parts of a call that is in no queue, or fail it."""
        division = self._divider.divide(call.command, self._spread)
        _give_up_number(call)
        call.is_open = False
        call.before = None
        if division is None:
            call.done = True
            call.refusal = CROSS_SLOT.text
            call.error = CommandError(call.refusal.decode())
            self._context.finished.append(call)
            self._context.has_news = True
            return
        parts = [Call(command, call.kind, call.deadline) for command in division.parts]
        for part in Whole(call, parts, division.join).parts:
            part.ordered = call.ordered
            part.serial = call.serial
            part.send_by = call.send_by
            _place(part, self._client_for(part.command) or self._main)

    # ------------------------------------------------------------------ while the shards change

    def settle(self) -> None:
        """Move the misplaced calls if they can move now, or else keep all clients from sending others."""
        clients = self._clients()
        queued = [(call, one) for one in clients for call in one.queue.queued() if _is_movable(call)]
        asking = {call for call, _ in queued if self._must_ask(call)}
        is_settling = bool(asking) or any(self._has_sent_misplaced(client) for client in clients)
        self._context.is_settling = is_settling
        for client in self._clients():
            client.restrict(asking if is_settling else None)
        if not is_settling:
            for client in clients:
                client.queue.withdraw(_is_movable)
            self._move(sorted(queued, key=lambda pair: pair[0].serial))

    def _clients(self) -> list[ShardClient]:
        return [self._main, *self._others.values()]

    def _has_sent_misplaced(self, client: ShardClient) -> bool:
        sent = client.connections.in_flight()
        return any(_is_movable(call) and self._client_for(call.command) is not client for call in sent)

    def _must_ask(self, call: Call) -> bool:
        return call.is_open and call.session is not None and self._client_for(call.command) is None

    def _move(self, calls: list[tuple[Call, ShardClient]]) -> None:
        forks: dict[tuple[Session, ShardClient], Session] = {}
        has_divided = False
        for call, before in calls:
            client = self._client_for(call.command)
            if client is None:
                has_divided = True
                self._divide(call)
                continue
            if has_divided and not call.is_open:
                _give_up_number(call)  # it would keep the parts before it from getting theirs
            session = call.session
            if client is not before and session is not None and not session.is_over:
                fork = forks.get((session, client)) or forks.setdefault((session, client), session.fork())
                fork.take_over(call.sequence, session)
                call.session = fork
                client.keeper.inherit(fork)
            _place(call, client)
        if forks and self._main.cursor.slot:
            self._main.keeper.drop()  # a fork of its session may be in use in the shard of its channels


def _place(call: Call, client: ShardClient) -> None:
    call.holder = client
    client.queue.add(call)


def _give_up_number(call: Call) -> None:
    """Take a write out of its session. No attempt of it may have run, or run later."""
    if call.session is not None:
        call.session.answered(call.sequence)
    call.session = None
    call.sequence = 0


def _is_movable(call: Call) -> bool:
    """Tell whether a call is neither finished nor about its client's session."""
    return call.then is None and not call.done and call.command.name != b"SESSION"
