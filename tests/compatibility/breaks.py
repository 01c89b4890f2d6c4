"""Compares two lists of `surface.py`: what of the earlier one does the later one no longer serve?"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple


class Parameters(NamedTuple):
    """What stands between the parentheses of a line."""

    positional: list[str]
    named: set[str]
    """Those that can be given by name."""
    required: set[str]
    more_positional: bool
    more_named: bool


def parse(text: str) -> Parameters:
    words = [word for word in text.removesuffix(")").split(", ") if word]
    unnamed = words.index("/") if "/" in words else 0
    stars = [place for place, word in enumerate(words) if word.startswith("*")]
    found = Parameters(
        [],
        set(),
        set(),
        any(words[place][1:2] not in ("", "*") for place in stars),
        any(word.startswith("**") for word in words),
    )
    for place, word in enumerate(words):
        if word == "/" or place in stars:
            continue
        name = word.removesuffix("=")
        if not stars or place < stars[0]:
            found.positional.append(name)
        if place >= unnamed:
            found.named.add(name)
        if not word.endswith("="):
            found.required.add(name)
    return found


def serves(old: Parameters, new: Parameters) -> bool:
    """Tell whether every call that fitted the old parameters fits the new ones, and means the same."""
    if old.more_positional > new.more_positional or old.more_named > new.more_named:
        return False
    # A further positional parameter would take the first of `*others`.
    positional = new.positional if old.more_positional else new.positional[: len(old.positional)]
    return positional == old.positional and old.named <= new.named and new.required <= old.required


def breaks(earlier: Iterable[str], later: Iterable[str]) -> list[str]:
    """Return a sentence for each line of `earlier` that `later` does not serve."""
    later = set(later)
    calls = dict(line.split("(", 1) for line in later if "(" in line)
    found = []
    for line in earlier:
        if line in later:
            continue
        name, is_call, parameters = line.partition("(")
        if not is_call or name not in calls:
            found.append(f"gone: {line}")
        elif not serves(parse(parameters), parse(calls[name])):
            found.append(f"changed: {line} is now ({calls[name]}")
    return found
