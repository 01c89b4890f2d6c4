"""Subcommand lookup and HELP for container commands such as XGROUP and SCRIPT."""

from __future__ import annotations

from collections.abc import Sequence

from balsadb.kv.commands.spec import Subcommand
from balsadb.protocol.errors import CommandFailed, unknown_subcommand, wrong_arity
from balsadb.protocol.limits import NAME_BYTES_MAX
from balsadb.protocol.reply import Reply, Status


def subcommand_of(argv: list[bytes], subcommands: Sequence[Subcommand]) -> bytes:
    """Return the subcommand's name. Raises CommandFailed if it is unknown or its arity is wrong."""
    name = argv[1].upper() if len(argv[1]) <= NAME_BYTES_MAX else b""
    found = next((one for one in subcommands if one.name == name), None)
    container = argv[0].upper()
    if found is None:
        raise CommandFailed(unknown_subcommand(container, argv[1]))
    if len(argv) != found.arity if found.arity > 0 else len(argv) < -found.arity:
        raise CommandFailed(wrong_arity(container.lower() + b"|" + name))
    return name


def help_of(argv: list[bytes], subcommands: Sequence[Subcommand]) -> Reply:
    """Return the reply to the HELP subcommand of a command such as XGROUP."""
    lines = [argv[0].upper() + b" <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"]
    for subcommand in subcommands:
        lines += [subcommand.name, b"    %b." % subcommand.summary]
    return [Status(line) for line in lines]
