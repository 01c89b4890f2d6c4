"""Formats a command as COMMAND INFO does in Redis 7, with ten fields."""

from __future__ import annotations

from balsadb.kv.commands.routing import routing_tips
from balsadb.kv.commands.spec import Command, Subcommand
from balsadb.protocol.key_specs import KeySpec
from balsadb.protocol.reply import MapReply, Reply, SetReply, Status


def describe(command: Command) -> Reply:
    """Return the COMMAND INFO entry of a command.

    Cluster clients use these entries to locate keys. Some clients fail on every command unless each entry has
    all ten fields of Redis 7.
    """
    return [
        command.name.lower(),
        command.arity,
        SetReply([Status(flag) for flag in command.flags]),
        *((0, 0, 0) if command.subcommands else (command.first_key, command.last_key, command.step)),
        SetReply([Status(b"@" + category) for category in command.categories]),
        SetReply([*command.tips, *routing_tips(command.name)]),
        SetReply([] if command.subcommands else [_key_specification(spec) for spec in command.specs]),
        _subcommands(command),
    ]


def _subcommands(command: Command) -> Reply:
    described = [describe_subcommand(command, subcommand) for subcommand in command.subcommands]
    return described or SetReply([])  # without subcommands, Redis sends an empty set, not an empty array


def describe_subcommand(container: Command, subcommand: Subcommand) -> Reply:
    """Return the COMMAND INFO entry of a subcommand. Its key position, if any, is the parent command's."""
    keyed = subcommand.syntax.startswith(b"key")
    return [
        b"%b|%b" % (container.name.lower(), subcommand.name.lower()),
        subcommand.arity,
        SetReply([Status(flag) for flag in subcommand.flags]),
        *((container.first_key, container.last_key, container.step) if keyed else (0, 0, 0)),
        SetReply([Status(b"@" + category) for category in subcommand.categories]),
        SetReply([*routing_tips(b"%b|%b" % (container.name, subcommand.name))]),
        SetReply([_key_specification(spec) for spec in container.specs if keyed]),
        SetReply([]),
    ]


def _key_specification(spec: KeySpec) -> Reply:
    parts: list[tuple[Reply, Reply]] = [(b"notes", spec.notes)] if spec.notes else []
    parts.append((b"flags", SetReply([Status(word) for word in spec.access])))
    kind: bytes = b"index"
    begin: list[tuple[Reply, Reply]] = [(b"index", spec.first)]
    if spec.keyword:
        kind, begin = b"keyword", [(b"keyword", spec.keyword), (b"startfrom", spec.first)]
    found: bytes = b"range"
    ranged: list[tuple[Reply, Reply]] = [
        (b"lastkey", spec.last),
        (b"keystep", spec.step),
        (b"limit", 2 if spec.halved else 0),
    ]
    if spec.counted:
        found, ranged = b"keynum", [(b"keynumidx", 0), (b"firstkey", 1), (b"keystep", spec.step)]
    if not spec.first:
        kind, begin, found, ranged = b"unknown", [], b"unknown", []
    parts.append((b"begin_search", MapReply([(b"type", kind), (b"spec", MapReply(list(begin)))])))
    parts.append((b"find_keys", MapReply([(b"type", found), (b"spec", MapReply(list(ranged)))])))
    return MapReply(parts)
