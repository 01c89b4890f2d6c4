"""All servers that apply an entry skip the same commands of it (rule S9)."""

from __future__ import annotations

from balsadb.raft.types import Index
from balsadb.sim.failures import SafetyViolation


class EqualVerdicts:
    """Remembers what the first server that has completed each entry has skipped."""

    def __init__(self) -> None:
        self._first: dict[Index, tuple[int, ...]] = {}

    def completed(self, index: Index, skips: tuple[int, ...]) -> None:
        """Look at an entry that a server has applied, and of which it may tell clients now."""
        first = self._first.setdefault(index, skips)
        if first != skips:
            what = f"entry {index} was applied without {list(first)}, and then without {list(skips)}"
            raise SafetyViolation("verdicts", what, index=index)
