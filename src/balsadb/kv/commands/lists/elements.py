"""Commands for lists. A list is one B+-tree that is indexed by position and has no keys."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from balsadb.kv.commands.arguments import slice_bounds, take_count, take_integer, take_negatable, take_timeout
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.needs import ListEnd, Positions, Summary
from balsadb.kv.commands.options import each_option
from balsadb.kv.commands.range_replies import array, check_range, range_reply
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.scattered_changes import change_elements
from balsadb.kv.state.shallow_reads import count_items
from balsadb.kv.store.pages import LIST
from balsadb.kv.types.btree import Tree, looks_at, show_values
from balsadb.kv.types.long_lists import SLICE_ITEMS, skip, total_length
from balsadb.protocol.errors import NO_SUCH_KEY, NOT_A_READ, SYNTAX_ERROR, CommandFailed
from balsadb.protocol.reply import OK, ErrorReply, NullArray, Reply

_list = Family("list")

_OUT_OF_RANGE: Final = ErrorReply(b"ERR index out of range")
_BAD_COUNT: Final = ErrorReply(b"ERR count should be greater than 0")
_BAD_NUMKEYS: Final = ErrorReply(b"ERR numkeys should be greater than 0")
_ZERO_RANK: Final = ErrorReply(
    b"ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... "
    b"or use negative to start from the end of the list"
)
_NEGATIVE_COUNT: Final = ErrorReply(b"ERR COUNT can't be negative")
_NEGATIVE_MAXLEN: Final = ErrorReply(b"ERR MAXLEN can't be negative")


def find(space: Keyspace, key: bytes) -> Tree | None:
    """Return a key's list for reading, or None."""
    collection = space.collection(key, LIST)
    return None if collection is None else Tree(space, collection)


def push(space: Keyspace, key: bytes, elements: list[bytes], left: bool) -> int:
    """Push elements one by one onto an end of a list; return the new length."""
    new = space.is_new(key)
    length = _insert(space, key, elements, left)
    space.notify(events.LIST, b"lpush" if left else b"rpush", key, new)
    return length


def _insert(space: Keyspace, key: bytes, elements: list[bytes], left: bool) -> int:
    space.spend(len(key) + total_length(space.meter, elements))
    tree = Tree(space, space.own(key, LIST))
    if left:
        for element in elements:
            tree.insert(0, element)
    else:
        tree.extend([], elements)
    return len(tree)


def pop(space: Keyspace, key: bytes, count: int, left: bool) -> list[Any]:
    """Pop up to `count` elements from an existing list; return them in the order popped."""
    space.spend(len(key))
    found: list[bytes] = []
    if count > 1 and (seen := find(space, key)) is not None and len(seen) > 1:
        # Read the elements before changing the list, since reading raises if the reply gets too large.
        found = seen.value_range(0 if left else max(0, len(seen) - count), count)
    collection = space.own(key, LIST)
    tree = Tree(space, collection)
    if found:
        tree.remove(0 if left else len(tree) - len(found), len(found))
    else:
        found = [tree.take(0 if left else len(tree) - 1)]
    space.notify(events.LIST, b"lpop" if left else b"rpop", key)
    space.settle(key, collection)
    if not left:
        found.reverse()
    return found


# ------------------------------------------------------------------- the ends


@_list.command(
    "LPUSH",
    -3,
    "1.0.0",
    "write denyoom fast",
    "1:RW insert",
    "key element [element ...]",
    prefetch=ListEnd(left=True),
)
def lpush(space: Keyspace, argv: list[bytes]) -> Reply:
    """Prepend elements one by one, and return the new length."""
    return push(space, argv[1], argv[2:], True)


@_list.command(
    "RPUSH",
    -3,
    "1.0.0",
    "write denyoom fast",
    "1:RW insert",
    "key element [element ...]",
    prefetch=ListEnd(left=False),
)
def rpush(space: Keyspace, argv: list[bytes]) -> Reply:
    """Append elements, and return the new length."""
    return push(space, argv[1], argv[2:], False)


@_list.command("LPUSHX", -3, "2.2.0", "write denyoom fast", "1:RW insert", "key element [element ...]")
def lpushx(space: Keyspace, argv: list[bytes]) -> Reply:
    """Prepend elements to a list, only if the list exists."""
    return 0 if find(space, argv[1]) is None else push(space, argv[1], argv[2:], True)


@_list.command("RPUSHX", -3, "2.2.0", "write denyoom fast", "1:RW insert", "key element [element ...]")
def rpushx(space: Keyspace, argv: list[bytes]) -> Reply:
    """Append elements to a list, only if the list exists."""
    return 0 if find(space, argv[1]) is None else push(space, argv[1], argv[2:], False)


@_list.command(
    "LPOP",
    -2,
    "1.0.0",
    "write fast",
    "1:RW access delete",
    "key [count]",
    prefetch=ListEnd(left=True, pops=True),
)
def lpop(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove elements from the left end and return them."""
    return _pop(space, argv, True)


@_list.command(
    "RPOP",
    -2,
    "1.0.0",
    "write fast",
    "1:RW access delete",
    "key [count]",
    prefetch=ListEnd(left=False, pops=True),
)
def rpop(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove elements from the right end and return them."""
    return _pop(space, argv, False)


def _pop(space: Keyspace, argv: list[bytes], left: bool) -> Reply:
    if len(argv) > 3:
        raise CommandFailed(ErrorReply(b"ERR wrong number of arguments for '%b' command" % argv[0].lower()))
    count = take_count(argv[2]) if len(argv) == 3 else 1
    tree = find(space, argv[1])
    if tree is None:
        return None if len(argv) == 2 else NullArray()
    if count > space.limits.items:
        space.check_items(min(count, len(tree)), argv[0].upper(), b"a smaller count")
    if not count:
        return []
    found: list[Reply] = pop(space, argv[1], count, left)
    return found[0] if len(argv) == 2 else found


@_list.command(
    "LMOVE",
    5,
    "6.2.0",
    "write denyoom",
    "1:RW access delete; 2:RW insert",
    "source destination LEFT | RIGHT LEFT | RIGHT",
)
def lmove(space: Keyspace, argv: list[bytes]) -> Reply:
    """Pop an element from one list, push it onto another, and return it."""
    return move(space, argv[1], argv[2], take_end(argv[3]), take_end(argv[4]))


@_list.command(
    "RPOPLPUSH", 3, "1.2.0", "write denyoom", "1:RW access delete; 2:RW insert", "source destination"
)
def rpoplpush(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove the last element of a list, prepend it to another list, and return it."""
    return move(space, argv[1], argv[2], False, True)


def take_end(word: bytes) -> bool:
    """Parse LEFT (True) or RIGHT (False)."""
    if word.upper() not in (b"LEFT", b"RIGHT"):
        raise CommandFailed(SYNTAX_ERROR)
    return word.upper() == b"LEFT"


def move(space: Keyspace, source: bytes, destination: bytes, from_left: bool, to_left: bool) -> bytes | None:
    """Move an element between the ends of two lists and return it; None if the source does not exist."""
    tree = find(space, source)
    if tree is None:
        return None
    new = find(space, destination) is None  # raises WRONGTYPE before anything changes
    element: bytes = tree.at(0 if from_left else len(tree) - 1)[1]
    root = space.records.value(space.name(source))
    assert root is not None
    size = len(source) + len(destination) + len(element) + space.rewritten_bytes(root)
    space.check_room(destination, size)
    # Redis publishes the keyspace event of the push before that of the pop.
    space.notify(events.LIST, b"lpush" if to_left else b"rpush", destination, new)
    if source == destination and len(tree) == 1:
        # Rotating a one-element list: popping would delete the key and lose its expiry time.
        space.own(source, LIST)
        space.notify(events.LIST, b"lpop" if from_left else b"rpop", source)
    else:
        pop(space, source, 1, from_left)
        _insert(space, destination, [element], to_left)
    return element


@_list.command(
    "LMPOP",
    -4,
    "7.0.0",
    "write movablekeys",
    "1#:RW access delete",
    "numkeys key [key ...] LEFT | RIGHT [COUNT count]",
)
def lmpop(space: Keyspace, argv: list[bytes]) -> Reply:
    """Pop elements from the first non-empty list, and return the list's key and the elements."""
    keys, left, count = take_mpop(space, argv, 1)
    for key in keys:
        space.meter.add(1)
        if find(space, key) is not None:
            return [key, pop(space, key, count, left)]
    return NullArray()


def take_mpop(
    space: Keyspace, argv: list[bytes], at: int, ends: tuple[bytes, bytes] = (b"LEFT", b"RIGHT")
) -> tuple[list[bytes], bool, int]:
    """Parse LMPOP or ZMPOP; return the keys, whether `ends[0]` (LEFT or MIN) was given, and the count."""
    number = take_integer(argv[at], _BAD_NUMKEYS)
    if number < 1:
        raise CommandFailed(_BAD_NUMKEYS)
    rest = argv[at + 1 + number :]
    if not rest:
        raise CommandFailed(SYNTAX_ERROR)
    if rest[0].upper() not in ends:
        raise CommandFailed(SYNTAX_ERROR)
    left = rest[0].upper() == ends[0]
    if len(rest) == 1:
        return argv[at + 1 : at + 1 + number], left, 1
    if len(rest) < 3 or rest[1].upper() != b"COUNT":
        raise CommandFailed(SYNTAX_ERROR)
    count = take_integer(rest[2], _BAD_COUNT)
    if count < 1:
        raise CommandFailed(_BAD_COUNT)
    if len(rest) > 3:
        raise CommandFailed(SYNTAX_ERROR)
    return argv[at + 1 : at + 1 + number], left, min(count, space.limits.items)


# ---------------------------------------------------------- blocking commands


def _pop_or_wait(left: bool, space: Keyspace, argv: list[bytes]) -> Reply:
    timeout_ms = take_timeout(argv[-1])
    for key in argv[1:-1]:
        space.meter.add(1)
        if find(space, key) is not None:
            return [key, pop(space, key, 1, left)[0]]
    return space.block(timeout_ms, NullArray())


for _name, _left in (("BLPOP", True), ("BRPOP", False)):
    _list.command(
        _name,
        -3,
        "2.0.0",
        "write noscript blocking",
        "1..-2:RW access delete",
        "key [key ...] timeout",
        f"Pop the {'head' if _left else 'tail'} of the first non-empty list, blocking while all are empty",
        handler=partial(_pop_or_wait, _left),
    )


_MOVED: Final = "1:RW access delete; 2:RW insert"


@_list.command(
    "BLMOVE",
    6,
    "6.2.0",
    "write denyoom noscript blocking",
    _MOVED,
    "source destination LEFT | RIGHT LEFT | RIGHT timeout",
)
def blmove(space: Keyspace, argv: list[bytes]) -> Reply:
    """Pop an element from one list and push it onto another, blocking until the source has one."""
    from_left, to_left = take_end(argv[3]), take_end(argv[4])
    return _move_or_wait(space, argv, from_left, to_left)


@_list.command(
    "BRPOPLPUSH", 4, "2.2.0", "write denyoom noscript blocking", _MOVED, "source destination timeout"
)
def brpoplpush(space: Keyspace, argv: list[bytes]) -> Reply:
    """Move the last element of a list to the front of another, blocking until the source has one."""
    return _move_or_wait(space, argv, False, True)


def _move_or_wait(space: Keyspace, argv: list[bytes], from_left: bool, to_left: bool) -> Reply:
    timeout_ms = take_timeout(argv[-1])
    element = move(space, argv[1], argv[2], from_left, to_left)
    return space.block(timeout_ms, None) if element is None else element


@_list.command(
    "BLMPOP",
    -5,
    "7.0.0",
    "write blocking movablekeys",
    "2#:RW access delete",
    "timeout numkeys key [key ...] LEFT | RIGHT [COUNT count | NOPOP]",
)
def blmpop(space: Keyspace, argv: list[bytes]) -> Reply:
    """Pop elements from the first non-empty list, blocking until one of the lists has an element."""
    timeout_ms = take_timeout(argv[1])
    only_waits = space.features.nopop and argv[-1].upper() == b"NOPOP"
    found = _find_non_empty(space, argv[1:-1]) if only_waits else lmpop(space, argv[1:])
    return space.block(timeout_ms, found) if isinstance(found, NullArray) else found


def wait_for_list(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `BLMPOP ... NOPOP` outside the log. Like a write, it counts no keyspace hits or misses."""
    if not (space.features.nopop and argv[-1].upper() == b"NOPOP"):
        return NOT_A_READ
    space.observed.reading = False
    try:
        return blmpop(space, argv)
    finally:
        space.observed.reading = True


def _find_non_empty(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the reply of an LMPOP without a count, as if it had popped no element."""
    keys, _, _ = take_mpop(space, argv, 1)
    if len(argv) != len(keys) + 3:
        return SYNTAX_ERROR
    for key in keys:
        space.meter.add(1)
        if find(space, key) is not None:
            return [key, []]
    return NullArray()


# ---------------------------------------------------------------- by position


@_list.command("LLEN", 2, "1.0.0", "readonly fast", "1:RO", "key", prefetch=Summary())
def llen(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the length of a list; 0 if the key does not exist."""
    return count_items(space, argv[1], LIST)


@_list.command("LINDEX", 3, "1.0.0", "readonly", "1:RO access", "key index", prefetch=Positions(LIST, 3))
def lindex(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the element at an index; a negative index counts from the end."""
    tree = find(space, argv[1])
    if tree is None:
        return None
    position = take_integer(argv[2])
    position += len(tree) if position < 0 else 0
    return tree.at(position)[1] if 0 <= position < len(tree) else None


@_list.command("LSET", 4, "1.0.0", "write denyoom", "1:RW update", "key index element")
def lset(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set the element at an index."""
    tree = find(space, argv[1])
    if tree is None:
        return NO_SUCH_KEY
    position = take_integer(argv[2])
    position += len(tree) if position < 0 else 0
    if not 0 <= position < len(tree):
        return _OUT_OF_RANGE
    space.spend(len(argv[1]) + len(argv[3]))
    Tree(space, space.own(argv[1], LIST)).replace(position, argv[3])
    space.notify(events.LIST, b"lset", argv[1])
    return OK


@_list.command("LRANGE", 4, "1.0.0", "readonly", "1:RO access", "key start stop", prefetch=Positions(LIST, 4))
def lrange(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the elements between two indexes, both included."""
    start, stop = take_integer(argv[2]), take_integer(argv[3])
    tree = find(space, argv[1])
    if tree is None:
        return []
    start, count = slice_bounds(start, stop, len(tree))
    check_range(space, count, b"LRANGE", b"smaller ranges")
    return range_reply(tree, start, count, show_values, array)


@_list.command("LTRIM", 4, "1.0.0", "write", "1:RW delete", "key start stop")
def ltrim(space: Keyspace, argv: list[bytes]) -> Reply:
    """Keep only the elements between two indexes, both included."""
    start, stop = take_integer(argv[2]), take_integer(argv[3])
    tree = find(space, argv[1])
    if tree is None:
        return OK
    start, count = slice_bounds(start, stop, len(tree))
    if count < len(tree):
        _keep(space, argv[1], tree, start, count)
    space.notify(events.LIST, b"ltrim", argv[1])
    if not count:
        space.notify(events.GENERIC, b"del", argv[1])
    return OK


def _keep(space: Keyspace, key: bytes, tree: Tree, start: int, count: int) -> None:
    """Keep the `count` elements from index `start` on, and remove all others."""
    size = len(tree)
    space.spend(len(key))
    if not count:
        space.drop(key)
    elif size - count > count and (kept := _few(tree, start, count)):
        # Most of the list is removed: drop the whole list in constant time, and insert the kept elements
        # again.
        Tree(space, space.renew(key, LIST)).extend([], kept)
    else:
        space.check_removal(size - count, b"LTRIM", b"smaller steps")
        tree = Tree(space, space.own(key, LIST))
        tree.remove(start + count, size - start - count)
        tree.remove(0, start)


def _few(tree: Tree, start: int, count: int) -> list[bytes]:
    """Return a range of elements, or an empty list if the range is too large for one command to rewrite."""
    space = tree.space
    try:
        most = SLICE_ITEMS if space.features.bulk_changes else space.limits.items
        return tree.value_range(start, count) if count <= most else []
    except CommandFailed:
        return []


# ------------------------------------------------------------------- by value


def _places(tree: Tree, element: bytes, most: int, backwards: bool, passed: int) -> list[Any]:
    """Return up to `most` indexes of `element` in a list.

    Only the first `passed` elements are searched, or with `backwards` the last `passed`.
    """
    found: list[int] = []
    size = len(tree)
    passed = min(passed, size)
    if backwards and tree.space.features.bulk_changes:
        return _last_places(tree, element, most, size - passed)
    start = size - passed if backwards else 0
    for _, values in tree.chunks(start, passed):
        if element in values:
            found += [start + at for at, value in enumerate(values) if value == element]
            if not backwards and len(found) >= most:
                break
        start += len(values)
    compared = found[most - 1] + 1 if not backwards and 0 < most <= len(found) else passed
    tree.count_looked(compared * looks_at(len(element)))
    if backwards:
        found.reverse()
    del found[most:]
    return found


def _last_places(tree: Tree, element: bytes, most: int, first: int) -> list[int]:
    """Return the last `most` indexes of `element` from index `first` on, the highest first."""
    found: list[int] = []
    start = len(tree)
    for _, values in tree.chunks_backwards():
        start -= len(values)
        if element in values:
            places = range(len(values) - 1, max(0, first - start) - 1, -1)
            found += [start + at for at in places if values[at] == element]
        if len(found) >= most or start <= first:
            break
    del found[most:]
    tree.count_looked((len(tree) - (found[-1] if len(found) == most else first)) * looks_at(len(element)))
    return found


def _check_passed(space: Keyspace, count: int, command: bytes, instead: bytes) -> None:
    if count > space.limits.compared_items:
        space.check_items(count, command, instead)


@_list.command("LREM", 4, "1.0.0", "write", "1:RW delete", "key count element")
def lrem(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove `count` occurrences of an element (from the end if negative, all if 0), and return how many."""
    count = take_negatable(argv[2])
    tree = find(space, argv[1])
    if tree is None:
        return 0
    if not space.features.large_limits:
        _check_passed(space, len(tree), b"LREM", b"a shorter list")
    places = _places(tree, argv[3], abs(count) or len(tree), count < 0, len(tree))
    removed = len(places)
    space.check_removal(removed, b"LREM", b"a count")
    if places:
        space.spend(len(argv[1]))
        if count < 0:
            places.reverse()
        change_elements(space, argv[1], removed, lambda inner: _remove_from(inner, argv[1], places))
    return removed


def _remove_from(space: Keyspace, key: bytes, places: list[int]) -> None:
    collection = space.own(key, LIST)
    _remove_places(Tree(space, collection), places)
    space.notify(events.LIST, b"lrem", key)
    space.settle(key, collection)


def _remove_places(tree: Tree, places: list[int]) -> None:
    """Remove the elements at the indexes `places`, which must be ascending. Leaves `places` empty."""
    longest = SLICE_ITEMS if tree.space.features.bulk_changes else 1
    while places:
        place, count = places.pop(), 1
        while count < longest and places and places[-1] == place - 1:
            place, count = places.pop(), count + 1
        tree.remove(place, count)


@_list.command("LINSERT", 5, "2.2.0", "write denyoom", "1:RW insert", "key BEFORE | AFTER pivot element")
def linsert(space: Keyspace, argv: list[bytes]) -> Reply:
    """Insert an element before or after a pivot; return the new length, or -1 if the pivot is absent."""
    where = argv[2].upper()
    if where not in (b"BEFORE", b"AFTER"):
        return SYNTAX_ERROR
    tree = find(space, argv[1])
    if tree is None:
        return 0
    _check_passed(space, len(tree), b"LINSERT", b"a shorter list")
    places = _places(tree, argv[3], 1, False, len(tree))
    if not places:
        return -1
    space.spend(len(argv[1]) + len(argv[4]))
    tree = Tree(space, space.own(argv[1], LIST))
    tree.insert(places[0] + (where == b"AFTER"), argv[4])
    space.notify(events.LIST, b"linsert", argv[1])
    return len(tree)


@_list.command(
    "LPOS",
    -3,
    "6.0.6",
    "readonly",
    "1:RO access",
    "key element [RANK rank] [COUNT num-matches] [MAXLEN len]",
)
def lpos(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the indexes of one or more occurrences of an element."""
    rank, count, passed = 1, -1, 0
    for option, values in each_option(argv[3:], {b"RANK": 1, b"COUNT": 1, b"MAXLEN": 1}):
        if option == b"RANK":
            rank = take_negatable(values[0])
            if not rank:
                return _ZERO_RANK
        elif option == b"COUNT":
            count = take_count(values[0], _NEGATIVE_COUNT)
        else:
            passed = take_count(values[0], _NEGATIVE_MAXLEN)
    tree = find(space, argv[1])
    found: list[Reply] = []
    if tree is not None:
        passed = min(passed or len(tree), len(tree))
        _check_passed(space, passed, b"LPOS", b"a small MAXLEN")
        most = abs(rank) - 1 + (1 if count < 0 else count or len(tree))
        found = _places(tree, argv[2], most, rank < 0, passed)
        skip(space.meter, found, abs(rank) - 1)
    if count < 0:
        return found[0] if found else None
    return found


COMMANDS: Final = _list.commands
