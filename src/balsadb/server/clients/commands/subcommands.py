"""Container commands: looks up their subcommands, checks the arity and prints the help.

The subcommands and their arities are declared in the command table (`kv.commands.table`). This module binds
those of the locally answered containers, such as CLIENT and CONFIG, to their handlers.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from balsadb.kv.commands.subcommands import help_of
from balsadb.kv.commands.table import COMMANDS, Subcommand
from balsadb.protocol.errors import wrong_arity
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.replies import shown, word

type Handler = Callable[[ClientState, NodeView, list[bytes]], Reply]
"""Answers one command. Never raises, whatever the arguments; may change the client's state."""


class Container:
    """A command that only groups its subcommands."""

    def __init__(self, name: bytes, handlers: Mapping[bytes, Handler]) -> None:
        """`handlers` maps each of the command's subcommands except HELP, in upper case, to its handler."""
        self.name: Final = name
        """The container command's name, in upper case."""
        self.handlers: Final = {**handlers, b"HELP": self._help}
        self._subcommands: Final = {
            subcommand.name: (subcommand, self.handlers[subcommand.name])
            for subcommand in COMMANDS[name].subcommands
            if subcommand.name in self.handlers  # a test checks that every subcommand has a handler
        }

    def run(self, client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
        """Run the subcommand that `argv[1]` names."""
        if len(argv) < 2:
            return wrong_arity(self.name)
        found = self._subcommands.get(word(argv[1]))
        if found is None:
            return ErrorReply(b"ERR unknown subcommand '%b'. Try %b HELP." % (shown(argv[1]), self.name))
        subcommand, handler = found
        if not fits(subcommand.arity, len(argv)):
            return wrong_arity(full_name(self.name, subcommand))
        return handler(client, view, argv)

    def _help(self, client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
        return help_of(argv, COMMANDS[self.name].subcommands)


def full_name(container: bytes, subcommand: Subcommand) -> bytes:
    """Return the name under which Redis lists a subcommand, such as `client|id`."""
    return b"%b|%b" % (container.lower(), subcommand.name.lower())


def fits(arity: int, count: int) -> bool:
    """Return whether `count` arguments, including the command name, satisfy a Redis arity."""
    return count == arity if arity >= 0 else count >= -arity
