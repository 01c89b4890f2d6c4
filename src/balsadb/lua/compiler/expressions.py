"""Side-effect-free Lua expressions, each with a fast path and a slow path.

`fast` returns the fast path: Python code that is correct for numbers, strings and plain tables, and
otherwise raises one of FAILED before it has any effect. `value`, the slow path, then evaluates the expression
again with Lua's full semantics.
"""

from __future__ import annotations

import math
from typing import Final, Protocol

from balsadb.lua.runtime.failure import runtime_error
from balsadb.lua.runtime.holders import holding
from balsadb.lua.runtime.limits import ELEMENT_BYTES
from balsadb.lua.runtime.operations import (
    NAMELESS,
    Name,
    arithmetic,
    concatenate,
    equal,
    index,
    is_true,
    length_of,
    less,
    store,
)
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import FALSE, TRUE, Boolean, Value

FAILED: Final = (TypeError, ArithmeticError, ValueError)
"""The exceptions that make generated code fall back from the fast path to the slow path."""
Scope = dict[str, Value]
"""The values of an expression's variables, keyed by their Python names."""


class Pool(Protocol):
    """Allocates names in generated code."""

    def constant(self, value: Value) -> str:
        """Return the Python name by which generated code refers to the constant `value`."""

    def temporary(self) -> str:
        """Return a fresh name for a temporary variable."""


class Expression:
    """Base class of side-effect-free expressions."""

    height = 1
    """Depth of the expression tree."""
    fails = False
    """Whether the fast path may raise."""
    is_number = False
    """Whether the fast path yields a number whenever it does not raise."""
    is_argument = False
    """Whether the value is an element of KEYS or ARGV, and therefore a string or nil."""
    name = NAMELESS
    """How error messages refer to the value, such as local 'x'."""

    def __init__(self, line: int, *parts: Expression) -> None:
        self.line = line
        self.parts = parts
        for part in parts:
            if part.height >= self.height:
                self.height = part.height + 1

    def fast(self, pool: Pool) -> str:
        """Return the Python code of the fast path."""
        raise NotImplementedError

    def test(self, pool: Pool) -> str:
        """Return a Python condition that is true if the value is neither nil nor false."""
        text, again = twice(self, pool)
        return f"({text} is not None and {again} is not FALSE)"

    def value(self, run: Run, scope: Scope) -> Value:
        """Evaluate the expression with Lua's full semantics (the slow path)."""
        raise NotImplementedError


def twice(expression: Expression, pool: Pool) -> tuple[str, str]:
    """Return Python code for two uses of an expression: the first evaluates it, the second reuses it."""
    text = expression.fast(pool)
    if isinstance(expression, Constant | Variable):
        return text, text
    name = pool.temporary()
    return f"({name} := {text})", name


def charged(expression: Expression, pool: Pool) -> str:
    """Return Python code that evaluates an operand or table key, and charges steps if it is a long string."""
    if expression.is_number or isinstance(expression, Constant):
        return expression.fast(pool)
    text, again = twice(expression, pool)
    return f"({again} if type({text}) is float else charge_string(run, {again}))"


class Constant(Expression):
    """A literal, or a library function or table that is known at compile time."""

    def __init__(self, line: int, value: Value, name: Name = NAMELESS) -> None:
        super().__init__(line)
        self.constant = value
        self.name = name
        self.is_number = type(value) is float

    def fast(self, pool: Pool) -> str:
        return pool.constant(self.constant)

    def test(self, pool: Pool) -> str:
        return str(is_true(self.constant))

    def value(self, run: Run, scope: Scope) -> Value:
        return self.constant


class Variable(Expression):
    """A local variable or a temporary."""

    def __init__(self, line: int, text: str, name: Name = NAMELESS, is_number: bool = False) -> None:
        super().__init__(line)
        self.text = text
        self.name = name
        self.is_number = is_number

    def fast(self, pool: Pool) -> str:
        return self.text

    def value(self, run: Run, scope: Scope) -> Value:
        return scope[self.text]


def boolean(condition: bool) -> Boolean:
    """Convert a Python bool to a Lua boolean."""
    return TRUE if condition else FALSE


class ClientArgument(Variable):
    """An element of KEYS or ARGV, such as `ARGV[1]`."""

    is_argument = True


class MissingGlobal(Expression):
    """An undefined global variable. Reading it is an error."""

    fails = True

    def __init__(self, line: int, text: bytes) -> None:
        super().__init__(line)
        self.missing = text

    def fast(self, pool: Pool) -> str:
        return "NIL[0]"

    def value(self, run: Run, scope: Scope) -> Value:
        raise runtime_error(b"Script attempted to access nonexistent global variable '%b'" % self.missing)


class Index(Expression):
    """`table[key]`."""

    fails = True

    def __init__(self, line: int, table: Expression, key: Expression, kind: bytes = b"field") -> None:
        super().__init__(line, table, key)
        text = key.constant if isinstance(key, Constant) and type(key.constant) is bytes else b"?"
        self.name = kind, text

    def fast(self, pool: Pool) -> str:
        table, key = self.parts
        return f"{table.fast(pool)}[{charged(key, pool)}]"

    @holding("owner")
    def value(self, run: Run, scope: Scope) -> Value:
        table, key = self.parts
        owner = table.value(run, scope)
        return index(run, owner, key.value(run, scope), table.name)


class Arithmetic(Expression):
    """A binary arithmetic operation, such as `left + right`."""

    fails = True
    is_number = True

    def __init__(self, line: int, operator: bytes, left: Expression, right: Expression) -> None:
        super().__init__(line, left, right)
        self.operator = operator

    def fast(self, pool: Pool) -> str:
        a, b = (_number(part, pool) for part in self.parts)
        match self.operator:
            case b"+":
                if not any(part.is_number or part.is_argument for part in self.parts):
                    # Emit `a - -b` for `a + b`: Python's `+` would concatenate two strings, whereas this
                    # raises and so falls back to the slow path.
                    b = f"-{b}"
                    return f"({a} - {b})"
            case b"%":
                return f"modulo({a}, {b})"
            case b"^":
                return f"power(run, {a}, {b})"
        return f"({a} {self.operator.decode()} {b})"

    @holding("a", "b")
    def value(self, run: Run, scope: Scope) -> Value:
        left, right = self.parts
        a = left.value(run, scope)
        b = right.value(run, scope)
        return arithmetic(run, EVENTS[self.operator], a, b, (left.name, right.name))


EVENTS: Final = {
    b"+": b"__add",
    b"-": b"__sub",
    b"*": b"__mul",
    b"/": b"__div",
    b"%": b"__mod",
    b"^": b"__pow",
}


def _number(operand: Expression, pool: Pool) -> str:
    """Return Python code for an arithmetic operand. Elements of KEYS and ARGV are converted to numbers."""
    text = operand.fast(pool)
    return f"number_of({text})" if operand.is_argument else text


class Negative(Expression):
    """`-value`."""

    fails = True
    is_number = True

    def fast(self, pool: Pool) -> str:
        return f"(-{self.parts[0].fast(pool)})"

    def value(self, run: Run, scope: Scope) -> Value:
        [operand] = self.parts
        value = operand.value(run, scope)
        return arithmetic(run, b"__unm", value, value, (operand.name, operand.name))


class Length(Expression):
    """`#value`."""

    fails = True
    is_number = True

    def fast(self, pool: Pool) -> str:
        return f"length(run, {self.parts[0].fast(pool)})"

    def value(self, run: Run, scope: Scope) -> Value:
        [operand] = self.parts
        return length_of(run, operand.value(run, scope), operand.name)


class Concatenation(Expression):
    """`a .. b .. c`."""

    fails = True

    def fast(self, pool: Pool) -> str:
        texts = [self._part(part, pool) for part in self.parts]
        if sum(not (part.is_number or isinstance(part, Constant)) for part in self.parts) > 2:
            return f"join_checked(run, ({', '.join(texts)}))"  # it could be many times the longest string
        return " + ".join(texts) if len(texts) == 2 else f"join(({', '.join(texts)}))"

    @staticmethod
    def _part(part: Expression, pool: Pool) -> str:
        if isinstance(part, Constant) and type(part.constant) is bytes:
            return part.fast(pool)
        if part.is_number:
            return f"number_text({part.fast(pool)})"
        text, again = twice(part, pool)
        return f"({again} if type({text}) is bytes else number_text({again}))"

    @holding("values")
    def value(self, run: Run, scope: Scope) -> Value:
        values = []
        for part in self.parts:
            values.append(part.value(run, scope))  # noqa: PERF401 - a comprehension's list is in no variable
        return concatenate(run, values, [part.name for part in self.parts])


class Condition(Expression):
    """An expression whose value is a boolean."""

    def fast(self, pool: Pool) -> str:
        return f"(TRUE if {self.test(pool)} else FALSE)"

    def holds(self, run: Run, scope: Scope) -> bool:
        """Evaluate the condition on the slow path."""
        raise NotImplementedError

    def value(self, run: Run, scope: Scope) -> Value:
        return boolean(self.holds(run, scope))


class Comparison(Condition):
    """A relational operation, such as `left < right`."""

    def __init__(self, line: int, operator: bytes, left: Expression, right: Expression) -> None:
        super().__init__(line, left, right)
        self.operator = operator
        equality = operator in (b"==", b"~=")
        with_constant = isinstance(left, Constant) or isinstance(right, Constant)
        self.fails = not (equality and with_constant) or left.fails or right.fails

    def test(self, pool: Pool) -> str:
        left, right = self.parts
        operator = self.operator.decode().replace("~", "!")
        if isinstance(right, Constant) and type(right.constant) not in (bytes, float):
            operator = {"==": "is", "!=": "is not"}.get(operator, operator)
        is_easy = right.is_number or isinstance(right, Constant)
        return f"({left.fast(pool) if is_easy else charged(left, pool)} {operator} {right.fast(pool)})"

    @holding("left", "right")
    def holds(self, run: Run, scope: Scope) -> bool:
        left = self.parts[0].value(run, scope)
        right = self.parts[1].value(run, scope)
        match self.operator:
            case b"==":
                return equal(run, left, right)
            case b"~=":
                return not equal(run, left, right)
            case b"<" | b"<=":
                return less(run, left, right, self.operator == b"<=")
            case _:
                return less(run, right, left, self.operator == b">=")


class Not(Condition):
    """`not value`."""

    def __init__(self, line: int, operand: Expression) -> None:
        super().__init__(line, operand)
        self.fails = operand.fails

    def test(self, pool: Pool) -> str:
        return f"(not {self.parts[0].test(pool)})"

    def holds(self, run: Run, scope: Scope) -> bool:
        return not is_true(self.parts[0].value(run, scope))


class Logical(Expression):
    """`left and right`, `left or right`."""

    def __init__(
        self, line: int, is_and: bool, left: Expression, right: Expression, name: Name = NAMELESS
    ) -> None:
        super().__init__(line, left, right)
        self.name = name
        self.is_and = is_and
        self.fails = left.fails or right.fails

    def fast(self, pool: Pool) -> str:
        left, right = self.parts
        if isinstance(left, Condition) and self.is_and:
            return f"({right.fast(pool)} if {left.test(pool)} else FALSE)"
        if isinstance(left, Logical) and left.is_and and not self.is_and:
            condition, chosen = left.parts
            # The idiom `condition and constant or other`.
            if isinstance(chosen, Constant) and is_true(chosen.constant):
                return f"({chosen.fast(pool)} if {condition.test(pool)} else {right.fast(pool)})"
        text, again = twice(left, pool)
        first, second = (right.fast(pool), again) if self.is_and else (again, right.fast(pool))
        return f"({first} if {text} is not None and {again} is not FALSE else {second})"

    def test(self, pool: Pool) -> str:
        left, right = (part.test(pool) for part in self.parts)
        return f"({left} {'and' if self.is_and else 'or'} {right})"

    @holding("value")
    def value(self, run: Run, scope: Scope) -> Value:
        left, right = self.parts
        value = left.value(run, scope)
        return right.value(run, scope) if is_true(value) is self.is_and else value


class Store(Expression):
    """`table[key] = value`. Evaluating this expression performs the assignment."""

    fails = True

    def fast(self, pool: Pool) -> str:
        table, key, value = self.parts
        # One line, evaluated in the order of Python's assignment: both affect a script's step count.
        return (
            f"stored = {value.fast(pool)}; owner = {table.fast(pool)}; slot = {charged(key, pool)}; "
            f"contains(owner, slot) or run.allocate({ELEMENT_BYTES}); owner[slot] = stored"
        )

    @holding("target", "place")
    def value(self, run: Run, scope: Scope) -> Value:
        table, key, value = self.parts
        target = table.value(run, scope)
        place = key.value(run, scope)
        store(run, target, place, value.value(run, scope), table.name)


def variables_of(expression: Expression) -> list[str]:
    """Return the Python names of the variables in an expression."""
    found: dict[str, None] = {}
    ahead = [expression]
    while ahead:
        part = ahead.pop()
        if isinstance(part, Variable):
            found[part.text] = None
        ahead += part.parts
    return list(found)


def is_numeric_key(expression: Expression) -> bool:
    """Return whether a value is known to be a number that is a valid table key, so neither nil nor NaN."""
    if isinstance(expression, Arithmetic) and expression.operator in (b"+", b"-"):
        return all(map(is_numeric_key, expression.parts))
    if isinstance(expression, Constant):
        return type(expression.constant) is float and math.isfinite(expression.constant)
    return isinstance(expression, Length) or (isinstance(expression, Variable) and expression.is_number)
