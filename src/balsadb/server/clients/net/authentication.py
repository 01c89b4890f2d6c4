"""Commands that carry passwords, on an authenticated connection: AUTH, HELLO and ACL SETUSER.

Checking or hashing a password is slow, and the client's later commands wait for it.
"""

from __future__ import annotations

from functools import partial

from balsadb.protocol.reply import ErrorReply
from balsadb.replica.requests.refusals import is_retryable
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.server.auth.logins import FAILURES_PER_CONNECTION_MAX, Attempt, Logins
from balsadb.server.auth.passwords import DEFAULT, WRONG_PASSWORD
from balsadb.server.auth.user_changes import Loggable
from balsadb.server.clients.commands.connection import TOO_MANY_CLIENTS, logged_in
from balsadb.server.clients.context.login import Login
from balsadb.server.clients.dispatch.command_group import CommandGroup
from balsadb.server.clients.net.base import Client
from balsadb.server.clients.net.registry import ClientRegistry


def log_in(
    connection: Client, registry: ClientRegistry, logins: Logins, request: Request, login: Login
) -> Attempt | None:
    """Start checking the password of an AUTH or HELLO; return the attempt, or None if none is needed.

    `request` never goes to the replica: it only holds the reply's position in the reply queue.
    """
    checked = partial(_checked, connection, registry, request, login)
    if login.user == DEFAULT and logins.accounts.open:
        checked(login.refuse_open())
        return None
    assert connection.transport is not None
    host = (connection.transport.get_extra_info("peername") or ("",))[0]
    return logins.log_in(str(host), login.user, login.password, checked)


def _checked(
    connection: Client, registry: ClientRegistry, request: Request, login: Login, refusal: ErrorReply | None
) -> None:
    """Apply the result of a password check. A failed login leaves the connection's user unchanged."""
    if connection.transport is None:
        return
    state = connection.state
    if refusal is None and not registry.admits(login.user, connection):
        refusal = TOO_MANY_CLIENTS
    reply = logged_in(state, registry.view, login) if refusal is None else refusal
    request.replies = [reply]
    request.context = None if request.context is None else state.resp3
    if refusal is None:
        connection.user_changed()
    if refusal is WRONG_PASSWORD:
        registry.deny_login(state, login)
        state.failed_logins += 1
        if state.failed_logins >= FAILURES_PER_CONNECTION_MAX:
            connection.discard_and_close()
    connection.answered()


def make_user_change(order: ConnectionOrder, group: CommandGroup, argv: list[bytes]) -> Request:
    """Return the request of an ACL command that changes users."""
    request = Request(order, RequestKind.WRITE, [argv], [], 1, sum(map(len, argv)))
    request.context = None if group.silent else group.resp3
    # Tag the request with its user even for `default`. The tag needs a newer batch format, so a node whose
    # release predates ACL users stops at this log entry instead of applying it differently
    # (`kv.protocol.batch`).
    request.asker = group.asker or (DEFAULT, 0, 0)
    return request


def change_users(connection: Client, registry: ClientRegistry, logins: Logins, request: Request) -> None:
    """Hash the passwords of an ACL SETUSER in a thread, then submit the command to the replica."""

    def submit(loggable: Loggable) -> None:
        if connection.transport is None:
            return
        if not isinstance(loggable, list):
            request.replies = [loggable]
            if request.order.gapless and isinstance(loggable, ErrorReply) and is_retryable(loggable):
                request.order.refuse_after(request.order.submitted)
            connection.answered()
        else:
            request.commands = [loggable]
            registry.submit(request)

    logins.change_user(request.commands[0], submit)
