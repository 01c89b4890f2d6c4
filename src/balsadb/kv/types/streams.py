"""The stream type: entries by id, and consumer groups.

An id is two 64-bit numbers, stored as 16 order-preserving bytes. The first tree maps ids to flat lists of
fields and values. Each group has two more trees: its pending entries list (PEL), which maps ids to
`[consumer, delivery time, delivery count]`, and an index of the same ids by consumer.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Any, Final

from balsadb.kv.store.pages import Collection, empty_leaf, weight
from balsadb.kv.types.btree import ABSENT, Tree
from balsadb.kv.types.long_lists import release, sort
from balsadb.protocol.numbers import integer

if TYPE_CHECKING:
    from balsadb.kv.store.database_view import RecordSpace

_ID: Final = struct.Struct(">QQ")
_LENGTH: Final = struct.Struct(">I")
PART_MAX: Final = 2**64 - 1
NODE_ENTRIES: Final = 100
"""Entries per node of Redis' radix tree. Approximate trimming removes whole nodes."""
_NAMES_A_LOOK: Final = 16
"""Comparing this many group or consumer names counts as one item read towards a script's step limit."""
PLACES_MAX: Final = 16_384
"""`_places` is emptied at this size, which takes about 1.5 MiB."""
_places: Final[dict[int, int]] = {}
"""Where consumers were last found in their groups' lists, by a hash of stream, group and name. A group keeps
every name that it has ever seen, and few of them are in use. Each place is checked before it is used, so no
result depends on this cache, and it holds across copies of a stream."""
FIRST: Final = bytes(_ID.size)
LAST: Final = b"\xff" * _ID.size

Entry = tuple[bytes, list[bytes]]
"""An entry's id, and its flat list of fields and values."""

# A stream's metadata is kept as the nested lists that are written to disk, so that copying, measuring and
# encoding a collection need not know about streams. `Stream`, `Group` and `Consumer` are typed views of these
# lists. The list indexes below are part of the disk format. Indexes in `Collection.extra`:
_LAST: Final = 0
_DELETED: Final = 1
_ADDED: Final = 2
_GROUPS: Final = 3
_PRODUCERS: Final = 4  # `[first tree, seconds, size]`; only in a stream that has had idempotent producers
# Indexes in the list that stores a consumer group:
_GROUP_NAME: Final = 0
_DELIVERED: Final = 1
_ENTRIES_READ: Final = 2
_FIRST_TREE: Final = 3
_CONSUMERS: Final = 4
# Indexes in the list that stores a consumer:
_CONSUMER_NAME: Final = 0
_SEEN_MS: Final = 1
_ACTIVE_MS: Final = 2
_PENDING_COUNT: Final = 3
# Indexes in the list that stores a pending entry:
_OWNER: Final = 0
_DELIVERED_MS: Final = 1


def make_id(millis: int, number: int) -> bytes:
    """Pack milliseconds and a sequence number into a 16-byte stream id."""
    return _ID.pack(millis, number)


def split_id(id: bytes) -> tuple[int, int]:
    """Return the milliseconds and the sequence number of a stream id."""
    millis, number = _ID.unpack(id)
    return millis, number


def show_id(id: bytes) -> bytes:
    """Format a stream id as clients see it: `<milliseconds>-<sequence>`."""
    return b"%d-%d" % _ID.unpack(id)


def parse_id(text: bytes, missing: int) -> bytes | None:
    """Parse a stream id; None if it is invalid. `missing` is the default for the sequence number."""
    first, dash, second = text.partition(b"-")
    millis = _part(first)
    number = _part(second) if dash else missing
    return None if millis is None or number is None else _ID.pack(millis, number)


def _part(text: bytes) -> int | None:
    if not text.isdigit() or len(text) > 20 or (text[:1] == b"0" and len(text) > 1 and integer(text) is None):
        return None
    value = int(text)
    return value if value <= PART_MAX else None


def next_id(id: bytes) -> bytes | None:
    """Return the successor of an id, or None for the greatest id."""
    value = int.from_bytes(id, "big") + 1
    return value.to_bytes(_ID.size, "big") if value < 1 << 128 else None


def previous_id(id: bytes) -> bytes | None:
    """Return the predecessor of an id, or None for 0-0."""
    value = int.from_bytes(id, "big")
    return (value - 1).to_bytes(_ID.size, "big") if value else None


def begin(collection: Collection) -> None:
    """Initialize a new collection as an empty stream."""
    last, deleted, added = FIRST, FIRST, 0
    collection.extra = [last, deleted, added, []]
    collection.measure()


def outline(collection: Collection) -> list[Any]:
    """Return a stream's metadata for the running checksum, with only a count of each group's consumers."""
    groups = [
        [group[_GROUP_NAME], group[_DELIVERED], group[_ENTRIES_READ], len(group[_CONSUMERS])]
        for group in collection.extra[_GROUPS]
    ]
    return [*collection.extra[:_GROUPS], groups, *collection.extra[_PRODUCERS:]]


def all_consumers(collection: Collection) -> list[Consumer]:
    """Return the consumers of all groups of a stream."""
    return [one for group in collection.extra[_GROUPS] for one in _views(group[_CONSUMERS])]


def group_progress(collection: Collection, name: bytes) -> tuple[bytes, int] | None:
    """Return a group's last delivered id and number of pending entries, or None. This counts no work."""
    for group in collection.extra[_GROUPS]:
        if group[_GROUP_NAME] == name:
            return group[_DELIVERED], collection.roots[group[_FIRST_TREE]].count
    return None


class Stream:
    """A view of one stream, with its entries and consumer groups."""

    __slots__ = ("_collection", "_space", "entries")

    def __init__(self, space: RecordSpace, collection: Collection) -> None:
        self._space = space
        self._collection = collection
        self.entries = Tree(space, collection, 0)

    def __len__(self) -> int:
        """Return the number of entries."""
        return len(self.entries)

    @property
    def last(self) -> bytes:
        """The id of the last entry added, even if it was deleted since. XSETID can override it."""
        found: bytes = self._collection.extra[_LAST]
        return found

    @last.setter
    def last(self, id: bytes) -> None:
        self._collection.extra[_LAST] = id

    @property
    def deleted(self) -> bytes:
        """The greatest id of an entry that XDEL has deleted. XSETID can override it."""
        found: bytes = self._collection.extra[_DELETED]
        return found

    @deleted.setter
    def deleted(self, id: bytes) -> None:
        self._collection.extra[_DELETED] = id

    @property
    def added(self) -> int:
        """How many entries were ever added."""
        found: int = self._collection.extra[_ADDED]
        return found

    @added.setter
    def added(self, count: int) -> None:
        self._collection.extra[_ADDED] = count

    @property
    def first(self) -> bytes:
        """The id of the oldest entry; 0-0 (`FIRST`) if the stream is empty."""
        return self.entries.at(0)[0] if len(self) else FIRST

    def has_gaps(self, id: bytes) -> bool:
        """Tell whether XDEL may have removed an entry at or after an id."""
        return bool(self.deleted != FIRST and len(self) and self.first <= self.deleted and id <= self.deleted)

    def count_up_to(self, id: bytes) -> int:
        """Return how many entries with ids <= `id` were ever added, deleted ones included; -1 if unknown."""
        if not self.added:
            return 0
        if id >= self.last or not len(self):
            return self.added if id <= self.last else -1
        first = self.first
        if id > first or (self.deleted != FIRST and self.deleted >= first):
            return -1
        return self.added - len(self) + (id == first)

    @property
    def _stored_groups(self) -> list[list[Any]]:
        found: list[list[Any]] = self._collection.extra[_GROUPS]
        return found

    @property
    def groups(self) -> list[Group]:
        """All consumer groups, in the order of their creation."""
        return [Group(self._space, self._collection, stored) for stored in self._stored_groups]

    @property
    def group_names(self) -> list[bytes]:
        """The names of all consumer groups, in the order of their creation."""
        return [stored[_GROUP_NAME] for stored in self._stored_groups]

    def add(self, id: bytes, fields: list[bytes]) -> None:
        """Append an entry, whose id must be greater than all earlier ids."""
        self.entries.put(id, fields)
        self.last = id
        self.added += 1

    def delete(self, id: bytes) -> bool:
        """Delete an entry; tell whether it was there."""
        if self.entries.pop(id) is ABSENT:
            return False
        self.deleted = max(self.deleted, id)
        return True

    def trim(self, count: int) -> int:
        """Delete up to `count` of the oldest entries; return how many were deleted."""
        count = min(count, len(self))
        if count > 0:
            self.entries.remove(0, count)
        return max(count, 0)

    def whole_nodes(self, count: int, more: int = 0) -> int:
        """Round down the number of entries to trim as Redis does, which removes only whole radix tree nodes.

        This is how approximate (`~`) trimming works. `more` is the number of entries that will be added
        before the trim.
        """
        size = len(self) + more
        if count >= size:
            return size
        oldest = NODE_ENTRIES - (self.added + more - size) % NODE_ENTRIES
        return 0 if count < oldest else count - (count - oldest) % NODE_ENTRIES

    def positions(self, first: bytes, last: bytes) -> tuple[int, int]:
        """Return (start position, count) of the entries with ids from `first` to `last`, inclusive."""
        start, behind = self.entries.rank(first), next_id(last)
        end = len(self) if behind is None else self.entries.rank(behind)
        return start, max(0, end - start)

    def between(self, first: bytes, last: bytes, count: int, *, partly: bool = False) -> list[Entry]:
        """Return up to `count` entries with ids from `first` to `last`, both included.

        If they exceed the reply limit, raise CommandFailed, or with `partly` return as many as fit.
        """
        start, size = self.positions(first, last)
        return self.entries.item_range(start, min(count, size), partly=partly)

    def find_group(self, name: bytes) -> Group | None:
        """Return a group, or None."""
        self.entries.count_looked(len(self._stored_groups) // _NAMES_A_LOOK)
        for group in self._stored_groups:
            if group[_GROUP_NAME] == name:
                return Group(self._space, self._collection, group)
        return None

    def make_group(self, name: bytes, delivered: bytes, read: int) -> None:
        """Create a consumer group."""
        root = self._take_trees()
        self._stored_groups.append([name, delivered, read, root, []])
        self._collection.measure()

    def _take_trees(self) -> int:
        """Return the index of the first of two empty trees that nothing uses, adding them if necessary."""
        roots = self._collection.roots
        self._space.meter.add(len(roots))
        used = {group[_FIRST_TREE] for group in self._stored_groups}
        used.update([stored[0] for stored in self._collection.extra[_PRODUCERS:]])
        root = next((place for place in range(1, len(roots), 2) if place not in used), len(roots))
        if root == len(roots):
            roots += [empty_leaf(), empty_leaf()]
        return root

    @property
    def idempotence(self) -> tuple[int, int] | None:
        """For how many seconds, and how many per producer, messages are remembered; None if never set."""
        extra = self._collection.extra
        return (extra[_PRODUCERS][1], extra[_PRODUCERS][2]) if len(extra) > _PRODUCERS else None

    def reset_idempotence(self, seconds: int, size: int) -> None:
        """Set `idempotence`, and forget all messages."""
        extra = self._collection.extra
        if len(extra) > _PRODUCERS:
            for tree in self.producer_trees():
                tree.remove(0, len(tree))
            extra[_PRODUCERS][1:] = seconds, size
        else:
            extra.append([self._take_trees(), seconds, size])
        self._collection.measure()

    def producer_trees(self) -> tuple[Tree, Tree]:
        """Return the trees of `kv.types.stream_producers`. `idempotence` must be set."""
        first: int = self._collection.extra[_PRODUCERS][0]
        return Tree(self._space, self._collection, first), Tree(self._space, self._collection, first + 1)

    def drop_group(self, group: Group) -> None:
        """Delete a consumer group and its pending entries."""
        group.pending.remove(0, len(group.pending))
        group.by_consumer.remove(0, len(group.by_consumer))
        self._stored_groups.remove(group._stored)
        self._collection.measure()


class Consumer:
    """A view of one consumer of a group. It is valid until a consumer of that group is deleted."""

    __slots__ = ("_consumers", "_place")

    def __init__(self, consumers: list[list[Any]], place: int) -> None:
        self._consumers = consumers
        self._place = place

    @property
    def _stored(self) -> list[Any]:
        return self._consumers[self._place]

    def _set(self, field: int, value: int) -> None:
        stored = self._stored.copy()  # copies of the stream share it
        stored[field] = value
        self._consumers[self._place] = stored

    @property
    def name(self) -> bytes:
        """The consumer's name."""
        found: bytes = self._stored[_CONSUMER_NAME]
        return found

    @property
    def seen_ms(self) -> int:
        """Log time of the consumer's last attempt to read or claim."""
        found: int = self._stored[_SEEN_MS]
        return found

    @seen_ms.setter
    def seen_ms(self, value: int) -> None:
        self._set(_SEEN_MS, value)

    @property
    def active_ms(self) -> int:
        """Log time of the consumer's last successful read or claim; -1 if there was none."""
        found: int = self._stored[_ACTIVE_MS]
        return found

    @active_ms.setter
    def active_ms(self, value: int) -> None:
        self._set(_ACTIVE_MS, value)

    @property
    def pending_count(self) -> int:
        """Number of entries in this consumer's pending list."""
        found: int = self._stored[_PENDING_COUNT]
        return found


def _views(consumers: list[list[Any]]) -> list[Consumer]:
    return [Consumer(consumers, place) for place in range(len(consumers))]


class PendingEntry:
    """A copy of one item of a consumer group's pending entries list (PEL)."""

    __slots__ = ("consumer", "delivered_ms", "times")

    def __init__(self, consumer: bytes, delivered_ms: int, times: int) -> None:
        self.consumer = consumer
        self.delivered_ms = delivered_ms
        """Log time of the last delivery."""
        self.times = times
        """Number of deliveries."""


class Group:
    """A view of one consumer group."""

    __slots__ = ("_collection", "_stored", "by_consumer", "pending")

    def __init__(self, space: RecordSpace, collection: Collection, stored: list[Any]) -> None:
        self._collection = collection
        self._stored = stored
        self.pending = Tree(space, collection, stored[_FIRST_TREE])
        """The pending entries: `[consumer, delivery time, delivery count]` by id."""
        self.by_consumer = Tree(space, collection, stored[_FIRST_TREE] + 1)
        """An index of the pending entries by consumer: each key is a consumer's name plus an entry id."""

    @property
    def name(self) -> bytes:
        """The group's name."""
        found: bytes = self._stored[_GROUP_NAME]
        return found

    @property
    def delivered(self) -> bytes:
        """The id of the last entry that was delivered to the group."""
        found: bytes = self._stored[_DELIVERED]
        return found

    @delivered.setter
    def delivered(self, value: bytes) -> None:
        self._stored[_DELIVERED] = value

    @property
    def entries_read(self) -> int:
        """How many entries were ever added with ids up to the group's last delivered id; -1 if unknown."""
        found: int = self._stored[_ENTRIES_READ]
        return found

    @entries_read.setter
    def entries_read(self, value: int) -> None:
        self._stored[_ENTRIES_READ] = value

    @property
    def consumers(self) -> list[Consumer]:
        """All consumers, in the order of their creation."""
        return _views(self._stored[_CONSUMERS])

    @property
    def busy_consumers(self) -> list[Consumer]:
        """The consumers that have pending entries, in the order of their creation."""
        consumers: list[list[Any]] = self._stored[_CONSUMERS]
        return [Consumer(consumers, place) for place, one in enumerate(consumers) if one[_PENDING_COUNT]]

    @property
    def consumer_count(self) -> int:
        """Number of consumers."""
        return len(self._stored[_CONSUMERS])

    def advance(self, stream: Stream, entries: list[Entry]) -> None:
        """Advance the group's last delivered id and entries-read counter past newly delivered entries."""
        stored = self._stored
        for id, _ in entries:
            if stored[_ENTRIES_READ] >= 0 and not stream.has_gaps(id):
                stored[_ENTRIES_READ] += 1
            else:
                stored[_ENTRIES_READ] = stream.count_up_to(id)
            stored[_DELIVERED] = id

    def find_pending(self, id: bytes) -> PendingEntry | None:
        """Return the pending entry with an id, or None."""
        found = self.pending.get(id)
        if found is ABSENT:
            return None
        consumer, delivered_ms, times = found
        return PendingEntry(consumer, delivered_ms, times)

    def find_consumer(self, name: bytes) -> Consumer | None:
        """Return a consumer, or None."""
        consumers: list[list[Any]] = self._stored[_CONSUMERS]
        self.pending.count_looked(len(consumers) // _NAMES_A_LOOK)
        if len(consumers) > _NAMES_A_LOOK:
            return _find_cached(consumers, name, hash((self._collection.collection_id, self.name, name)))
        for place in range(len(consumers)):
            if consumers[place][_CONSUMER_NAME] == name:
                return Consumer(consumers, place)
        return None

    def take_consumer(self, name: bytes, now_ms: int) -> Consumer:
        """Return a consumer, creating it if necessary."""
        found = self.find_consumer(name)
        return self._add_consumer(name, now_ms, -1, 0) if found is None else found

    def restore_consumer(
        self, name: bytes, seen_ms: int, active_ms: int, pending: list[tuple[bytes, int, int]]
    ) -> None:
        """Add a new consumer with its pending entries, each as (id, delivery time, delivery count).

        None of these ids may be pending for another consumer.
        """
        for id, delivered_ms, times in pending:
            self.pending.put(id, [name, delivered_ms, times])
            self.by_consumer.add(_prefix(name) + id)
        self._add_consumer(name, seen_ms, active_ms, len(pending))

    def _add_consumer(self, name: bytes, seen_ms: int, active_ms: int, pending_count: int) -> Consumer:
        consumers: list[list[Any]] = self._stored[_CONSUMERS]
        consumer: list[Any] = [name, seen_ms, active_ms, pending_count]
        consumers.append(consumer)
        self._collection.size += weight(consumer)
        return Consumer(consumers, len(consumers) - 1)

    def deliver(self, id: bytes, consumer: bytes, now_ms: int, times: int) -> None:
        """Add an entry to a consumer's pending list, and remove it from that of any other consumer."""
        former = self.pending.put(id, [consumer, now_ms, times])
        if former is not ABSENT and former[_OWNER] != consumer:
            self.by_consumer.pop(_prefix(former[_OWNER]) + id)
            self._count(former[_OWNER], -1)
        if former is ABSENT or former[_OWNER] != consumer:
            self.by_consumer.add(_prefix(consumer) + id)
            self._count(consumer, 1)

    def acknowledge(self, id: bytes) -> bool:
        """Remove an entry from the pending list; tell whether it was pending."""
        former = self.pending.pop(id)
        if former is ABSENT:
            return False
        self.by_consumer.pop(_prefix(former[_OWNER]) + id)
        self._count(former[_OWNER], -1)
        return True

    def pending_between(self, first: bytes, last: bytes, count: int) -> list[bytes]:
        """Return up to `count` pending ids, from `first` to `last` inclusive."""
        start, behind = self.pending.rank(first), next_id(last)
        end = len(self.pending) if behind is None else self.pending.rank(behind)
        return self.pending.all_keys(start, min(count, max(0, end - start)))

    def longest_idle(self, stream: Stream, before_ms: int, count: int) -> tuple[list[bytes], int]:
        """Find up to `count` pending entries that were last delivered at or before `before_ms`.

        Return their ids, longest idle first, and the earliest later delivery time, or -1 if there is none.
        Entries that were deleted from the stream are left out. This reads the whole pending list.
        """
        idle: list[tuple[int, bytes]] = []
        next_ms = -1
        self.pending.count_looked(len(self.pending))
        for ids, stored in self.pending.chunks(0, len(self.pending)):
            for at, id in enumerate(ids):
                delivered_ms: int = stored[at][_DELIVERED_MS]
                if delivered_ms <= before_ms:
                    idle.append((delivered_ms, id))
                elif next_ms < 0 or delivered_ms < next_ms:
                    next_ms = delivered_ms
        meter = self.pending.space.meter
        idle = sort(meter, idle)
        found: list[bytes] = []
        for _, id in idle:
            if len(found) == count:
                break
            if stream.entries.get(id) is not ABSENT:
                found.append(id)
        release(meter, idle)
        return found, next_ms

    def of_consumer(self, name: bytes, first: bytes, last: bytes, count: int) -> list[bytes]:
        """Return up to `count` of a consumer's pending ids, from `first` to `last` inclusive."""
        prefix, behind = _prefix(name), next_id(last)
        start = self.by_consumer.rank(prefix + first)
        end = self.by_consumer.rank(prefix + (LAST + b"\0" if behind is None else behind))
        return self.by_consumer.all_keys(start, min(count, max(0, end - start)), _show_ids)

    def drop_consumer(self, name: bytes) -> int:
        """Delete a consumer and its pending entries; return how many were pending."""
        consumer = self.find_consumer(name)
        if consumer is None:
            return 0
        ids = self.of_consumer(name, FIRST, LAST, len(self.pending))
        for id in ids:
            self.acknowledge(id)
        count = len(ids)
        release(self.pending.space.meter, ids)
        self._collection.size -= weight(self._stored[_CONSUMERS].pop(consumer._place))
        return count

    def _count(self, name: bytes, change: int) -> None:
        consumer = self.find_consumer(name)
        if consumer is not None:
            consumer._set(_PENDING_COUNT, consumer.pending_count + change)


def _find_cached(consumers: list[list[Any]], name: bytes, key: int) -> Consumer | None:
    """Return a consumer from the place that `_places` has under `key`, or else search from the newest."""
    place = _places.get(key, len(consumers))
    if place < len(consumers) and consumers[place][_CONSUMER_NAME] == name:
        return Consumer(consumers, place)
    for place in range(len(consumers) - 1, -1, -1):
        if consumers[place][_CONSUMER_NAME] == name:
            if len(_places) >= PLACES_MAX:
                _places.clear()
            _places[key] = place
            return Consumer(consumers, place)
    return None


def _show_ids(keys: list[bytes], _: list[Any]) -> list[bytes]:
    return [key[-_ID.size :] for key in keys]


def _prefix(consumer: bytes) -> bytes:
    return _LENGTH.pack(len(consumer)) + consumer
