"""The JSON commands that change numbers, booleans, strings and arrays."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any, Final

from balsadb.kv.commands.arguments import slice_bounds, take_integer
from balsadb.kv.commands.json.keys import ROOT, change_each, existing, json_family, optional_path, save
from balsadb.kv.documents.document import Document
from balsadb.kv.documents.paths import Path, parse_path
from balsadb.kv.documents.selection import NUMBERS, Node
from balsadb.kv.documents.text import encode
from balsadb.kv.state.keyspace import Keyspace
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed
from balsadb.protocol.reply import ByProtocol, ErrorReply, Reply

_json = json_family()

_KEY: Final = "1:RW access update"
_INTEGERS: Final = range(-(2**63), 2**64)
_OVERFLOW: Final = ErrorReply(b"ERR the result is neither a 64-bit integer nor a finite number")
_NO_NUMBER: Final = ErrorReply(b"ERR the argument must be a JSON number")
_NO_STRING: Final = ErrorReply(b"ERR the argument must be a JSON string, with its quotes")
_NO_INDEX: Final = ErrorReply(b"ERR index out of bounds")


def _edit(
    space: Keyspace,
    argv: list[bytes],
    document: Document,
    path: Path,
    kind: type,
    how: Callable[[Node], Reply],
) -> Reply:
    reply = change_each(document, path, (kind,), how)[1]
    save(space, {argv[1]: document}, argv[0])
    return reply


@_json.command("JSON.NUMMULTBY", 4, "1.0.0", "write denyoom", _KEY, "key path number", "Multiply the numbers")
@_json.command("JSON.NUMINCRBY", 4, "1.0.0", "write denyoom", _KEY, "key path number")
def calculate(space: Keyspace, argv: list[bytes]) -> Reply:
    """Add to the matching numbers, and return the results."""
    path, document, adds = parse_path(argv[2]), existing(space, argv[1]), b"INCR" in argv[0].upper()
    operand = document.parse(argv[3])
    if type(operand) not in NUMBERS:
        return _NO_NUMBER

    def change(node: Node) -> Any:
        try:
            result = node.value + operand if adds else node.value * operand
        except OverflowError:
            result = math.inf
        if not (result in _INTEGERS if type(result) is int else math.isfinite(result)):
            raise CommandFailed(_OVERFLOW)
        document.put(node, result)
        return result

    results, reply = change_each(document, path, NUMBERS, change)
    save(space, {argv[1]: document}, argv[0])
    return ByProtocol(encode(reply), [as_number(one) for one in results])


def as_number(number: Any) -> Any:
    """Return an integer that a RESP integer can't hold as its digits, and anything else as it is."""
    return b"%d" % number if type(number) is int and not -(2**63) <= number < 2**63 else number


@_json.command("JSON.TOGGLE", -2, "2.0.0", "write denyoom", _KEY, "key [path]")
def toggle(space: Keyspace, argv: list[bytes]) -> Reply:
    """Negate the matching booleans, and return the results."""
    path, document = optional_path(argv), existing(space, argv[1])

    def change(node: Node) -> Reply:
        document.put(node, not node.value)
        return encode(node.value) if path.is_legacy else int(node.value)

    return _edit(space, argv, document, path, bool, change)


@_json.command("JSON.STRAPPEND", -3, "1.0.0", "write denyoom", _KEY, "key [path] json-string")
def strappend(space: Keyspace, argv: list[bytes]) -> Reply:
    """Append to the matching strings, and return their lengths in bytes."""
    if len(argv) > 4:
        return SYNTAX_ERROR
    path, document = parse_path(argv[2] if len(argv) == 4 else ROOT), existing(space, argv[1])
    ending = document.parse(argv[-1])
    if type(ending) is not str:
        return _NO_STRING

    def change(node: Node) -> Reply:
        document.put(node, node.value + ending, len(argv[-1]))
        return len(node.value.encode())

    return _edit(space, argv, document, path, str, change)


def _insert(space: Keyspace, argv: list[bytes], index: int | None, texts: list[bytes]) -> Reply:
    path, document = parse_path(argv[2]), existing(space, argv[1])
    values, size = [], 0
    for text in texts:
        document.tick()
        values.append(document.parse(text))
        size += len(text) + 1

    def change(node: Node) -> Reply:
        at = len(node.value) if index is None else index
        if abs(at) > len(node.value):
            raise CommandFailed(_NO_INDEX)
        document.grow(node, size)
        node.value[at:at] = values
        return len(node.value)

    return _edit(space, argv, document, path, list, change)


@_json.command("JSON.ARRAPPEND", -4, "1.0.0", "write denyoom", _KEY, "key path json [json ...]")
def arrappend(space: Keyspace, argv: list[bytes]) -> Reply:
    """Append to the matching arrays, and return their lengths."""
    return _insert(space, argv, None, argv[3:])


@_json.command("JSON.ARRINSERT", -5, "1.0.0", "write denyoom", _KEY, "key path index json [json ...]")
def arrinsert(space: Keyspace, argv: list[bytes]) -> Reply:
    """Insert into the matching arrays before an index, and return their lengths."""
    return _insert(space, argv, take_integer(argv[3]), argv[4:])


@_json.command("JSON.ARRPOP", -2, "1.0.0", "write", _KEY, "key [path [index]]")
def arrpop(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove and return an element of each matching array, by default the last."""
    path, index = optional_path(argv, following=1), take_integer(argv[3]) if len(argv) > 3 else -1
    document, size = existing(space, argv[1]), 0

    def change(node: Node) -> Reply:
        nonlocal size
        if not node.value:
            return None
        document.grow(node, 0)
        text = document.codec.encode(node.value.pop(max(-len(node.value), min(index, len(node.value) - 1))))
        size += len(text)
        space.check_reply(size)
        return text

    return _edit(space, argv, document, path, list, change)


@_json.command("JSON.ARRTRIM", 5, "1.0.0", "write", _KEY, "key path start stop")
def arrtrim(space: Keyspace, argv: list[bytes]) -> Reply:
    """Keep only an inclusive range of each matching array, and return their lengths."""
    path, start, stop = parse_path(argv[2]), take_integer(argv[3]), take_integer(argv[4])
    document = existing(space, argv[1])

    def change(node: Node) -> Reply:
        first, count = slice_bounds(start, stop, len(node.value))
        if count < len(node.value):
            document.grow(node, 0)
            node.value[:] = node.value[first : first + count]
        return count

    return _edit(space, argv, document, path, list, change)


COMMANDS: Final = _json.commands
