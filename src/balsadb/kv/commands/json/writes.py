"""The JSON commands that set, merge and delete values of any type."""

from __future__ import annotations

from typing import Any, Final

from balsadb.kv.commands.json.keys import (
    existing,
    json_family,
    load,
    no_match,
    optional_path,
    save,
    save_texts,
)
from balsadb.kv.commands.options import each_option
from balsadb.kv.documents.document import Document
from balsadb.kv.documents.paths import Path, parse_path
from balsadb.kv.documents.selection import NUMBERS, STEPS_MIN, Node
from balsadb.kv.protocol.event_classes import MODULE
from balsadb.kv.state.keyspace import Keyspace
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed, wrong_arity
from balsadb.protocol.reply import OK, ErrorReply, Reply

_json = json_family()

_NOT_AT_ROOT: Final = ErrorReply(b"ERR new objects must be created at the root")
_NO_INDEX: Final = ErrorReply(b"ERR array index out of range")
_NO_FPHA: Final = ErrorReply(b"ERR FPHA is not supported")


def _targets(document: Document, path: Path, replaces: bool, adds: bool) -> list[Node]:
    """Return the values to replace. If there are none, return the members to add, whose value is None."""
    if not path.segments:
        return [document.root] if replaces else []
    if nodes := document.find(path):
        return document.outermost(nodes) if replaces else []
    selectors, descends = path.segments[-1]
    if not adds or descends or len(selectors) > 1:
        return []
    [key], parents = selectors, document.find(path._replace(segments=path.segments[:-1]))
    if isinstance(key, int) and any(type(parent.value) is list for parent in parents):
        raise CommandFailed(_NO_INDEX)
    return [Node(None, one, key) for one in parents if type(one.value) is dict and isinstance(key, str)]


def _load_for(
    space: Keyspace, key: bytes, path: Path, keeps: bool, steps_min: int = STEPS_MIN
) -> tuple[Document, bool]:
    """Return a key's document or a new one, and whether it exists. Without `keeps` it is not decoded."""
    document = load(space, key, steps_min)
    if document is None and path.segments:
        raise CommandFailed(_NOT_AT_ROOT)
    return document if document is not None and keeps else Document(space, b"null"), document is not None


def _set(document: Document, nodes: list[Node], text: bytes) -> bool:
    value = document.parse(text)
    for node in nodes:
        document.put(node, value, len(text))
    return bool(nodes)


@_json.command("JSON.SET", -4, "1.0.0", "write denyoom", "1:RW access update", "key path json [NX | XX]")
def set_(space: Keyspace, argv: list[bytes]) -> Reply:
    """Replace the matches of a path, or add the member that it names; return nil if nothing was set."""
    options = {name for name, _ in each_option(argv[4:], {b"NX": 0, b"XX": 0, b"FPHA": 1})}
    if b"FPHA" in options or len(options) > 1:
        return _NO_FPHA if b"FPHA" in options else SYNTAX_ERROR
    path = parse_path(argv[2])
    if b"XX" in options and load(space, argv[1]) is None:
        return None
    document, exists = _load_for(space, argv[1], path, bool(path.segments))
    nodes = _targets(document, path, not (exists and b"NX" in options), b"XX" not in options)
    if not _set(document, nodes, argv[3]):
        return None
    save(space, {argv[1]: document}, argv[0])
    return OK


@_json.command(
    "JSON.MSET", -4, "2.6.0", "write denyoom", "1..-1/3:RW access update", "key path json [key path json ...]"
)
def mset(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set several paths of several keys, all or none."""
    if len(argv) % 3 != 1:
        return wrong_arity(argv[0])
    texts: dict[bytes, bytes | ErrorReply] = {}
    size, held, steps_min = 0, 0, STEPS_MIN * 3 // len(argv)
    for key, word, text in zip(argv[1::3], argv[2::3], argv[3::3], strict=True):
        space.look(1 + len(word) // 8)
        path = parse_path(word)
        if key not in texts:
            document = _load_for(space, key, path, bool(path.segments), steps_min)[0]
        else:  # decoded again, because the matches of an earlier path share one value
            document = Document(space, _text(texts[key]), steps_min)
        size += len(document.text)
        space.check_room(key, max(size, held))
        if not _set(document, _targets(document, path, True, True), text):
            return no_match(path)
        try:
            texts[key] = encoded = document.encoded()  # at once, so that only one document is decoded
        except CommandFailed as failed:
            texts[key] = failed.refusal  # the errors of later paths come first
        else:
            held += len(encoded) if space.features.bounded_memory else 0
    save_texts(space, {key: _text(text) for key, text in texts.items()}, argv[0])
    return OK


def _text(encoded: bytes | ErrorReply) -> bytes:
    if isinstance(encoded, ErrorReply):
        raise CommandFailed(encoded)
    return encoded


def _merged(document: Document, target: Any, patch: Any) -> Any:
    if type(patch) is not dict:
        return patch
    if type(target) is not dict:
        target = {}
    if id(patch) in document.codec.large:
        document.codec.large[id(target)] = None
    for name, value in patch.items():
        document.tick()
        if value is None:
            target.pop(name, None)
        else:
            target[name] = _merged(document, target.get(name), value)
    return target


@_json.command("JSON.MERGE", 4, "2.6.0", "write denyoom", "1:RW access update", "key path json")
def merge(space: Keyspace, argv: list[bytes]) -> Reply:
    """Apply a merge patch (RFC 7396) to the matches of a path; null deletes a value."""
    path = parse_path(argv[2])
    document = _load_for(space, argv[1], path, True)[0]
    patch = document.parse(argv[3])
    deletes = patch is None and bool(path.segments)
    nodes = _targets(document, path, True, not deletes)
    if deletes:
        document.remove(nodes)
    elif not nodes:
        return None
    else:
        for node in nodes:
            document.put(node, _merged(document, node.value, patch), len(argv[3]))
    save(space, {argv[1]: document}, argv[0])
    return OK


@_json.command("JSON.FORGET", -2, "1.0.0", "write", "1:RW access delete", "key [path]", "Same as JSON.DEL")
@_json.command("JSON.DEL", -2, "1.0.0", "write", "1:RW access delete", "key [path]")
def delete(space: Keyspace, argv: list[bytes]) -> Reply:
    """Delete the matches of a path, or for the root the key; return how many there were."""
    path, document = optional_path(argv), load(space, argv[1])
    if document is None:
        return 0
    if not path.segments:
        space.spend(len(argv[1]))
        space.drop(argv[1])
        space.notify(MODULE, b"json.del", argv[1])
        return 1
    nodes = document.outermost(document.find(path))
    document.remove(nodes)
    save(space, {argv[1]: document}, b"json.del")
    return len(nodes)


@_json.command("JSON.CLEAR", -2, "2.0.0", "write", "1:RW access update", "key [path]")
def clear(space: Keyspace, argv: list[bytes]) -> Reply:
    """Empty the matching arrays and objects, and set numbers to 0; return how many have changed."""
    path, document = optional_path(argv), existing(space, argv[1])
    nodes = document.outermost(document.find(path))
    nodes = [node for node in nodes if type(node.value) in (list, dict, *NUMBERS) and node.value]
    for node in nodes:
        document.put(node, 0 if type(node.value) in NUMBERS else type(node.value)())
    save(space, {argv[1]: document}, argv[0])
    return len(nodes)


COMMANDS: Final = _json.commands
