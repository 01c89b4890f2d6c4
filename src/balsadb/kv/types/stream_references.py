"""The policies for deleting a stream entry to which consumer groups still refer."""

from __future__ import annotations

from typing import Final

from balsadb.kv.types.btree import ABSENT
from balsadb.kv.types.long_lists import SLICE_ITEMS
from balsadb.kv.types.streams import LAST, Group, Stream

KEEPREF: Final = b"KEEPREF"
"""The default policy: the entry is deleted, and its id stays in the groups' pending lists."""
DELREF: Final = b"DELREF"
"""The entry is deleted, also from all pending lists."""
ACKED: Final = b"ACKED"
"""The entry is deleted only if every group has read and acknowledged it."""
POLICIES: Final = frozenset({KEEPREF, DELREF, ACKED})
_SEARCHED_MIN: Final = 32
"""The fewest entries that a search for acknowledged ones reads at a time."""


def let_go(groups: list[Group], id: bytes, policy: bytes) -> bool:
    """Apply a policy to the groups' references to one entry; tell whether the entry may be deleted."""
    for group in groups:
        if policy == DELREF:
            group.acknowledge(id)
        elif policy == ACKED and (group.pending.get(id) is not ABSENT or id > group.delivered):
            return False
    return True


def forget_oldest(stream: Stream, count: int) -> None:
    """Remove the `count` oldest entries from all pending lists, before DELREF trims them."""
    first, last = stream.first, stream.entries.at(count - 1)[0]
    for group in stream.groups:
        for id in group.pending_between(first, last, len(group.pending)):
            if stream.entries.get(id) is not ABSENT:
                group.acknowledge(id)


def acknowledged(stream: Stream, count: int, end: int) -> list[bytes]:
    """Return the ids of up to `count` of the first `end` entries that ACKED may delete, oldest first."""
    groups = stream.groups
    read = min([LAST, *[group.delivered for group in groups]])
    start, size = stream.positions(stream.first, read)
    end = min(end, size)
    found: list[bytes] = []
    while start < end and len(found) < count:
        # The slices double, so that a long run of pending entries costs few lookups in each group.
        step = min(end - start, SLICE_ITEMS, max(count, start, _SEARCHED_MIN))
        ids = stream.entries.all_keys(start, step)
        pending: set[bytes] = set()
        for group in groups:
            pending.update(group.pending_between(ids[0], ids[-1], len(group.pending)))
        found += [id for id in ids if id not in pending][: count - len(found)]
        start += step
    return found
