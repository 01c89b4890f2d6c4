"""Checks searches, and counts what a run has reached. A run that never seals a segment proves little."""

from __future__ import annotations

import textwrap
from collections import Counter
from collections.abc import Sequence
from typing import Any, Final

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.segments.reader import Segment
from balsadb.protocol.reply import ByProtocol, ErrorReply
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.search.model.answers import find_difference
from balsadb.sim.search.model.corpus import State
from balsadb.sim.search.queries import GUEST_KEYS, SCORERS, Question
from balsadb.sim.search.thresholds import are_vectors_exact

EXPECTED: Final = {
    "events": "searches checked, tails sealed, segments merged, segments compacted, indexes converted, "
    "indexes altered, undone scripts, undone transactions, restarts, snapshots, rollbacks",
    "searches with matches, by state": "during a conversion, in a converted index, "
    "in an unfinished index, with a tail, during a merge, with expired keys, with expired fields, "
    "with multiple values, on an older read view, in the log",
    "searches with matches, by query": "everything, tag, number, missing value, empty value, stem, prefix, "
    "suffix, infix, fuzzy, phrase, slop, accents and other scripts, CJK, punctuation, intersection, union, "
    "negation, optional, weight, KNN, vector range, aggregation, permissions, paging, SORTBY, FILTER, "
    "INKEYS, INFIELDS, VERBATIM, LANGUAGE, SLOP, INORDER, scores, " + ", ".join(SCORERS),
}
"""What a few seeds of the simulator or the fuzzer must reach."""


def find_unreached(counts: Counter[str]) -> list[str]:
    """Return what has never happened."""
    return [name for names in EXPECTED.values() for name in names.split(", ") if not counts[name]]


def describe_counts(counts: Counter[str]) -> str:
    """Return the counts as a few paragraphs."""
    lines = [
        f"{title}: " + ", ".join(f"{name} {counts[name]}" for name in names.split(", "))
        for title, names in EXPECTED.items()
    ]
    return "\n".join(textwrap.fill(line, 110, subsequent_indent="  ") for line in lines)


class SearchChecker:
    """The checks and counts of one run."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self._deleted: Counter[int] = Counter()
        """How many segments of each index are gone, which is the last step of a compaction."""
        self._segments: dict[int, dict[int, Segment] | None] = {}
        """Each index's segments at the last `observe`; None while it is not converted."""

    def check(
        self, question: Question, reply: Any, states: Sequence[State], is_overtaken: bool = False
    ) -> None:
        """Raise SafetyViolation unless the reply is right in one of the states."""
        readable = GUEST_KEYS if question.is_guest else b"*"
        problems = []
        for state in states:
            corpus = state.corpus(question.argv[1])
            if problem := find_difference(question.argv, reply, corpus, readable, are_vectors_exact()):
                problems.append(problem)
                continue
            self.counts["searches checked"] += corpus is not None
            flat: Any = reply.resp2 if isinstance(reply, ByProtocol) else reply
            if corpus is not None and flat[0]:
                self.counts.update([*question.features, *corpus.circumstances])
                self.counts["on an older read view"] += is_overtaken
            return
        command = [word.decode() for word in question.argv]
        raise SafetyViolation("search", f"{command} on the keys {readable!r}: {problems[0]}")

    def observe(self, state: State, replies: Sequence[Any]) -> None:
        """Count what an entry with these replies has done."""
        for reply in replies:
            if isinstance(reply, ErrorReply):
                self.counts["undone scripts"] += reply.text.startswith(b"ERR script ended")
                self.counts["undone transactions"] += reply.text.startswith(b"EXECABORT")
        self._segments = {index.id: self._observe_index(index) for index in state.indexes()}

    def _observe_index(self, index: Index) -> dict[int, Segment] | None:
        counts = self.counts
        counts["indexes altered"] += (
            index.id not in self._segments and index.schema.find(b"extra") is not None
        )
        if index.conversion is not None:
            return None
        before = self._segments.get(index.id, {})
        segments = {one.number: one for one in index.texts.all()}
        if before is None:
            counts["indexes converted"] += 1
            return segments
        deleted = max(self._deleted[index.id], max(segments, default=0) + 1 - max(1, len(index.texts)))
        counts["segments compacted"] += deleted - self._deleted[index.id]
        self._deleted[index.id] = deleted
        for number, segment in segments.items():
            old = before.get(number, Segment(number))
            counts["tails sealed"] += segment.sealed > old.sealed
            counts["segments merged"] += segment.runs < old.runs
        return segments
