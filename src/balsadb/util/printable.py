"""Makes untrusted strings safe to print."""

from __future__ import annotations

import sys


def printable(text: str) -> str:
    """Replace newlines, control characters and other unprintable ones with question marks."""
    return "".join(c if c.isprintable() else "?" for c in text)


def say(text: str, *, error: bool = False) -> None:
    """Print lines, with control characters escaped."""
    stream = sys.stderr if error else sys.stdout
    stream.write("\n".join(map(printable, text.split("\n"))) + "\n")
