"""Whether the reads that wait on this node ask for a read index now.

Every question costs this node and another one as much as some reads do. So while many clients read, reads
that arrive during a question wait for its answer, and then for the clients that it answers, which read again
at once; all of them share the next question. Few reads never wait: that would only delay them, and there is
processor time enough.
"""

from __future__ import annotations

from typing import Final

from balsadb.replica.batching.wait import Wait
from balsadb.replica.limits import ReplicaOptions

LOOKS_MAX: Final = 8
"""Reads wait for this many turns at most for clients that read again."""


class ReadBatching:
    """Is asked before each question, and told about each answer."""

    def __init__(self, options: ReplicaOptions) -> None:
        self._options = options
        self._together = 0
        """How many reads there were at the last answer."""
        self._seen = 0
        """How many waited at the last look since then."""
        self._looks = 0
        """How many more looks there may be."""

    def wait(self, waiting: int, under_way: int, asked_ms: int | None, now_ms: int) -> Wait:
        """Tell until when this many reads wait, while `under_way` others wait for their answer.

        `asked_ms` is when the newest open question was asked; None: there is none.
        """
        options = self._options
        if (
            asked_ms is not None
            and now_ms - asked_ms < options.answer_ms_max
            and waiting + under_way >= options.collect_reads_min
        ):
            return Wait.BRIEFLY
        many = self._together >= options.collect_reads_min
        if many and self._looks and self._seen < waiting < self._together:
            self._seen, self._looks = waiting, self._looks - 1
            return Wait.LOOK
        self._looks = 0
        return Wait.NOT

    def answered(self, reads: int, waiting: int) -> None:
        """Note that this many reads have their answer, while others wait."""
        self._together, self._seen, self._looks = reads + waiting, 0, LOOKS_MAX
