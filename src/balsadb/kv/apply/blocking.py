"""Which keys a blocked command waits for."""

from __future__ import annotations

from bisect import bisect_right
from typing import Final

from balsadb.kv.commands.keys.data_types import DATA_TYPES
from balsadb.kv.commands.spec import Command, Kind
from balsadb.kv.commands.streams.reading import group_options
from balsadb.kv.commands.table import lookup
from balsadb.kv.state.change_feed import Change
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.key_encoding import followed, generation_of, is_followed, page_name
from balsadb.kv.store.pages import STREAM, Branch, Collection, Leaf
from balsadb.kv.store.records import VALUE
from balsadb.kv.store.shared_ids import fits
from balsadb.kv.types.streams import group_progress
from balsadb.protocol.wrappers import RUN_AS, run_as_database, unwrap_once, unwrap_run_as

ANY_KIND: Final = -1
"""The `BlockedOn.kind` of CHANGES, which waits for a change to a key of any type."""
ALL_SERVED: Final = 2**62
"""A count of blocked commands to wake that means "all". Used for XREAD and the change feed, where one
reader takes nothing away from the others."""
_KINDS: Final = {one.group: one.kind for one in DATA_TYPES.values()}
"""The type of collection that a blocking command waits for, by the command's `group` in COMMAND DOCS."""


class BlockedOn:
    """The keys on which a command is blocked, and the type of value that it waits for."""

    __slots__ = ("database", "group", "idle_ms", "keys", "kind", "needed", "once", "prefix", "takes")

    def __init__(self, command: Command, argv: list[bytes], database: int) -> None:
        self.database = database
        places = [place for spec in command.specs if b"access" in spec.access for place in spec.places(argv)]
        self.keys = tuple(dict.fromkeys([argv[place] for place in places]))
        self.prefix = argv[-2] if command.name == b"CHANGES" else None
        """The key prefix that a blocked CHANGES watches; None for other commands."""
        self.kind = _KINDS.get(command.group, ANY_KIND)
        """The type of collection that can unblock the command."""
        self.needed = command.kind is Kind.WRITE and self.kind == STREAM
        """True if the blocked command must fail when one of its keys is deleted, as XREADGROUP does."""
        only_waits = command.name == b"BLMPOP" and argv[-1].upper() == b"NOPOP"
        self.takes = int(command.kind is Kind.WRITE and not only_waits)
        """How many of a key's elements the command is expected to take away from the others."""
        self.group = b""
        """The consumer group of XREADGROUP."""
        self.idle_ms = -1
        """The argument of XREADGROUP's CLAIM; -1 without one."""
        if self.needed:
            self.group, count, self.idle_ms = group_options(argv)
            self.takes = count or ALL_SERVED
        self.once = False
        """True if the command is wrapped in ONCE, so its session must store a reply even on a timeout."""


def awaited_by(argv: list[bytes], database: int) -> BlockedOn:
    """Return what a command is blocked on, after unwrapping it from ONCE or ACL.AS."""
    if argv[0] == RUN_AS:
        return awaited_by(unwrap_run_as(argv), run_as_database(argv))
    command = lookup(argv[0])
    assert command is not None
    if command.name != b"ONCE":
        return BlockedOn(command, argv, database)
    awaited = awaited_by(unwrap_once(argv), database)
    awaited.once = True
    return awaited


class AwaitedKeys:
    """Tells whether the state has changed so that a blocked command may succeed."""

    def __init__(self, reader: Keyspace) -> None:
        self._space = reader

    def names_of(self, awaited: BlockedOn) -> list[bytes]:
        """Return the storage keys on which a command is blocked."""
        self._space.select(awaited.database)
        names = [self._space.name(key) for key in awaited.keys]
        if awaited.prefix is not None:
            names.append(followed(self._space.generation, awaited.prefix))
        self._space.select(0)
        return names

    def changed_since(self, name: bytes, revision: tuple[int, int]) -> bool:
        """Tell whether a record was last changed after `revision`, which is (log index, position)."""
        cell = None if is_followed(name) else self._space.store.peek(name)
        return cell is not None and (cell.index, cell.position) > revision

    def offer(self, name: bytes) -> tuple[int, int]:
        """Return a key's collection type and how many of the commands blocked on the key can be woken.

        The result is (0, 0) if the key is missing or holds a string.
        """
        if is_followed(name):
            return ANY_KIND, ALL_SERVED
        record = self._space.store.get(name)
        if record is None or not isinstance(record[VALUE], Collection):
            return 0, 0
        kind = record[VALUE].kind
        return kind, record[VALUE].count if DATA_TYPES[kind].pops else ALL_SERVED

    def offer_to_group(self, name: bytes, group: bytes) -> tuple[int, int] | None:
        """Return how many entries a consumer group has not read, and how many are pending.

        The result is None if the stream or the group is gone.
        """
        record = self._space.store.get(name)
        stream = None if record is None else record[VALUE]
        if not isinstance(stream, Collection) or stream.kind != STREAM:
            return None
        progress = group_progress(stream, group)
        return None if progress is None else (self._count_after(name, stream, progress[0]), progress[1])

    def _count_after(self, name: bytes, stream: Collection, id: bytes) -> int:
        """Count a stream's entries after an id. Unlike `Tree.rank`, this may run outside a command."""
        node, count = stream.roots[0], 0
        while isinstance(node, Branch):
            place = bisect_right(node.firsts, id) - 1
            count += sum(node.counts[place + 1 :])
            record = self._space.store.get(
                page_name(generation_of(name), stream.collection_id, node.numbers[place])
            )
            page = None if record is None else record[VALUE]
            if not isinstance(page, (Leaf, Branch)) or not fits(page, node, place):
                return count + 1  # the key is damaged, which a retry reports
            node = page
        return count + len(node.keys) - bisect_right(node.keys, id)

    def has_followed(self, index: int) -> bool:
        """Tell whether this node has recorded every change after log index `index` for the change feed."""
        return index >= self._space.state.history.began

    def keep_changes(self) -> list[Change]:
        """Add the changes of the last entry to the change feed, and return them."""
        return self._space.state.history.add(self._space.index, self._space.observed, self._space.store)
