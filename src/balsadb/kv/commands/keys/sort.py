"""SORT and SORT_RO, for lists, sets and sorted sets."""

from __future__ import annotations

import math
from functools import partial
from operator import itemgetter
from typing import Any, Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.notifications import notify_stored
from balsadb.kv.commands.options import each_option
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.protocol.scores import parse_score
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import HASH, LIST, SET, SORTED_SET, Collection
from balsadb.kv.store.records import VALUE
from balsadb.kv.types.btree import Tree
from balsadb.kv.types.hashes import Hash
from balsadb.kv.types.long_lists import convert, derive, release, skip, sort, total_length
from balsadb.kv.types.sorted_sets import SortedSet, show_names
from balsadb.protocol.errors import WRONG_TYPE, CommandFailed
from balsadb.protocol.reply import ErrorReply, Reply

_sorting = Family("generic", "dangerous")

_OPTIONS: Final = {b"ASC": 0, b"DESC": 0, b"ALPHA": 0, b"LIMIT": 2, b"BY": 1, b"GET": 1}
_NO_NUMBER: Final = ErrorReply(b"ERR One or more scores can't be converted into double")


def _elements(space: Keyspace, key: bytes, command: bytes) -> list[bytes]:
    record = space.get(key)
    if record is None:
        return []
    collection = record[VALUE]
    if not isinstance(collection, Collection) or collection.kind not in (LIST, SET, SORTED_SET):
        raise CommandFailed(WRONG_TYPE)
    tree = Tree(space, collection)
    space.check_items(len(tree), command, b"smaller collections")
    if collection.kind == LIST:
        return tree.value_range()
    if collection.kind == SET:
        return tree.key_range()
    return SortedSet(space, collection).ranks.read(0, None, show_names)


def _look_up(space: Keyspace, pattern: bytes, element: bytes) -> bytes | None:
    """Resolve a BY or GET pattern for one element."""
    if pattern == b"#":
        return element
    before, star, rest = pattern.partition(b"*")
    if not star:
        return None
    key, arrow, field = rest.partition(b"->")
    name = before + element + (key if arrow and field else rest)
    record = space.get(name)
    if record is None:
        return None
    value = record[VALUE]
    if arrow and field:
        is_hash = isinstance(value, Collection) and value.kind == HASH
        return Hash(space, value).get(field) if is_hash else None  # type: ignore[arg-type]
    return value if isinstance(value, bytes) else None


def _look_all_up(space: Keyspace, patterns: list[bytes], elements: list[bytes]) -> list[Any]:
    """Resolve every BY or GET pattern for every element."""
    space.check_lookups(len(elements) * len(patterns), b"SORT")
    if patterns == [b"#"]:
        space.check_reply(total_length(space.meter, elements))
        return derive(space.meter, elements, list)
    found: list[bytes | None] = []
    size = 0
    for element in elements:
        for pattern in patterns:
            found.append(_look_up(space, pattern, element))
            size += len(found[-1] or b"")
            space.check_reply(size)
            space.meter.add(1)
    return found


class _Order:
    """The parsed options of SORT."""

    def __init__(self, space: Keyspace, words: list[bytes], may_store: bool) -> None:
        self.by: bytes | None = None
        """The BY pattern, which names the keys to sort by. A pattern without `*` disables sorting."""
        self.gets: list[bytes] = []
        self.target: bytes | None = None
        """The destination key of STORE."""
        self.start, self.count = 0, -1
        self.backwards = self.alpha = False
        for option, values in each_option(words, {**_OPTIONS, b"STORE": 1} if may_store else _OPTIONS):
            match option:
                case b"ASC" | b"DESC":
                    self.backwards = option == b"DESC"
                case b"ALPHA":
                    self.alpha = True
                case b"LIMIT":
                    self.start, self.count = take_integer(values[0]), take_integer(values[1])
                case b"BY":
                    self.by = values[0]
                    if b"*" in self.by:
                        _check_permission(space, b"BY")
                case b"GET":
                    _check_permission(space, b"GET")
                    self.gets.append(values[0])
                case b"STORE":
                    self.target = values[0]

    def bring(self, space: Keyspace, elements: list[bytes]) -> list[bytes]:
        """Return the elements in the order that the options ask for. May empty `elements`."""
        meter = space.meter
        if self.by is not None and b"*" not in self.by:
            if self.backwards:
                elements.reverse()
            return elements
        pairs = _look_all_up(space, [b"#" if self.by is None else self.by], elements)
        weigh = self._text if self.alpha else _number
        for at, element in enumerate(elements):
            if self.alpha and pairs[at] is not None:
                meter.reserve(len(pairs[at]))  # the sort key is a copy
            pairs[at] = weigh(pairs[at]), element
            meter.add(1)
        release(meter, elements)
        # For DESC, reverse both before and after the stable sort, so that ties keep their order.
        if self.backwards:
            pairs.reverse()
        # A numeric sort breaks ties by comparing the elements themselves; an ALPHA sort does not.
        pairs = sort(meter, pairs, itemgetter(0) if self.alpha else None)
        if self.backwards:
            pairs.reverse()
        return convert(meter, pairs, lambda some: [element for _, element in some])

    def _text(self, weight: bytes | None) -> bytes:
        """Return the sort key for ALPHA. Missing values come first.

        Without STORE, strings are compared only up to the first NUL byte, because Redis then compares them as
        C strings.
        """
        if weight is None:
            return b""
        return b"+" + (weight.partition(b"\0")[0] if self.target is None else weight)


def _number(text: bytes | None) -> float:
    """Parse a number as strtod does: skip leading whitespace and stop at a NUL. None or empty is 0."""
    text = (text or b"").partition(b"\0")[0]
    number = parse_score(text.lstrip()) if text else 0.0
    # Reject a number that overflows to infinity, but accept a literal `inf`.
    if number is None or (math.isinf(number) and b"n" not in text.lower()):
        raise CommandFailed(_NO_NUMBER)
    return number


def _check_permission(space: Keyspace, option: bytes) -> None:
    """Raise unless the user may read all keys, since a BY or GET pattern can name any key."""
    if space.caller is not None and not space.caller.reads_all_keys:
        raise CommandFailed(
            ErrorReply(b"ERR %b option of SORT denied due to insufficient ACL permissions." % option)
        )


def _sort(may_store: bool, space: Keyspace, argv: list[bytes]) -> Reply:
    order = _Order(space, argv[2:], may_store)
    found = order.bring(space, _elements(space, argv[1], argv[0].upper()))
    start = max(0, order.start)
    if order.count >= 0:
        release(space.meter, found, start + order.count)
    skip(space.meter, found, start)
    replies = _look_all_up(space, order.gets or [b"#"], found)
    release(space.meter, found)
    if order.target is None:
        return replies
    return _store(
        space, order.target, convert(space.meter, replies, lambda some: [one or b"" for one in some])
    )


def _store(space: Keyspace, key: bytes, elements: list[bytes]) -> int:
    """Replace a key with a list, or delete the key if there are no elements; return their number."""
    count = len(elements)
    space.spend(len(key) + total_length(space.meter, elements))
    existed = space.drop(key)
    if elements:
        Tree(space, space.own(key, LIST)).extend([], elements)
        release(space.meter, elements)
    notify_stored(space, events.LIST, b"sortstore", key, existed, count)
    return count


_ORDER: Final = "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]"
_SORTED: Final = "set sortedset list"
_sorting.command(
    "SORT",
    -2,
    "1.0.0",
    "write denyoom movablekeys",
    "1:RO access; ?:RO access; ?STORE:OW update",
    _ORDER + " [STORE destination]",
    "Return the elements of a list, set or sorted set in order, or store them",
    handler=partial(_sort, True),
    categories=_SORTED,
)
_sorting.command(
    "SORT_RO",
    -2,
    "7.0.0",
    "readonly movablekeys",
    "1:RO access; ?:RO access",
    _ORDER,
    "Return the elements of a list, set or sorted set in order",
    handler=partial(_sort, False),
    categories=_SORTED,
)

COMMANDS: Final = _sorting.commands
