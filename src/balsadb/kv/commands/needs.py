"""What a command declares about its reads, so that `kv.apply.cold_keys` can cache them before it runs.

A declaration only saves time: a record or page that is not prefetched is read from disk when the command
runs.
"""

from __future__ import annotations

from bisect import bisect_left
from enum import IntEnum
from typing import Final

from balsadb.kv.commands.arguments import slice_bounds
from balsadb.kv.protocol.scores import parse_score, score_prefix
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import LIST, SORTED_SET, Collection
from balsadb.kv.types.btree import Tree
from balsadb.kv.types.hashes import has_deadlines
from balsadb.protocol.numbers import integer

_ARGUMENTS_MAX: Final = 8_192
"""The most arguments of one command for which pages are prefetched. The limit exists because looking for
uncached pages can't be suspended."""


class Need(IntEnum):
    """How much of a record to prefetch. If two commands need the same record, the higher value applies."""

    HEADER = 0
    UNKNOWN = 1
    """For a script's key: like `SHALLOW` if the prefetch byte limit allows, otherwise the header."""
    SHALLOW = 2
    """The record as it is on disk: with its value, or with a stub (`kv.store.stubs`)."""
    VALUE = 3


class Prefetch:
    """The default prefetch strategy: the values of all keys, and the uncached pages that a dry run reaches.

    A dry run takes several times as long as the command, so the most common commands use a subclass.
    """

    def is_blind(self, argv: list[bytes]) -> bool:
        """Tell whether the command overwrites its keys without reading them."""
        return False

    def need(self, argv: list[bytes]) -> Need:
        """Return whether the command needs the values of its keys or only their headers."""
        return Need.VALUE

    def missing_pages(self, space: Keyspace, collection: Collection, argv: list[bytes]) -> list[bytes] | None:
        """Return the next uncached pages that a single-key command needs; None to find them by a dry run."""
        return None


class Headers(Prefetch):
    """Prefetching for commands that need a key's type, length or expiry time, but not its value."""

    def need(self, argv: list[bytes]) -> Need:
        """Prefetch only the headers: the records without their values (`kv.store.headers`)."""
        return Need.HEADER


class Shallow(Prefetch):
    """Prefetching for commands that use `kv.state.shallow_reads`."""

    def need(self, argv: list[bytes]) -> Need:
        """Prefetch no value that is stored separately."""
        return Need.SHALLOW


class Summary(Shallow):
    """Prefetching for commands that only count a key's items or change its expiry time."""

    def missing_pages(self, space: Keyspace, collection: Collection, argv: list[bytes]) -> list[bytes] | None:
        """Request a dry run only for a hash whose fields have TTLs."""
        return None if has_deadlines(collection) else []


class Overwrite(Headers):
    """Prefetching for commands that replace their keys with strings, whatever the keys held."""

    def is_blind(self, argv: list[bytes]) -> bool:
        """Return True: the command overwrites its keys without reading their values."""
        return True


class ScriptKeys(Prefetch):
    """Prefetching for commands that run a script, which may use its keys in any way."""

    def need(self, argv: list[bytes]) -> Need:
        """Prefetch small values as far as the byte limit allows. A dry run finds the large ones."""
        return Need.UNKNOWN


class Items(Prefetch):
    """Prefetching for commands that name hash fields or set members in `argv[first::step]`."""

    def __init__(self, kind: int, step: int = 1, removes: bool = False, first: int = 2) -> None:
        self._kind = kind
        self._first = first
        self._step = step
        self._removes = removes

    def missing_pages(self, space: Keyspace, collection: Collection, argv: list[bytes]) -> list[bytes] | None:
        """Return the first uncached page on the path to each field or member; None to request a dry run."""
        if collection.kind != self._kind or has_deadlines(collection):
            return None
        tree = Tree(space, collection)
        found: list[bytes] = []
        for key in argv[self._first : _ARGUMENTS_MAX : self._step]:
            leaf = tree.look_ahead(key)
            if isinstance(leaf, bytes):
                found.append(leaf)
            elif self._removes and leaf.count < len(argv):
                # The command may empty this leaf, and freeing it may read a neighbor, so do a dry run.
                return None
        return found


class Members(Prefetch):
    """Prefetching for commands that look up sorted set members both by name and by score.

    With `scored`, each member in the arguments is preceded by its new score, as in ZADD.
    """

    def __init__(self, scored: bool = False) -> None:
        self._step = 2 if scored else 1

    def missing_pages(self, space: Keyspace, collection: Collection, argv: list[bytes]) -> list[bytes] | None:
        """Return the first uncached page on the paths to each member and score; None to request a dry run."""
        if collection.kind != SORTED_SET:
            return None
        members, ranks = Tree(space, collection, 0), Tree(space, collection, 1)
        found: list[bytes] = []
        for place in range(1 + self._step, min(len(argv), _ARGUMENTS_MAX), self._step):
            member = argv[place]
            leaf = members.look_ahead(member)
            if isinstance(leaf, bytes):
                found.append(leaf)
                continue
            at = bisect_left(leaf.keys, member)
            scores = [leaf.values[at]] if at < leaf.count and leaf.keys[at] == member else []
            if self._step == 2:
                score = parse_score(argv[place - 1])
                if score is None:
                    return None
                scores.append(score)
            for score in scores:
                leaf = ranks.look_ahead(score_prefix(score) + member)
                if isinstance(leaf, bytes):
                    found.append(leaf)
                elif leaf.count < len(argv):
                    return None
        return found


class ListEnd(Prefetch):
    """Prefetching for commands that push or pop at one end of a list."""

    def __init__(self, left: bool, pops: bool = False) -> None:
        self._left = left
        self._pops = pops

    def missing_pages(self, space: Keyspace, collection: Collection, argv: list[bytes]) -> list[bytes] | None:
        """Return the first uncached page on the path to the list's end.

        Return None to request a dry run if a pop may need further pages: it has a count argument, or it
        empties the leaf.
        """
        if collection.kind != LIST:
            return None
        tree = Tree(space, collection)
        leaf, _ = tree.look_ahead_at(0 if self._left else len(tree) - 1)
        if isinstance(leaf, bytes):
            return [leaf]
        return None if self._pops and (len(argv) > 2 or leaf.count < 2) else []


class Positions(Prefetch):
    """Prefetching for commands that read the index range from `argv[2]` to `argv[-1]`, such as LRANGE.

    A call that does not have exactly `length` arguments gets a dry run instead.
    """

    def __init__(self, kind: int, length: int, tree: int = 0) -> None:
        self._kind = kind
        self._length = length
        self._tree = tree

    def missing_pages(self, space: Keyspace, collection: Collection, argv: list[bytes]) -> list[bytes] | None:
        """Return the first uncached page of the index range; None to request a dry run."""
        if collection.kind != self._kind or len(argv) != self._length:
            return None
        first, last = integer(argv[2]), integer(argv[-1])
        if first is None or last is None:
            return None
        tree = Tree(space, collection, self._tree)
        start, count = slice_bounds(first, last, len(tree))
        while count > 0:
            leaf, at = tree.look_ahead_at(start)
            if isinstance(leaf, bytes):
                return [leaf]
            start += leaf.count - at
            count -= leaf.count - at
        return []
