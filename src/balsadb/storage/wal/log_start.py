"""The log's own record of where it begins."""

from __future__ import annotations

import msgspec

from balsadb.raft.types import Index, Term


class CompactionMark(msgspec.Struct, frozen=True, gc=False):
    """The last compacted entry: the log up to here is covered by a durable checkpoint (rule C4)."""

    index: Index = 0
    term: Term = 0
