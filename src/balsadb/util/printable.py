"""Texts from elsewhere, as they may be shown."""

from __future__ import annotations


def printable(text: str) -> str:
    """Return a text as one line that does nothing to a terminal: other characters become question marks."""
    return "".join(c if c.isprintable() else "?" for c in text)
