"""Synchronizes keys from the source to the target.

Each key is read on both sides and written if it differs, so one operation serves both to verify the copy and
to catch up with client writes.

The two sides are read at different times and have different clocks, so a key or field that is expiring may be
on only one of them. That is corrected too, but does not count as a difference.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from operator import itemgetter
from typing import Any, Final

from balsadb.errors import CommandError, UsageError
from balsadb.kv.rdb.content import Content, Elements, Entries, Fields, JsonText, Scores
from balsadb.kv.rdb.loading import load
from balsadb.kv.rdb.modules import KEY_METADATA
from balsadb.kv.rdb.payload import relabel, unseal
from balsadb.kv.rdb.reader import BadPayloadError
from balsadb.kv.store.pages import LIST
from balsadb.migration import slices, stream_groups
from balsadb.migration.batches import batches
from balsadb.migration.lapsing import left_at
from balsadb.migration.live.server import SCANNED
from balsadb.migration.live.source import Source
from balsadb.migration.target import KEY_TOO_LONG, Stored, Target, is_refusal
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.limits import KEY_BYTES_MAX

WHOLE_BYTES_MAX: Final = 2 * 1024 * 1024
"""Keys that use more memory than this in the source are copied in slices."""
PIPELINE_BYTES_MAX: Final = 8 * 1024 * 1024
"""Maximum total size of the values that one pipeline reads from the source."""
SAMPLES: Final = 4_096
"""Elements that `MEMORY USAGE` samples to estimate a key's size. Measuring all could block the source."""
EXPIRY_TOLERANCE_MS: Final = 2_000
"""How far the two sides may disagree on when a key expires.

Their clocks differ, and before Redis 7.0 an expiry time is derived from `PTTL`, and is inexact.
"""
_NO_KEY: Final = -2
"""The reply of `PEXPIRETIME` and `PTTL` for a missing key."""
_STREAM_TYPES: Final = 15, 19, 21, 26, 27, KEY_METADATA
"""The type bytes with which a stream's `DUMP` payload can start."""

type _Dumped = tuple[bytes | None, int]
"""A key's `DUMP` payload, which is None if it does not exist, and its expiry time."""


@dataclass
class Outcome:
    """The result of synchronizing a batch of keys."""

    differed: int = 0
    """The number of keys that were written or deleted in the target, except those that were expiring."""
    failed: dict[bytes, str] = field(default_factory=dict)
    """Keys that could not be synchronized, with the reason."""
    streams: list[bytes] = field(default_factory=list)
    """Streams that may have consumer groups."""


class Copier:
    """Copies keys from one source database to one target database. Thread-safe."""

    def __init__(self, source: Source, database: int, target: Target, into: int) -> None:
        self._source, self._database = source, database
        self._target, self._into = target, into
        self._has_pexpiretime = True

    def copy(self, keys: list[bytes]) -> Outcome:
        """Copy keys that are known to be missing from the target."""
        return self.sync(keys, is_new=True)

    def copy_missing(self, keys: list[bytes]) -> Outcome:
        """Copy only the keys that the target does not have."""
        return self.sync(self._missing(keys))

    def _missing(self, keys: list[bytes]) -> list[bytes]:
        """Return the keys that the target does not have."""
        short = [key for key in keys if len(key) <= KEY_BYTES_MAX]
        with suppress(CommandError, UsageError):  # one command can't name keys of several shards
            if self._target.clerk(self._into).execute("EXISTS", *short) == len(keys):
                return []
        counts = self._target.run(self._into, [("EXISTS", key) for key in short])
        here = {key for key, count in zip(short, counts, strict=True) if count == 1}
        return [key for key in keys if key not in here]

    def sync(self, keys: list[bytes], is_new: bool = False) -> Outcome:
        """Make the target's keys match the source. `is_new` assumes that the target has none of `keys`."""
        outcome = Outcome(failed={key: KEY_TOO_LONG for key in keys if len(key) > KEY_BYTES_MAX})
        sizes = self._sizes([key for key in keys if key not in outcome.failed])
        small = [one for one in sizes.items() if one[1] <= WHOLE_BYTES_MAX]
        for some in batches(small, itemgetter(1), PIPELINE_BYTES_MAX, SCANNED):
            equal = set() if is_new else self._equal_strings([key for key, _ in some])
            if rest := [key for key, _ in some if key not in equal]:
                self._sync_whole(rest, is_new, outcome)
        for key, size in sizes.items():
            if size > WHOLE_BYTES_MAX:
                self._sync_slices(key, outcome)
        return outcome

    def _sizes(self, keys: list[bytes]) -> dict[bytes, int]:
        """Return each key's memory usage in the source; 0 if it is not available."""

        def measure(some: list[bytes], samples: int) -> dict[bytes, int]:
            replies = self._source.ask_each(
                self._database, some, lambda key: (b"MEMORY", b"USAGE", key, b"SAMPLES", samples)
            )
            return {
                key: size if isinstance(size, int) else 0 for key, size in zip(some, replies, strict=True)
            }

        sizes = measure(keys, SAMPLES)
        # The first MEMORY USAGE gives only an estimate for keys with more than SAMPLES elements. Any key of
        # more than SAMPLES bytes may have that many, so measure such keys again without sampling, except
        # those that are already large enough to be copied in slices.
        return sizes | measure([key for key, size in sizes.items() if SAMPLES < size <= WHOLE_BYTES_MAX], 0)

    def _equal_strings(self, keys: list[bytes]) -> set[bytes]:
        """Return the keys that are equal strings on both sides. That is much cheaper than with `DUMP`."""
        try:
            values = self._target.clerk(self._into).execute("MGET", *keys)
        except CommandError, UsageError:  # one command can't name keys of several shards
            values = self._target.run(self._into, [(b"GET", key) for key in keys])
        ours = {key: value for key, value in zip(keys, values, strict=True) if isinstance(value, bytes)}
        theirs = self._source.ask_each(self._database, list(ours), lambda key: (b"GET", key))
        same = [key for key, value in zip(ours, theirs, strict=True) if value == ours[key]]
        if not same:
            return set()
        own_expiries = self._target.run(self._into, [(b"PEXPIRETIME", key) for key in same])
        return {
            key
            for key, expiry, own in zip(same, self._expiry_times(same), own_expiries, strict=True)
            if isinstance(expiry, int) and _NO_KEY not in (expiry, own) and self._same_expiry(expiry, own)
        }

    def _sync_whole(self, keys: list[bytes], is_new: bool, outcome: Outcome) -> None:
        """Compare and copy keys with `DUMP` and `RESTORE`."""
        payloads = self._source.ask_each(self._database, keys, lambda key: (b"DUMP", key))
        expiries = self._expiry_times(keys)
        ours: list[Any] = [None] * (2 * len(keys))
        if not is_new:
            ours = self._target.run(self._into, [(n, key) for key in keys for n in (b"DUMP", b"PEXPIRETIME")])
        changed: list[Stored] = []
        gone: list[bytes] = []
        horizon = cache(self._horizon)
        for key, payload, expiry, own, own_expiry in zip(
            keys, payloads, expiries, ours[::2], ours[1::2], strict=True
        ):
            if any(isinstance(reply, CommandError) for reply in (payload, expiry, own, own_expiry)):
                # DUMP or PEXPIRETIME failed: reply too long, or no ACL permission.
                self._sync_slices(key, outcome)
                continue
            known = None if payload is None or expiry == _NO_KEY else relabel(payload)
            if known is not None and _may_have_groups(known):
                outcome.streams.append(key)
            has_same_expiry = own is not None and self._same_expiry(expiry, own_expiry)
            if known is own is None or (known is not None and has_same_expiry and is_same(known, own)):
                continue
            if known is None:
                gone.append(key)
            else:
                changed.append(Stored(self._database, key, max(0, expiry), known))
            if is_new or _differs_at(horizon, (known, expiry), (own, own_expiry), has_same_expiry):
                outcome.differed += 1
        refused = self._target.write(self._into, changed)
        for key in refused:
            # RESTORE failed. Writing the key in slices may succeed, or give a clearer error.
            self._sync_slices(key, outcome)
        self._delete(gone, outcome)

    def _sync_slices(self, key: bytes, outcome: Outcome) -> None:
        """Compare a key with the source's, and copy it if it differs, in batches of elements."""
        there, here = self._source.asker(self._database, key), self._target.clerk(self._into).execute
        try:
            kind, (expiry,) = there("TYPE", key).decode(), self._expiry_times([key])
            if isinstance(expiry, CommandError):
                raise expiry
            if kind == "none" or expiry == _NO_KEY:
                outcome.differed += here("EXISTS", key)
                self._delete([key], outcome)
                return
            if kind == "stream":
                outcome.streams.append(key)
            if not (slices.is_equal(kind, there, here, key) or self._differs_by_expiring_fields(kind, key)):
                self._target.write_slices(self._into, key, slices.fetch(kind, there, key), expiry)
            elif self._same_expiry(expiry, here("PEXPIRETIME", key)):
                return
            else:
                here(*(("PEXPIREAT", key, expiry) if expiry > 0 else ("PERSIST", key)))
            outcome.differed += 1
        except CommandError as error:
            if not is_refusal(error):
                raise
            outcome.failed[key] = str(error)

    def _differs_by_expiring_fields(self, kind: str, key: bytes) -> bool:
        """Return whether a key is a hash on both sides, and all fields in which they differ are expiring."""
        there, here = self._source.asker(self._database, key), self._target.clerk(self._into).execute
        return (
            kind == "hash" == here("TYPE", key).decode()
            and slices.has_lasting_fields(there, here, key, self._horizon)
            and slices.has_lasting_fields(here, there, key, self._horizon)
        )

    def _horizon(self) -> int:
        """Return the time up to which a key counts as expiring; 0 if the source does not tell its time."""
        try:
            return stream_groups.now_ms(self._source.asker(self._database, b"")) + EXPIRY_TOLERANCE_MS
        except CommandError:
            return 0

    def _delete(self, keys: list[bytes], outcome: Outcome) -> None:
        """Delete from the target `keys` that the source lacks, once sure that the source kept its data."""
        for server in {self._source.server_of(key) for key in keys}:
            # Keys may also be missing because the source has lost all its data, which a replica or a proxy
            # can do while our connection stays open. Then the import must stop and keep its copies.
            server.verify()
        for key, reply in zip(
            keys, self._target.run(self._into, [("DEL", key) for key in keys]), strict=True
        ):
            if isinstance(reply, CommandError):
                outcome.failed[key] = f"the source lacks it, and it can't be removed here: {reply}"

    def _expiry_times(self, keys: list[bytes]) -> list[Any]:
        """Return each source key's expiry time in the form of `PEXPIRETIME`, or its CommandError."""
        if self._has_pexpiretime:
            expiries = self._source.ask_each(self._database, keys, lambda key: (b"PEXPIRETIME", key))
            if not any(
                isinstance(expiry, CommandError) and "pexpiretime" in str(expiry).lower()
                for expiry in expiries
            ):
                return expiries
            self._has_pexpiretime = False
        left = self._source.ask_each(self._database, keys, lambda key: (b"PTTL", key))
        now_ms = stream_groups.now_ms(self._source.asker(self._database, keys[0]))
        return [now_ms + time if isinstance(time, int) and time >= 0 else time for time in left]

    def _same_expiry(self, expiry: int, own: object) -> bool:
        tolerance = 0 if self._has_pexpiretime else EXPIRY_TOLERANCE_MS
        return isinstance(own, int) and abs(max(expiry, 0) - max(own, 0)) <= tolerance


def _may_have_groups(payload: bytes) -> bool:
    if payload[0] not in _STREAM_TYPES:
        return False
    try:
        content = load(unseal(payload))
    except BadPayloadError, CommandFailed:
        return True
    return isinstance(content, Entries) and bool(content.groups)


def is_same(payload: bytes, own: bytes) -> bool:
    """Return whether two `DUMP` payloads hold the same value, regardless of encoding."""
    if payload == own:
        return True
    try:
        return _is_equal(load(unseal(payload)), load(unseal(own)))
    except BadPayloadError, CommandFailed:
        return False


def _differs_at(horizon: Callable[[], int], there: _Dumped, here: _Dumped, has_same_expiry: bool) -> bool:
    """Return whether two versions of a key still differ once the time `horizon()` has come."""
    try:
        theirs, ours = (
            None if payload is None else left_at(horizon(), load(unseal(payload)), expiry)
            for payload, expiry in (there, here)
        )
    except BadPayloadError, CommandFailed:
        return True
    if theirs is None or ours is None:
        return theirs is not ours
    return not (has_same_expiry and _is_equal(theirs, ours))


def _is_equal(theirs: Content, ours: Content) -> bool:
    if isinstance(theirs, Entries) and isinstance(ours, Entries):
        return theirs.entries == ours.entries and stream_groups.are_equal(theirs, ours)
    return bool(_comparable(theirs) == _comparable(ours))


def _comparable(content: Content) -> Any:
    match content:
        case Elements():
            return content.elements if content.kind == LIST else set(content.elements)
        case Scores():
            return dict(content.pairs)
        case Fields():
            return dict(content.pairs), content.deadlines
        case JsonText():
            return JsonText, slices.compact(content.text)
        case _:
            return content
