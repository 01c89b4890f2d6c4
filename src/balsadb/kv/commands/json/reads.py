"""The JSON commands that only read."""

from __future__ import annotations

from collections.abc import Callable
from itertools import chain
from typing import Any, Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.define import sub
from balsadb.kv.commands.json.edits import as_number
from balsadb.kv.commands.json.keys import NO_KEY, ROOT, json_family, load, no_match, optional_path, read_each
from balsadb.kv.commands.spec import Kind
from balsadb.kv.commands.subcommands import help_of, subcommand_of
from balsadb.kv.documents.document import Document, text_of, type_name
from balsadb.kv.documents.joining import enclose
from balsadb.kv.documents.paths import Path, parse_path
from balsadb.kv.documents.scratch import truncate
from balsadb.kv.documents.selection import STEPS_MIN
from balsadb.kv.documents.text import encode
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import JSON, Collection
from balsadb.kv.store.records import VALUE
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed
from balsadb.protocol.reply import ByProtocol, ErrorReply, Reply, Status

_json = json_family()

_KEY: Final = "1:RO access"
_ANY: Final = dict, list, str, int, float, bool, type(None)
_LAYOUT: Final = b"INDENT", b"NEWLINE", b"SPACE"
_NO_FORMAT: Final = ErrorReply(b"ERR FORMAT is not supported")


class _Writer:
    """Builds the texts of one reply, within the reply limit."""

    def __init__(self, space: Keyspace, layout: dict[bytes, bytes]) -> None:
        self._space = space
        self._indent, self._newline, self._gap = [layout.get(name, b"") for name in _LAYOUT]
        self._is_compact = not any(layout.values())
        self._size = 0

    def count(self, size: int) -> None:
        self._size += size
        self._space.check_reply(self._size)
        self._space.look(1 + size // 4_096)

    def hold(self, size: int) -> None:
        """Count an element of the reply that is about to be made."""
        self.count(size)
        self._space.meter.reserve(size)

    def matches(self, document: Document, path: Path, as_array: bool, depth: int = 0) -> bytes | None:
        """Return the text of all matches, or of the first; None if that is missing."""
        if self._is_compact and not path.segments:
            self.count(len(document.text))
            return enclose(self._space.meter, b"[", [document.text], b"", b"]") if as_array else document.text
        nodes = document.find(path)
        text = None
        if as_array:
            text = self.join(b"[]", [self._value(document, node.value, depth + 1) for node in nodes], depth)
        elif nodes:
            text = self._value(document, nodes[0].value, depth)
        truncate(self._space.meter, nodes)
        return text

    def _value(self, document: Document, value: Any, depth: int) -> bytes:
        if self._is_compact or type(value) not in (list, dict):
            text = document.codec.encode(value)
            self.count(len(text))
            return text
        if type(value) is list:
            return self.join(b"[]", [self._value(document, item, depth + 1) for item in value], depth)
        members = [self.member(name, self._value(document, item, depth + 1)) for name, item in value.items()]
        return self.join(b"{}", members, depth)

    def member(self, name: str, text: bytes) -> bytes:
        self.count(len(name) + len(self._gap))
        return enclose(self._space.meter, encode(name) + b":", [self._gap, text], b"", b"")

    def join(self, brackets: bytes, items: list[bytes], depth: int) -> bytes:
        if not items:
            return brackets
        self.hold((len(items) + 1) * (len(self._newline) + len(self._indent) * (depth + 1)))
        outer = self._newline + self._indent * depth
        inner = outer + self._indent
        return enclose(self._space.meter, brackets[:1] + inner, items, b"," + inner, outer + brackets[1:])


@_json.command(
    "JSON.GET",
    -2,
    "1.0.0",
    "readonly",
    _KEY,
    "key [INDENT indent] [NEWLINE newline] [SPACE space] [path ...]",
)
def get(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the matches of a path as JSON; for several paths, an object of those."""
    layout: dict[bytes, bytes] = {}
    paths: dict[bytes, Path] = {}
    words = iter(argv[2:])
    for word in words:
        space.look(1 + len(word) // 8)
        option = word[:16].upper()
        if option in (*_LAYOUT, b"FORMAT") and (value := next(words, None)) is not None:
            layout[option] = value
        elif option != b"NOESCAPE":
            paths[word] = parse_path(word)
    if b"FORMAT" in layout:
        return _NO_FORMAT
    document, writer = load(space, argv[1]), _Writer(space, layout)
    if document is None:
        return None
    as_arrays, members = not all(path.is_legacy for path in paths.values()), []
    with document.scratch:
        for path in paths.values() or [parse_path(ROOT)]:
            text = writer.matches(document, path, as_arrays, len(paths) > 1)
            if text is None or len(paths) < 2:
                return no_match(path) if text is None else text
            members.append(writer.member(path.text.decode(), text))
    return writer.join(b"{}", members, 0)


@_json.command("JSON.MGET", -3, "1.0.0", "readonly", "1..-2:RO access", "key [key ...] path")
def mget(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the matches of a path in several keys; nil for a key that is no document."""
    path, writer = parse_path(argv[-1]), _Writer(space, {})
    replies: list[Reply] = []
    for key in argv[1:-1]:
        value = None if (record := space.get(key)) is None else record[VALUE]
        if isinstance(value, Collection) and value.kind == JSON:
            document = Document(space, text_of(value), STEPS_MIN * 3 // len(argv))
            with document.scratch:
                replies.append(writer.matches(document, path, not path.is_legacy))
        else:
            replies.append(None)
    return replies


def _each(
    space: Keyspace, key: bytes, path: Path, kinds: tuple[type, ...], read: Callable[[Document, Any], Reply]
) -> Reply:
    document = load(space, key)
    if document is None:
        return None if path.is_legacy or kinds is _ANY else NO_KEY
    with document.scratch:
        if path.is_legacy and dict in kinds and not document.find(path):
            return None
        return read_each(document, path, kinds, lambda node: read(document, node.value))


@_json.command("JSON.TYPE", -2, "1.0.0", "readonly", _KEY, "key [path]")
def type_(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the types of the matches."""
    reply = _each(space, argv[1], optional_path(argv), _ANY, lambda _, value: type_name(value))
    return ByProtocol(reply, [reply])


@_json.command("JSON.STRLEN", -2, "1.0.0", "readonly", _KEY, "key [path]")
def strlen(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the lengths of the matching strings in bytes."""
    return _each(space, argv[1], optional_path(argv), (str,), _string_bytes)


def _string_bytes(document: Document, value: str) -> int:
    document.selection.step(len(value) // 1_024)
    return len(value.encode())


@_json.command("JSON.ARRLEN", -2, "1.0.0", "readonly", _KEY, "key [path]")
def arrlen(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the lengths of the matching arrays."""
    return _each(space, argv[1], optional_path(argv), (list,), lambda _, value: len(value))


@_json.command("JSON.OBJLEN", -2, "1.0.0", "readonly", _KEY, "key [path]")
def objlen(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return how many members the matching objects have."""
    return _each(space, argv[1], optional_path(argv), (dict,), lambda _, value: len(value))


@_json.command("JSON.OBJKEYS", -2, "1.0.0", "readonly", _KEY, "key [path]")
def objkeys(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the member names of the matching objects."""
    writer = _Writer(space, {})
    return _each(space, argv[1], optional_path(argv), (dict,), lambda _, one: [_resp(writer, n) for n in one])


@_json.command("JSON.ARRINDEX", -4, "1.0.0", "readonly", _KEY, "key path json [start [stop]]")
def arrindex(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return where the matching arrays first have a value, or -1; `stop` is exclusive, and 0 is the end."""
    if len(argv) > 6:
        return SYNTAX_ERROR
    path, (start, stop, *_) = parse_path(argv[2]), [*map(take_integer, argv[4:]), 0, 0]
    wanted = Document(space, b"").parse(argv[3])
    if load(space, argv[1]) is None:
        raise CommandFailed(NO_KEY)

    def find(document: Document, array: list[Any]) -> Reply:
        places = range(len(array))[start : stop or None]
        return next((at for at in places if document.selection.is_equal(array[at], wanted, True)), -1)

    return _each(space, argv[1], path, (list,), find)


def _resp(writer: _Writer, value: Any) -> Reply:
    kind = type(value)
    writer.hold(16 + len(value) if kind is str else 16)
    if kind in (dict, list):
        items: list[Reply] = [Status(b"{" if kind is dict else b"[")]
        items += (
            _resp(writer, one) for one in (chain.from_iterable(value.items()) if kind is dict else value)
        )
        return items
    reply: Reply = (
        value.encode() if kind is str else Status(encode(value)) if kind is bool else as_number(value)
    )
    return reply


@_json.command("JSON.RESP", -2, "1.0.0", "readonly", _KEY, "key [path]")
def resp(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the matches as nested RESP arrays, each of which begins with `[` or `{`."""
    writer = _Writer(space, {})
    return _each(space, argv[1], optional_path(argv), _ANY, lambda _, value: _resp(writer, value))


_DEBUG: Final = (
    sub("HELP", 2, "", "Print the subcommands", "json slow", level=5),
    sub(
        "MEMORY",
        -3,
        "readonly",
        "Return the sizes of the matches as compact text",
        "json read slow",
        level=5,
        syntax="key [path]",
    ),
)


@_json.command("JSON.DEBUG", -2, "1.0.0", "", "2:RO access", kind=Kind.READ, subcommands=_DEBUG)
def debug(space: Keyspace, argv: list[bytes]) -> Reply:
    """Report the size of a document."""
    if subcommand_of(argv, _DEBUG) == b"HELP":
        return help_of(argv, _DEBUG)
    path, writer = optional_path(argv, 3), _Writer(space, {})

    def measure(document: Document, value: Any) -> Reply:
        size = len(document.codec.encode(value))
        writer.count(size)
        return size

    return _each(space, argv[2], path, _ANY, measure) or (0 if path.is_legacy else [])


COMMANDS: Final = _json.commands
