"""A running checksum of the effects of all entries, which detects diverged replicas (rule S10).

Commands append each change to a key or to a collection's item to `RecordSpace.effects`. Pages are not
included, so the layout of a tree does not matter. The form of the effects is a format of feature level 4: a
node that records them differently counts as diverged.
"""

from __future__ import annotations

from typing import Final

import google_crc32c
import msgspec

from balsadb.kv.store.pages import Collection
from balsadb.kv.types.streams import outline

_EXTEND: Final = google_crc32c.extend


def _outline(value: object) -> object:
    """Encode a stream in the effects as its metadata at the end of the entry."""
    assert isinstance(value, Collection)
    return outline(value)


_ENCODE: Final = msgspec.msgpack.Encoder(enc_hook=_outline).encode


def extend(checksum: int, effects: list[object]) -> int:
    """Return the checksum after one more entry. Different checksums stay different under equal effects."""
    extended: int = _EXTEND(checksum, _ENCODE(effects))
    return extended
