"""The syntax tree of a script."""

from __future__ import annotations

from balsadb.lua.runtime.values import Value


class Local:
    """A local variable."""

    __slots__ = ("captured", "counts", "function", "is_argument", "name", "reassigned", "text")

    def __init__(self, name: bytes, function: int, text: str) -> None:
        self.name = name
        self.function = function
        """The number of the function that declares the variable. A reference to it would form a cycle."""
        self.text = text
        """The variable's name in the generated Python code."""
        self.captured = False
        """Whether the variable is an upvalue of an inner function."""
        self.reassigned = False
        """Whether the variable is assigned to after its declaration."""
        self.counts = False
        """Whether this is the control variable of a numeric `for` loop."""
        self.is_argument = False
        """Whether the variable is initialized with an element of KEYS or ARGV."""

    @property
    def boxed(self) -> bool:
        """Whether closures share the variable through a one-item list, instead of copying its value."""
        return self.captured and self.reassigned


class Node:
    """An expression."""

    __slots__ = ("height", "line")
    height: int

    def __init__(self, line: int, *parts: Node) -> None:
        self.line = line
        height = 0
        for part in parts:
            if part.height > height:
                height = part.height
        self.height = height + 1


class Literal(Node):
    """A literal: nil, a boolean, a number or a string."""

    __slots__ = ("value",)

    def __init__(self, line: int, value: Value) -> None:
        super().__init__(line)
        self.value = value


class Name(Node):
    """A reference to a variable. `local` is None for a global."""

    __slots__ = ("local", "name")

    def __init__(self, line: int, name: bytes, local: Local | None) -> None:
        super().__init__(line)
        self.name = name
        self.local = local


class Field(Node):
    """`table[key]`."""

    __slots__ = ("key", "table")

    def __init__(self, line: int, table: Node, key: Node) -> None:
        super().__init__(line, table, key)
        self.table = table
        self.key = key


class Call(Node):
    """`function(...)`, or `function:method(...)`."""

    __slots__ = ("arguments", "function", "method")

    def __init__(self, line: int, function: Node, arguments: list[Node], method: bytes | None = None) -> None:
        super().__init__(line, function, *arguments)
        self.function = function
        self.arguments = arguments
        self.method = method


class Unary(Node):
    """`-a`, `#a`, `not a`."""

    __slots__ = ("operand", "operator")

    def __init__(self, line: int, operator: bytes, operand: Node) -> None:
        super().__init__(line, operand)
        self.operator = operator
        self.operand = operand


class Binary(Node):
    """A binary operation, such as `a + b` or `a and b`."""

    __slots__ = ("left", "operator", "right")

    def __init__(self, line: int, operator: bytes, left: Node, right: Node) -> None:
        super().__init__(line, left, right)
        self.operator = operator
        self.left = left
        self.right = right


class Parenthesis(Node):
    """`(a)`, which truncates multiple values to the first."""

    __slots__ = ("inner",)

    def __init__(self, line: int, inner: Node) -> None:
        super().__init__(line, inner)
        self.inner = inner


class Vararg(Node):
    """The vararg expression, `...`."""

    __slots__ = ()


class Constructor(Node):
    """`{a, b, x = c}`."""

    __slots__ = ("fields",)

    def __init__(self, line: int, fields: list[tuple[Node | None, Node]]) -> None:
        super().__init__(line, *(part for field in fields for part in field if part is not None))
        self.fields = fields
        """The fields as (key, value) pairs. The key of a list item is None."""


class Function(Node):
    """`function (...) ... end`."""

    __slots__ = ("body", "number", "old_rest", "parameters", "rest", "upvalues", "uses_rest")

    def __init__(self, line: int, number: int) -> None:
        super().__init__(line)
        self.number = number
        self.parameters: list[Local] = []
        self.rest = False
        """Whether this is a vararg function."""
        self.uses_rest = False
        """Whether the body uses `...`."""
        self.old_rest: Local | None = None
        """Lua 5.1's implicit local `arg` of a vararg function: a table of the extra arguments, or nil if the
        body uses `...`."""
        self.upvalues: dict[Local, None] = {}
        """The locals of enclosing functions that this function, or one nested in it, uses."""
        self.body: list[Statement] = []


class Statement:
    """Base class of statements."""

    __slots__ = ("line",)

    def __init__(self, line: int) -> None:
        self.line = line


class Declaration(Statement):
    """`local a, b = ...`"""

    __slots__ = ("names", "values")

    def __init__(self, line: int, names: list[Local], values: list[Node]) -> None:
        super().__init__(line)
        self.names = names
        self.values = values


class LocalFunction(Statement):
    """`local function f() ... end`."""

    __slots__ = ("function", "name")

    def __init__(self, line: int, name: Local, function: Function) -> None:
        super().__init__(line)
        self.name = name
        self.function = function


class Assignment(Statement):
    """`a, b.c = ...`"""

    __slots__ = ("last_line", "targets", "values")

    def __init__(self, line: int, targets: list[Name | Field], values: list[Node], last_line: int) -> None:
        super().__init__(line)
        self.last_line = last_line
        """The line on which the statement ends, which error messages report."""
        self.targets = targets
        self.values = values


class CallStatement(Statement):
    """A call whose results are not used."""

    __slots__ = ("call",)

    def __init__(self, line: int, call: Call) -> None:
        super().__init__(line)
        self.call = call


class Block(Statement):
    """`do ... end`."""

    __slots__ = ("body",)

    def __init__(self, line: int, body: list[Statement]) -> None:
        super().__init__(line)
        self.body = body


class If(Statement):
    """`if a then ... elseif b then ... else ... end`."""

    __slots__ = ("cases", "otherwise")

    def __init__(
        self, line: int, cases: list[tuple[Node, list[Statement]]], otherwise: list[Statement]
    ) -> None:
        super().__init__(line)
        self.cases = cases
        self.otherwise = otherwise


class Loop(Statement):
    """`while a do ... end`, or `repeat ... until a`."""

    __slots__ = ("body", "condition", "is_while")

    def __init__(self, line: int, condition: Node, body: list[Statement], is_while: bool) -> None:
        super().__init__(line)
        self.condition = condition
        self.body = body
        self.is_while = is_while


class NumericFor(Statement):
    """`for i = a, b, c do ... end`."""

    __slots__ = ("body", "bounds", "name")

    def __init__(self, line: int, name: Local, bounds: list[Node], body: list[Statement]) -> None:
        super().__init__(line)
        self.name = name
        self.bounds = bounds
        self.body = body


class GenericFor(Statement):
    """`for a, b in ... do ... end`."""

    __slots__ = ("body", "names", "values")

    def __init__(self, line: int, names: list[Local], values: list[Node], body: list[Statement]) -> None:
        super().__init__(line)
        self.names = names
        self.values = values
        self.body = body


class Return(Statement):
    """`return ...`"""

    __slots__ = ("values",)

    def __init__(self, line: int, values: list[Node]) -> None:
        super().__init__(line)
        self.values = values


class Break(Statement):
    """`break`."""

    __slots__ = ()
