"""Routes the commands of the shell.

Most go to a Clerk, so a node failure is only a pause and a write runs exactly once. Commands with connection
state use a dedicated connection to one node: WATCH until EXEC, CLIENT, and SUBSCRIBE or MONITOR while they
listen. MULTI only queues locally; EXEC sends everything at once. Administrative commands go to the shard
that `shards.py` chooses.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from balsadb.cli.shell.shards import Destination, ShardChoice
from balsadb.client.blocking import BlockingClerk
from balsadb.client.config.credentials import make_credentials
from balsadb.client.core.call import Address
from balsadb.client.core.cluster.hello import read_members
from balsadb.client.protocol import operations
from balsadb.client.protocol.administration import changes_shard
from balsadb.client.protocol.encoding import CONNECTION_STATE, transaction
from balsadb.client.protocol.operations import Operation, as_it_is
from balsadb.client.tools.ask import SyncConnection
from balsadb.client.tools.contact import Contact, make_clerk
from balsadb.errors import (
    AuthenticationError,
    BalsaError,
    ClientError,
    CommandError,
    NoServer,
    OutcomeUnknown,
    UsageError,
)
from balsadb.kv.commands.table import lookup, unknown_command, wrong_arity
from balsadb.protocol.reply import OK, QUEUED, Reply, Status
from balsadb.util.address import format_address

LISTENING: Final = frozenset((b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE", b"MONITOR"))
"""Commands after which the server pushes messages."""
_RETRY_SECONDS: Final = 0.2


class _PlainClerk(BlockingClerk):
    """A Clerk that returns raw RESP replies instead of Python values."""

    def ask(self, argv: Sequence[bytes]) -> Reply:
        answer: Reply = self._run(_plain(argv))
        return answer

    def has_left(self, database: int) -> bool:
        """Tell whether a database has turned out to be in another shard than the given servers."""
        cluster = self._core.cluster
        return cluster.owner(database) is not cluster.root

    def run_all(self, commands: Sequence[Sequence[bytes]]) -> Reply:
        """Run commands as one transaction."""
        parts = [operations.in_transaction(_plain(argv)).command for argv in commands]
        answer: Reply = self._run(Operation(transaction(parts), as_it_is)) if parts else []
        return answer


def _plain(argv: Sequence[bytes]) -> Operation[Reply]:
    operation = operations.execute(*argv)
    operation.read = as_it_is
    return operation


class Conversation:
    """The state and the connections of one shell session."""

    def __init__(
        self, contact: Contact, seconds: float, database: int | None = None, shard: str | None = None
    ) -> None:
        self.database = database or 0
        self._has_selected = database is not None
        self._shards = ShardChoice(shard, seconds)
        self.queued: list[list[bytes]] | None = None
        """Commands since MULTI; None outside of a transaction."""
        self.watched: list[bytes] = []
        """The keys under WATCH; a change to one aborts the next EXEC."""
        self._contact = contact
        self._seconds = seconds
        self._is_spoiled = False
        """Whether a command since MULTI was refused, so that EXEC must not run the others."""
        self._in_transaction = False
        """Whether the dedicated connection is between MULTI and EXEC."""
        self._connection: SyncConnection | None = None
        self._clerk = make_clerk(_PlainClerk, contact, self._seconds, self.database)
        self._own: Mapping[bytes, Callable[[list[bytes]], Reply]] = {
            b"AUTH": self._log_in,
            b"DISCARD": self._discard,
            b"EXEC": self._execute,
            b"HELLO": self._greet,
            b"MULTI": self._begin,
            b"RESET": self._reset,
            b"SELECT": self._select,
            b"UNWATCH": self._unwatch,
            b"WATCH": self._watch,
        }

    def members(self) -> list[Address]:
        """Return the client addresses of the members, the leader first."""
        try:
            return read_members(self._clerk.execute("CLUSTER", "SLOTS")) or self._contact.addresses
        except AuthenticationError:
            raise
        except CommandError:  # the user has no ACL permission for CLUSTER SLOTS
            return self._contact.addresses

    @property
    def has_left(self) -> bool:
        """True if the commands so far have gone to another shard than that of the given servers."""
        return self._clerk.has_left(self.database)

    def run(self, argv: list[bytes]) -> Reply:
        """Run a command and return its answer. Raises ClientError."""
        name = argv[0].upper()
        if name in self._own:
            return self._own[name](argv)
        if self.queued is not None:
            return self._queue(argv)
        shard = self._choose_shard(argv)
        if shard is not None and (shard.is_named or name in CONNECTION_STATE):
            with self._connect(shard)[1] as connection:
                return connection.ask(argv, self._deadline())
        if name in CONNECTION_STATE:
            return self._ask_one_node(argv)
        return self._clerk.ask(argv)

    def look(self, argv: list[bytes]) -> Reply:
        """Run a read at once, even if the shell is inside MULTI. Thread-safe."""
        return self._clerk.ask(argv)

    def listen(self, argv: list[bytes]) -> Iterator[Reply]:
        """Run SUBSCRIBE, MONITOR or the like, and yield its messages, and a `Status` at each reconnect."""
        if self.queued is not None:
            raise CommandError(f"ERR {argv[0].decode(errors='replace')} is not allowed in a transaction")
        shard = self._choose_shard(argv)
        while True:
            where, connection = self._connect(shard)
            with connection:
                yield connection.ask(argv, self._deadline())
                try:
                    while True:
                        yield connection.receive()
                except NoServer, OutcomeUnknown:
                    yield Status(b"%b is gone; what was sent since then is missing" % where.encode())

    def close(self) -> None:
        """Close all connections."""
        self._disconnect()
        self._clerk.close()

    # ------------------------------------------------------------------- transactions

    def _begin(self, _: list[bytes]) -> Reply:
        if self.queued is not None:
            raise CommandError("ERR MULTI calls can not be nested")
        self.queued, self._is_spoiled = [], False
        return OK

    def _queue(self, argv: list[bytes]) -> Reply:
        assert self.queued is not None
        command = lookup(argv[0])
        if command is None or not command.check_arity(len(argv)):
            self._is_spoiled = True
            refusal = unknown_command(argv) if command is None else wrong_arity(command.name)
            raise CommandError(refusal.text.decode(errors="replace"))
        try:
            shard = self._choose_shard(argv)
            if shard is not None and (shard.is_named or changes_shard(argv)):
                raise CommandError("ERR with shards, send this command outside a transaction")
        except BalsaError:
            self._is_spoiled = True
            raise
        self.queued.append(argv)
        return QUEUED

    def _execute(self, _: list[bytes]) -> Reply:
        queued, self.queued = self.queued, None
        if queued is None:
            raise CommandError("ERR EXEC without MULTI")
        if self._is_spoiled:
            self._unwatch([])
            raise CommandError("EXECABORT Transaction discarded because of previous errors.")
        if not self.watched:
            return self._clerk.run_all(queued)
        self._in_transaction = True
        try:
            for argv in [[b"MULTI"], *queued]:
                self._ask_one_node(argv)
            return self._ask_one_node([b"EXEC"])
        finally:
            self._in_transaction = False
            self.watched.clear()

    def _discard(self, _: list[bytes]) -> Reply:
        if self.queued is None:
            raise CommandError("ERR DISCARD without MULTI")
        self.queued = None
        return self._unwatch([])

    def _watch(self, argv: list[bytes]) -> Reply:
        if self.queued is not None:
            raise CommandError("ERR WATCH inside MULTI is not allowed")
        reply = self._ask_one_node(argv)
        self.watched += [key for key in argv[1:] if key not in self.watched]
        return reply

    def _unwatch(self, _: list[bytes]) -> Reply:
        if self.watched:
            self.watched.clear()
            self._ask_one_node([b"UNWATCH"])
        return OK

    def _reset(self, _: list[bytes]) -> Reply:
        self.queued = None
        self._disconnect()
        return Status(b"RESET")

    # ------------------------------------------------------------------- who and where

    def _choose_shard(self, argv: list[bytes]) -> Destination | None:
        return self._shards.choose(self._contact, argv, self.database if self._has_selected else None)

    def _select(self, argv: list[bytes]) -> Reply:
        if len(argv) != 2 or not argv[1].isdigit():
            raise CommandError("ERR invalid DB index")
        self._move(self._contact, int(argv[1]))
        self._has_selected = True
        return OK

    def _log_in(self, argv: list[bytes]) -> Reply:
        if len(argv) not in (2, 3):
            raise CommandError(wrong_arity(b"AUTH").text.decode())
        user = argv[1].decode(errors="replace") if len(argv) == 3 else None
        self._move(replace(self._contact, credentials=make_credentials(user, argv[-1])), self.database)
        return OK

    def _greet(self, _: list[bytes]) -> Reply:
        raise UsageError("this prompt says HELLO by itself; AUTH changes the user")

    def _move(self, contact: Contact, database: int) -> None:
        """Switch to another user or database, once a server has accepted it."""
        clerk = make_clerk(_PlainClerk, contact, self._seconds, database)
        try:
            clerk.ask([b"PING"])
        except ClientError:
            clerk.close()
            raise
        self.close()
        self._clerk, self._contact, self.database = clerk, contact, database

    # ------------------------------------------------------------------- one node

    def _ask_one_node(self, argv: Sequence[bytes]) -> Reply:
        """Send a command over the shell's dedicated connection to one node, connecting if needed."""
        if self._connection is None:
            self._connection = self._connect()[1]
        try:
            return self._connection.ask(argv, self._deadline())
        except (NoServer, OutcomeUnknown) as error:
            lost = "; the watched keys are forgotten" if self.watched else ""
            self._disconnect()
            raise type(error)(f"{error}{lost}") from None
        except CommandError:
            if self._in_transaction:
                # Close the connection, which would otherwise stay inside MULTI.
                self._disconnect()
            raise

    def _connect(self, shard: Destination | None = None) -> tuple[str, SyncConnection]:
        """Connect to the leader, or to the first member that answers; with `shard`, to one of its nodes."""
        deadline = self._deadline()
        while True:
            errors: list[BaseException] = []
            for address in self.members() if shard is None else shard.addresses:
                try:
                    connection = SyncConnection(address, self._seconds, self._contact.credentials)
                    if self.database and shard is None:
                        connection.ask(["SELECT", self.database], deadline)
                    return format_address(*address), connection
                except (NoServer, OutcomeUnknown) as error:
                    errors.append(error)
            if time.monotonic() >= deadline:
                servers = (
                    self._contact.servers
                    if shard is None
                    else ",".join(format_address(*one) for one in shard.addresses)
                )
                raise replace(self._contact, servers=servers).no_server(errors)
            time.sleep(_RETRY_SECONDS)

    def _disconnect(self) -> None:
        self.watched.clear()
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def _deadline(self) -> float:
        return time.monotonic() + self._seconds
