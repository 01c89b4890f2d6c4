"""Permission checks between a connection's input and its dispatcher.

The user `default` has all permissions, so its commands go straight to the dispatcher. Commands of other users
pass through an `AclGate`, and commands of an unauthenticated connection through an `AuthGate`. The gate is
chosen when the user changes, not per command, and the dispatcher keeps its MULTI and WATCH state across that
change.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Final

from balsadb.kv.apply.acl import Users
from balsadb.kv.commands.table import lookup
from balsadb.protocol.reply import OK, ErrorReply, Reply, Status
from balsadb.protocol.wrappers import unwrap_once
from balsadb.server.auth.accounts import Accounts
from balsadb.server.auth.passwords import DEFAULT, NO_USER
from balsadb.server.clients.commands.connection import read_login
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.login import Login
from balsadb.server.clients.context.replies import word
from balsadb.server.clients.dispatch.command_group import CommandGroup
from balsadb.server.clients.dispatch.dispatcher import Dispatcher
from balsadb.server.clients.services.acl_log import AclLog
from balsadb.server.telemetry.counters import CommandCounts

CHECKED_COMMANDS_MAX: Final = 256
"""Limit on the commands whose permissions one `AclGate.dispatch` checks. It bounds repeated work: commands
that the dispatcher does not consume are checked again in the next call."""

NOT_LOGGED_IN: Final = ErrorReply(b"NOAUTH Authentication required.")
_HELLO_WITHOUT: Final = ErrorReply(
    b"NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH "
    b"<user> <pass> option can be used to authenticate the client and select the RESP protocol version at "
    b"the same time"
)

type Dispatch = Callable[[list[list[bytes]]], CommandGroup]
"""The signature of `Dispatcher.dispatch` and of the gates in front of it."""


def dispatch_for(
    accounts: Accounts, state: ClientState, dispatcher: Dispatcher, counts: CommandCounts, log: AclLog
) -> Dispatch:
    """Apply the current user's permissions to a dispatcher, and return the function that makes groups."""
    if state.user == NO_USER:
        dispatcher.set_user(NO_USER, 0, lambda commands: False)
        return AuthGate(state, counts).dispatch
    _, state.born = accounts.identify(state.user)
    if state.user == DEFAULT:
        dispatcher.set_user(DEFAULT, 0, None)
        return dispatcher.dispatch
    gate = AclGate(accounts.users, state, dispatcher, log)
    dispatcher.set_user(state.user, state.born, gate.permits)
    return gate.dispatch


class AclGate:
    """Rejects commands that this node's copy of the ACL forbids, and tags the others with their user.

    This check is final only for commands that the node answers locally. The state machine checks the others
    again: reads when they are served, writes at their position in the log (rule S7).
    """

    __slots__ = ("_born", "_dispatcher", "_log", "_state", "_user", "_users")

    def __init__(self, users: Users, state: ClientState, dispatcher: Dispatcher, log: AclLog) -> None:
        """Remember the logged-in user by name and creation index, since a later user may reuse the name."""
        self._users = users
        self._user, self._born = state.user, state.born
        self._state, self._dispatcher, self._log = state, dispatcher, log

    def permits(self, commands: list[list[bytes]]) -> bool:
        """Tell whether the user may now run all of these data commands. If not, `dispatch` decides."""
        account = self._users.find(self._user, self._born)
        assert account is not None
        if not account.user.on or len(commands) > CHECKED_COMMANDS_MAX:
            return False
        permissions, database = account.permissions, self._state.database
        for argv in commands:  # noqa: SIM110  # faster than a generator
            if permissions.refuse(unwrap_once(argv), database) is not None:
                return False
        return True

    def dispatch(self, commands: list[list[bytes]]) -> CommandGroup:
        """Dispatch the commands up to the first forbidden one. If the very first is forbidden, reject it."""
        account = self._users.find(self._user, self._born)
        assert account is not None
        if not account.user.on:
            # The user was deleted or disabled. Close the connection, as Redis does for a deleted user.
            group = self._dispatcher.refuse(commands[0], NOT_LOGGED_IN)
            group.closing = True
            return group
        allowed: list[list[bytes]] = []
        # A permitted SELECT leads to an open database, so the commands after it can be checked ahead. But a
        # DISCARD leads back to the connection's own, which may be closed.
        own, queued = self._state.database, self._dispatcher.transactions.database
        for argv in islice(commands, CHECKED_COMMANDS_MAX if account.permissions.may_enter(own) else 1):
            meant = self._meant(argv)
            refusal = account.refuse(meant, queued if meant is argv else own)
            if refusal is None or (account.permissions.wraps_exec and _is_wrapped_exec(argv)):
                allowed.append(argv)
                continue
            if allowed:
                break  # the next call of `dispatch` rejects the forbidden command
            self._log.add_command(self._state, account.permissions, meant, refusal)
            if meant is argv or word(meant[0]) in (b"EXEC", b"WATCH"):
                return self._dispatcher.refuse(argv, refusal)
            # The state machine rejects the command inside a ONCE, since this may be a retry of one that ran.
            allowed.append(argv)
            break
        return self._dispatcher.dispatch(allowed, self._user, self._born)

    def _meant(self, argv: list[bytes]) -> list[bytes]:
        """Return the command whose permission `argv` needs."""
        if len(argv) > 2 and word(argv[0]) == b"CLERK" and word(argv[1]) == b"WATCH":
            return [b"WATCH", *argv[2::2]]
        return unwrap_once(argv) if self._state.tag else argv


def _is_wrapped_exec(argv: list[bytes]) -> bool:
    inner = unwrap_once(argv)
    return inner is not argv and word(inner[0]) == b"EXEC"


class AuthGate:
    """Accepts only AUTH, HELLO, QUIT and RESET, one command at a time."""

    __slots__ = ("_counts", "_state")

    def __init__(self, state: ClientState, counts: CommandCounts) -> None:
        self._state = state
        self._counts = counts

    def dispatch(self, commands: list[list[bytes]]) -> CommandGroup:
        """Handle only the first command: AUTH, HELLO, QUIT or RESET; anything else gets NOAUTH."""
        argv, state = commands[0], self._state
        group = CommandGroup(state)
        group.taken, group.ended = 1, True
        command = lookup(argv[0])
        self._counts.add(command, 1)
        state.last_command = b"" if command is None else argv[0]
        match b"" if command is None else command.name:
            case b"AUTH" | b"HELLO":
                asked = read_login(argv)
                if isinstance(asked, Login):
                    group.special = asked
                else:
                    self._say(group, _HELLO_WITHOUT if asked is None else asked)
            case b"QUIT":
                self._say(group, OK)
                group.closing = True
            case b"RESET":
                state.reset()
                self._say(group, Status(b"RESET"))
            case _:
                self._say(group, NOT_LOGGED_IN)
        return group

    def _say(self, group: CommandGroup, reply: Reply) -> None:
        if isinstance(reply, ErrorReply):
            self._counts.refused(lookup(self._state.last_command), reply)
        group.local_replies().add(0, reply, self._state.resp3)
