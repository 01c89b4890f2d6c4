"""Finds the values that a path selects, within a limit on the work that is equal on all nodes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, Final

from balsadb.kv.documents.paths import Condition, Path, Selector, Wildcard
from balsadb.kv.documents.scratch import Scratch, truncate
from balsadb.kv.store.database_view import RecordSpace
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.reply import ErrorReply

STEPS_MIN: Final = 1_000_000
STEPS_A_BYTE: Final = 16
"""The paths of one command may take `STEPS_MIN` steps, and this many more for each byte of the document."""
_MATCHES_MIN: Final = 65_536
_STEPS_A_LOOK: Final = 8
_STEP_BYTES: Final = 96
"""The memory of a match, which any step may add."""
_FEW_MATCHES: Final = 1_024
_COMPARED_BYTES: Final = 1_024
_TOO_MUCH_WORK: Final = ErrorReply(
    b"ERR the JSON path has too many matches or takes too many steps for this document; narrow it"
)
_NOTHING: Final = object()
"""What a filter compares if a path has no match."""
NUMBERS: Final = int, float


class Node:
    """A value, and its place in the document."""

    __slots__ = ("key", "parent", "value")

    def __init__(self, value: Any, parent: Node | None, key: Any) -> None:
        self.value = value
        self.parent = parent
        self.key = key
        """The value's name or index in `parent`."""

    @property
    def place(self) -> tuple[int, Any]:
        """What two matches of the same value have in common."""
        return 0 if self.parent is None else id(self.parent.value), self.key

    def ancestors(self) -> Iterator[Node]:
        """Yield the parent, its parent and so on."""
        node = self.parent
        while node is not None:
            yield node
            node = node.parent


class Selection:
    """Evaluates paths on one document."""

    def __init__(self, space: RecordSpace, root: Node, size: int, steps_min: int, scratch: Scratch) -> None:
        self._scratch = scratch
        self._space = space
        self._root = root
        self._left = min(steps_min + STEPS_A_BYTE * size, space.limits.lookups)
        self._matches_max = min(_MATCHES_MIN + size // 2, space.limits.items)  # a value takes two bytes

    def step(self, count: int = 1) -> None:
        """Count work. Raises CommandFailed at the limit."""
        before, self._left = self._left, self._left - count
        if self._left < 0:
            raise CommandFailed(_TOO_MUCH_WORK)
        if looks := before // _STEPS_A_LOOK - self._left // _STEPS_A_LOOK:
            self._space.look(looks)
            self._space.meter.add(2 * looks)  # steps take longer than a script's limit assumes
            self._space.meter.reserve(_STEPS_A_LOOK * _STEP_BYTES)

    def find(self, path: Path, current: Node | None = None) -> list[Node]:
        """Return the matches of a path, in the order of RFC 9535. `current` is a filter's `@`."""
        nodes = [current if current is not None and path.start == "@" else self._root]
        for selectors, descends in path.segments:
            found: list[Node] = []
            if current is None:
                self._scratch.track(found)
            for node in self._descend(nodes) if descends else nodes:
                for selector in selectors:
                    self._select(node, selector, found)
                    if len(found) > self._matches_max:
                        raise CommandFailed(_TOO_MUCH_WORK)
            if len(nodes) > _FEW_MATCHES:
                truncate(self._space.meter, nodes)
            nodes = found
            if not nodes:
                break
        return nodes

    def _descend(self, nodes: list[Node]) -> Iterator[Node]:
        """Yield the arrays and objects among and within some values, each before its children."""
        levels = [iter(nodes)]
        while levels:
            for node in levels[-1]:
                if type(node.value) in (list, dict):
                    yield node
                    levels.append(self._children(node))
                    break
                if len(levels) == 1:
                    self._space.meter.add(1)
            else:
                levels.pop()

    def _children(self, node: Node, keys: Iterable[Any] | None = None) -> Iterator[Node]:
        value = node.value
        if keys is None:
            keys = value if type(value) is dict else range(len(value)) if type(value) is list else ()
        for key in keys:
            self.step()
            yield Node(value[key], node, key)

    def _select(self, node: Node, selector: Selector, found: list[Node]) -> None:
        self.step()
        value = node.value
        if isinstance(selector, str):
            if type(value) is dict and selector in value:
                found.append(Node(value[selector], node, selector))
        elif isinstance(selector, Wildcard):
            found += self._children(node)
        elif isinstance(selector, Condition):
            for child in self._children(node):
                if self._holds(selector, child):
                    found.append(child)
        elif type(value) is not list:
            return
        elif isinstance(selector, slice):
            found += self._children(node, () if selector.step == 0 else range(len(value))[selector])
        elif -len(value) <= selector < len(value):
            found.append(Node(value[selector], node, selector % len(value)))

    def _holds(self, condition: Condition, node: Node) -> bool:
        self.step()
        operator, operands = condition
        if operator in ("||", "&&"):
            decisive = operator == "||"
            for one in operands:  # those after a decisive one must take no steps (rule S4)
                if self._holds(one, node) == decisive:
                    return decisive
            return not decisive
        if operator == "!":
            return not self._holds(operands[0], node)
        if operator == "exists":
            return bool(self.find(operands[0], node))
        left, right = self._value(operands[0], node), self._value(operands[1], node)
        if operator[0] in "<>" and self._is_less(*((left, right) if operator[0] == "<" else (right, left))):
            return True
        return operator[-1] == "=" and self.is_equal(left, right) != (operator == "!=")

    def _value(self, operand: Any, node: Node) -> Any:
        if not isinstance(operand, Path):
            return operand
        found = self.find(operand, node)
        return found[0].value if found else _NOTHING

    def _is_less(self, left: Any, right: Any) -> bool:
        if type(left) is str and type(right) is str:
            self.step(min(len(left), len(right)) // _COMPARED_BYTES)
            return left < right
        return type(left) in NUMBERS and type(right) in NUMBERS and bool(left < right)

    def is_equal(self, left: Any, right: Any, is_strict: bool = False) -> bool:
        """Compare two values. Unlike in Python, `true` is not 1. With `is_strict`, 1.0 is not 1 either."""
        pairs: list[Iterator[tuple[Any, Any]]] = [iter([(left, right)])]
        while pairs:
            for one, other in pairs[-1]:
                kind = type(one)
                self.step(1 + len(one) // _COMPARED_BYTES if kind is str else 1)
                if kind is not type(other) and (
                    is_strict or kind not in NUMBERS or type(other) not in NUMBERS
                ):
                    return False
                if kind in (list, dict) and len(one) == len(other):
                    pairs.append(_side_by_side(one, other))
                    break
                if one != other:
                    return False
            else:
                pairs.pop()
        return True


def _side_by_side(one: Any, other: Any) -> Iterator[tuple[Any, Any]]:
    if type(one) is list:
        yield from zip(one, other, strict=True)
    else:
        for name, value in one.items():
            yield value, other.get(name, _NOTHING)
