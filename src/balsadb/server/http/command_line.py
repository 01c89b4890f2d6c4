"""Runs the lines that are typed into the dashboard's Commands view.

A line has a connection of its own, except in a transaction: from MULTI on, the node keeps the connection
under a random name. Each answer says what state the connection is in, and the page only sends that back with
its next line.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable
from typing import Annotated, Final

import msgspec

from balsadb.kv.store.databases import DATABASES
from balsadb.protocol.reply import OK, ErrorReply, Reply
from balsadb.resp.encode import encode_reply
from balsadb.resp.inline import split_arguments
from balsadb.server.auth.accounts import Identity
from balsadb.server.clients.net.in_process import Endpoint, InProcessClient, TooLong
from balsadb.server.clients.net.registry import ClientRegistry

TRANSACTIONS_MAX: Final = 64
"""Limit on the open transactions of all pages. Beyond it, the one that was idle for longest is discarded."""
IDLE_SECONDS_MAX: Final = 600.0
"""A transaction is discarded after this long without a line, since its page may be gone."""

_LASTING: Final = frozenset(
    b"AUTH CLERK HEARTBEAT HELLO MONITOR PSUBSCRIBE READONLY SSUBSCRIBE SUBSCRIBE WATCH CLIENT|CACHING "
    b"CLIENT|NO-EVICT CLIENT|NO-TOUCH CLIENT|REPLY CLIENT|SETINFO CLIENT|SETNAME CLIENT|TRACKING".split()
)
"""Commands whose effect would end with their line's connection. Inside MULTI, the node itself refuses."""

_UNBALANCED: Final = ErrorReply(b"ERR a quote is not closed, or something follows a closing quote")
_NOT_LASTING: Final = ErrorReply(b"ERR this command needs a lasting connection; use redis-cli")
_NOT_OPEN: Final = ErrorReply(b"ERR this transaction is no longer open; leave it with DISCARD")


class Line(msgspec.Struct, forbid_unknown_fields=True):
    """A line as it was typed, with the state that the previous answer has told."""

    text: str
    database: Annotated[int, msgspec.Meta(ge=0, lt=DATABASES)] = 0
    transaction: Annotated[str, msgspec.Meta(max_length=64)] = ""


class CommandLine:
    """The open transactions of one node's pages."""

    def __init__(
        self,
        registry: ClientRegistry,
        refuse: Callable[[Identity, int, list[list[bytes]]], ErrorReply | None],
    ) -> None:
        """`refuse` returns why the dashboard does not run a user's commands in a database, if it does not."""
        self._registry = registry
        self._refuse = refuse
        self._open: dict[str, tuple[InProcessClient, asyncio.TimerHandle]] = {}
        """The connections that wait for a transaction's next line, by name; the longest idle one first."""

    async def run(
        self, who: Identity, ends: tuple[Endpoint, Endpoint], line: Line, is_abandoned: Callable[[], bool]
    ) -> bytes:
        """Run a line. Return the state after it and then its reply, in RESP. Raises TimeoutError.

        The state is the database, the name of the open transaction if any, and whether the reply is cut off.
        """
        argv, name = split_arguments(line.text.encode()), line.transaction
        if not argv:
            return _answer(line.database, name, _UNBALANCED)
        if (refusal := self._refuse(who, line.database, [argv])) is not None:
            return _answer(line.database, name, refusal)
        command = argv[0].upper()
        if name:
            client = self._take(name, who)
            if client is None:
                # The page stays in the transaction, so that no line that was meant for it runs alone.
                is_left = command == b"DISCARD"
                return _answer(line.database, "" if is_left else name, OK if is_left else _NOT_OPEN)
        elif command in _LASTING or b"|".join(argv[:2]).upper() in _LASTING:
            return _answer(line.database, "", _NOT_LASTING)
        else:
            client = InProcessClient(self._registry, who, ends, line.database)
        try:
            reply = await client.run(
                [argv], is_abandoned, keeps_transaction=bool(name) or command == b"MULTI"
            )
        except TooLong as long:
            return _state(client.state.database, "", is_cut=True) + long.beginning
        name = self._keep(client, name) if client.is_in_transaction() else ""
        return _state(client.state.database, name) + reply

    def _keep(self, client: InProcessClient, name: str) -> str:
        """Keep a connection for the next line of its transaction, and return the transaction's name."""
        name = name or secrets.token_urlsafe(16)
        self._open[name] = (
            client,
            asyncio.get_running_loop().call_later(IDLE_SECONDS_MAX, self._discard, name),
        )
        if len(self._open) > TRANSACTIONS_MAX:
            self._discard(next(iter(self._open)))
        return name

    def _take(self, name: str, who: Identity) -> InProcessClient | None:
        """Take the connection of a user's transaction for one line; None if it is no longer open."""
        if name not in self._open or self._open[name][0].who != who:
            return None
        client = self._forget(name)
        return client if client.is_in_transaction() else None

    def _forget(self, name: str) -> InProcessClient:
        client, timer = self._open.pop(name)
        timer.cancel()
        return client

    def _discard(self, name: str) -> None:
        self._forget(name).close()


def _state(database: int, transaction: str, *, is_cut: bool = False) -> bytes:
    return encode_reply([database, transaction.encode(), int(is_cut)], False)


def _answer(database: int, transaction: str, reply: Reply) -> bytes:
    return _state(database, transaction) + encode_reply(reply, False)
