"""The options of a search."""

from __future__ import annotations

from typing import Final

type Options = dict[bytes, list[bytes]]
"""The arguments of each option, without their count."""

_COUNTED: Final = b"PARAMS", b"INFIELDS", b"INKEYS", b"RETURN", b"LOAD"
_LENGTHS: Final = {
    **dict.fromkeys(b"NOCONTENT WITHSCORES ADDSCORES VERBATIM INORDER ASC DESC".split(), 0),
    **dict.fromkeys(b"SORTBY SLOP SCORER LANGUAGE".split(), 1),
    b"LIMIT": 2,
    b"FILTER": 3,
}


def parse_options(arguments: list[bytes]) -> Options:
    """Parse what follows the query."""
    words = iter(arguments)
    options = {}
    for name in words:
        count = int(next(words)) if name in _COUNTED else _LENGTHS[name]
        options[name] = [next(words) for _ in range(count)]
    return options
