"""Parses a command's syntax from the command table, and generates random token sequences that match it.

NX            a keyword, used literally
seconds       a placeholder, which the caller replaces with a value
[a b]         optional
[a b ...]     repeatable
A x | B y z   either `A x` or `B y z`
A | B x       one of A and B, then x; but in `[A | B x]`, x belongs to B
"""

from __future__ import annotations

import random
import re
from dataclasses import dataclass
from functools import cache
from typing import Final

_UNITS: Final = "M | KM | FT | MI"
"""The geo commands' units. Parsed as one placeholder, `unit`, since they nest in other `|` alternatives."""


@dataclass(frozen=True)
class _Optional:
    parts: tuple[_Part, ...]
    repeats: bool


@dataclass(frozen=True)
class _Choice:
    ways: tuple[tuple[_Part, ...], ...]


type _Part = str | _Optional | _Choice


def is_placeholder(word: object) -> bool:
    """Return whether a syntax token is a placeholder for a value."""
    return isinstance(word, str) and word[0].islower()


def draw_words(syntax: bytes, rng: random.Random, width: int) -> list[str]:
    """Return a random token sequence for `syntax`. Each repeatable part occurs `width` times."""
    return _draw(_parse(syntax), rng, width)


def _draw(parts: tuple[_Part, ...], rng: random.Random, width: int) -> list[str]:
    words: list[str] = []
    for part in parts:
        if isinstance(part, str):
            words.append(part)
        elif isinstance(part, _Choice):
            words += _draw(rng.choice(part.ways), rng, width)
        elif part.repeats:
            stands = tuple(words[-len(part.parts) :]) == part.parts
            for _ in range(width - stands):
                words += _draw(part.parts, rng, width)
        elif rng.random() < (0.7 if is_placeholder(part.parts[0]) else 0.35):
            words += _draw(part.parts, rng, width)
    return words


@cache
def _parse(syntax: bytes) -> tuple[_Part, ...]:
    tokens = re.findall(r"[][]|[^][ ]+", syntax.decode().replace(_UNITS, "unit"))
    return _with_choices(_nested(tokens[::-1]), False)


def _nested(tokens: list[str]) -> list[_Part]:
    """Parse tokens, popped from the end of a reversed list, up to the closing bracket."""
    parts: list[_Part] = []
    while tokens and (token := tokens.pop()) != "]":
        if token == "[":
            inner = _nested(tokens)
            repeats = inner[-1] == "..."
            parts.append(_Optional(_with_choices(inner[:-1] if repeats else inner, True), repeats))
        else:
            parts.append(token)
    return parts


def _with_choices(parts: list[_Part], bracketed: bool) -> tuple[_Part, ...]:
    if "|" not in parts:
        return tuple(parts)
    bar = parts.index("|")
    if isinstance(parts[bar + 1], _Optional):  # `A x | [B] C` means either `A x` or `[B] C`
        return (_Choice((tuple(parts[:bar]), _with_choices(parts[bar + 1 :], False))),)
    start = bar - 1
    if not is_placeholder(parts[bar + 1]) and str(parts[bar + 1]).isalpha():
        while start and is_placeholder(parts[start]):
            start -= 1
    ways, end = [tuple(parts[start:bar])], bar
    while end < len(parts) and parts[end] == "|" and isinstance(parts[end + 1], str):
        first = end = end + 1
        end += 1
        while end < len(parts) and is_placeholder(parts[end]):
            end += 1
        ways.append(tuple(parts[first:end]))
    rest = parts[end:]
    if rest[:1] == ["|"]:
        return (*parts[:start], _Choice((*ways, _with_choices(rest[1:], False))))
    if all(len(way) == 1 for way in ways[:-1]) and not (bracketed and not start and not rest):
        rest, ways[-1] = [*ways[-1][1:], *rest], ways[-1][:1]
    return (*parts[:start], _Choice(tuple(ways)), *_with_choices(rest, False))
