"""Leaves out of a value what has expired by a given time."""

from __future__ import annotations

from balsadb.kv.rdb.content import Content, Fields


def left_at(time_ms: int, content: Content, date_ms: int) -> Content | None:
    """Return what is left at `time_ms` of a value that expires at `date_ms` (0: never); None if nothing."""
    if 0 < date_ms <= time_ms:
        return None
    if not (isinstance(content, Fields) and content.deadlines):
        return content
    deadlines = {field: time for field, time in content.deadlines.items() if time > time_ms}
    pairs = [pair for pair in content.pairs if pair[0] in deadlines or pair[0] not in content.deadlines]
    return Fields(pairs, deadlines) if pairs else None
