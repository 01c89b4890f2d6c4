"""Generates Python code for the expressions of one Lua function."""

from __future__ import annotations

from collections.abc import Sequence
from types import FunctionType
from typing import Final

from balsadb.lua.compiler.expressions import (
    Arithmetic,
    ClientArgument,
    Comparison,
    Concatenation,
    Constant,
    Expression,
    Index,
    Length,
    Logical,
    MissingGlobal,
    Negative,
    Not,
    Variable,
    is_numeric_key,
)
from balsadb.lua.compiler.generated import Line, Module
from balsadb.lua.compiler.syntax import (
    Binary,
    Call,
    Constructor,
    Field,
    Function,
    Literal,
    Local,
    Name,
    Node,
    Parenthesis,
    Unary,
    Vararg,
)
from balsadb.lua.runtime.failure import LuaSyntaxError, Site
from balsadb.lua.runtime.limits import (
    BLOCKS_MAX,
    ELEMENT_BYTES,
    FUNCTION_LINES_MAX,
    REST_A_STEP,
    SHORT_BYTES_MAX,
    TABLE_BYTES,
)
from balsadb.lua.runtime.operations import ELEMENT_STEPS, NAMELESS, is_true
from balsadb.lua.runtime.values import FrozenTable, Value, get

CALL_STEPS: Final = 4
NEW_STEPS: Final = 12
"""Steps charged for creating a table or a closure."""
_CONCATENATION_STEPS: Final = 4
_OPERAND_STEPS: Final = 2
"""A concatenation costs `_CONCATENATION_STEPS`, plus this many for each `..`."""
_LEGACY_CONCATENATION_STEPS: Final = 20
_HEIGHT_MAX: Final = 12
"""Maximum nesting depth of one generated Python expression. Deeper ones are split with temporaries."""
_ITEMS_AT_ONCE: Final = 50
"""List items of a table constructor are stored in batches of this size, as in Lua."""
_COMPARISONS: Final = frozenset((b"==", b"~=", b"<", b"<=", b">", b">="))
_UNARY: Final[dict[bytes, type[Expression]]] = {b"-": Negative, b"#": Length, b"not": Not}


class ExpressionWriter:
    """Emits statements for a Lua expression's side effects, and returns the side-effect-free rest."""

    def __init__(self, module: Module, function: Function, name: str, is_twin: bool) -> None:
        self.module = module
        self.function = function
        self.name = name
        """The name of the generated Python function."""
        self.is_twin = is_twin
        """Whether the generator version of the function (its twin), which runs in coroutines, is being
        emitted."""
        self.known = module.known
        self.lines: list[Line] = []
        self.depth = 1
        self.line = function.line
        """The Lua source line that is being translated."""
        self.site = Site(function.line)
        self.target = ""
        """Python name of the local being declared; empty if none. The first call or table constructor in its
        initializer stores its result there directly, without a temporary."""
        self.steps = CALL_STEPS
        """Step cost of the code emitted so far in the current function or loop body, charged at its start."""
        self.counts_depth = False
        """Whether the function calls code that may recurse, so that it must track the call depth."""
        self.words: dict[str, str] = {}
        """Maps `run.keys` and `run.arguments` to the Python locals that cache these lists in this
        function.
        """

    def closure(self, node: Function, own: Local | None = None) -> Expression:
        """Emit a closure. For `local function f`, `own` is the local `f`, unless `f` is reassigned."""
        raise NotImplementedError

    # ------------------------------------------------------------------------- lines

    def put(self, text: str, site: Site | None = None) -> None:
        """Emit one line of Python. Raises LuaSyntaxError if the function is too long or too deeply nested."""
        if self.depth > BLOCKS_MAX or len(self.lines) > FUNCTION_LINES_MAX:
            what = (
                b"has too many syntax levels"
                if self.depth > BLOCKS_MAX
                else self.module.too_long(FUNCTION_LINES_MAX)
            )
            raise LuaSyntaxError(b"%d: chunk %b" % (self.line, what))
        self.module.pacer.tick()
        if site is None:
            site = self.site
            if site.line != self.line:
                site = self.site = Site(self.line)
        self.lines.append((self.depth, text, site))

    def attempt(self, fast: Sequence[str], slow: Sequence[str], lines: Sequence[int] = ()) -> None:
        """Emit `fast` in a `try` and `slow` in its `except`. `lines` has each statement's Lua source line."""
        for head, texts in ("try:", fast), ("except FAILED:", slow):
            self.put(head)
            self.depth += 1
            for place, text in enumerate(texts):
                self.line = lines[place] if lines else self.line
                self.put(text)
            self.depth -= 1

    def assign(self, *pairs: tuple[str, Expression], test: bool = False) -> None:
        """Emit an assignment for each (name, value) pair; with `test`, assign the value's truth as a bool."""
        module = self.module
        self.line = pairs[0][1].line
        fast = [f"{name} = {value.test(module) if test else value.fast(module)}" for name, value in pairs]
        if any(value.fails for _, value in pairs):
            again = "test_again" if test else "again"
            slow = [f"{name} = {again}({module.slow(value)})" for name, value in pairs]
            self.attempt(fast, slow, [value.line for _, value in pairs])
        else:
            for text in fast:
                self.put(text)

    def spill(self, expression: Expression) -> Variable:
        """Emit code that evaluates an expression into a temporary variable, and return that variable."""
        name = self.module.temporary()
        self.assign((name, expression))
        return Variable(expression.line, name, expression.name)

    def sure(self, expressions: Sequence[Expression]) -> list[str]:
        """Return Python code that cannot raise, by first evaluating fallible expressions into temporaries."""
        names = [self.module.temporary() if value.fails else "" for value in expressions]
        pairs = [(name, value) for name, value in zip(names, expressions, strict=True) if name]
        if pairs:
            self.assign(*pairs)
        return [name or value.fast(self.module) for name, value in zip(names, expressions, strict=True)]

    def name_result(self) -> str:
        """Return the Python variable for a result: the local being declared, or else a new temporary."""
        name, self.target = self.target, ""
        return name or self.module.temporary()

    # ------------------------------------------------------------------------ values

    def value(self, node: Node) -> Expression:
        """Emit an expression's side effects and allocations, and return the side-effect-free rest."""
        self.module.pacer.tick()
        self.steps += not isinstance(node, Literal | Name)
        found = self._value(node)
        return self.spill(found) if found.height > _HEIGHT_MAX else found

    def _value(self, node: Node) -> Expression:
        match node:
            case Literal():
                return Constant(node.line, node.value)
            case Name():
                return self.read(node)
            case Field():
                return self.field(node)
            case Call():
                return self.single(node)
            case Binary():
                return self.binary(node)
            case Unary():
                return self.unary(node)
            case Parenthesis():
                return self.value(node.inner)
            case Constructor():
                return self.constructor(node)
            case Function():
                return self.closure(node)
            case Vararg():
                name = self.module.temporary()
                self.put(f"{name} = rest[0] if rest else None")
                return Variable(node.line, name)
        raise NotImplementedError(node)

    def values(self, nodes: Sequence[Node], keeps_locals: bool = False) -> list[Expression]:
        """Translate expressions so that they are evaluated from left to right.

        With `keeps_locals`, local variables are read last, as Lua's binary operators do (see `keep_order`).
        """
        found: list[Expression] = []
        for node in nodes:
            start = len(self.lines)
            value = self.value(node)
            if found and len(self.lines) > start:
                self.keep_order(found, start, keeps_locals)
            found.append(value)
        return found

    def keep_order(self, before: list[Expression], start: int, keeps_locals: bool = False) -> None:
        """Evaluate the expressions in `before` into temporaries, ahead of the lines emitted since `start`.

        This preserves left-to-right evaluation. With `keeps_locals`, local variables are not copied, because
        Lua's binary operators read a local only after both operands are evaluated.
        """
        lines = self.lines[start:]
        del self.lines[start:]
        for place, value in enumerate(before):
            if lines and not is_constant(value, keeps_locals):
                before[place] = self.spill(value)
        self.lines += lines

    def aligned(self, node: Node, part: Expression) -> Expression:
        """Evaluate `part` into a temporary if it can fail and is on a different Lua line than `node`.

        An error in `part` then reports the right line.
        """
        return self.spill(part) if part.fails and part.line != node.line else part

    def read(self, node: Name) -> Expression:
        """Return the expression that reads a Lua variable."""
        local, known, module = node.local, self.known, self.module
        if local is not None:
            kind = b"local" if local.function == self.function.number else b"upvalue"
            text = f"{local.text}[0]" if local.boxed else local.text
            found = ClientArgument if local.is_argument and not local.reassigned else Variable
            return found(node.line, text, (kind, node.name), local.counts and not local.reassigned)
        if not module.are_fixed:
            return Index(node.line, self.environment(), Constant(node.line, node.name), b"global")
        if node.name in known.words:
            return Variable(node.line, known.words[node.name], (b"global", node.name))
        if node.name in known.constants:
            return Constant(node.line, known.constants[node.name], (b"global", node.name))
        return MissingGlobal(node.line, node.name)

    def environment(self) -> Variable:
        """Return the function's environment, the table of its global variables."""
        return Variable(self.line, f"environment(run, {self.name})")

    def field(self, node: Field) -> Expression:
        module, owner, place = self.module, node.table, node.key
        if isinstance(owner, Name) and owner.local is None and owner.name in module.items:
            assert isinstance(place, Literal)
            words = self.words.setdefault(self.known.words[owner.name], f"w{len(self.words)}")
            return ClientArgument(node.line, f"{words}[{int(place.value) - 1}]", (b"field", b"?"))
        table, key = self.values((node.table, node.key))
        if isinstance(table, Constant) and isinstance(key, Constant) and type(table.constant) is FrozenTable:
            name = key.constant if type(key.constant) is bytes else b"?"
            return Constant(node.line, get(table.constant, key.constant), (b"field", name))
        return Index(node.line, self.aligned(node, table), self.aligned(node, key))

    def unary(self, node: Unary) -> Expression:
        operand = self.value(node.operand)
        return _UNARY[node.operator](node.line, self.aligned(node, operand))

    def binary(self, node: Binary) -> Expression:
        if node.operator in (b"and", b"or"):
            return self.choice(node)
        if node.operator == b"..":
            return self.concatenation(node)
        parts = self.values((node.left, node.right), keeps_locals=True)
        left, right = (self.aligned(node, part) for part in parts)
        if node.operator in _COMPARISONS:
            return Comparison(node.line, node.operator, left, right)
        return Arithmetic(node.line, node.operator, left, right)

    def concatenation(self, node: Binary) -> Expression:
        """Emit `a .. b .. c` as a single operation, as Lua does."""
        nodes: list[Node] = []
        rest: Node = node
        while isinstance(rest, Binary) and rest.operator == b"..":
            nodes.append(rest.left)
            rest = rest.right
        if self.module.is_legacy:
            self.steps += _LEGACY_CONCATENATION_STEPS
        else:
            self.steps += _CONCATENATION_STEPS + _OPERAND_STEPS * len(nodes)
        parts = [self.aligned(node, part) for part in self.values([*nodes, rest])]
        whole, name = Concatenation(node.line, *parts), self.module.temporary()
        self.line = node.line
        fast = f"{name} = {whole.fast(self.module)}"
        long = f"if len({name}) > {SHORT_BYTES_MAX}: run.spend_string(len({name}))"
        self.attempt([fast, long], [f"{name} = again({self.module.slow(whole)})"])
        return Variable(node.line, name)

    def choice(self, node: Binary) -> Expression:
        """Emit `and` or `or`, so that the right operand's statements run only if it is evaluated."""
        left, is_and = self.value(node.left), node.operator == b"and"
        before, depth = len(self.lines), self.depth
        right = self.value(node.right)
        if isinstance(left, Constant) and is_true(left.constant) is not is_and:
            del self.lines[before:]
            return left
        if isinstance(left, Constant):
            return right
        # As in Lua, error messages call the result of `a and b or c` by the name of `c`.
        name_of = right.name if not is_and and _is_and(node.left) else NAMELESS
        if len(self.lines) == before:
            return Logical(node.line, is_and, self.aligned(node, left), self.aligned(node, right), name_of)
        inner = [(depth + 1, text, site) for depth, text, site in self.lines[before:]]
        del self.lines[before:]
        name = self.module.temporary()
        self.assign((name, left))
        self.put(
            f"if {name} is not None and {name} is not FALSE:"
            if is_and
            else f"if {name} is None or {name} is FALSE:"
        )
        self.lines += inner
        self.depth = depth + 1
        self.assign((name, right))
        self.depth = depth
        return Variable(node.line, name, name_of)

    def constructor(self, node: Constructor) -> Expression:
        """Emit a table constructor, `{...}`."""
        table = self.name_result()
        self.steps += NEW_STEPS + ELEMENT_STEPS * len(node.fields)
        self.put(f"run.allocate({TABLE_BYTES + ELEMENT_BYTES * len(node.fields)}); {table} = Table()")
        items: list[Expression] = []
        number = 0
        for place, (key, value) in enumerate(node.fields, start=1):
            if key is not None:
                self.keyed_field(table, key, value)
            elif place == len(node.fields) and isinstance(value, Call | Vararg):
                several = self.several(value)
                self.numbered_fields(table, number, items)
                self.put(f"extend(run, {table}, {number + len(items)}, ({several},))")
                items = []
            else:
                found = self.value(value)
                items.append(found if is_constant(found) else self.spill(found))
                if len(items) == _ITEMS_AT_ONCE:
                    self.numbered_fields(table, number, items)
                    number, items = number + len(items), []
        self.numbered_fields(table, number, items)
        return Variable(node.line, table)

    def keyed_field(self, table: str, key: Node, value: Node) -> None:
        place, content = self.values((key, value))
        [key_text, text] = self.sure((place, content))
        if is_numeric_key(place) or (isinstance(place, Constant) and type(place.constant) is bytes):
            is_nil = isinstance(content, Constant) and content.constant is None
            # A field set to nil must leave no dict entry. `pairs` follows dict insertion order, so a leftover
            # entry would make the key appear too early if the script sets it later.
            self.put(f"{table}.pop({key_text}, None)" if is_nil else f"{table}[{key_text}] = {text}")
        else:
            self.put(f"put(run, {table}, {key_text}, {text})")

    def numbered_fields(self, table: str, number: int, items: Sequence[Expression]) -> None:
        for place, item in enumerate(items, start=number + 1):
            self.put(f"{table}[{float(place)}] = {item.fast(self.module)}")

    # ------------------------------------------------------------------------- calls

    def single(self, node: Call) -> Expression:
        """Emit a call whose results are truncated to one value."""
        name = self.name_result()
        if not self.call(node, f"{name} = "):
            self.put(f"if type({name}) is tuple: {name} = {name}[0] if {name} else None")
        return Variable(node.line, name)

    def several(self, node: Call | Vararg) -> str:
        """Return Python code for all values of a call or `...`, unpacked with `*` if their number varies."""
        if isinstance(node, Vararg):
            return "*rest"
        name = self.module.temporary()
        if self.call(node, f"{name} = "):
            return name
        return f"*({name} if type({name}) is tuple else ({name},))"

    def listed(self, nodes: Sequence[Node]) -> list[str]:
        """Return Python code for an expression list, whose last expression may expand to multiple values."""
        if not nodes or not isinstance(nodes[-1], Call | Vararg):
            return self.sure(self.values(nodes))
        values, last = self.values(nodes[:-1]), nodes[-1]
        if isinstance(last, Vararg):
            self.put(f"run.steps -= len(rest) // {REST_A_STEP}")
        start = len(self.lines)
        several = self.several(last)
        self.keep_order(values, start)
        return [*self.sure(values), several]

    def call(self, node: Call, target: str, tail: bool = False) -> bool:
        """Emit a call, and return whether it always yields exactly one value."""
        self.steps += CALL_STEPS
        function: Value = None
        words = ["run"]
        if node.method is not None:
            called, owner = self.method(node)
            words.append(owner)
            name = b"method", node.method
            arguments = self.listed(node.arguments)
        else:
            found = [self.value(node.function)]
            start = len(self.lines)
            arguments = self.listed(node.arguments)
            self.keep_order(found, start)
            [value] = found
            called, name = value.fast(self.module), value.name
            if not called.isidentifier():
                called = self.spill(value).text
            function = value.constant if isinstance(value, Constant) else None
        words += arguments
        self.line = node.line
        site = Site(node.line, *name, called, tail)
        is_known = type(function) is FunctionType
        self.counts_depth |= not is_known
        if self.is_twin and not is_known:
            words.insert(1, called)
            self.put(f"{target}yield from invoke({', '.join(words)})", site)
        elif is_known:
            self.put(target + self.library_call(function, arguments, not target), site)
        else:
            self.put(f"{target}{callee(called)}({', '.join(words)})", site)
        return is_known and function in self.known.single

    def library_call(self, function: Value, arguments: list[str], is_statement: bool) -> str:
        """Return Python code that calls a library function known at compile time."""
        known, constant = self.known, self.module.constant
        if function in known.listed:
            return f"{constant(known.listed[function][is_statement])}(run, [{', '.join(arguments)}])"
        if arguments and not arguments[-1].startswith("*"):
            function = known.shortcuts.get((function, len(arguments)), function)
        return f"{constant(function)}({', '.join(['run', *arguments])})"

    def method(self, node: Call) -> tuple[str, str]:
        """Emit the lookup for `value:method()`. Return the Python names of the method and of the receiver."""
        assert node.method is not None
        owner = self.value(node.function)
        if not isinstance(owner, Variable) or not is_constant(owner):
            owner = self.spill(owner)
        found = Index(node.line, owner, Constant(node.line, node.method), b"method")
        name, text = self.module.temporary(), owner.text
        of_strings = self.module.constant(get(self.known.strings, node.method))
        self.line = node.line
        self.attempt(
            [f"{name} = {of_strings} if type({text}) is bytes else {found.fast(self.module)}"],
            [f"{name} = again({self.module.slow(found)})"],
        )
        return name, text


def callee(name: str) -> str:
    """Return Python code for the callee: the value itself, or a `__call` wrapper if it has a metatable."""
    return f"({name} if type({name}) is not TableWithMetatable else function_of({name}))"


def packed(values: Sequence[str]) -> str:
    """Return the Python source of a tuple of these expressions."""
    return f"({''.join([f'{value}, ' for value in values])})"


def _is_and(node: Node) -> bool:
    while isinstance(node, Parenthesis):
        node = node.inner
    return isinstance(node, Binary) and node.operator == b"and" and not isinstance(node.left, Literal)


def is_constant(value: Expression, keeps_locals: bool = False) -> bool:
    """Return whether an expression keeps its value across any Lua function call."""
    if isinstance(value, Variable):
        in_box = value.text.endswith("]") and not isinstance(value, ClientArgument)
        return not in_box or (keeps_locals and value.name[0] == b"local")
    return isinstance(value, Constant)
