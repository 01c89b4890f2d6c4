"""COMMAND: the command table, for clients that learn key positions from it and for redis-cli's hints."""

from __future__ import annotations

from functools import cache
from typing import Final

from balsadb.kv.commands.describe import describe, describe_subcommand
from balsadb.kv.commands.table import COMMANDS, Command, Subcommand, lookup
from balsadb.protocol.errors import SYNTAX_ERROR
from balsadb.protocol.glob import Glob
from balsadb.protocol.key_specs import key_places
from balsadb.protocol.reply import ErrorReply, MapReply, Reply, SetReply, Status
from balsadb.server.clients.commands.subcommands import Container, full_name
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.replies import WORD_BYTES_MAX, word

NAMES_MAX: Final = 1024
"""Limit on the command names in one COMMAND INFO or DOCS, since the reply is far longer than the request."""

_LISTED: Final = [command for _, command in sorted(COMMANDS.items()) if not command.is_internal]
"""The commands that clients may see, sorted by name. Internal commands have a dot in their name."""

_TOO_MANY: Final = ErrorReply(b"ERR too many command names, at most %d" % NAMES_MAX)
_INVALID: Final = ErrorReply(b"ERR Invalid command specified")
_NO_KEYS: Final = ErrorReply(b"ERR The command has no key arguments")
_WRONG_COUNT: Final = ErrorReply(b"ERR Invalid number of arguments specified for command")


class _CommandContainer(Container):
    """COMMAND, unlike other containers, also works without a subcommand: it lists all commands."""

    def run(self, client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
        """Answer COMMAND or one of its subcommands."""
        if len(argv) == 1:
            return [describe(command) for command in _LISTED]
        return super().run(client, view, argv)


def _find(name: bytes) -> tuple[Command, Subcommand | None] | None:
    """Look up a name such as `get` or `client|id`."""
    if len(name) > WORD_BYTES_MAX:
        return None
    outer, bar, inner = name.upper().partition(b"|")
    command = lookup(outer)
    if command is None or command.is_internal:
        return None
    if not bar:
        return command, None
    found = next((subcommand for subcommand in command.subcommands if subcommand.name == inner), None)
    return (command, found) if found else None


def _count(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return len(_LISTED)


def _info(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    if len(argv) > NAMES_MAX + 2:
        return _TOO_MANY
    if len(argv) == 2:
        return [describe(command) for command in _LISTED]
    return [_info_of(name) for name in argv[2:]]


def _info_of(name: bytes) -> Reply:
    match _find(name):
        case None:
            return None
        case command, None:
            return describe(command)
        case command, subcommand:
            return describe_subcommand(command, subcommand)


def _docs(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    if len(argv) > NAMES_MAX + 2:
        return _TOO_MANY
    if len(argv) == 2:
        return _all_docs()
    pairs: list[tuple[Reply, Reply]] = []
    for name in argv[2:]:
        match _find(name):
            case None:
                continue  # like Redis, omit unknown command names from the reply
            case command, None:
                pairs.append((command.name.lower(), _doc(command)))
            case command, subcommand:
                pairs.append((full_name(command.name, subcommand), _subcommand_doc(command, subcommand)))
    return MapReply(pairs)


@cache
def _all_docs() -> Reply:
    return MapReply([(command.name.lower(), _doc(command)) for command in _LISTED])


def _doc(command: Command) -> Reply:
    pairs: list[tuple[Reply, Reply]] = [
        (b"summary", command.summary),
        (b"since", command.since),
        (b"group", command.group),
    ]
    if command.subcommands:
        docs: list[tuple[Reply, Reply]] = [
            (full_name(command.name, subcommand), _subcommand_doc(command, subcommand))
            for subcommand in command.subcommands
        ]
        pairs.append((b"subcommands", MapReply(docs)))
    return MapReply(pairs)


def _subcommand_doc(command: Command, subcommand: Subcommand) -> Reply:
    return MapReply(
        [(b"summary", subcommand.summary), (b"since", command.since), (b"group", command.group)],
    )


def _list(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    if len(argv) == 2:
        return [command.name.lower() for command in _LISTED]
    if len(argv) != 5 or word(argv[2]) != b"FILTERBY":
        return SYNTAX_ERROR
    kind, value = word(argv[3]), word(argv[4]).lower()
    if kind == b"MODULE":
        return []
    if kind == b"ACLCAT":
        return [command.name.lower() for command in _LISTED if value in command.categories]
    if kind == b"PATTERN":
        if len(value) > WORD_BYTES_MAX:
            # An overlong pattern matches nothing: compiling it would be slow, and command names are short.
            return []
        return [*filter(Glob(value).matches, [command.name.lower() for command in _LISTED])]
    return SYNTAX_ERROR


def _get_keys(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    found = _keys(argv[2:])
    if isinstance(found, ErrorReply):
        return found
    return list(found[1])


def _get_keys_and_flags(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    found = _keys(argv[2:])
    if isinstance(found, ErrorReply):
        return found
    argv = argv[2:]
    return [
        [argv[place], SetReply([Status(access) for access in spec.access])]
        for spec in found[0].specs
        for place in spec.places(argv)
    ]


def _keys(argv: list[bytes]) -> tuple[Command, list[bytes]] | ErrorReply:
    """Return the command that `argv` names and its key arguments."""
    found = _find(argv[0])
    if found is None or found[1] is not None:
        return _INVALID
    command = found[0]
    if not command.specs:
        return _NO_KEYS
    if not command.check_arity(len(argv)):
        return _WRONG_COUNT
    return command, [argv[place] for place in key_places(command.specs, argv)]


COMMAND: Final = _CommandContainer(
    b"COMMAND",
    {
        b"COUNT": _count,
        b"DOCS": _docs,
        b"GETKEYS": _get_keys,
        b"GETKEYSANDFLAGS": _get_keys_and_flags,
        b"INFO": _info,
        b"LIST": _list,
    },
)
