"""A JSON key: one record of compact text, which a command decodes, changes and encodes again.

The text is the only item of a `Collection`, so that expiry, COPY, sizes and backups need not know the type.
"""

from __future__ import annotations

from typing import Any, Final

from balsadb.kv.documents.paths import Path
from balsadb.kv.documents.scratch import Scratch
from balsadb.kv.documents.selection import STEPS_MIN, Node, Selection
from balsadb.kv.documents.text import WINDOW_BYTES, Codec, too_long, too_many
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.pages import JSON, Collection, Leaf, make_leaf
from balsadb.protocol.errors import CommandFailed

_LOOKED_BYTES: Final = 512
"""Decoding this much text counts towards a script's step limit like reading one item."""
_TYPE_NAMES: Final = {
    dict: b"object",
    list: b"array",
    str: b"string",
    int: b"integer",
    float: b"number",
    bool: b"boolean",
    type(None): b"null",
}


def type_name(value: Any) -> bytes:
    """Return the type of a value as JSON.TYPE says it."""
    return _TYPE_NAMES[type(value)]


def collection_of(text: bytes) -> Collection:
    """Return what a key stores of a document."""
    return Collection(JSON, [make_leaf([], [text])])


def text_of(collection: Collection) -> bytes:
    """Undo `collection_of`."""
    root = collection.roots[0]
    assert isinstance(root, Leaf)
    text: bytes = root.values[0]
    return text


class Document:
    """A decoded document, for the duration of one command. It is decoded on first use."""

    def __init__(self, space: RecordSpace, text: bytes, steps_min: int = STEPS_MIN) -> None:
        """A command on many documents divides `STEPS_MIN` among them."""
        self._steps_min = steps_min
        self.text = text
        """The text before any change."""
        self.scratch = Scratch(space.meter, space.is_reader and len(text) > WINDOW_BYTES)
        """With this a read frees the values and matches of a long document."""
        self.codec = Codec(space.meter)
        self.is_changed = False
        self._space = space
        self._added = 0
        self._parsed_bytes = self._parsed_items = 0
        self._root: Node | None = None
        self._selection: Selection | None = None

    @property
    def root(self) -> Node:
        """The whole document. Raises CommandFailed if an older release has stored one that is too large."""
        if self._root is None:
            if not self._space.is_reader:  # which the node's memory budget limits instead
                self._check_decodable(self.text)
            self._space.count_items(len(self.text) // _LOOKED_BYTES)
            self._root = Node(self.codec.decode(self.text, self.scratch), None, None)
        return self._root

    @property
    def selection(self) -> Selection:
        """Counts the work of all paths."""
        if self._selection is None:
            self._selection = Selection(self._space, self.root, len(self.text), self._steps_min, self.scratch)
        return self._selection

    def find(self, path: Path) -> list[Node]:
        """Return the matches of a path."""
        return self.selection.find(path)

    def outermost(self, nodes: list[Node]) -> list[Node]:
        """Return each of some matches once, and none that is within another."""
        if len(nodes) < 2:
            return nodes
        places: dict[tuple[int, Any], Node] = {}
        for node in nodes:
            self.selection.step()
            places[node.place] = node
        return [node for node in places.values() if not self._is_within(node, places)]

    def _is_within(self, node: Node, places: dict[tuple[int, Any], Node]) -> bool:
        self.selection.step()
        return any(outer.place in places for outer in node.ancestors())

    def parse(self, text: bytes) -> Any:
        """Decode an argument. Raises CommandFailed."""
        self._parsed_bytes += len(text)
        if self._parsed_bytes > WINDOW_BYTES and self._space.features.bounded_memory:
            self._check_size(self._parsed_bytes)
            self._parsed_items += self.codec.count_items(text)
            self._check_items(self._parsed_items)
        self._space.count_items(len(text) // _LOOKED_BYTES)
        return self.codec.parse(text)

    def tick(self) -> None:
        """Count work that the size of the document or of an argument limits."""
        self._space.meter.add(1)

    def grow(self, node: Node, size: int) -> None:
        """Note that about `size` bytes are added at a node. Raises CommandFailed before memory runs out."""
        self.tick()
        self.is_changed = True
        self._added += size
        self._check_size(self._added // 2)
        if self.codec.large or self._added > WINDOW_BYTES:
            self.codec.large.update({id(outer.value): None for outer in node.ancestors()})

    def put(self, node: Node, value: Any, size: int = 0) -> None:
        """Replace a value by one whose text has about `size` bytes."""
        is_new = isinstance(node.key, str) and node.parent is not None and node.key not in node.parent.value
        self.grow(node, size + (len(node.key) if is_new else 0))
        node.value = value
        if node.parent is not None:
            node.parent.value[node.key] = value

    def remove(self, nodes: list[Node]) -> None:
        """Remove some results of `outermost`, but not the root."""
        gaps: dict[int, tuple[list[Any], set[int]]] = {}
        for node in nodes:
            assert node.parent is not None
            self.selection.step()
            self.is_changed, outer = True, node.parent.value
            if type(outer) is dict:
                del outer[node.key]
            else:
                gaps.setdefault(id(outer), (outer, set()))[1].add(node.key)
        for array, indexes in gaps.values():
            array[:] = [item for at, item in enumerate(array) if at not in indexes]

    def encoded(self) -> bytes:
        """Return the text after the changes. Raises CommandFailed if it is too large or too deep."""
        text = self.codec.encode(self.root.value, self._check_size)
        self._check_size(len(text))
        self._check_decodable(text)
        self.codec.check_depth(text)
        return text

    def _check_decodable(self, text: bytes) -> None:
        if self._space.features.bounded_memory:
            self._check_size(len(text))
            if len(text) > self._space.limits.document_items:
                self._check_items(self.codec.count_items(text))

    def _check_size(self, size: int) -> None:
        most = self._space.limits.value_bytes
        if self._space.features.bounded_memory:
            most = min(most, self._space.limits.document_bytes)
        if size > most:
            raise CommandFailed(too_long(most))

    def _check_items(self, count: int) -> None:
        if count > (most := self._space.limits.document_items):
            raise CommandFailed(too_many(most))
