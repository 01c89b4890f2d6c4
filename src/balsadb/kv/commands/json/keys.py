"""What the JSON commands share: loading and storing a key's document, and one reply for all matches."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.commands.define import Family
from balsadb.kv.documents.document import Document, collection_of, text_of, type_name
from balsadb.kv.documents.paths import Path, parse_path
from balsadb.kv.documents.selection import STEPS_MIN, Node
from balsadb.kv.protocol.event_classes import MODULE
from balsadb.kv.state.keyspace import Keyspace, noted
from balsadb.kv.store.pages import JSON
from balsadb.kv.store.records import deadline_of
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed, shown
from balsadb.protocol.reply import ErrorReply, Reply

ROOT: Final = b"."
NO_KEY: Final = ErrorReply(b"ERR could not perform this operation on a key that doesn't exist")
_NAMES: Final = {
    list: b"an array",
    dict: b"an object",
    str: b"a string",
    bool: b"a boolean",
    int: b"a number",
}


def json_family() -> Family:
    """Return an empty family of JSON commands."""
    return Family("json", level=5)


def optional_path(argv: list[bytes], at: int = 2, following: int = 0) -> Path:
    """Parse the path at `at`, by default the root. At most `following` arguments may come after it."""
    if len(argv) > at + 1 + following:
        raise CommandFailed(SYNTAX_ERROR)
    return parse_path(argv[at] if len(argv) > at else ROOT)


def load(space: Keyspace, key: bytes, steps_min: int = STEPS_MIN) -> Document | None:
    """Return a key's document, or None. Raises CommandFailed if the key has another type."""
    collection = space.collection(key, JSON)
    return None if collection is None else Document(space, text_of(collection), steps_min)


def existing(space: Keyspace, key: bytes) -> Document:
    """Return a key's document. Raises CommandFailed if there is none."""
    document = load(space, key)
    if document is None:
        raise CommandFailed(NO_KEY)
    return document


def write_text(space: Keyspace, key: bytes, text: bytes, deadline_ms: int) -> None:
    """Store a document whose size was charged to the write budget."""
    space.put(space.name(key), collection_of(text), deadline_ms)
    space.checksum_input.append(noted(text))


def save(space: Keyspace, documents: dict[bytes, Document], command: bytes) -> None:
    """Store the changed documents, all or none. They keep their TTLs."""
    save_texts(space, {key: one.encoded() for key, one in documents.items() if one.is_changed}, command)


def save_texts(space: Keyspace, texts: dict[bytes, bytes], command: bytes) -> None:
    """Like `save`, for documents that are encoded."""
    for key in texts:
        space.check_room(key, 0)
    space.spend(sum([len(key) + len(text) for key, text in texts.items()]))
    for key, text in texts.items():
        former = space.header(key)
        write_text(space, key, text, 0 if former is None else deadline_of(former))
        space.notify(MODULE, command.lower(), key, new=former is None)


def no_match(path: Path) -> ErrorReply:
    """Return the error for a legacy path that matches nothing."""
    return ErrorReply(b"ERR Path '%b' does not exist" % shown(path.text))


def _misfit(path: Path, nodes: list[Node], kinds: tuple[type, ...]) -> CommandFailed:
    if not nodes:
        return CommandFailed(no_match(path))
    words = _NAMES[kinds[0]], type_name(nodes[0].value)
    return CommandFailed(ErrorReply(b"WRONGTYPE wrong type of path value - expected %b but found %b" % words))


def read_each(
    document: Document, path: Path, kinds: tuple[type, ...], read: Callable[[Node], Reply]
) -> Reply:
    """Return a result for each match, or nil unless it is of `kinds`; for a legacy path only the first."""
    nodes = document.find(path)
    if not path.is_legacy:
        replies: list[Reply] = []
        for node in nodes:
            document.tick()
            replies.append(read(node) if type(node.value) in kinds else None)
        return replies
    if not nodes or type(nodes[0].value) not in kinds:
        raise _misfit(path, nodes, kinds)
    return read(nodes[0])


def change_each(
    document: Document, path: Path, kinds: tuple[type, ...], change: Callable[[Node], Reply]
) -> tuple[list[Reply], Reply]:
    """Change each match of one of `kinds` once. Return the results, with nil for the others, and the reply.

    The reply is those results, or for a legacy path the last of a change.
    """
    nodes = document.find(path)
    done: dict[tuple[int, object], Reply] = {}
    results: list[Reply] = []
    last: Reply = None
    for node in nodes:
        document.selection.step()
        place = node.place
        if type(node.value) in kinds and place not in done:
            last = done[place] = change(node)
        results.append(done.get(place))
    if path.is_legacy and not done:
        raise _misfit(path, nodes, kinds)
    return results, last if path.is_legacy else results
