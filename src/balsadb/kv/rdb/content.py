"""The decoded contents of an RDB payload, independent of how keys are stored."""

from __future__ import annotations

from typing import Final

from balsadb.kv.types.streams import Entry


class Elements:
    """The elements of a list, or the distinct members of a set."""

    __slots__ = ("elements", "kind")

    def __init__(self, kind: int, elements: list[bytes]) -> None:
        self.kind = kind
        self.elements = elements


class Scores:
    """The decoded content of a sorted set."""

    __slots__ = ("pairs",)

    def __init__(self, pairs: list[tuple[bytes, float]]) -> None:
        self.pairs = pairs
        """Distinct members with their scores. Not a dict, whose growth would stall a node (rule B4)."""


class Fields:
    """The decoded content of a hash."""

    __slots__ = ("deadlines", "pairs")

    def __init__(self, pairs: list[tuple[bytes, bytes]], deadlines: dict[bytes, int]) -> None:
        self.pairs = pairs
        """Distinct fields with their values."""
        self.deadlines = deadlines
        """Wall-clock expiry times of the fields that have one."""


class Consumer:
    """One consumer of a group of a stream."""

    __slots__ = ("active_ms", "name", "pending", "seen_ms")

    def __init__(self, name: bytes, seen_ms: int, active_ms: int, pending: list[bytes]) -> None:
        self.name = name
        self.seen_ms = seen_ms
        """Wall-clock time of the consumer's last attempt to read."""
        self.active_ms = active_ms
        """Wall-clock time of the last delivery to the consumer; -1 for never."""
        self.pending = pending
        """Ids of the consumer's pending entries."""


UNTOLD: Final = -2
"""Placeholder for a consumer group's entries-read counter in RDB formats before Redis 7.0, which lack it."""


class ReadingGroup:
    """A consumer group of a stream."""

    __slots__ = ("consumers", "delivered", "name", "pending", "read")

    def __init__(self, name: bytes, delivered: bytes, read: int) -> None:
        self.name = name
        self.delivered = delivered
        """The id of the last entry delivered to the group."""
        self.read = read
        """The entries-read counter; -1 if unknown, `UNTOLD` if the format lacks it."""
        self.pending: dict[bytes, tuple[int, int]] = {}
        """The pending entries by id: wall-clock time of the last delivery, and delivery count."""
        self.consumers: list[Consumer] = []


class Entries:
    """The decoded content of a stream."""

    __slots__ = ("added", "deleted", "entries", "groups", "last")

    def __init__(self, entries: list[Entry], last: bytes, deleted: bytes, added: int) -> None:
        self.entries = entries
        self.last = last
        """The stream's last generated id."""
        self.deleted = deleted
        """The greatest id that was deleted."""
        self.added = added
        """How many entries were ever added."""
        self.groups: list[ReadingGroup] = []


class JsonText:
    """The text of a JSON document."""

    __slots__ = ("text",)

    def __init__(self, text: bytes) -> None:
        self.text = text


type Content = bytes | Elements | Scores | Fields | Entries | JsonText
