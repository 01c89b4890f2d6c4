"""Random JSON values and paths, over so few names that paths often match."""

from __future__ import annotations

import random
from typing import Any, Final

import msgspec

NAMES: Final = "a", "b", "c"
_NUMBERS: Final = 0, 1, 2, -1, 10, 1.5, 1.0, 1e16, 2**63 - 1, 1e308
_SCALARS: Final = *_NUMBERS[:7], True, False, None, "", "m0", "m1", "M1", 'é"\\]', "13.4,52.5"
_SELECTORS: Final = (
    *[
        "*",
        "0",
        "-1",
        "1",
        "0,0",
        "1:",
        "::-1",
        ":2",
        "'a'",
        "\"b\",'c'",
        "?@.a",
        "?!@.b",
        "?@>1",
        "?@==true",
        "?@.a==$.a",
    ],
    "?(@.a<=1 || @=='m1' && @!=null)",
)


def draw_value(rng: random.Random, depth: int = 3) -> Any:
    """Return a JSON value that is nested up to `depth` levels deep."""
    dice = rng.random()
    if not depth or dice < 0.5 - 0.13 * depth:
        return rng.choice(_SCALARS)
    if dice < 0.55:
        return [draw_value(rng, depth - 1) for _ in range(rng.randrange(4))]
    return {name: draw_value(rng, depth - 1) for name in rng.sample(NAMES, rng.choice((1, 2, 3, 3)))}


def draw_json(rng: random.Random, placeholder: str, element: bytes) -> bytes:
    """Return the text for a placeholder of a JSON command. `element` may be long."""
    if placeholder == "number":
        return msgspec.json.encode(rng.choice(_NUMBERS))
    if placeholder == "json-string":
        return b'"%b"' % element
    value = draw_value(rng)
    return msgspec.json.encode({"a": value, "c": element.decode()} if rng.random() < 0.2 else value)


def draw_segments(rng: random.Random) -> str:
    """Return what follows the `$` of a JSONPath."""
    return "".join(
        rng.choice((".", ".", "..")) + rng.choice((*NAMES, "*"))
        if rng.random() < 0.65
        else f"{rng.choice(('', '', '..'))}[{rng.choice(_SELECTORS)}]"
        for _ in range(rng.choice((0, 0, 1, 1, 1, 2, 3)))
    )


def draw_path(rng: random.Random) -> bytes:
    """Return a JSONPath or a legacy path."""
    segments = draw_segments(rng)
    return (f"${segments}" if rng.random() < 0.7 else segments or ".").encode()
