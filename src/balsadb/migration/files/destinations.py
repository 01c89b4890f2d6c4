"""Chooses the RDB encoding that a given version of Redis or Valkey can load."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from balsadb.errors import UsageError
from balsadb.kv.rdb import dumping
from balsadb.kv.rdb.content import Content, Entries, Fields
from balsadb.kv.rdb.packed import has_disputed_size
from balsadb.kv.rdb.payload import VALKEY_VERSION
from balsadb.kv.types.streams import FIRST

_NAME: Final = re.compile(r"(redis|valkey)-(\d{1,3})(?:\.(\d{1,3}))?(?:\.\d+)?")
_CHOOSE: Final = "Say which server is to load the file, as in --for redis-8.8 or --for valkey-9.1"


class Encoded(NamedTuple):
    """A value in RDB encoding."""

    body: bytes
    """The RDB type byte, followed by the encoded value."""
    version: int
    """The oldest RDB version that supports this encoding."""
    loss: str = ""
    """A message that says what this encoding can't preserve; empty if it is lossless."""


class Destination(NamedTuple):
    """The Redis or Valkey version that will load an export (`--for`); by default, Redis 7.0 or later."""

    name: str = ""
    version: int = dumping.VERSION
    """The newest RDB version that BalsaDB can write and the destination server can load."""
    is_tight: bool = False
    """Whether the server needs the listpack variant of Redis 8.8 and Valkey 9.1 (`packed.DISPUTED_SIZES`)."""

    @property
    def has_functions(self) -> bool:
        """Whether the server supports functions."""
        return self.version >= dumping.VERSION

    def encode(self, key: str, content: Content) -> Encoded:
        """Encode a value in the oldest RDB format that preserves it.

        Raises UsageError if servers encode the value differently and `--for` does not name one.
        """
        version, loss = dumping.OLDEST_VERSION, ""
        if isinstance(content, Fields) and content.deadlines:
            if not self.name:
                problem = "which Redis and Valkey store differently"
                raise UsageError(f"{key} has fields that expire, {problem}. {_CHOOSE}")
            if self.version > dumping.VERSION:
                version = self.version
            else:
                content, loss = Fields(content.pairs, {}), f"its fields will not expire in {self.name}"
        elif isinstance(content, Entries):
            if content.groups or content.deleted != FIRST or content.added != len(content.entries):
                # This stream needs Redis 7.0's format: older ones lack counters such as `entries-added`.
                version = min(self.version, dumping.VERSION)
            words = (word for _, fields in content.entries for word in fields)
            if not self.name and any(map(has_disputed_size, words)):
                problem = "of a length that versions of Redis store differently"
                raise UsageError(f"{key} has a field or value {problem}. {_CHOOSE}")
        return Encoded(dumping.encode(content, version, self.is_tight), version, loss)


def parse_destination(text: str | None) -> Destination:
    """Parse the value of `--for`. Raises UsageError."""
    if text is None:
        return Destination()
    match = _NAME.fullmatch(text.lower())
    release = (int(match[2]), int(match[3] or 0)) if match else (0, 0)
    if match is None or release < ((5, 0) if match[1] == "redis" else (7, 0)):
        raise UsageError(f"--for {text}: write redis-5 or later, or valkey-7 or later, as in --for redis-6.2")
    if match[1] == "valkey":
        version = VALKEY_VERSION if release >= (9, 0) else dumping.VERSION
        return Destination(text, version, release >= (9, 1))
    if release < (7, 4):
        return Destination(text, dumping.OLDEST_VERSION if release < (7, 0) else dumping.VERSION)
    return Destination(text, dumping.VERSION_WITH_DEADLINES, release >= (8, 8))
