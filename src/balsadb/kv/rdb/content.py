"""What a payload holds, before it becomes the value of a key."""

from __future__ import annotations

from typing import Final, TypeAlias

from balsadb.kv.types.streams import Entry


class Elements:
    """A list, or a set, whose elements are all different."""

    __slots__ = ("elements", "kind")

    def __init__(self, kind: int, elements: list[bytes]) -> None:
        self.kind = kind
        self.elements = elements


class Scores:
    """A sorted set."""

    __slots__ = ("scores",)

    def __init__(self, scores: dict[bytes, float]) -> None:
        self.scores = scores


class Fields:
    """A hash."""

    __slots__ = ("deadlines", "values")

    def __init__(self, values: dict[bytes, bytes], deadlines: dict[bytes, int]) -> None:
        self.values = values
        self.deadlines = deadlines
        """At which true time some of the fields expire."""


class Consumer:
    """One consumer of a group of a stream."""

    __slots__ = ("active_ms", "name", "pending", "seen_ms")

    def __init__(self, name: bytes, seen_ms: int, active_ms: int, pending: list[bytes]) -> None:
        self.name = name
        self.seen_ms = seen_ms
        """True time at which it asked last."""
        self.active_ms = active_ms
        """The same for when it got something last; -1 for never."""
        self.pending = pending
        """Ids of the entries that are with it."""


UNTOLD: Final = -2
"""What a group has read, as formats before Redis 7.0 say it: not at all."""


class ReadingGroup:
    """One group of a stream."""

    __slots__ = ("consumers", "delivered", "name", "pending", "read")

    def __init__(self, name: bytes, delivered: bytes, read: int) -> None:
        self.name = name
        self.delivered = delivered
        """The last id that it has got."""
        self.read = read
        """How many entries that were; -1 where that was not known, and `UNTOLD`."""
        self.pending: dict[bytes, tuple[int, int]] = {}
        """By id: the true time of the last delivery, and how many there were."""
        self.consumers: list[Consumer] = []


class Entries:
    """A stream."""

    __slots__ = ("added", "deleted", "entries", "groups", "last")

    def __init__(self, entries: list[Entry], last: bytes, deleted: bytes, added: int) -> None:
        self.entries = entries
        self.last = last
        """The newest id that was ever given."""
        self.deleted = deleted
        """The greatest one that was deleted."""
        self.added = added
        """How many entries were ever added."""
        self.groups: list[ReadingGroup] = []


Content: TypeAlias = bytes | Elements | Scores | Fields | Entries
