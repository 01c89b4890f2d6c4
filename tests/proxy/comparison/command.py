"""A command that is sent to both sides."""

import shlex
from typing import NamedTuple

from balsadb.resp.decode import encode_command

NODE, PROXY = SIDES = 0, 1
SHOWN_BYTES = 100
_CONTAINERS = b"CLIENT", b"SESSION"


class Pair(NamedTuple):
    """An argument with a value for each side, such as a client id."""

    node: bytes
    proxy: bytes


class Command(NamedTuple):
    words: tuple
    silent: bool = False
    """True if it gets no reply."""
    raw: bytes = b""
    """Bytes to send instead of the encoded words."""

    @property
    def name(self):
        """In upper case; with the subcommand for CLIENT and SESSION."""
        return b" ".join(self.words[: 2 if self.words[0].upper() in _CONTAINERS else 1]).upper()

    def encoded(self, side):
        return self.raw or encode_command([one[side] if isinstance(one, Pair) else one for one in self.words])

    def __str__(self):
        return shown(self.raw) if self.raw else " ".join(map(_shown_word, self.words))


def command(given):
    """Make a command of a line, or of a list of strings, bytes, numbers and pairs."""
    if isinstance(given, Command):
        return given
    words = shlex.split(given) if isinstance(given, str) else given
    return Command(tuple(one if isinstance(one, bytes | Pair) else str(one).encode() for one in words))


def silent(given):
    return command(given)._replace(silent=True)


def shown(data, limit=SHOWN_BYTES):
    return repr(data[:limit])[1:] + (f"...({len(data)} bytes)" if len(data) > limit else "")


def _shown_word(word):
    if isinstance(word, Pair):
        return shown(word.proxy)
    text = shown(word)
    return text[1:-1] if word and len(word) == len(text) - 2 and b" " not in word else text
