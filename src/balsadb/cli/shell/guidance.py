"""Completion and inline help for the command that is being typed."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from balsadb.cli.quoting import quoted
from balsadb.kv.commands.spec import Command
from balsadb.kv.commands.table import COMMANDS, lookup
from balsadb.protocol.key_specs import key_places
from balsadb.resp.inline import split_arguments

OWN: Final = {
    "help": "help [command]: say what there is, or what a command does",
    "clear": "clear: empty the screen",
    "exit": "exit: leave, as Ctrl-D does",
}
"""The shell's built-in commands, with their help."""
_OPTION: Final = re.compile(r"\b[A-Z][A-Z-]+\b")
_PLAIN: Final = re.compile(r"[^\s\"'\\]+")

Keys = Callable[[bytes], Iterable[bytes]]
"""A function that returns the keys that begin with a given prefix."""


def candidates(text: str, find_keys: Keys) -> Iterator[tuple[str, int, str]]:
    """Yield completions of the last word, as (text, number of characters replaced, description)."""
    words = split_arguments(text.encode(errors="surrogateescape"))
    if words is None:
        return
    if not words or text[-1].isspace():
        words.append(b"")
    typed = len(re.split(r"\s", text)[-1])
    last = words[-1]
    if len(words) == 1:
        begun = last.decode(errors="replace").upper()
        names = [c for c in visible_commands() if c.name.decode().startswith(begun)]
        yield from ((c.name.decode(), typed, c.summary.decode()) for c in names)
        yield from ((name, typed, text) for name, text in OWN.items() if name.upper().startswith(begun))
        return
    command = lookup(words[0])
    if command is None:
        return
    if command.subcommands and len(words) == 2:
        for sub in command.subcommands:
            if sub.name.startswith(last.upper()):
                yield sub.name.decode(), typed, sub.summary.decode()
        return
    if len(words) - 1 in key_places(command.specs, words):
        for key in find_keys(last):
            name = quoted(key)
            yield name[1:-1] if _PLAIN.fullmatch(name[1:-1]) else name, typed, ""
        return
    given = {word.decode(errors="replace").upper() for word in words[1:-1]}
    for option in dict.fromkeys(_OPTION.findall(command.syntax.decode())):
        if option not in given and last and option.startswith(last.decode(errors="replace").upper()):
            yield option, typed, ""


def visible_commands() -> list[Command]:
    """Return all commands except the internal ones, whose names contain a dot."""
    return [command for command in COMMANDS.values() if not command.is_internal]


def describe(text: str) -> str:
    """Return the syntax and summary of the command that `text` begins with; empty if it is unknown."""
    words = text.split(maxsplit=2)
    if not words:
        return ""
    command = lookup(words[0].encode(errors="replace"))
    if command is None or command.is_internal:
        return OWN.get(words[0].lower(), "")
    sub = None
    if len(words) > 1 and command.subcommands:
        name = words[1].upper().encode(errors="replace")
        sub = next((sub for sub in command.subcommands if sub.name == name), None)
    usage = f"{command.name.decode()} {command.syntax.decode() if sub is None else sub.name.decode()}".strip()
    return f"{usage}: {(sub or command).summary.decode()}"


def overview(name: str) -> str:
    """Return the `help` text for a command, for a group such as `list`, or else for all commands."""
    if known := describe(name):
        return known
    groups: dict[str, list[str]] = {}
    for command in visible_commands():
        groups.setdefault(command.group.decode(), []).append(command.name.decode())
    if name in groups:
        return "\n".join(describe(command) for command in groups[name])
    lines = [] if not name else [f"There is no command {name!r}. These are all:"]
    lines += [f"{group}: {' '.join(names)}" for group, names in groups.items()]
    return "\n".join([*lines, *OWN.values()])
