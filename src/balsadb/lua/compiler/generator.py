"""Generates Python source from the syntax tree of a script.

The source contains only generated names, numbers and the statements spelled out in this compiler. Everything
else from the script is passed as a value in the module's namespace, so a script cannot inject Python code.
The module has no builtins, so a script cannot reach Python's built-in functions either.

Each Lua function becomes a Python function inside a factory whose parameters are its upvalues. This gives
every loop iteration its own captured variables:

    function (x)              def make3(v1):
        return x + step           def f3(run, v2=None, *_): ...
    end                           return f3
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.lua.compiler.expression_writer import NEW_STEPS, ExpressionWriter, callee, is_constant, packed
from balsadb.lua.compiler.expressions import Constant, Expression, Store, Variable, is_numeric_key
from balsadb.lua.compiler.generated import LEAVE, Globals, Line, Module
from balsadb.lua.compiler.syntax import (
    Assignment,
    Block,
    Break,
    Call,
    CallStatement,
    Declaration,
    Field,
    Function,
    GenericFor,
    If,
    Local,
    LocalFunction,
    Loop,
    Name,
    Node,
    NumericFor,
    Return,
    Statement,
    Vararg,
)
from balsadb.lua.runtime.failure import LuaSyntaxError, Site
from balsadb.lua.runtime.limits import DEPTH_MAX, ELEMENT_BYTES, FUNCTION_BYTES, LOOPS_MAX
from balsadb.lua.runtime.operations import ELEMENT_STEPS

_CASES_MAX: Final = 20
"""Maximum number of `elseif` branches that are nested in the generated code. Longer chains are split."""
_BRANCH_STEPS_MAX: Final = 8
"""An `if` branch that costs at most this many steps is charged whether or not it is taken, so that it needs
no statement of its own to charge them."""


def write_module(module: Module, main: Function, outermost: Globals, name: bytes) -> None:
    """Emit a script into `module` as the function `main`. Its top-level code uses the globals `outermost`."""
    try:
        for is_twin in (False,) if module.are_fixed else (False, True):
            writer = FunctionWriter(module, main, "main", is_twin)
            writer.known = outermost
            module.add(writer.write())
    except LuaSyntaxError as error:
        raise LuaSyntaxError(b"%b:%b" % (name, error.text)) from None
    if not module.are_fixed:
        module.lines.append((0, "main.twin = main_twin", Site(0)))


class FunctionWriter(ExpressionWriter):
    """Generates the Python code of one Lua function."""

    loops = 0
    """Number of loops that enclose the code being emitted."""

    def write(self) -> list[Line]:
        """Return the lines of the function's Python definition."""
        function, site = self.function, Site(self.function.line)
        for local in function.parameters:
            if local.boxed:
                self.put(f"{local.text} = [{local.text}]")
        if function.old_rest is not None:
            self.declare(
                function.old_rest,
                Variable(function.line, "None" if function.uses_rest else "numbered(run, rest)"),
            )
        self.statements(function.body)
        self.put(LEAVE)
        self.put("return ()")
        if self.is_twin:
            self.put("yield")  # never reached, but makes the Python function a generator
        parameters = "".join(f", {local.text}=None" for local in function.parameters)
        name, rest = f"{self.name}_twin" if self.is_twin else self.name, "rest" if function.rest else "_"
        head = [
            f"def {name}(run{parameters}, *{rest}):",
            f"run.steps = steps = run.steps - {self.steps}",
            "if steps < 0: run.refill()",
        ]
        head += [f"{name} = {place}" for place, name in self.words.items()]
        if self.counts_depth:
            head += ["run.depth = depth = run.depth + 1", f"if depth > {DEPTH_MAX}: run.overflow()"]
        else:
            self.lines = [line for line in self.lines if line[1] != LEAVE]
        return [(min(place, 1), text, site) for place, text in enumerate(head)] + self.lines

    def closure(self, node: Function, own: Local | None = None) -> Expression:
        """Emit a closure. For `local function f`, `own` is the local `f`, unless `f` is reassigned."""
        module, self.steps = self.module, self.steps + NEW_STEPS
        inner = f"f{node.number}" if own is None else own.text
        takes = ", ".join(local.text for local in node.upvalues if local is not own)
        maker, site = f"make{node.number}", Site(node.line)
        if maker not in module.makers:
            module.makers.add(maker)
            lines = [(0, f"def {maker}({takes}):", site)]
            for is_twin in (False,) if module.are_fixed else (False, True):
                written = FunctionWriter(module, node, inner, is_twin).write()
                lines += [(depth + 1, text, place) for depth, text, place in written]
            if not module.are_fixed:
                lines.append((1, f"{inner}.twin = {inner}_twin", site))
            module.add([*lines, (1, f"return {inner}", site)])
        name = module.temporary()
        size = FUNCTION_BYTES * (1 if module.are_fixed else 2) + ELEMENT_BYTES * len(node.upvalues)
        self.put(f"run.allocate({size}); {name} = {maker}({takes})")
        if not module.are_fixed:
            self.put(f"inherit(run, {name}, {self.name})")
        return Variable(node.line, name)

    # -------------------------------------------------------------------- statements

    def statements(self, body: Sequence[Statement]) -> None:
        """Emit a block of statements."""
        for statement in body:
            self.line = statement.line
            self.steps += 1
            self.statement(statement)

    def inner(self, body: Sequence[Statement]) -> None:
        """Emit a branch of an `if`, or `pass` if it is empty.

        From feature level 4 on, a branch that costs over `_BRANCH_STEPS_MAX` steps is charged only if taken.
        """
        self.depth += 1
        before, steps = len(self.lines), self.steps
        self.statements(body)
        if len(self.lines) == before:
            self.put("pass")
        if self.steps - steps > _BRANCH_STEPS_MAX and not self.module.is_legacy:
            self.lines.insert(
                before, (self.depth, f"run.steps -= {self.steps - steps}", self.lines[before][2])
            )
            self.steps = steps
        self.depth -= 1

    def statement(self, node: Statement) -> None:
        match node:
            case CallStatement():
                self.call(node.call, "")
            case Declaration():
                self.declaration(node)
            case Assignment():
                self.assignment(node)
            case If():
                self.cases(node.cases, node.otherwise)
            case Return():
                self.return_statement(node.values)
            case NumericFor():
                self.count(node)
            case GenericFor():
                self.iteration(node)
            case Loop():
                self.loop(node)
            case LocalFunction():
                self.local_function(node)
            case Block():
                self.statements(node.body)
            case Break():
                self.put("break")

    # -------------------------------------------------------------------- variables

    def adjusted(self, nodes: Sequence[Node], count: int) -> list[Expression]:
        """Adjust an expression list to exactly `count` values, by Lua's rules."""
        if 0 < len(nodes) < count and isinstance(nodes[-1], Call | Vararg):
            names = [self.module.temporary() for _ in range(count)]
            self.put(f"{', '.join(names)} = adjust({count}, {', '.join(self.listed(nodes))})")
            return [Variable(self.line, name) for name in names]
        values: Sequence[Expression] = self.values(nodes)
        if any(value.fails for value in values[count:]):
            values = [Variable(self.line, text) for text in self.sure(values)]
        return [*values[:count], *[Constant(self.line, None)] * (count - len(values))]

    def declaration(self, node: Declaration) -> None:
        if len(node.names) == 1 and not node.names[0].boxed:
            self.target = node.names[0].text
        values = self.adjusted(node.values, len(node.names))
        self.target = ""
        for local, value in zip(node.names, values, strict=True):
            local.is_argument = value.is_argument
        if any(local.boxed for local in node.names):
            for local, value in zip(node.names, values, strict=True):
                self.declare(local, value)
        else:
            pairs = list(zip((local.text for local in node.names), values, strict=True))
            if not isinstance(values[0], Variable) or values[0].text != node.names[0].text:
                self.assign(*pairs)

    def declare(self, local: Local, value: Expression) -> None:
        """Emit the initialization of a local variable."""
        if local.boxed:
            [text] = self.sure([value])
            self.put(f"{local.text} = [{text}]")
        else:
            self.assign((local.text, value))

    def local_function(self, node: LocalFunction) -> None:
        local = node.name
        if local.boxed:
            self.put(f"{local.text} = [None]")
            self.put(f"{local.text}[0] = {self.closure(node.function).fast(self.module)}")
        else:
            self.assign((local.text, self.closure(node.function, local)))

    def assignment(self, node: Assignment) -> None:
        if len(node.targets) == 1 and len(node.values) == 1:
            [target], [content] = node.targets, node.values
            place = self.place(target)
            start = len(self.lines)
            value = self.value(content)
            self.keep_order(place, start)
            self.store(target, place, value, node.last_line)
            return
        places = [[self.fixed(part) for part in self.place(target)] for target in node.targets]
        values = [self.fixed(value) for value in self.adjusted(node.values, len(places))]
        for target, place, value in reversed(list(zip(node.targets, places, values, strict=True))):
            self.store(target, place, value, node.last_line)

    def fixed(self, value: Expression) -> Expression:
        """Copy a value into a temporary, unless it is a constant, so that later assignments cannot
        change it.
        """
        return value if isinstance(value, Constant) else self.spill(value)

    def place(self, target: Name | Field) -> list[Expression]:
        """Return the table and key of an assignment target, or nothing if the target is a variable."""
        return [] if isinstance(target, Name) else self.values((target.table, target.key))

    def store(self, target: Name | Field, place: list[Expression], value: Expression, line: int) -> None:
        """Emit one assignment."""
        if isinstance(target, Name) and target.local is not None:
            local = target.local
            self.assign((f"{local.text}[0]" if local.boxed else local.text, value))
            return
        if isinstance(target, Name):
            place = [self.environment(), Constant(target.line, target.name)]
            if self.module.are_fixed:
                # The globals are read-only here. Assign to the `string` table instead, which is read-only too
                # and so raises the expected error.
                place[0] = Constant(target.line, self.known.strings)
        table, key = place
        self.steps += ELEMENT_STEPS
        fast = []
        if not is_numeric_key(key) and not (isinstance(key, Constant) and type(key.constant) is bytes):
            key = key if is_constant(key) else self.spill(key)
            text = key.fast(self.module)
            fast = [f"if {text} is None or {text} != {text}: raise AGAIN"]
        self.line = line
        whole = Store(line, table, key, value)
        self.attempt([*fast, whole.fast(self.module)], [f"again({self.module.slow(whole)})"])

    # ------------------------------------------------------------------------- flow

    def test(self, node: Node) -> str:
        """Translate a Lua condition, and return it as a Python boolean expression."""
        condition = self.value(node)
        if not condition.fails:
            return condition.test(self.module)
        name = self.module.temporary()
        self.assign((name, condition), test=True)
        return name

    def cases(self, cases: Sequence[tuple[Node, list[Statement]]], otherwise: list[Statement]) -> None:
        """Emit `if ... elseif ... else ...`.

        An expensive branch charges its own steps when it is taken (see `inner`). Of the other branches, the
        highest step cost is always charged, whichever branch is taken.
        """
        depth, more, longest = self.depth, "", 0
        if len(cases) > _CASES_MAX:
            more = self.module.temporary()
            self.put(f"{more} = False")
        for place, (condition, body) in enumerate(cases[:_CASES_MAX]):
            if place:
                self.put("else:")
                self.depth += 1
            before = len(self.lines)
            test, word = self.test(condition), "if"
            if place and len(self.lines) == before:  # the condition needed no statements, so `elif` works
                self.lines.pop()
                self.depth -= 1
                word = "elif"
            self.put(f"{word} {test}:")
            steps = self.steps
            self.inner(body)
            longest, self.steps = max(longest, self.steps), steps
        if more or otherwise:
            self.put("else:")
            self.depth += 1
            if more:
                self.put(f"{more} = True")
            else:
                self.depth -= 1
                self.inner(otherwise)
        self.steps = max(longest, self.steps)
        self.depth = depth
        if more:
            self.put(f"if {more}:")
            self.depth += 1
            self.cases(cases[_CASES_MAX:], otherwise)
            self.depth -= 1

    def return_statement(self, nodes: Sequence[Node]) -> None:
        """Emit `return`."""
        if len(nodes) == 1 and isinstance(nodes[0], Call):
            name = self.module.temporary()
            self.call(nodes[0], f"{name} = ", tail=True)
            text = name
        elif len(nodes) == 1 and not isinstance(nodes[0], Vararg):
            [text] = self.sure([self.value(nodes[0])])
        else:
            text = packed(self.listed(nodes))
        self.put(LEAVE)
        self.put(f"return {text}")

    def enter_loop(self, head: str) -> tuple[int, int]:
        """Emit a loop header, and return the state to pass to `leave_loop`."""
        self.loops += 1
        if self.loops > LOOPS_MAX:
            raise LuaSyntaxError(b"%d: chunk has too many syntax levels" % self.line)
        self.put(head)
        self.depth += 1
        steps, self.steps = self.steps, 1
        return len(self.lines), steps

    def leave_loop(self, start: tuple[int, int], counts: bool = True) -> int:
        """End a loop, and return its step cost per iteration.

        With `counts`, code that charges this cost is inserted at the start of the loop body.
        """
        place, steps = start
        if counts:
            site = self.lines[place - 1][2]
            self.lines[place:place] = [
                (self.depth, f"run.steps = steps = run.steps - {self.steps}", site),
                (self.depth, "if steps < 0: run.refill()", site),
            ]
        elif len(self.lines) == place:
            self.put("pass")
        round_steps, self.steps = self.steps, steps
        self.depth -= 1
        self.loops -= 1
        return round_steps

    def loop(self, node: Loop) -> None:
        """Emit a `while` or `repeat` loop."""
        start = self.enter_loop("while True:")
        if node.is_while:
            self.put(f"if not {self.test(node.condition)}: break")
        self.statements(node.body)
        if not node.is_while:
            self.line = node.condition.line
            self.put(f"if {self.test(node.condition)}: break")
        self.leave_loop(start)

    def count(self, node: NumericFor) -> None:
        """Emit a numeric `for` loop. Its steps are charged for a batch of iterations at a time."""
        bounds = self.sure(self.values(node.bounds))
        local = node.name
        name = self.module.temporary() if local.boxed else local.text
        self.line = node.line
        start = self.enter_loop(f"for {name} in ")
        if local.boxed:
            self.put(f"{local.text} = [{name}]")
        self.statements(node.body)
        steps = self.leave_loop(start, counts=False)
        depth, head, site = self.lines[start[0] - 1]
        words = ", ".join(["run", str(steps), *bounds])
        self.lines[start[0] - 1] = depth, f"{head}counted({words}):", site

    def iteration(self, node: GenericFor) -> None:
        """Emit a generic `for` loop."""
        known, site = self.known_iteration(node)
        names = [self.module.temporary() if local.boxed else local.text for local in node.names]
        if known:
            while len(names) < 2:
                names.append(self.module.temporary())
            # The iterator gets a name, so that `lua.memory.census` finds its table.
            start = self.enter_loop(f"for {names[0]}, {names[1]} in ({self.module.temporary()} := {known}):")
            self.lines[-1] = (*self.lines[-1][:2], site)
            for name in names[2:]:
                self.put(f"{name} = None")
        else:
            function, state, control = (self.fixed(value) for value in self.adjusted(node.values, 3))
            self.line = node.line
            called, state_text = function.fast(self.module), state.fast(self.module)
            step = self.module.temporary()
            self.put(f"{step} = {control.fast(self.module)}")
            start = self.enter_loop("while True:")
            site = Site(node.line, called=called)
            result = self.module.temporary()
            self.put(f"{result} = {callee(called)}(run, {state_text}, {step})", site)
            self.put(f"{', '.join(names)}, = adjust({len(names)}, *spread({result}))")
            self.put(f"if {names[0]} is None: break")
            self.put(f"{step} = {names[0]}")
            self.counts_depth = True
        for local, name in zip(node.names, names, strict=False):
            if local.boxed:
                self.put(f"{local.text} = [{name}]")
        self.statements(node.body)
        self.leave_loop(start)

    def known_iteration(self, node: GenericFor) -> tuple[str, Site]:
        """Return a Python iterator expression for `pairs(...)` or `ipairs(...)`, or "" for other loops."""
        site = Site(node.line)
        [call, *others] = node.values
        if others or not isinstance(call, Call) or not isinstance(call.function, Name) or call.method:
            return "", site
        if call.function.local is not None or not self.module.are_fixed:
            return "", site
        function = self.known.constants.get(call.function.name)
        loop = self.known.iterators.get(function) if function is not None else None
        if loop is None:
            return "", site
        words = self.listed(call.arguments)
        self.line = node.line
        site = Site(node.line, b"global", call.function.name, loop)
        return f"{loop}({', '.join(['run', *words])})", site
