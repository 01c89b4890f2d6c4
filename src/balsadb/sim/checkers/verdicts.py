"""All servers that apply an entry agree on its verdict: which of its commands are skipped (rule S9)."""

from __future__ import annotations

from balsadb.raft.types import Index
from balsadb.sim.failures import SafetyViolation


class EqualVerdicts:
    """Records which commands of each entry were skipped by the first server that finished applying it."""

    def __init__(self) -> None:
        self._first: dict[Index, tuple[int, ...]] = {}

    def completed(self, index: Index, skips: tuple[int, ...]) -> None:
        """Check an entry that a server has applied and may now reveal to clients."""
        first = self._first.setdefault(index, skips)
        if first != skips:
            what = f"entry {index} was applied without {list(first)}, and then without {list(skips)}"
            raise SafetyViolation("verdicts", what, index=index)
