"""The running checksum of what entries have done, by which nodes notice that they differ (rule S10).

Commands note each change in `RecordSpace.effects`: of keys, and of the items of collections. Pages are no
part of it, so how a tree is laid out does not matter. What is noted is a format of feature level 4: a node
that notes otherwise has diverged.
"""

from __future__ import annotations

from typing import Final

import google_crc32c
import msgspec

from balsadb.kv.store.pages import Collection
from balsadb.kv.types.streams import outline

_EXTEND: Final = google_crc32c.extend


def _outline(value: object) -> object:
    """Stand in for a stream, as it is when its entry ends."""
    assert isinstance(value, Collection)
    return outline(value)


_ENCODE: Final = msgspec.msgpack.Encoder(enc_hook=_outline).encode


def extend(checksum: int, effects: list[object]) -> int:
    """Return the checksum after one more entry. Two checksums that differ never become equal again by the
    same effects."""
    extended: int = _EXTEND(checksum, _ENCODE(effects))
    return extended
