"""Tells whether the lines of a password file are one wrapped secret, and whether one can be guessed."""

from __future__ import annotations

import math
import re
from collections.abc import Sequence
from typing import Final

BITS_MIN: Final = 60
"""A node delays wrong passwords of `default`, but answers tens of thousands a second."""

_WRAPPED: Final = re.compile(
    # openssl, base64 and base32, perhaps followed by `tr` to get other characters or to remove the padding
    rb"(?![0-9a-f]{64}\n)(?:(?:[\w+/-]{64}\n)+|(?:[\w+/-]{76}\n)+)"
    rb"(?:(?:[A-Za-z0-9+/]{4})+|[\w+/-]*=+)"
    rb"|(?:[0-9a-f]{60}\n)+(?:[0-9a-f]{2})+"  # xxd -p
    rb"|(?:[0-9a-f]{64}\n)+(?:[0-9a-f]{2}){1,3}"  # fold
    rb"|(?![0-9a-f]{64}\n)(?:[\w+/-]{54,76}\n)+[\w+/-]{1,6}"
)
_COMMON: Final = re.compile(
    rb"p[a@]ss?w[o0]?r?d|secret|change.?(?:me|it|this)|balsa(?:db)?|redis|admin|default|example|welcome|letmein"
    rb"|qwert[yz](?:uiop)?|asdf(?:ghjkl)?|foobared|hunter|master|test"
)
_ALPHABETS: Final = (rb"[0-9]", 10), (rb"[a-z]", 26), (rb"[A-Z]", 26), (rb"[^0-9a-zA-Z]", 16)


def looks_wrapped(lines: Sequence[bytes]) -> bool:
    """Tell whether lines are what a tool makes of one long secret."""
    is_last_shorter = len(lines) > 1 and len(lines[-1]) < len(lines[0])
    return (is_last_shorter or len(lines) > 2) and _WRAPPED.fullmatch(b"\n".join(lines)) is not None


def can_be_guessed(password: bytes) -> bool:
    """Tell whether a password is too short, once common words, repetitions and runs such as 1234 are gone."""
    alphabet = sum(size for pattern, size in _ALPHABETS if re.search(pattern, password))
    rest = _COMMON.sub(b"*", password.lower())
    triples = {rest[at : at + 3] for at in range(len(rest))}
    steps = [(one[1] - one[0], one[2] - one[1]) for one in triples if len(one) == 3]
    length = len(triples) - sum(step in ((1, 1), (-1, -1)) for step in steps)
    return length * math.log2(alphabet or 1) < BITS_MIN
