"""The user and the database of each command in a log entry (rule S7)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.kv.protocol.batch import ONCE_EXEC
from balsadb.kv.protocol.batch_types import Caller, SelectedCaller
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.user import AccountView
from balsadb.kv.store.databases import DATABASES
from balsadb.protocol.errors import REPLY_WITHHELD
from balsadb.protocol.reply import ErrorReply, Reply, Status
from balsadb.protocol.wrappers import is_once, unwrap_once

_NO_END: Final = 2**32
_SELECTED: Final = SelectedCaller  # a module-level alias: mypyc looks up an imported name on every use


class Callers:
    """Walks through a batch's ranges of commands, and gives the keyspace the user and database of each.

    Commands outside all ranges belong to `default`, in database 0.
    """

    __slots__ = ("_next", "_ranges", "_space", "end")

    def __init__(self, space: Keyspace) -> None:
        self._space = space
        self._ranges: Sequence[Caller] = ()
        self._next = 0
        self.end = _NO_END
        """The position at which the current caller's commands end, so that `advance` must be called."""

    def begin(self, ranges: Sequence[Caller]) -> None:
        """Start on a batch."""
        self._ranges = ranges
        self._next = 0
        self.end = 0 if ranges else _NO_END

    def advance(self, position: int) -> None:
        """Switch to the caller of the command at a position, with the permissions that the user has now."""
        self.end = _NO_END
        while self._next < len(self._ranges):
            caller = self._ranges[self._next]
            start = caller.start
            if position < start:
                self.end = start
                break
            self._next += 1
            end = start + caller.count
            if position < end:
                self.end = end
                account = self._space.state.users.find(caller.user, caller.born)
                database = caller.database if isinstance(caller, _SELECTED) else 0
                self._switch(account, b"" if account is None else caller.user, database)
                return
        self.leave()

    def leave(self) -> None:
        """Switch to `default`, in database 0."""
        self._switch(None, b"", 0)

    def _switch(self, account: AccountView | None, user: bytes, database: int) -> None:
        space = self._space
        space.caller = account
        space.state.sessions.caller = user
        if database != space.database:
            space.select(min(database, DATABASES - 1))


def visible_reply(account: AccountView, database: int, commands: list[list[bytes]], reply: Reply) -> Reply:
    """Withhold the stored reply of a retried ONCE if the user has since lost the command's ACL permission."""
    name = commands[0][0] if commands[0] else b""
    if name != ONCE_EXEC or not isinstance(reply, list):
        return _withhold(account, database, unwrap_once(commands[0]), reply) if is_once(name) else reply
    replies: list[Reply] = []
    for argv, one in zip(commands[1:], reply, strict=False):
        replies.append(_withhold(account, database, argv, one))
        if has_selected(argv, one):
            database = int(argv[1])
    return replies


def has_selected(argv: list[bytes], reply: Reply) -> bool:
    """Tell whether a command of a transaction is a SELECT that has succeeded."""
    return len(argv) == 2 and isinstance(reply, Status) and argv[0].upper() == b"SELECT"


def _withhold(account: AccountView, database: int, argv: list[bytes], reply: Reply) -> Reply:
    if isinstance(reply, (Status, ErrorReply)) or account.refuse(argv, database) is None:
        return reply
    return REPLY_WITHHELD
