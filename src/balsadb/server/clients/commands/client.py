"""CLIENT and MONITOR: naming, listing, pausing and closing connections."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.commands.arguments import take_timeout_ms
from balsadb.kv.commands.table import lookup
from balsadb.protocol.errors import NOT_AN_INTEGER, SYNTAX_ERROR, CommandFailed, wrong_arity
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import OK, ErrorReply, Reply, Verbatim
from balsadb.server.clients.commands.subcommands import Container
from balsadb.server.clients.commands.tracking import caching, get_redirection, tracking, tracking_info
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState, Mode
from balsadb.server.clients.context.replies import is_plain, shown, word

NAME_BYTES_MAX: Final = 1024
"""Limit on the length of a client name, which stays in memory as long as the connection is open."""
SETNAME_REFUSAL: Final = ErrorReply(
    b"ERR Client names cannot contain spaces, newlines or special characters."
)

_TYPES: Final = (b"NORMAL", b"MASTER", b"REPLICA", b"SLAVE", b"PUBSUB")
"""Values of the TYPE filter of CLIENT LIST and CLIENT KILL. MASTER, REPLICA and SLAVE match no client,
because peers connect to another port."""
_NO_CLIENT: Final = ErrorReply(b"ERR No such client")
_BAD_NUMBER: Final = ErrorReply(b"ERR client-id should be greater than 0")
_BAD_AGE: Final = ErrorReply(b"ERR maxage is not an integer or out of range")
_NO_AGE: Final = ErrorReply(b"ERR maxage should be greater than 0")
_BAD_MODE: Final = ErrorReply(b"ERR CLIENT PAUSE mode must be WRITE or ALL")
_NOT_ALONE: Final = ErrorReply(
    b"ERR CLIENT PAUSE needs a single node, since other nodes would still take writes"
)
_BAD_ID: Final = ErrorReply(b"ERR Invalid client ID")


def is_name(text: bytes) -> bool:
    """Return whether `text` is valid for CLIENT SETNAME. The empty string is valid: it clears the name."""
    return len(text) <= NAME_BYTES_MAX and is_plain(text)


def describe(client: ClientState, now_ms: int) -> bytes:
    """Return the line of CLIENT LIST about one connection."""
    age_s = max(0, now_ms - client.created_ms) // 1000
    idle_s = max(0, now_ms - client.last_command_ms) // 1000
    multi = max(client.queued, -1)
    return (
        b"id=%d addr=%b laddr=%b fd=-1 name=%b age=%d idle=%d flags=%b db=%d sub=%d psub=%d ssub=%d multi=%d "
        b"watch=0 qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=0 tot-mem=%d "
        b"events=r cmd=%b user=%b redir=%d resp=%d lib-name=%b lib-ver=%b"
        % (
            client.id,
            client.address.encode("utf-8", "replace"),
            client.local_address.encode("utf-8", "replace"),
            client.name,
            age_s,
            idle_s,
            _flags(client),
            client.database,
            # Subscription counts by `subscriptions.Kind`: 0 is channels, 1 patterns, 2 shard channels.
            len(client.subscribed.get(0, ())),
            len(client.subscribed.get(1, ())),
            len(client.subscribed.get(2, ())),
            multi,
            client.held_bytes,
            _last_command(client),
            client.user if is_plain(client.user) and client.user else b"default",
            -1 if client.tracking is None else client.tracking.redirect,
            3 if client.resp3 else 2,
            client.lib_name,
            client.lib_version,
        )
    )


def _last_command(client: ClientState) -> bytes:
    command = lookup(client.last_command)
    if command is None:
        return b"NULL"
    whole = client.subcommand
    known = any(whole == b"%b|%b" % (command.name, one.name) for one in command.subcommands)
    return (whole if known else command.name).lower()


def _flags(client: ClientState) -> bytes:
    letters = b"".join(
        letter
        for letter, present in (
            (b"O", client.monitoring),
            (b"P", any(client.subscribed.values())),
            (b"x", client.queued >= 0),
            (b"U", client.local_address.endswith(":0")),
            (b"r", client.readonly),
            (b"t", client.tracking is not None),
            (b"R", client.tracking is not None and client.tracking.broken),
            (b"B", client.tracking is not None and client.tracking.mode is Mode.BCAST),
            (b"e", client.no_evict),
            (b"T", client.no_touch),
        )
        if present
    )
    return letters or b"N"


def _id(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return client.id


def _get_name(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return client.name or None


def _set_name(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    if not is_name(argv[2]):
        return SETNAME_REFUSAL
    client.name = argv[2]
    return OK


def _set_info(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    option = word(argv[2])
    if option not in (b"LIB-NAME", b"LIB-VER"):
        return ErrorReply(b"ERR Unrecognized option '%b'" % shown(argv[2]))
    if not is_name(argv[3]):
        return ErrorReply(b"ERR %b cannot contain spaces, newlines or special characters." % option.lower())
    if option == b"LIB-NAME":
        client.lib_name = argv[3]
    else:
        client.lib_version = argv[3]
    return OK


def _info(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return Verbatim(describe(client, view.wall_ms()) + b"\n")


def _list(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    chosen = view.registry.clients()
    if len(argv) > 2:
        filter_name = word(argv[2])
        if filter_name == b"TYPE" and len(argv) == 4:
            if word(argv[3]) not in _TYPES:
                return ErrorReply(b"ERR Unknown client type '%b'" % shown(argv[3]))
            chosen = [other for other in chosen if _type(other) == word(argv[3])]
        elif filter_name == b"ID" and len(argv) > 3:
            ids = {integer(text) for text in argv[3:]}
            if any(number is None or number < 1 for number in ids):
                return _BAD_ID
            chosen = [other for other in chosen if other.id in ids]
        else:
            return SYNTAX_ERROR
    now_ms = view.wall_ms()
    return Verbatim(b"".join(describe(other, now_ms) + b"\n" for other in chosen))


def _type(client: ClientState) -> bytes:
    return b"PUBSUB" if any(client.subscribed.values()) else b"NORMAL"


def _kill(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    if len(argv) == 3:
        found = [other for other in view.registry.clients() if other.address.encode() == argv[2]]
        view.registry.kill(found, client)
        return OK if found else _NO_CLIENT
    if len(argv) % 2:
        return SYNTAX_ERROR
    skip_me, now_ms = True, view.wall_ms()
    found = [*view.registry.clients()]
    for name, value in zip(argv[2::2], argv[3::2], strict=True):
        option = word(name)
        if option == b"SKIPME" and word(value) in (b"YES", b"NO"):
            skip_me = word(value) == b"YES"
            continue
        chosen = _chooser(option, value, view, now_ms)
        if isinstance(chosen, ErrorReply):
            return chosen
        found = [other for other in found if chosen(other)]
    found = [other for other in found if not (skip_me and other is client)]
    view.registry.kill(found, client)
    return len(found)


def _chooser(
    option: bytes, value: bytes, view: NodeView, now_ms: int
) -> Callable[[ClientState], bool] | ErrorReply:
    """Return the predicate for one filter of CLIENT KILL, or the error if the filter is invalid."""
    number = integer(value)
    match option:
        case b"ID":
            return _BAD_NUMBER if number is None or number < 1 else lambda other: other.id == number
        case b"ADDR":
            return lambda other: other.address.encode() == value
        case b"LADDR":
            return lambda other: other.local_address.encode() == value
        case b"TYPE":
            kind = word(value)
            if kind not in _TYPES:
                return ErrorReply(b"ERR Unknown client type '%b'" % shown(value))
            return lambda other: _type(other) == kind
        case b"USER":
            if not view.registry.has_user(value):
                return ErrorReply(b"ERR No such user '%b'" % shown(value))
            return lambda other: other.user == value
        case b"MAXAGE":
            if number is None:
                return _BAD_AGE
            return _NO_AGE if number < 1 else lambda other: now_ms - other.created_ms >= number * 1000
        case _:
            return SYNTAX_ERROR


def _pause(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    mode = word(argv[3]) if len(argv) > 3 else b"ALL"
    if len(argv) > 4 or mode not in (b"ALL", b"WRITE"):
        return _BAD_MODE
    try:
        milliseconds = take_timeout_ms(argv[2])
    except CommandFailed as refused:
        return refused.refusal
    if len(view.status().configuration.everyone()) > 1:
        return _NOT_ALONE
    view.registry.pause.begin(milliseconds, mode == b"WRITE")
    return OK


def _unpause(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    view.registry.resume()
    return OK


def monitor(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """MONITOR; see `services.monitors`."""
    if len(argv) != 1:
        return wrong_arity(b"monitor")
    view.registry.monitors.add(client)
    return OK


def _no_evict(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    switch = word(argv[2])
    if switch not in (b"ON", b"OFF"):
        return SYNTAX_ERROR
    client.no_evict = switch == b"ON"
    return OK


def _no_touch(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    switch = word(argv[2])
    if switch not in (b"ON", b"OFF"):
        return SYNTAX_ERROR
    client.no_touch = switch == b"ON"
    return OK


def _elsewhere(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return SYNTAX_ERROR  # unreachable: the dispatcher handles CLIENT REPLY


def _unblock(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    number = integer(argv[2])
    if number is None:
        return NOT_AN_INTEGER
    mode = word(argv[3]) if len(argv) == 4 else b"TIMEOUT"
    if mode not in (b"TIMEOUT", b"ERROR") or len(argv) > 4:
        return ErrorReply(b"ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
    return int(view.registry.unblock_client(number, _UNBLOCKED if mode == b"ERROR" else None))


_UNBLOCKED: Final = ErrorReply(b"UNBLOCKED client unblocked via CLIENT UNBLOCK")

CLIENT: Final = Container(
    b"CLIENT",
    {
        b"CACHING": caching,
        b"GETNAME": _get_name,
        b"GETREDIR": get_redirection,
        b"ID": _id,
        b"INFO": _info,
        b"KILL": _kill,
        b"LIST": _list,
        b"NO-EVICT": _no_evict,
        b"NO-TOUCH": _no_touch,
        b"PAUSE": _pause,
        b"REPLY": _elsewhere,
        b"SETINFO": _set_info,
        b"SETNAME": _set_name,
        b"TRACKING": tracking,
        b"TRACKINGINFO": tracking_info,
        b"UNBLOCK": _unblock,
        b"UNPAUSE": _unpause,
    },
)
