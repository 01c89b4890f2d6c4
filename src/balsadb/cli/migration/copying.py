"""Making keys here what they are in a Redis.

Keys are read in both places, and those that differ are written: to catch up with what clients have changed
and to compare are the same.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from balsadb.cli.migration import slices
from balsadb.cli.migration.source import Source
from balsadb.client.blocking import BlockingClerk
from balsadb.client.encoding import Word
from balsadb.errors import BalsaError, CommandError
from balsadb.kv.pages import LIST
from balsadb.kv.rdb.content import Content, Elements, Entries, Fields, Scores
from balsadb.kv.rdb.loading import load
from balsadb.kv.rdb.payload import unseal
from balsadb.kv.rdb.reader import BadPayloadError
from balsadb.kv.refusals import Refused

WHOLE_BYTES_MAX: Final = 2 * 1024 * 1024
"""What takes more memory in the Redis is copied in slices."""
TOGETHER_BYTES_MAX: Final = 8 * 1024 * 1024
"""Bytes of values that are asked for, or written, at a time."""
EXPIRY_TOLERANCE_MS: Final = 2_000
"""Before Redis 7.0 one can only ask how much time is left."""
_STREAM_TYPES: Final = 15, 19, 21
"""The first byte of a stream's payload, in the formats of Redis 5, 7.0 and 7.2."""


@dataclass
class Outcome:
    """What became of some keys."""

    keys: list[bytes]
    differed: list[bytes] = field(default_factory=list)
    """Keys that were written or removed here."""
    failed: dict[bytes, str] = field(default_factory=dict)
    """Keys that can't be here what they are there, and why."""
    streams: list[bytes] = field(default_factory=list)
    """Streams that may have consumer groups."""


class Copier:
    """Copies keys of one database. Each thread needs its own."""

    def __init__(self, source: Source, clerk: BlockingClerk, database: int) -> None:
        self._source = source.copy()
        self._source.select(database)
        self._clerk = clerk
        self._tells_dates = True

    def copy(self, keys: list[bytes]) -> Outcome:
        """Write keys that are not here."""
        return self.sync(keys, is_new=True)

    def copy_missing(self, keys: list[bytes]) -> Outcome:
        """Write those keys that are not here, and leave the others."""
        if self._clerk.exists(*keys) == len(keys):
            return Outcome([])
        counts = self._ask_all([(b"EXISTS", key) for key in keys])
        return self.copy([key for key, count in zip(keys, counts, strict=True) if count != 1])

    def sync(self, keys: list[bytes], is_new: bool = False) -> Outcome:
        """Make keys here what they are there. `is_new`: none of them is here."""
        outcome = Outcome(keys)
        told = self._source.ask_all([(b"MEMORY", b"USAGE", key) for key in keys])
        sized = [(key, size if isinstance(size, int) else 0) for key, size in zip(keys, told, strict=True)]
        for some in _together([one for one in sized if one[1] <= WHOLE_BYTES_MAX]):
            self._sync_whole(some, is_new, outcome)
        for key, size in sized:
            if size > WHOLE_BYTES_MAX:
                self._sync_slices(key, outcome)
        return outcome

    def _sync_whole(self, keys: list[bytes], is_new: bool, outcome: Outcome) -> None:
        """Compare and write keys as `DUMP` and `RESTORE` bring them."""
        payloads, dates = self._source.ask_all([(b"DUMP", key) for key in keys]), self._dates(keys)
        ours: list[Any] = [None] * (2 * len(keys))
        if not is_new:
            ours = self._ask_all([(name, key) for key in keys for name in (b"DUMP", b"PEXPIRETIME")])
        commands: list[tuple[bytes, ...]] = []
        for key, payload, date, own, own_date in zip(
            keys, payloads, dates, ours[::2], ours[1::2], strict=True
        ):
            if isinstance(payload, CommandError):
                raise payload
            if payload is None:
                if own is not None:
                    commands.append((b"DEL", key))
                continue
            if _may_have_groups(payload):
                outcome.streams.append(key)
            if not (isinstance(own, bytes) and self._is_same_date(date, own_date) and is_same(payload, own)):
                commands.append((b"RESTORE", key, b"%d" % max(0, date), payload, b"REPLACE", b"ABSTTL"))
        for command, answer in zip(commands, self._ask_all(commands), strict=True):
            if isinstance(answer, BalsaError):
                self._sync_slices(command[1], outcome)  # it has too many elements to be written at once
            elif answer:
                outcome.differed.append(command[1])

    def _sync_slices(self, key: bytes, outcome: Outcome) -> None:
        """Compare and write a key in slices."""
        try:
            kind = self._source.ask("TYPE", key).decode()
            if kind == "string":
                slices.check_string(key, self._source.ask("STRLEN", key))
            elif kind == "stream":
                outcome.streams.append(key)
            date, own_date = self._dates([key])[0], self._clerk.execute("PEXPIRETIME", key)
            if slices.is_equal(kind, self._source.ask, self._clerk.execute, key):
                if self._is_same_date(date, own_date):
                    return
            else:
                slices.copy(kind, self._source.ask, self._write, key)
            self._write([["PERSIST", key] if date <= 0 else ["PEXPIREAT", key, date]])
            outcome.differed.append(key)
        except (CommandError, KeyError) as error:
            outcome.failed[key] = str(error)

    def _dates(self, keys: list[bytes]) -> list[int]:
        """Return when keys of the Redis expire, in milliseconds since 1970; less than 1 for never."""
        if self._tells_dates:
            dates = self._source.ask_all([(b"PEXPIRETIME", key) for key in keys])
            if not any(isinstance(date, CommandError) for date in dates):
                return dates
            self._tells_dates = False
        left = self._source.ask_all([["PTTL", key] for key in keys])
        for time in left:
            if isinstance(time, CommandError):
                raise time
        seconds, micros = self._source.ask("TIME")
        now_ms = int(seconds) * 1000 + int(micros) // 1000
        return [now_ms + time if time > 0 else -1 for time in left]

    def _is_same_date(self, date: int, own: int) -> bool:
        tolerance = 0 if self._tells_dates else EXPIRY_TOLERANCE_MS
        return date == own or bool(abs(max(date, 0) - max(own, 0)) <= tolerance)

    # ----------------------------------------------------------------------- here

    def _ask_all(self, commands: Sequence[Sequence[Word]]) -> list[Any]:
        answers: list[Any] = []
        for some in _together([(command, sum(_size(word) for word in command)) for command in commands]):
            pipeline = self._clerk.pipeline()
            for command in some:
                pipeline.execute(*command)
            answers += pipeline.run()
        return answers

    def _write(self, commands: list[Sequence[Word]]) -> None:
        for answer in self._ask_all(commands):
            if isinstance(answer, BalsaError):
                raise answer

    def close(self) -> None:
        """Close the connection to the Redis."""
        self._source.close()


def _may_have_groups(payload: bytes) -> bool:
    if payload[0] not in _STREAM_TYPES:
        return False
    try:
        content = load(unseal(payload))
    except (BadPayloadError, Refused):
        return True
    return isinstance(content, Entries) and bool(content.groups)


def _size(word: Word) -> int:
    return len(word) if isinstance(word, bytes) else 8


def _together(sized: Sequence[tuple[Any, int]]) -> Iterator[list[Any]]:
    """Yield things in groups that are not too large."""
    group: list[Any] = []
    total = 0
    for one, size in sized:
        if group and total + size > TOGETHER_BYTES_MAX:
            yield group
            group, total = [], 0
        group.append(one)
        total += size
    if group:
        yield group


def is_same(payload: bytes, own: bytes) -> bool:
    """Tell whether two payloads hold the same value, in whatever form."""
    if payload == own:
        return True
    try:
        return bool(_comparable(load(unseal(payload))) == _comparable(load(unseal(own))))
    except (BadPayloadError, Refused):
        return False


def _comparable(content: Content) -> Any:
    match content:
        case Elements():
            return content.elements if content.kind == LIST else set(content.elements)
        case Scores():
            return content.scores
        case Fields():
            return content.values, content.deadlines
        case Entries():
            groups = {
                group.name: (group.delivered, {one.name: sorted(one.pending) for one in group.consumers})
                for group in content.groups
            }
            return content.entries, content.last, groups
        case _:
            return content
