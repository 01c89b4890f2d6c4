"""Where the log begins, as the log itself says it."""

from __future__ import annotations

import msgspec

from balsadb.raft.types import Index, Term


class CompactionMark(msgspec.Struct, frozen=True, gc=False):
    """The log up to here is dropped, because a durable state has it (rule C4)."""

    index: Index = 0
    term: Term = 0
