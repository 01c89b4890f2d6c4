"""Moves a search that will be long to a read view at once, since it starts again there (rule R6)."""

from __future__ import annotations

import re
from typing import Final

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.state.keyspace import Keyspace

LONG_UNITS: Final = 1_024
"""With this much work, a search would hardly end within the time slice of its turn."""
_WORD_UNITS: Final = 100
_SEGMENT_UNITS: Final = 3
"""The work for a word of a query, and for that word in each segment."""
_WORD: Final = re.compile(rb"(?<![@{\w\x80-\xff])[A-Za-z\x80-\xff]")
_READ_BYTES: Final = 1_024


def announce(space: Keyspace, units: int) -> None:
    """Say how much work is ahead."""
    if units >= LONG_UNITS and not space.state.is_view:
        space.meter.offload(units, lambda _: None)  # only a read on a view can wait for a worker


def announce_words(space: Keyspace, index: Index, query: bytes) -> None:
    """Estimate the work for a query's words from its text, since parsing them is a large part of it."""
    if (count := len(_WORD.findall(query, 0, _READ_BYTES))) > 1:  # a single word is often rare
        announce(space, count * (_WORD_UNITS + _SEGMENT_UNITS * len(index.texts)))
