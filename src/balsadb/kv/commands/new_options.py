"""Recognizes the options that feature level 4 has added to older commands.

Below that level a handler rejects such an option, as older versions do. A node looks for these options before
it proposes a command, so that the client learns the real reason (`replica/writes/levels.py`).
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol.limits import NAME_BYTES_MAX

_THRESHOLDS: Final = (b"MAXLEN", b"MINID")
_TRIMMING: Final = {b"MAXLEN": 1, b"MINID": 1, b"LIMIT": 1, b"NOMKSTREAM": 0}
_SETTING: Final = {
    **dict.fromkeys((b"NX", b"XX", b"GET", b"KEEPTTL"), 0),
    **dict.fromkeys((b"EX", b"PX", b"EXAT", b"PXAT", b"IFEQ"), 1),
}
_POLICIES: Final = frozenset({b"KEEPREF", b"DELREF", b"ACKED"})
_OPTIONS: Final[dict[bytes, tuple[int, dict[bytes, int], frozenset[bytes]]]] = {
    b"SET": (3, _SETTING, frozenset({b"IFNE", b"IFDEQ", b"IFDNE"})),
    b"BITOP": (1, {}, frozenset({b"DIFF", b"DIFF1", b"ANDOR", b"ONE"})),
    b"XADD": (2, _TRIMMING, _POLICIES | {b"IDMP", b"IDMPAUTO"}),
    b"XTRIM": (2, _TRIMMING, _POLICIES),
    b"XREADGROUP": (1, {b"GROUP": 2, b"COUNT": 1, b"BLOCK": 1, b"NOACK": 0}, frozenset({b"CLAIM"})),
}
"""For each command: the index of its first option, its older options with their numbers of values, and its
new options."""


def has_new_option(name: bytes, argv: list[bytes]) -> bool:
    """Tell whether a call of the command `name` needs feature level 4 because of one of its options."""
    found = _OPTIONS.get(name)
    if found is None:
        return False
    at, older, newer = found
    while at < len(argv):
        option = argv[at][:NAME_BYTES_MAX].upper()
        if option not in older:
            return option in newer
        if option in _THRESHOLDS and argv[at + 1 : at + 2] in ([b"~"], [b"="]):
            at += 1
        at += 1 + older[option]
    return False
