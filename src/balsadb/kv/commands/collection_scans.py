"""The cursor iteration shared by HSCAN, SSCAN and ZSCAN.

As with SCAN, the node that answers remembers the position of a cursor. A small collection, which fits into
one record, is returned in one call.
"""

from __future__ import annotations

from typing import Any, Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.options import each_option
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.scan_cursors import CURSOR_MAX
from balsadb.kv.store.pages import Collection
from balsadb.kv.types.btree import Tree
from balsadb.kv.types.long_lists import release
from balsadb.protocol.errors import (
    INVALID_CURSOR,
    PATTERN_TOO_LONG,
    SYNTAX_ERROR,
    CommandFailed,
)
from balsadb.protocol.glob import PATTERN_BYTES_MAX, Glob

COUNT: Final = 10
COUNT_MAX: Final = 1_024
"""The most items that one HSCAN, SSCAN or ZSCAN call visits, even with a higher COUNT."""
FILTERED_PAGES: Final = 16
"""To find matches, a call with a lower COUNT visits about as many items as this many pages hold."""
GROWTH: Final = 8
MATCHED_BYTES: Final = 128
"""Matching this many bytes against the MATCH pattern counts as much work as reading one item."""
_CURSOR_DIGITS_MAX: Final = 20


def parse_cursor(text: bytes) -> int | None:
    """Parse a cursor; None if it is invalid."""
    if (text and not text.isdigit()) or len(text) > _CURSOR_DIGITS_MAX:
        return None
    cursor = int(text or b"0")  # Redis reads an empty cursor as 0
    return cursor if cursor <= CURSOR_MAX else None


def take_cursor(text: bytes) -> int:
    """Parse a cursor. Raises CommandFailed if it is invalid."""
    cursor = parse_cursor(text)
    if cursor is None:
        raise CommandFailed(INVALID_CURSOR)
    return cursor


class ScanOptions:
    """The options of SCAN, HSCAN, SSCAN or ZSCAN that follow the cursor."""

    __slots__ = ("count", "glob", "no_values", "type_name")

    def __init__(self, words: list[bytes], bare: bytes = b"", types: bool = False) -> None:
        """Parse MATCH and COUNT; also `bare`, which is NOVALUES or NOSCORES, and TYPE if `types` is set."""
        self.count, self.no_values = COUNT, False
        self.type_name: bytes | None = None
        pattern, counts = b"*", {b"MATCH": 1, b"COUNT": 1}
        if bare:
            counts[bare] = 0
        if types:
            counts[b"TYPE"] = 1
        for option, given in each_option(words, counts):
            if option == b"MATCH":
                pattern = given[0]
            elif option == b"TYPE":
                self.type_name = given[0][:16].lower()
            elif option == bare:
                self.no_values = True
            else:
                self.count = take_integer(given[0])
                if self.count < 1:
                    raise CommandFailed(SYNTAX_ERROR)
        if len(pattern) > PATTERN_BYTES_MAX:
            raise CommandFailed(PATTERN_TOO_LONG)
        self.glob = Glob(pattern)


def batch_sizes(count: int, most: int) -> list[int]:
    """Return how many items a scan visits while it lacks matches: `count`, and then up to `most` in all.

    A round trip costs as much as a hundred items. The batches grow, so that few are read in vain.
    """
    sizes = [count]
    left = most - count
    while left > 0:
        sizes.append(min(left, GROWTH * sizes[-1]))
        left -= sizes[-1]
    return sizes


def scan_tree(
    space: Keyspace, collection: Collection | None, cursor: int, options: ScanOptions
) -> tuple[bytes, list[tuple[bytes, Any]]]:
    """Scan the next fields or members of a collection; return the next cursor and the items that match."""
    if collection is None:
        return b"0", []
    tree = Tree(space, collection)
    end, count = 0, len(tree)
    if space.in_transaction:
        # A script or transaction must get the same reply on all replicas, but cursors are local to a node. So
        # return the whole collection at once (rule S4).
        space.check_items(count, b"a scan in a script or transaction", b"it outside of them")
        return b"0", _matching(space, tree.item_range(), options.glob)
    most = count
    if collection.pages:
        end = tree.rank(space.state.cursors.resume(cursor)) if cursor else 0
        count = min(options.count, COUNT_MAX)
        most = min(FILTERED_PAGES * len(tree) // collection.pages, COUNT_MAX)
    found: list[tuple[bytes, Any]] = []
    for size in batch_sizes(count, most):
        items = tree.item_range(end, size, partly=True)
        end += len(items)
        found = _matching(space, items, options.glob)
        if found or end >= len(tree):
            break
    if len(found) > count:
        end = tree.rank(found[count][0])
        del found[count:]
    then = b"%d" % space.state.cursors.cursor(tree.at(end)[0], 0, cursor) if end < len(tree) else b"0"
    return then, found


def _matching(space: Keyspace, items: list[tuple[bytes, Any]], glob: Glob) -> list[tuple[bytes, Any]]:
    found: list[tuple[bytes, Any]] = []
    for item in items:
        space.meter.add(1 + len(item[0]) // MATCHED_BYTES)
        if glob.matches(item[0]):
            found.append(item)
    release(space.meter, items)
    return found
