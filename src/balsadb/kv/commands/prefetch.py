"""What a command declares about its reads, so that `kv.apply.prefetch` can cache them before it runs.

A declaration only saves time: a record or page that it misses is read from disk when the command runs.
"""

from __future__ import annotations

from bisect import bisect_left
from enum import IntEnum

from balsadb.kv.commands.arguments import slice_bounds
from balsadb.kv.protocol.numbers import integer
from balsadb.kv.protocol.scores import parse_score, score_prefix
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import LIST, SORTED_SET, Collection
from balsadb.kv.types.btree import Tree
from balsadb.kv.types.hashes import has_deadlines


class Need(IntEnum):
    """How much of a record is needed. If two commands need it, the greater need wins."""

    HEADER = 0
    UNKNOWN = 1
    """For a script's key: the value is loaded if the prefetch budget allows, otherwise only the header."""
    VALUE = 2


class Prefetch:
    """The default: the values of all keys, and the pages that a dry run of the command misses.

    A dry run takes several times as long as the command, so the most common commands use a subclass.
    """

    def is_blind(self, argv: list[bytes]) -> bool:
        """Tell whether the command overwrites its keys without reading them."""
        return False

    def need(self, argv: list[bytes]) -> Need:
        """Return how much of its keys' records the command reads."""
        return Need.VALUE

    def missing_pages(self, space: Keyspace, collection: Collection, argv: list[bytes]) -> list[bytes] | None:
        """Return the next uncached pages that the command needs of its one key; None asks for a dry run."""
        return None


class Headers(Prefetch):
    """For commands that read only the headers of their keys (`kv.store.headers`)."""

    def need(self, argv: list[bytes]) -> Need:
        """Ask for the headers."""
        return Need.HEADER


class Overwrite(Headers):
    """For commands that replace their keys with strings, whatever they held."""

    def is_blind(self, argv: list[bytes]) -> bool:
        """Ask for nothing, where the keyspace allows blind writes."""
        return True


class ScriptKeys(Prefetch):
    """For commands that run a script, whose use of its keys is unknown."""

    def need(self, argv: list[bytes]) -> Need:
        """Ask for the values as far as the budget allows."""
        return Need.UNKNOWN


class Items(Prefetch):
    """For commands that name fields or members in `argv[2::step]`."""

    def __init__(self, kind: int, step: int = 1, removes: bool = False) -> None:
        self._kind = kind
        self._step = step
        self._removes = removes

    def missing_pages(self, space: Keyspace, collection: Collection, argv: list[bytes]) -> list[bytes] | None:
        """Follow the path to each item."""
        if collection.kind != self._kind or has_deadlines(collection):
            return None
        tree = Tree(space, collection)
        found: list[bytes] = []
        for key in argv[2 :: self._step]:
            leaf = tree.look_ahead(key)
            if isinstance(leaf, bytes):
                found.append(leaf)
            elif self._removes and leaf.count < len(argv):
                return None  # removing an emptied leaf may read its neighbours
        return found


class Members(Prefetch):
    """For commands that need members in both trees of a sorted set. With `scored`, a score precedes each."""

    def __init__(self, scored: bool = False) -> None:
        self._step = 2 if scored else 1

    def missing_pages(self, space: Keyspace, collection: Collection, argv: list[bytes]) -> list[bytes] | None:
        """Follow the path to each member, and then those to its old and new score."""
        if collection.kind != SORTED_SET:
            return None
        members, ranks = Tree(space, collection, 0), Tree(space, collection, 1)
        found: list[bytes] = []
        for place in range(1 + self._step, len(argv), self._step):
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
    """For commands that push or pop at one end of a list."""

    def __init__(self, left: bool, pops: bool = False) -> None:
        self._left = left
        self._pops = pops

    def missing_pages(self, space: Keyspace, collection: Collection, argv: list[bytes]) -> list[bytes] | None:
        """Follow the path to the end. A pop that has a count or empties the leaf needs a dry run."""
        if collection.kind != LIST:
            return None
        tree = Tree(space, collection)
        leaf, _ = tree.look_ahead_at(0 if self._left else len(tree) - 1)
        if isinstance(leaf, bytes):
            return [leaf]
        return None if self._pops and (len(argv) > 2 or leaf.count < 2) else []


class Positions(Prefetch):
    """For commands that read the positions from `argv[2]` to `argv[-1]`, when `argv` has a given length."""

    def __init__(self, kind: int, length: int, tree: int = 0) -> None:
        self._kind = kind
        self._length = length
        self._tree = tree

    def missing_pages(self, space: Keyspace, collection: Collection, argv: list[bytes]) -> list[bytes] | None:
        """Walk the leaves of the range up to the first uncached page."""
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
