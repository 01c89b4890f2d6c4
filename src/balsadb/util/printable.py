"""Makes untrusted strings safe to print."""

from __future__ import annotations


def printable(text: str) -> str:
    """Replace newlines, control characters and other unprintable ones with question marks."""
    return "".join(c if c.isprintable() else "?" for c in text)
