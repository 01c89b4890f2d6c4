"""Helpers for the entries of commands that no state machine runs: they only describe."""

from __future__ import annotations

from balsadb.kv.commands.spec import Command, Kind, Subcommand
from balsadb.kv.protocol.features import PLAIN
from balsadb.kv.protocol.key_specs import parse_specs


def local(
    name: bytes,
    arity: int,
    flags: bytes,
    summary: bytes,
    *,
    group: bytes,
    since: bytes,
    categories: bytes,
    kind: Kind = Kind.LOCAL,
    subcommands: tuple[Subcommand, ...] = (),
    syntax: bytes = b"",
    tips: bytes = b"",
    keys: bytes = b"",
    level: int = PLAIN,
) -> Command:
    """Describe a command without a handler; flags and categories are words, `keys` is for `parse_specs`."""
    specs = parse_specs(keys)
    return Command(
        name=name,
        arity=arity,
        flags=tuple(flags.split()),
        first_key=1 if specs else 0,
        last_key=-1 if specs else 0,
        step=1 if specs else 0,
        specs=specs,
        kind=kind,
        handler=None,
        summary=summary,
        group=group,
        since=since,
        categories=tuple(categories.split()),
        subcommands=subcommands,
        tips=tuple(tips.split()),
        syntax=b"subcommand [argument ...]" if subcommands else syntax,
        level=level,
    )


def sub(
    name: bytes,
    arity: int,
    flags: bytes,
    summary: bytes,
    categories: bytes = b"slow",
    *,
    level: int = PLAIN,
    syntax: bytes = b"",
) -> Subcommand:
    """Describe a subcommand; flags and categories are words."""
    return Subcommand(name, arity, summary, tuple(flags.split()), tuple(categories.split()), level, syntax)
