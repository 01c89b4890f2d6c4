"""Constant folding that matches the Lua 5.1 compiler, including its treatment of negative zero.

Lua keeps the constants of a function in a table, where 0 and -0 are the same key. So every zero in a function
has the sign of its first zero constant: after `0 * -1`, which folds to -0, `1 / 0` may be `-inf`.
"""

from __future__ import annotations

from typing import Final

from balsadb.lua.compiler.expressions import EVENTS, boolean
from balsadb.lua.compiler.syntax import Binary, Literal, Node, Parenthesis, Unary
from balsadb.lua.runtime.operations import ARITHMETIC, is_true

_CHOICES: Final = (b"and", b"or")
_POWER_MAX: Final = 64.0


def _numeral(node: Node) -> float | None:
    return node.value if isinstance(node, Literal) and type(node.value) is float else None


def _folds(operator: bytes, left: float, right: float) -> bool:
    """Return whether to fold an operation. Expensive powers are left to run time, where they cost steps."""
    if operator == b"^":
        return not left or (abs(right) <= _POWER_MAX and right.is_integer())
    return bool(right) or operator not in (b"/", b"%")


class Folder:
    """Builds and folds the operator nodes of one function, in source order."""

    def __init__(self) -> None:
        self._zero: float | None = None

    def used(self, node: Node) -> Node:
        """Mark an expression's value as used, which in Lua adds its last literal to the constant table.

        If that literal is a zero, it takes the sign of the function's first zero constant.
        """
        last = node
        while isinstance(last, Parenthesis) or (isinstance(last, Binary) and last.operator in _CHOICES):
            last = last.inner if isinstance(last, Parenthesis) else last.right
        if isinstance(last, Literal) and _numeral(last) == 0:
            if self._zero is None:
                self._zero = last.value
            last.value = self._zero
        return node

    def unary(self, line: int, operator: bytes, operand: Node) -> Node:
        """Return `-operand`, `not operand` or `#operand`."""
        if operator == b"not":
            if isinstance(operand, Literal):
                return Literal(line, boolean(not is_true(operand.value)))
            return Unary(line, operator, operand)
        number = _numeral(operand)
        if operator == b"-" and number is not None:
            return Literal(line, -number)
        return Unary(line, operator, self.used(operand))

    def infix(self, operator: bytes, left: Node) -> None:
        """Register the left operand's constant before the right operand is parsed, where Lua 5.1 does so.

        The order matters because a function's first zero constant sets the sign of all its zeros.
        """
        if operator != b"and" and (operator not in EVENTS or _numeral(left) is None):
            self.used(left)

    def binary(self, line: int, operator: bytes, left: Node, right: Node) -> Node:
        """Return the node of a binary operation, folded if possible."""
        if operator in _CHOICES:
            goes_on = isinstance(left, Literal) and is_true(left.value) is (operator == b"and")
            return right if goes_on and isinstance(right, Literal) else Binary(line, operator, left, right)
        a, b = _numeral(left), _numeral(right)
        if operator in EVENTS and a is not None and b is not None and _folds(operator, a, b):
            result = ARITHMETIC[EVENTS[operator]](a, b)
            if result == result:
                return Literal(line, result)
        self.used(right)
        return Binary(line, operator, self.used(left), right)
