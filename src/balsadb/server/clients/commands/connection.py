"""Commands about the connection itself: PING ECHO HELLO AUTH SELECT READONLY READWRITE HEARTBEAT, TIME."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.keys.databases import database_number
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed, wrong_arity
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import OK, ErrorReply, MapReply, Reply
from balsadb.server.auth.passwords import WRONG_PASSWORD
from balsadb.server.clients.commands.client import SETNAME_REFUSAL, is_name
from balsadb.server.clients.commands.listening import NO_TRACKING
from balsadb.server.clients.commands.topology import sees_sentinel
from balsadb.server.clients.commands.view import NodeStatus, NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.login import Login
from balsadb.server.clients.context.replies import PONG, shown, word

REDIS_VERSION: Final = b"7.4.1"
"""The Redis version that this server reports and is compatible with. Clients use it to detect features."""
REDIS_MODE: Final = b"standalone"
"""The mode that INFO and HELLO report. With "cluster", some clients would reject multi-key commands across
slots, which work here. Cluster-aware clients still detect a cluster, by CLUSTER SLOTS and
`cluster_enabled`."""

TOO_MANY_CLIENTS: Final = ErrorReply(b"ERR max number of clients reached")

_PASSWORD: Final = b" "
"""The key under which `_hello_options` returns the password; it can't collide with an option name."""
_NO_PROTOCOL: Final = ErrorReply(b"NOPROTO unsupported protocol version")
_NOT_A_PROTOCOL: Final = ErrorReply(b"ERR Protocol version is not an integer or out of range")


def ping(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """PING [message]."""
    if len(argv) == 1:
        return PONG
    return argv[1] if len(argv) == 2 else wrong_arity(b"ping")


def echo(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """ECHO message."""
    return argv[1] if len(argv) == 2 else wrong_arity(b"echo")


def wait(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """WAIT and WAITAOF inside a transaction, where they don't block."""
    return view.registry.count_copies(client.id, argv)


def time(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """TIME: this node's wall clock, which nothing in the database depends on."""
    if len(argv) != 1:
        return wrong_arity(b"time")
    seconds, micros = divmod(view.wall_us(), 1_000_000)
    return [b"%d" % seconds, b"%d" % micros]


def select(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """SELECT index."""
    if len(argv) != 2:
        return wrong_arity(b"select")
    try:
        database = database_number(argv[1])
    except CommandFailed as refused:
        return refused.refusal
    if client.tracking is not None and client.tag and view.shards.ownership.slots[database] is not None:
        return NO_TRACKING
    client.database = database
    return OK


def readonly(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """READONLY: reads of this connection may be served from this node's own state (rule R4)."""
    if len(argv) != 1:
        return wrong_arity(b"readonly")
    client.readonly = True
    return OK


def readwrite(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """READWRITE: back to linearizable reads."""
    if len(argv) != 1:
        return wrong_arity(b"readwrite")
    client.readonly = False
    return OK


def heartbeat(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """HEARTBEAT: from now on the node sends heartbeats while this connection waits."""
    return view.registry.heartbeats.add(client) if len(argv) == 1 else wrong_arity(b"heartbeat")


def auth(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """AUTH [username] password, on a connection without a password checker (`Logins`).

    With a checker this handler is bypassed, and the connection calls `read_login` and `logged_in` itself.
    """
    login = read_login(argv)
    return _log_in(client, view, login) if isinstance(login, Login) else login


def hello(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """HELLO [2|3 [AUTH username password] [SETNAME name]]; no option is applied unless all are valid."""
    login = read_login(argv)
    if isinstance(login, ErrorReply):
        return login
    return _log_in(client, view, login) if login is not None else _greet(client, view, argv)


def read_login(argv: list[bytes]) -> Login | ErrorReply | None:
    """Return the credentials of an AUTH or HELLO; None for a HELLO without any.

    A malformed command gives an error reply.
    """
    if word(argv[0]) == b"AUTH":
        if len(argv) < 2:
            return wrong_arity(b"auth")
        if len(argv) > 3:
            return SYNTAX_ERROR
        return Login(argv, argv[1] if len(argv) == 3 else b"default", argv[-1])
    if len(argv) > 1:
        version = integer(argv[1])
        if version is None:
            return _NOT_A_PROTOCOL
        if version not in (2, 3):
            return _NO_PROTOCOL
    options = _hello_options(argv)
    if isinstance(options, ErrorReply):
        return options
    return Login(argv, options[b"AUTH"], options[_PASSWORD]) if b"AUTH" in options else None


def logged_in(client: ClientState, view: NodeView, login: Login) -> Reply:
    """Complete an AUTH or HELLO whose password was correct."""
    client.user = login.user
    return OK if word(login.argv[0]) == b"AUTH" else _greet(client, view, login.argv)


def _greet(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """Apply the options of a validated HELLO and return its reply."""
    options = _hello_options(argv)
    assert not isinstance(options, ErrorReply)
    client.name = options.get(b"SETNAME", client.name)
    if len(argv) > 1:
        client.resp3 = integer(argv[1]) == 3
    return _greeting(client, view.status())


def _hello_options(argv: list[bytes]) -> dict[bytes, bytes] | ErrorReply:
    """Parse HELLO's options into a dict with the user name, password and client name, where given."""
    options: dict[bytes, bytes] = {}
    at = 2
    while at < len(argv):
        option, left = word(argv[at]), len(argv) - at - 1
        if option == b"AUTH" and left >= 2:
            options[b"AUTH"], options[_PASSWORD] = argv[at + 1], argv[at + 2]
            at += 3
        elif option == b"SETNAME" and left >= 1:
            if not is_name(argv[at + 1]):
                return SETNAME_REFUSAL
            options[b"SETNAME"] = argv[at + 1]
            at += 2
        else:
            return ErrorReply(b"ERR Syntax error in HELLO option '%b'" % shown(argv[at]))
    return options


def _greeting(client: ClientState, status: NodeStatus) -> Reply:
    role = b"master" if status.leader == status.id else b"replica"
    place: list[tuple[Reply, Reply]] = [(b"mode", REDIS_MODE), (b"role", role)]
    if sees_sentinel(client, status):
        place = [(b"mode", b"sentinel")]
    return MapReply(
        [
            (b"server", b"redis"),
            (b"version", REDIS_VERSION),
            (b"proto", 3 if client.resp3 else 2),
            (b"id", client.id),
            *place,
            (b"modules", []),
        ]
    )


def _log_in(client: ClientState, view: NodeView, login: Login) -> Reply:
    refusal = login.refuse_open() if login.user == b"default" else WRONG_PASSWORD
    return logged_in(client, view, login) if refusal is None else refusal
