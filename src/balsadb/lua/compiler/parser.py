"""Parses tokens into a syntax tree. The grammar, limits and error messages are those of Lua 5.1."""

from __future__ import annotations

from collections import Counter
from typing import Final

from balsadb.lua.compiler.folding import Folder
from balsadb.lua.compiler.lexer import END, INVALID, NAME, STRING, failure, tokens
from balsadb.lua.compiler.pacer import Pacer
from balsadb.lua.compiler.syntax import (
    Assignment,
    Block,
    Break,
    Call,
    CallStatement,
    Constructor,
    Declaration,
    Field,
    Function,
    GenericFor,
    If,
    Literal,
    Local,
    LocalFunction,
    Loop,
    Name,
    Node,
    NumericFor,
    Parenthesis,
    Return,
    Statement,
    Vararg,
)
from balsadb.lua.runtime.failure import LuaSyntaxError
from balsadb.lua.runtime.limits import (
    CHAIN_MAX,
    LOCALS_MAX,
    SYNTAX_LEVELS_MAX,
    UPVALUES_MAX,
)
from balsadb.lua.runtime.values import FALSE, TRUE, Value

_ITEMS: Final = frozenset(map(float, range(1, 65)))
"""The constant indexes at which KEYS and ARGV can be read without building a Lua table."""
_PRIORITIES: Final = {
    b"or": (1, 1),
    b"and": (2, 2),
    **dict.fromkeys((b"<", b">", b"<=", b">=", b"~=", b"=="), (3, 3)),
    b"..": (5, 4),
    **dict.fromkeys((b"+", b"-"), (6, 6)),
    **dict.fromkeys((b"*", b"/", b"%"), (7, 7)),
    b"^": (10, 9),
}
"""The left and right binding power of each binary operator."""
_UNARY_PRIORITY: Final = 8
_UNARY: Final = frozenset((b"not", b"-", b"#"))
_BLOCK_ENDS: Final = frozenset((b"else", b"elseif", b"end", b"until", END))
_LITERALS: Final = {b"nil": None, b"true": TRUE, b"false": FALSE}


class _Scope:
    """The parser's state for one function."""

    def __init__(self, function: Function, line: int, outer: _Scope | None) -> None:
        self.function = function
        self.line = line
        """The line on which the function begins; 0 for the main chunk."""
        self.outer = outer
        self.visible: list[Local] = []
        self.loops = 0
        """Number of loops that enclose the current token."""
        self.folder = Folder()


class Parser:
    """A recursive descent parser for one chunk."""

    def __init__(self, source: bytes, chunk: bytes, pacer: Pacer) -> None:
        self._pacer = pacer
        self._chunk = chunk
        self._tokens = tokens(source, chunk, pacer)
        self._place = -1
        self._kind = END
        self._line = 1
        """The line on which the current token ends."""
        self._text = b""
        self._value: Value = None
        self._last_line = 1
        """The line on which the previous token ends."""
        self._levels = 0
        self._functions = 0
        self._locals = 0
        self.globals: Counter[bytes] = Counter()
        """The number of references to each global variable."""
        self.items: Counter[bytes] = Counter()
        """For each global, the number of reads with a small constant index, such as `KEYS[1]`."""
        self.longest: Counter[bytes] = Counter()
        """For each global, the largest constant index used."""

    def parse(self) -> Function:
        """Return the script as a function. Raises LuaSyntaxError."""
        main = Function(0, 0)
        main.rest = True
        self._scope = _Scope(main, 0, None)
        self._next()
        main.body = self._block()
        self._check(END)
        return main

    # ------------------------------------------------------------------------ tokens

    def _next(self) -> None:
        self._pacer.tick()
        self._last_line = self._line
        self._place += 1
        self._kind, self._line, self._text, self._value = self._tokens[self._place]
        if self._kind is INVALID:
            raise self._value

    def _take(self, kind: bytes) -> bool:
        """Consume the current token if it is of this kind, and return whether it was."""
        if self._kind != kind:
            return False
        self._next()
        return True

    def _error(self, message: bytes) -> LuaSyntaxError:
        return failure(self._chunk, self._line, message, self._text)

    def _check(self, kind: bytes) -> None:
        if self._kind != kind:
            raise self._error(b"'%b' expected" % kind)

    def _expect(self, kind: bytes) -> None:
        self._check(kind)
        self._next()

    def _close(self, kind: bytes, opened_by: bytes, line: int) -> None:
        """Consume the closing token that matches the `opened_by` token on `line`."""
        if self._kind != kind and line != self._line:
            raise self._error(b"'%b' expected (to close '%b' at line %d)" % (kind, opened_by, line))
        self._expect(kind)

    def _name(self) -> bytes:
        self._check(NAME)
        name: bytes = self._value
        self._next()
        return name

    def _enter(self) -> None:
        self._levels += 1
        if self._levels > SYNTAX_LEVELS_MAX:
            raise failure(self._chunk, self._line, b"chunk has too many syntax levels")

    # --------------------------------------------------------------------- variables

    def _limit(self, scope: _Scope, count: int, limit: int, what: bytes) -> None:
        if count > limit:
            place = b"function at line %d" % scope.line if scope.line else b"main function"
            raise failure(self._chunk, self._line, b"%b has more than %d %b" % (place, limit, what))

    def _local(self, name: bytes, pending: int = 0) -> Local:
        """Create a local variable that is not in scope yet.

        `pending` is the number of other locals not yet in scope, which also count towards `LOCALS_MAX`.
        """
        scope = self._scope
        self._limit(scope, len(scope.visible) + pending + 1, LOCALS_MAX, b"local variables")
        self._locals += 1
        return Local(name, scope.function.number, f"v{self._locals}")

    def _find(self, name: bytes) -> Local | None:
        """Resolve a name to a local or an upvalue, or return None for a global."""
        passed: list[_Scope] = []
        scope: _Scope | None = self._scope
        while scope is not None:
            for local in reversed(scope.visible):
                if local.name == name:
                    for inner in reversed(passed):
                        inner.function.upvalues[local] = None
                        self._limit(inner, len(inner.function.upvalues), UPVALUES_MAX, b"upvalues")
                        local.captured = True
                    return local
            passed.append(scope)
            scope = scope.outer
        self.globals[name] += 1
        return None

    # -------------------------------------------------------------------- statements

    def _block(self, *new: Local, loop: bool = False) -> list[Statement]:
        """Parse a block, with the `new` variables in scope."""
        scope = self._scope
        seen = len(scope.visible)
        scope.visible += new
        scope.loops += loop
        body = self._statements()
        scope.loops -= loop
        del scope.visible[seen:]
        return body

    def _statements(self) -> list[Statement]:
        self._enter()
        body: list[Statement] = []
        while self._kind not in _BLOCK_ENDS:
            last = self._kind in (b"return", b"break")
            body.append(self._statement())
            self._take(b";")
            if last:
                break
        self._levels -= 1
        return body

    def _statement(self) -> Statement:
        line, kind = self._line, self._kind
        match kind:
            case b"if":
                return self._if(line)
            case b"while":
                self._next()
                condition = self._operand()
                self._expect(b"do")
                body = self._block(loop=True)
                self._close(b"end", kind, line)
                return Loop(line, condition, body, True)
            case b"do":
                self._next()
                body = self._block()
                self._close(b"end", kind, line)
                return Block(line, body)
            case b"for":
                return self._for(line)
            case b"repeat":
                return self._repeat(line)
            case b"function":
                return self._function_statement(line)
            case b"local":
                self._next()
                return self._local_function(line) if self._take(b"function") else self._declaration(line)
            case b"return":
                self._next()
                empty = self._kind in _BLOCK_ENDS or self._kind == b";"
                return Return(line, [] if empty else self._expressions())
            case b"break":
                self._next()
                if not self._scope.loops:
                    raise self._error(b"no loop to break")
                return Break(line)
        return self._call_or_assignment(line)

    def _if(self, line: int) -> If:
        cases: list[tuple[Node, list[Statement]]] = []
        while not cases or self._kind == b"elseif":
            self._next()
            condition = self._operand()
            self._expect(b"then")
            cases.append((condition, self._block()))
        otherwise = self._block() if self._take(b"else") else []
        self._close(b"end", b"if", line)
        return If(line, cases, otherwise)

    def _repeat(self, line: int) -> Loop:
        """Parse `repeat ... until`, whose condition is in the scope of the body's locals."""
        scope = self._scope
        self._next()
        seen = len(scope.visible)
        scope.loops += 1
        body = self._statements()
        self._close(b"until", b"repeat", line)
        condition = self._operand()
        scope.loops -= 1
        del scope.visible[seen:]
        return Loop(line, condition, body, False)

    def _for(self, line: int) -> Statement:
        self._next()
        names = [self._name()]
        if self._kind == b"=":
            local = self._local(names[0], 3)
            self._next()
            bounds = [self._expression()]
            self._expect(b",")
            bounds.append(self._expression())
            if self._take(b","):
                bounds.append(self._expression())
            local.counts = True
            self._expect(b"do")
            body = self._block(local, loop=True)
            self._close(b"end", b"for", line)
            return NumericFor(line, local, bounds, body)
        if self._kind not in (b",", b"in"):
            raise self._error(b"'=' or 'in' expected")
        while self._take(b","):
            names.append(self._name())
        locals_ = [self._local(name, 3 + place) for place, name in enumerate(names)]
        self._expect(b"in")
        values = self._expressions()
        self._expect(b"do")
        body = self._block(*locals_, loop=True)
        self._close(b"end", b"for", line)
        return GenericFor(line, locals_, values, body)

    def _function_statement(self, line: int) -> Assignment:
        self._next()
        target = self._variable()
        method = False
        while self._kind in (b".", b":") and not method:
            method = self._kind == b":"
            self._next()
            place = self._line
            target = Field(place, target, Literal(place, self._name()))
        if isinstance(target, Name) and target.local is not None:
            target.local.reassigned = True
        return Assignment(line, [target], [self._function(line, method)], line)

    def _local_function(self, line: int) -> LocalFunction:
        local = self._local(self._name())
        self._scope.visible.append(local)
        return LocalFunction(line, local, self._function(self._line, False))

    def _declaration(self, line: int) -> Declaration:
        names = [self._local(self._name())]
        while self._take(b","):
            names.append(self._local(self._name(), len(names)))
        values = self._expressions() if self._take(b"=") else []
        self._scope.visible += names
        return Declaration(line, names, values)

    def _call_or_assignment(self, line: int) -> Statement:
        target = self._primary()
        if isinstance(target, Call):
            return CallStatement(line, target)
        targets: list[Name | Field] = []
        while True:
            if not isinstance(target, Name | Field):
                raise self._error(b"syntax error")
            if isinstance(target, Name) and target.local is not None:
                target.local.reassigned = True
            self._count_item(target, -1)
            targets.append(target)
            if not self._take(b","):
                break
            target = self._primary()
            if len(targets) >= SYNTAX_LEVELS_MAX - self._levels:
                self._limit(self._scope, SYNTAX_LEVELS_MAX, SYNTAX_LEVELS_MAX - 1, b"variables in assignment")
        self._expect(b"=")
        values = self._expressions()
        return Assignment(line, targets, values, self._last_line)

    # ------------------------------------------------------------------- expressions

    def _expressions(self) -> list[Node]:
        found = [self._expression()]
        while self._take(b","):
            found.append(self._expression())
        return found

    def _expression(self) -> Node:
        """Parse an expression whose value is used, not just tested as a condition."""
        return self._scope.folder.used(self._operand())

    def _operand(self, limit: int = 0) -> Node:
        """Parse an expression up to the first operator whose left binding power is at most `limit`."""
        self._enter()
        kind, folder = self._kind, self._scope.folder
        if kind in _UNARY:
            self._next()
            operand = self._operand(_UNARY_PRIORITY)
            node = folder.unary(self._last_line, kind, operand)
        else:
            node = self._simple()
        while True:
            operator = self._kind
            left, right = _PRIORITIES.get(operator, (0, 0))
            if left <= limit:
                break
            self._next()
            folder.infix(operator, node)
            operand = self._operand(right)
            node = self._bounded(folder.binary(self._last_line, operator, node, operand))
        self._levels -= 1
        return node

    def _bounded(self, node: Node) -> Node:
        if node.height > CHAIN_MAX:
            raise failure(self._chunk, self._line, b"chunk has too many syntax levels")
        return node

    def _simple(self) -> Node:
        line, kind = self._line, self._kind
        match kind:
            case b"<number>" | b"<string>":
                value = self._value
                self._next()
                return Literal(line, value)
            case b"nil" | b"true" | b"false":
                self._next()
                return Literal(line, _LITERALS[kind])
            case b"...":
                function = self._scope.function
                if not function.rest:
                    raise self._error(b"cannot use '...' outside a vararg function")
                function.uses_rest = True
                self._next()
                return Vararg(line)
            case b"{":
                return self._constructor()
            case b"function":
                self._next()
                return self._function(self._line, False)
        return self._primary()

    def _variable(self) -> Name | Field:
        line = self._line
        name = self._name()
        return Name(line, name, self._find(name))

    def _primary(self) -> Node:
        """Parse a name or a parenthesized expression, and the indexing and calls that follow it."""
        line = self._line
        if self._take(b"("):
            inner = self._operand()
            self._close(b")", b"(", line)
            node: Node = inner if isinstance(inner, Literal) else Parenthesis(line, inner)
        elif self._kind == NAME:
            node = self._variable()
        else:
            raise self._error(b"unexpected symbol")
        while True:
            match self._kind:
                case b".":
                    self._next()
                    line = self._line
                    node = Field(line, node, Literal(line, self._name()))
                case b"[":
                    key = self._key()
                    node = Field(self._last_line, node, key)
                    self._count_item(node, 1)
                case b":":
                    self._next()
                    name = self._name()
                    line = self._line
                    node = Call(line, node, self._arguments(), name)
                case b"(" | b"{" | b"<string>":
                    line = self._line
                    node = Call(line, node, self._arguments())
                case _:
                    return node
            self._bounded(node)

    def _count_item(self, node: Node, count: int) -> None:
        """Add `count` to `self.items` if `node` indexes a global with a small constant, as in `KEYS[1]`."""
        if (
            not isinstance(node, Field)
            or not isinstance(node.table, Name)
            or not isinstance(node.key, Literal)
        ):
            return
        number = node.key.value
        if node.table.local is None and type(number) is float and number in _ITEMS:
            self.items[node.table.name] += count
            self.longest[node.table.name] = max(self.longest[node.table.name], int(number))

    def _key(self) -> Node:
        self._expect(b"[")
        key = self._expression()
        self._expect(b"]")
        return key

    def _arguments(self) -> list[Node]:
        line, kind = self._line, self._kind
        if kind == STRING:
            literal = Literal(line, self._value)
            self._next()
            return [literal]
        if kind == b"{":
            return [self._constructor()]
        if kind != b"(":
            raise self._error(b"function arguments expected")
        if line != self._last_line:
            raise self._error(b"ambiguous syntax (function call x new statement)")
        self._next()
        arguments = [] if self._kind == b")" else self._expressions()
        self._close(b")", b"(", line)
        return arguments

    def _constructor(self) -> Constructor:
        line = self._line
        fields: list[tuple[Node | None, Node]] = []
        self._expect(b"{")
        while self._kind != b"}":
            if self._kind == b"[":
                key: Node | None = self._key()
                self._expect(b"=")
            elif self._kind == NAME and self._tokens[self._place + 1].kind == b"=":
                key = Literal(self._line, self._name())
                self._next()
            else:
                key = None
            fields.append((key, self._expression()))
            if not self._take(b",") and not self._take(b";"):
                break
        self._close(b"}", b"{", line)
        return Constructor(line, fields)

    def _function(self, line: int, method: bool) -> Function:
        """Parse the parameters and the body of a function."""
        self._functions += 1
        function = Function(line, self._functions)
        self._scope = scope = _Scope(function, line, self._scope)
        self._expect(b"(")
        names = [self._local(b"self")] if method else []
        while self._kind != b")":
            if self._take(b"..."):
                function.rest = True
                function.old_rest = self._local(b"arg", len(names))
                break
            if self._kind != NAME:
                raise self._error(b"<name> or '...' expected")
            names.append(self._local(self._name(), len(names)))
            if not self._take(b","):
                break
            if self._kind == b")":
                raise self._error(b"<name> or '...' expected")
        self._expect(b")")
        function.parameters = names
        function.body = self._block(*names, *([function.old_rest] if function.old_rest else []))
        self._close(b"end", b"function", line)
        assert scope.outer is not None
        self._scope = scope.outer
        return function
