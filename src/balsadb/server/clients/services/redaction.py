"""Redacts commands for SLOWLOG and MONITOR.

Passwords are removed here. The callers check whether the viewer has permission for a command.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.kv.commands.spec import Command
from balsadb.kv.commands.table import lookup
from balsadb.kv.protocol.batch import EXEC, ONCE_EXEC
from balsadb.protocol.limits import NAME_BYTES_MAX
from balsadb.protocol.wrappers import unwrap_once, unwrap_run_as
from balsadb.server.telemetry.counters import ASKED_AS

REDACTED: Final = b"(redacted)"


def disclose(argv: list[bytes]) -> list[bytes] | None:
    """Return a command as its client sent it, without a session's ONCE and with passwords redacted.

    Return None for an unknown command or a wrong arity, since any of its words might be a password.
    """
    words = unwrap_once(unwrap_run_as(argv))
    name = words[0]
    if name in (EXEC, ONCE_EXEC):
        return [b"EXEC"]
    command = lookup(name)
    if b"." in name and (command is None or command.is_internal):
        return [ASKED_AS.get(name, name.partition(b".")[0])]  # of ACL.SETUSER only the public name, ACL
    if command is None or not command.check_arity(len(words)):
        return None
    first = first_secret(command, words)
    if command.name == b"HELLO":
        return [*words[:first], *[REDACTED] * len(words[first : first + 2]), *words[first + 2 :]]
    return [*words[:first], *[REDACTED] * len(words[first:])]


def first_secret(command: Command, words: Sequence[bytes]) -> int:
    """Return the index of the first argument that may be a password."""
    match command.name:
        case b"AUTH":
            return 1
        case b"HELLO":
            places = [place for place, word in enumerate(words) if place > 1 and word.upper() == b"AUTH"]
            return places[0] + 1 if places else len(words)
        case b"ACL":
            return 3 if words[1].upper() == b"SETUSER" else len(words)
        case _:
            return len(words)


def is_for_operators(words: Sequence[bytes]) -> bool:
    """Return whether a command is an admin command, which MONITOR does not show."""
    command = lookup(words[0])
    if command is None or not command.subcommands:
        return command is None or b"admin" in command.flags
    name = words[1].upper() if len(words) > 1 and len(words[1]) <= NAME_BYTES_MAX else b""
    return any(b"admin" in one.flags for one in command.subcommands if one.name == name)


def shorten(words: Sequence[bytes], words_max: int, bytes_max: int) -> list[bytes]:
    """Truncate a command's arguments in number and length, noting what is left out as Redis does."""
    kept = words if len(words) <= words_max else words[: words_max - 1]
    found = [
        word
        if len(word) <= bytes_max
        else b"%b... (%d more bytes)" % (word[:bytes_max], len(word) - bytes_max)
        for word in kept
    ]
    if len(kept) < len(words):
        found.append(b"... (%d more arguments)" % (len(words) - len(kept)))
    return found
