"""Finds the slot of an encoded command, divides one that has several, and joins the parts' replies (rule D9).

Keys are divided by slot and not by shard. So a part always has one owner, and is retried like any command.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from balsadb.client.core.call import Random
from balsadb.client.core.cluster.cluster_map import Spread
from balsadb.client.protocol.command_table import has_wrong_arity, specs_of
from balsadb.client.protocol.encoding import UNKNOWN_SLOT, Command, Kind, transaction, unchecked
from balsadb.protocol.command_slots import (
    COMBINED,
    DIVISIBLE,
    MANY_SLOTS,
    NO_SLOT,
    SPECIAL,
    are_divisible,
    is_divisible,
    slot_of,
    slot_of_transaction,
    upper_name,
)
from balsadb.protocol.hash_slots import SLOTS, key_slot
from balsadb.protocol.reply import ErrorReply
from balsadb.protocol.wrappers import SLOTS_READ, SLOTS_WRITE, unwrap_once, unwrap_slots
from balsadb.resp.frames import ReplyFramer

type _Argv = list[bytes]
type _Piece = tuple[int, _Argv, list[int]]
"""A command's part in one slot, with the positions of its keys among those of the whole."""

_NULLS: Final[tuple[object, ...]] = None, b"$-1\r\n", b"_\r\n"
_of_one_key: Final[dict[bytes, bool]] = {}
"""For the names of known commands as they were spelled, whether the only key is the first argument."""
_SPELLINGS_MAX: Final = 1_024


class Division:
    """The parts of a command, and the function that makes its reply of theirs."""

    def __init__(self, parts: list[Command], join: Callable[[list[Any]], Any]) -> None:
        self.parts = parts
        self.join = join


def find_slot(command: Command) -> int:
    """Return a command's slot, `NO_SLOT` or `MANY_SLOTS`, and note that in the command."""
    if command.slot == UNKNOWN_SLOT:
        slot = _slot_of_transaction(command) if command.is_transaction else _slot_of_command(command)
        # A program's own ONCE can't be divided. Only its session can tell whether it has run.
        command.slot = NO_SLOT if slot == MANY_SLOTS and command.kind is Kind.WRAPPED else slot
    return command.slot


def _slot_of_command(command: Command) -> int:
    start = _read_words(command.body, 0, min(2, command.count))[0]
    if len(start) == 2 and _has_one_key(start[0]):
        return key_slot(start[1])
    return slot_of(unwrap_once(_argv_of(command)), specs_of)


def _has_one_key(spelling: bytes) -> bool:
    found = _of_one_key.get(spelling)
    if found is None:
        name = upper_name([spelling])
        specs = [(one.first, one.last, one.counted, one.keyword) for one in specs_of(name)]
        found = specs == [(1, 0, False, b"")] and name not in SPECIAL
        if specs and len(_of_one_key) < _SPELLINGS_MAX:
            _of_one_key[spelling] = found
    return found


def _slot_of_transaction(command: Command) -> int:
    commands, watched = _queued(command)
    # A dry run, and a transaction that is to fail, get their replies at any shard.
    if upper_name(unwrap_once(_argv_of(command))) != b"EXEC" or any(
        upper_name(argv) in (b"", b"CLERK") or has_wrong_arity(argv) for argv in commands
    ):
        return NO_SLOT
    return slot_of_transaction(commands, watched, specs_of)


def slots_named(command: Command) -> range | None:
    """Return the slots of a SLOTS.READ or SLOTS.WRITE; None for any other command."""
    if command.count < 3 or command.name not in (SLOTS_READ, SLOTS_WRITE):
        return None
    first, _, last = _read_words(command.body, 0, 2)[0][1][:16].partition(b"-")
    is_sound = first.isdigit() and last.isdigit() and int(first) <= int(last) < SLOTS
    return range(int(first), int(last) + 1) if is_sound else None


class Divider:
    """Divides commands whose replies are decoded, or with `raw` their bytes as received."""

    def __init__(self, raw: bool, random: Random) -> None:
        self._raw = raw
        self._random = random

    def divide(self, command: Command, spread: Spread) -> Division | None:
        """Return the parts of a command that has several slots; None if it must not be divided."""
        if command.is_transaction:
            return self._divide_transaction(command) if spread.divides else None
        argv = _argv_of(command)
        slots = slots_named(command)
        if slots is not None:
            return self._ask_shards(command.kind, unwrap_slots(argv), spread, slots)
        if upper_name(argv) in COMBINED:
            return self._ask_shards(command.kind, argv, spread, range(SLOTS))
        if not (spread.divides and is_divisible(argv)):
            return None
        pieces = _by_slot(argv)
        parts = [_in_slot(unchecked(command.kind, words), slot) for slot, words, _ in pieces]
        return Division(parts, partial(self._join_keys, upper_name(argv), pieces))

    def _ask_shards(self, kind: Kind, argv: _Argv, spread: Spread, slots: range) -> Division | None:
        ranges = [one for one in spread.ranges() if one.start in slots]
        if not ranges or (ranges[0].start, ranges[-1].stop) != (slots.start, slots.stop):
            return None
        wrapper = SLOTS_READ if kind is Kind.READ else SLOTS_WRITE
        parts = [
            _in_slot(unchecked(kind, [wrapper, b"%d-%d" % (one.start, one.stop - 1), *argv]), one.start)
            for one in ranges
        ]
        return Division(parts, partial(self._join_shards, upper_name(argv), upper_name(argv[1:2])))

    def _divide_transaction(self, command: Command) -> Division | None:
        commands, watched = _queued(command)
        if watched or not are_divisible(commands, specs_of):
            return None
        divided: list[list[_Piece]] = [
            _by_slot(argv) if is_divisible(argv) else [(slot_of(argv, specs_of), argv, [])]
            for argv in commands
        ]
        by_slot: dict[int, list[Command]] = {}
        for pieces in divided:
            for slot, words, _ in pieces:
                by_slot.setdefault(slot, []).append(unchecked(command.kind, words))
        parts = [_in_slot(transaction(queued), slot) for slot, queued in by_slot.items()]
        for part in parts:
            part.kind = command.kind
        names = [upper_name(argv) for argv in commands]
        return Division(parts, partial(self._join_transaction, names, divided, list(by_slot)))

    # ------------------------------------------------------------------ replies

    def _join_keys(self, name: bytes, pieces: list[_Piece], replies: list[Any]) -> Any:
        for reply in replies:
            if isinstance(reply, ErrorReply) or (self._raw and reply.startswith(b"-")):
                return reply  # of a command in a transaction
        if len(replies) == 1 or name == b"MSET":
            return replies[0]
        if name != b"MGET":
            return self._sum(replies)
        values: list[Any] = [None] * sum([len(places) for _, _, places in pieces])
        for (_, _, places), reply in zip(pieces, replies, strict=True):
            for place, value in zip(places, self._items(reply), strict=True):
                values[place] = value
        return self._array(values)

    def _join_transaction(
        self, names: list[bytes], divided: list[list[_Piece]], slots: list[int], replies: list[Any]
    ) -> Any:
        left = {slot: self._items(reply)[::-1] for slot, reply in zip(slots, replies, strict=True)}
        return self._array(
            [
                self._join_keys(name, pieces, [left[piece[0]].pop() for piece in pieces])
                for name, pieces in zip(names, divided, strict=True)
            ]
        )

    def _join_shards(self, name: bytes, subcommand: bytes, replies: list[Any]) -> Any:
        if name == b"DBSIZE":
            return self._sum(replies)
        if name == b"KEYS":
            return self._array([key for reply in replies for key in self._items(reply)])
        if name == b"RANDOMKEY":
            keys = [
                reply for reply in replies if reply not in (_NULLS if self._raw else _NULLS[:1])
            ] or replies
            return keys[self._random.getrandbits(32) % len(keys)]
        if (name, subcommand) == (b"SCRIPT", b"EXISTS"):
            return self._array([min(flags) for flags in zip(*map(self._items, replies), strict=True)])
        return replies[0]

    def _sum(self, replies: list[Any]) -> Any:
        return b":%d\r\n" % sum([int(one[1:]) for one in replies]) if self._raw else sum(replies)

    def _items(self, reply: Any) -> list[Any]:
        if not self._raw:
            return list(reply)
        frames = ReplyFramer().feed(reply[reply.index(b"\n") + 1 :])
        return [b"-%b\r\n" % one.text if isinstance(one, ErrorReply) else one for one in frames]

    def _array(self, items: list[Any]) -> Any:
        return b"*%d\r\n%b" % (len(items), b"".join(items)) if self._raw else items


def _in_slot(command: Command, slot: int) -> Command:
    command.slot = slot
    return command


def _by_slot(argv: _Argv) -> list[_Piece]:
    step = DIVISIBLE[upper_name(argv)]
    pieces: dict[int, _Piece] = {}
    for place, at in enumerate(range(1, len(argv), step)):
        slot = key_slot(argv[at])
        _, words, places = pieces.get(slot) or pieces.setdefault(slot, (slot, [argv[0]], []))
        words += argv[at : at + step]
        places.append(place)
    return list(pieces.values())


def _argv_of(command: Command) -> _Argv:
    return _read_words(command.body, 0, command.count)[0]


def _queued(command: Command) -> tuple[list[_Argv], _Argv]:
    """Return the commands of a transaction, and its watched keys with their revisions."""
    lead = command.lead
    at = 0
    commands: list[_Argv] = []
    while at < len(lead):
        end = lead.index(b"\r", at)
        argv, at = _read_words(lead, end + 2, int(lead[at + 1 : end]))
        commands.append(argv)
    commands = commands[commands.index([b"MULTI"]) + 1 :]
    if commands and commands[0][:2] == [b"CLERK", b"WATCH"]:
        return commands[1:], commands[0][2:]
    return commands, []


def _read_words(data: bytes, at: int, count: int) -> tuple[_Argv, int]:
    """Decode bulk strings that this package has encoded; return them, and where they end."""
    words: _Argv = []
    for _ in range(count):
        end = data.index(b"\r", at)
        at = end + 2 + int(data[at + 1 : end])
        words.append(data[end + 2 : at])
        at += 2
    return words, at
