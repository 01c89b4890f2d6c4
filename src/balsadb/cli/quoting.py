"""Shows any bytes as text that can't control a terminal, and that can be typed at the shell's prompt."""

from __future__ import annotations

import re
from typing import Final

_SPECIAL: Final = re.compile(r'["\\]')
_ESCAPES: Final = {"\n": r"\n", "\r": r"\r", "\t": r"\t", "\a": r"\a", "\b": r"\b"}


def quoted(value: bytes) -> str:
    """Return a value in double quotes, escaped so that it can be typed at the prompt."""
    return f'"{_escaped(_SPECIAL.sub(lambda found: chr(92) + found[0], text_of(value)))}"'


def text_of(value: bytes) -> str:
    """Decode a value; bytes that are not UTF-8 become unprintable surrogates."""
    return value.decode(errors="surrogateescape")


def _escaped(text: str) -> str:
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else _ESCAPES.get(c) or _hex(c) for c in text)


def _hex(character: str) -> str:
    return "".join(rf"\x{byte:02x}" for byte in character.encode(errors="surrogateescape"))


def printable_key(key: bytes) -> str:
    """Format a key as one printable line, escaped so that different keys look different."""
    text = key.decode("utf-8", "backslashreplace") if b"\\" not in key else ""
    return text if text.isprintable() and text else repr(key)[2:-1]
