"""A running checksum of the effects of all entries, which detects diverged replicas (rule S10).

An entry's *effects* are a list (`RecordSpace.checksum_input`) with one item for each change to a key or to a
collection's element. Pages are not included, so the layout of a B+-tree does not matter. The encoding of the
effects is fixed by feature level 4: a node that records them differently counts as diverged.

A long list is *folded* while the entry runs: its items are replaced by their checksum. That happens at a
fixed length, and after each large element.
"""

from __future__ import annotations

from typing import Final

import msgspec

from balsadb.kv.store.pages import Collection
from balsadb.kv.types.streams import outline
from balsadb.util import crc32c

_CRC: Final = crc32c.value


def _outline(value: object) -> object:
    """Return a modified stream's current metadata, which represents the stream in the checksum."""
    assert isinstance(value, Collection)
    return outline(value)


_ENCODE: Final = msgspec.msgpack.Encoder(enc_hook=_outline).encode_into


def extend(checksum: int, effects: list[object], buffer: bytearray) -> int:
    """Return the running checksum extended by one entry's changes.

    Once the checksums of two replicas differ, they stay different even if all later changes are the same.
    `buffer` is scratch space. Reusing it saves growing a new one for every entry.
    """
    _ENCODE(effects, buffer)
    extended: int = _CRC(bytes(buffer), checksum)
    return extended


def fold(effects: list[object]) -> list[object]:
    """Shorten a log entry's list of changes to two items at most: the list's checksum, and its last change to
    a stream."""
    folded: list[object] = [extend(0, effects, bytearray())]
    for effect in reversed(effects):
        if isinstance(effect, tuple) and isinstance(effect[-1], Collection):
            # The running command may still change this stream's metadata, so keep the stream in the list of
            # changes to be checksummed again later.
            folded.append(effect)
            break
    return folded
