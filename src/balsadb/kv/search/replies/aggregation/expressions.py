"""Parses the expressions of APPLY and FILTER into functions of a row.

From loose to tight, the operators are `||`, `&&`, comparisons, `+ -`, `* / %`, `^`, and `!` and a sign.
A missing property is null, and so is arithmetic on it.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from balsadb.kv.search.arguments import search_error
from balsadb.kv.search.indexes.text import unescaped
from balsadb.kv.search.queries.scanner import PARAMETER, QUOTED, Scanner
from balsadb.kv.search.replies.aggregation.functions import (
    COMPARISONS,
    FUNCTIONS,
    OPERATORS,
    TAKE_NULL,
    is_true,
)
from balsadb.kv.search.replies.aggregation.values import Memory, Value, Values, size_of
from balsadb.kv.store.work_meter import UNIT_BYTES

type Expression = Callable[[Values], Value]

_OPERATOR: Final = re.compile(rb"\|\||&&|[=!<>]=|[-+*/%^<>]")
_LEVELS: Final = {
    b"||": 1,
    b"&&": 2,
    **dict.fromkeys(COMPARISONS, 3),
    b"+": 4,
    b"-": 4,
    b"*": 5,
    b"/": 5,
    b"%": 5,
    b"^": 6,
}
_NUMBER: Final = re.compile(rb"(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?|inf\b")
_SYMBOL: Final = re.compile(rb"[A-Za-z_]\w*")
_SIGN: Final = re.compile(rb"[-+!]")


def parse_expression(scanner: Scanner, use: Callable[[bytes], object], memory: Memory) -> Expression:
    """Parse a whole text. `use` is called with each property. Raises CommandFailed."""
    expression = _Parser(scanner, use, memory).binary(1)
    scanner.expect_end()
    return expression


class _Parser:
    def __init__(self, scanner: Scanner, use: Callable[[bytes], object], memory: Memory) -> None:
        self._scanner = scanner
        self._use = use
        self._memory = memory

    def binary(self, level_min: int) -> Expression:
        """Parse operands with the operators of a level or tighter ones between them."""
        scanner = self._scanner
        with scanner.nested():
            first, rest = self._operand(), []
            while (level := _LEVELS.get(operator := scanner.peek(_OPERATOR), 0)) >= level_min:
                scanner.take(operator)
                rest.append((operator, self.binary(level + (operator != b"^"))))
        return self._chain(first, rest) if rest else first

    def _chain(self, first: Expression, rest: list[tuple[bytes, Expression]]) -> Expression:
        """Return what applies operators from left to right, in a loop: a filter may have thousands."""
        meter = self._scanner.meter

        def run(row: Values) -> Value:
            value = first(row)
            for operator, operand in rest:
                meter.add(1 + len(value) // UNIT_BYTES if type(value) is bytes else 1)
                if operator == b"||":
                    value = float(is_true(value) or is_true(operand(row)))
                elif operator == b"&&":
                    value = float(is_true(value) and is_true(operand(row)))
                elif operator in COMPARISONS:
                    value = COMPARISONS[operator](value, operand(row))
                else:
                    other = operand(row)
                    value = None if value is None or other is None else OPERATORS[operator](value, other)
            return value

        return run

    def _operand(self) -> Expression:
        scanner = self._scanner
        if scanner.take_parenthesis():
            inner = self.binary(1)
            scanner.expect(b")")
            return inner
        if scanner.take(b"@"):
            self._use(name := scanner.name())
            return lambda row: row.get(name)
        if sign := scanner.match(_SIGN):
            signed = self.binary(len(_LEVELS))
            if sign == b"!":
                return lambda row: float(not is_true(signed(row)))
            return self._chain(signed, [(b"*", _constant(float(sign + b"1")))])
        if number := scanner.match(_NUMBER):
            return _constant(float(number))
        if quoted := scanner.match(QUOTED):
            return _constant(unescaped(quoted[1:-1]))
        if parameter := scanner.match(PARAMETER):
            return _constant(scanner.parameter(parameter))
        symbol = (scanner.match(_SYMBOL) or scanner.fail()).lower()
        return _constant(None) if symbol == b"null" else self._call(symbol)

    def _call(self, name: bytes) -> Expression:
        scanner, memory = self._scanner, self._memory
        operands: list[Expression] = []
        if name not in FUNCTIONS:
            raise search_error(b"ERR the function '%b' is unknown or not supported here", name)
        scanner.expect(b"(")
        while not scanner.take(b")"):
            if operands:
                scanner.expect(b",")
            operands.append(self.binary(1))
        function, least, most = FUNCTIONS[name]
        if not least <= len(operands) <= most:
            raise search_error(b"ERR the function '%b' takes another number of arguments", name)

        def run(row: Values) -> Value:
            values, size = [], 0
            for operand in operands:
                values.append(value := operand(row))
                memory.add(added := size_of([value]))
                size += added
            memory.add(-size)
            scanner.meter.add(1 + size // 512)
            return None if None in values and name not in TAKE_NULL else function(*values)

        return run


def _constant(value: Value) -> Expression:
    return lambda row: value
