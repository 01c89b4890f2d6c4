"""Recognizes a command line that was written for redis-server, and says how to write it here."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.errors import UsageError
from balsadb.settings.of_redis import advise, is_of_redis
from balsadb.settings.serve import SETTINGS

_PROGRAMS: Final = "redis-server", "valkey-server"
"""A container's command may begin with one, and then stands after our entry point."""


def refuse_redis_flags(words: Sequence[str]) -> None:
    """Raise UsageError with advice if the arguments of `balsadb` are those of redis-server."""
    first = words[0] if words else ""
    if first == "serve" or first in _PROGRAMS:
        words = words[1:]
    elif not first.startswith("--") and not first.endswith(".conf"):
        return
    if "--help" in words or "-h" in words:
        return
    if words and not words[0].startswith("-") and words[0].endswith(".conf"):
        raise UsageError(
            f"a file of settings is TOML, and follows --config. balsadb serve --config {words[0]} says "
            "what takes the place of each line of a redis.conf"
        )
    foreign = [(name, values) for name, values in _flags(words) if name not in SETTINGS and is_of_redis(name)]
    if foreign:
        raise UsageError(f"these are flags of redis-server. For balsadb serve:\n{advise(foreign, True)}")
    if first in _PROGRAMS:
        raise UsageError(f"write serve in place of {first}")


def _flags(words: Sequence[str]) -> list[tuple[str, list[str]]]:
    """Return the name and the values of each flag."""
    found: list[tuple[str, list[str]]] = []
    for word in words:
        if word.startswith("--") and not (found and _awaits_value(*found[-1])):
            # A Compose file may have a flag and its value in one word.
            name, *values = word[2:].replace("=", " ", 1).split(" ", 1)
            found.append((name.lower(), values))
        elif found:
            found[-1][1].append(word)
    return found


def _awaits_value(name: str, values: list[str]) -> bool:
    """Tell whether the next word is the value of a flag of ours, even if it begins with dashes."""
    return not values and (name == "config" or (name in SETTINGS and SETTINGS[name].kind != bool | None))
