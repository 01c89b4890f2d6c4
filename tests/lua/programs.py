"""Random programs in Lua: the same seed, the same program.

They end, and say nothing that depends on addresses or on the order of `pairs`. `whole` keeps them from asking
for the length of a table with holes: there Lua may answer with any border, and does so by how the table has
grown. `plain` keeps them from turning the sign of a NaN, which differs between processors, and from giving a
command -0, which Redis 7.0 and 7.4 write differently.

Everything else is fair. Values mostly have the type that is wanted, so that programs get far; the rest
meets errors, whose texts count too.
"""

from __future__ import annotations

import random
import re
from collections.abc import Callable

NUMBER, STRING, TABLE, FUNCTION, BOOLEAN = KINDS = "nstfb"

NUMBERS = [
    "0",
    "1",
    "2",
    "3",
    "-1",
    "10",
    "0.5",
    "1e15",
    "2^53",
    "1e300",
    "-0.25",
    "7",
    "100",
    "1/3",
    "(1/0)",
]
NUMBERS += ["255", "0x10", "3.14", "-7.5", "1e-5", "12345678", "0.1"]
STRINGS = ["", "a", "b", "abc", "10", "0x10", "-3.5", " 7 ", "1e2", "hello world", "%d", "x=1, y=2", "a.b.c"]
STRINGS += [
    "ERR x",
    "\\0",
    "\\n",
    "\\255",
    "A-Z",
    "key:{1}:x",
    "aaa",
    "inf",
    "1_0",
    "5x",
    "0x",
    "%",
    "3",
    "0.1",
]
STRINGS += ['\\"q\\"', "{[]}", "a\\tb", "2", "7"]
PATTERNS = ["a", "%a+", "(%w+)", "%d", "^%s*(.-)%s*$", "(.)(.)", "[a-c]*", "b-", "()", "%f[%w]%w+", ".", "%."]
PATTERNS += [
    "[^%s]+",
    "(%a)(%d?)",
    "x*",
    "%b{}",
    "a?b",
    "$",
    "^a",
    "[%w_]",
    "(a*)(.)%2",
    "%",
    "[a",
    "(",
    "%1",
]
PATTERNS += ["[]]", "%x%x", "(%w+)=(%w+)", "[%a%.]+", "(.-),", "%s+", ":(.-):", "%u", "[^:]*", "(h)(e)(l+)"]
FORMATS = [
    "%5.1f",
    "%g",
    "%-5d|",
    "%05d",
    "%i",
    "%e",
    "%+d",
    "%u",
    "%o",
    "%X",
    "%#x",
    "%.0f",
    "% d",
    "%.14g",
    "%G",
]
TEXT_FORMATS = ["%s", "%q", "%.3s", "%10s", "%5s", "%-8s|", "%.20s"]


HOLE = re.compile(r"\$(?:\[([^]]*)\]|(\w))")
"""`$n` is a number and so on, as in KINDS, `$v` any value, `$[a/b]` one of these, `$S` one of DRAWN."""
DRAWN = {"S": STRINGS, "P": PATTERNS, "F": FORMATS, "T": TEXT_FORMATS}
NUMERIC = [
    *["($n + $n)", "($n - $n)", "($n * $n)"] * 2,
    "($n / $n)",
    "($n % $n)",
    "$n ^ 2",
    "-(plain($n))",
    "($[-0/-1/-(2 - 2)])",
    "#($s)",
    "#(whole($t))",
    "$f($n, $s)",
    "$f($n, $s, $n)",
    "(tonumber($s) or $n)",
    "tonumber($s, $[2/8/10/16/36])",
    "string.len($s)",
    "string.byte($s, $[1/2/-1])",
    'string.find($s, "$P")',
    "string.find($s, $s, $[1/2/-1], true)",
    # Without those that C libraries round each in their own way.
    "math.$[floor/ceil/sqrt/deg/rad]($n)",
    "math.abs(plain($n))",
    "math.$[max/min/fmod]($n, $n)",
    "select($[1/2/-1/'#'], $n, $n)",
    "table.getn(whole($t))",
    "table.maxn($t)",
    "bit.$[band/bor/bxor/lshift/rshift/arshift/rol]($n, $n)",
    "bit.$[tobit/bnot/bswap]($n)",
    "struct.unpack('>i4', struct.pack('>i4', $n))",
    "(cmsgpack.unpack(cmsgpack.pack(tonumber($n))))",
    "($b and $n or $n)",
    "redis.call('ECHO', plain($n)) + 0",
]
TEXTUAL = [
    "($s .. $s)",
    "($s .. $n .. $s)",
    "text($n)",
    "string.sub($s, $[1/2/-2/0], $[2/-1/10])",
    "string.$[upper/lower/reverse]($s)",
    "($s):$[upper()/lower()/rep(2)/sub(2)/len()]",
    "string.rep($s, $[0/1/3])",
    "string.char($[65/0/255], 66)",
    'string.format("$F", $n)',
    'string.format("$T", $s)',
    'string.match($s, "$P")',
    """string.gsub($s, "$P", $['%0%0'/'<%1>'/'x'/function (a, b) return b end/{a = 'A'}])""",
    'string.gsub($s, "$P", $s)',
    "table.concat({$s, $n}, $s)",
    "type($v)",
    "redis.sha1hex($s)",
    "bit.tohex($n)",
    "struct.pack($['>I2'/'<i4'/'>d'/'!4 b'], $n)",
    "redis.call('ECHO', plain($s))",
    # Tables may hold themselves, and so take for ever to write.
    "cjson.encode({text($s), x = tonumber($n)})",
    "cjson.encode({text($s), tonumber($n)})",
    "cmsgpack.pack({tonumber($n), text($s)})",
    "redis.error_reply($s).err",
]
LOGICAL = [
    "($n $[==/~=/</>/<=/>=] $n)",
    "($s $[==/~=/</>/<=/>=] $s)",
    "$n == $s",
    "not $b",
    "($b and $b)",
    "($b or $b)",
    "rawequal($n, $n)",
    "($t).x == nil",
]


def is_name(text: str) -> bool:
    """Tell whether an expression is a name alone."""
    return text.isidentifier() and text not in ("true", "false")


class Draw:
    """Writes one program."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.names = 0
        self.scopes: list[list[tuple[str, str]]] = [[("KEYS", TABLE), ("ARGV", TABLE)]]
        self.left = int(8 ** self.random.random())  # many small ones: an error ends a program
        self.mistakes = self.random.choice([0.0, 0.005, 0.03])

    def program(self) -> str:
        """Return it."""
        self.scopes.append([])
        lines = [self.statement(0) for _ in range(int(4 ** self.random.random()) - self.chance(0.4))]
        last = self.random.choice((self.number, self.string, self.boolean))(3)
        shown = [*(name for name, _ in self.scopes[-1][-12:]), last]
        return "\n".join([*lines, f"return {{{', '.join(f'show({value})' for value in shown)}}}"])

    # ------------------------------------------------------------------------- choice

    def pick(self, *choices: str) -> str:
        return self.random.choice(choices)

    def chance(self, part: float) -> bool:
        return self.random.random() < part

    def kind(self) -> str:
        return self.pick(NUMBER, NUMBER, STRING, STRING, TABLE, TABLE, BOOLEAN, FUNCTION)

    def new(self, kind: str, scope: int = -1) -> str:
        """Return a new variable."""
        self.names += 1
        name = f"v{self.names}" if self.chance(0.95) else self.pick("a", "b", "x1")
        self.scopes[scope] = [known for known in self.scopes[scope] if known[0] != name]
        self.scopes[scope].append((name, kind))
        return name

    def known(self, kind: str) -> list[str]:
        """Return the variables of a kind that can be seen."""
        seen: dict[str, str] = {}
        for scope in self.scopes:
            seen.update(scope)
        return [name for name, its in seen.items() if its == kind]

    # --------------------------------------------------------------------- statements

    def block(self, depth: int, *names: tuple[str, str]) -> str:
        self.scopes.append(list(names))
        lines = [self.statement(depth) for _ in range(self.random.randrange(1, 5))]
        self.scopes.pop()
        return "\n".join(lines)

    def statement(self, depth: int) -> str:
        self.left -= 1
        simple = [self.declaration, self.declaration, self.assignment, self.store, self.several]
        nested: list[Callable[[int], str]] = [self.condition, self.condition, self.count, self.iteration]
        nested += [self.named_function, self.named_function, self.protected, self.repeat, self.while_]
        nested += [self.do, self.object, self.sorting]
        if depth < 4 and self.left > 0 and self.chance(0.5):
            return self.random.choice(nested)(depth)
        return self.random.choice(simple)()

    def declaration(self) -> str:
        kind = self.kind()
        value = self.value(kind, 3)
        return f"local {self.new(kind)} = {value}"

    def several(self) -> str:
        kinds = [self.kind() for _ in range(self.random.randrange(2, 4))]
        values = ", ".join(self.value(kind, 2) for kind in kinds)
        if self.chance(0.3):
            call = self.pick(
                "string.match('ab-12', '(%a+)-(%d+)')", "unpack({'x', 5})", "string.find('xyz', 'y')"
            )
            return f"local {self.new(STRING)}, {self.new(STRING)} = {call}"
        return f"local {', '.join(self.new(kind) for kind in kinds)} = {values}"

    def assignment(self) -> str:
        kind = self.kind()
        names = self.known(kind)
        if not names or names[0] == "KEYS":
            return self.declaration()
        first, second = self.random.choice(names), self.random.choice(names)
        one, two = self.value(kind, 2), self.value(kind, 2)
        if kind == STRING:  # which would grow without end in a loop
            one, two = f"string.sub({one}, 1, 40)", f"string.sub({two}, -40)"
        elif kind == TABLE:
            one, two = f"{{{self.value(STRING, 1)}, x = {self.value(NUMBER, 1)}}}", self.random.choice(names)
        return f"{first}, {second} = {one}, {two}" if self.chance(0.2) else f"{first} = {one}"

    def store(self) -> str:
        name = self.value(TABLE, 0)
        if not is_name(name):
            return self.declaration()
        change = self.pick(
            "$[NAME][#whole($[NAME]) + 1] = $v",
            "table.insert(whole($[NAME]), ($v))",  # Two values may name a place far below 1: Redis hangs.
            "table.insert(whole($[NAME]), 1, $s)",
            "$[NAME].$[x/y/n] = $v",
            "$[NAME][$s] = $v",
            "table.remove(whole($[NAME]))",
        )
        return self.fill(change.replace("NAME", name), 2)

    def condition(self, depth: int) -> str:
        text = f"if {self.value(BOOLEAN, 3)} then\n{self.block(depth + 1)}"
        for _ in range(self.random.choice([0, 0, 1, 2])):
            text += f"\nelseif {self.value(BOOLEAN, 2)} then\n{self.block(depth + 1)}"
        if self.chance(0.4):
            text += f"\nelse\n{self.block(depth + 1)}"
        return f"{text}\nend"

    def loop(self, depth: int, *names: tuple[str, str]) -> str:
        last = f"\nif {self.value(BOOLEAN, 2)} then break end" if self.chance(0.3) else ""
        return f"step()\n{self.block(depth + 1, *names)}{last}"

    def fresh(self) -> str:
        self.names += 1
        return f"i{self.names}"

    def count(self, depth: int) -> str:
        name = self.fresh()
        start, stop, step = self.pick("1", "0", "3", "-1"), self.pick("3", "2", "5", "0", "2.5"), ""
        if self.chance(0.3):
            step = ", " + self.pick("1", "-1", "2", "0.5", "'1'")
        return f"for {name} = {start}, {stop}{step} do\n{self.loop(depth, (name, NUMBER))}\nend"

    def iteration(self, depth: int) -> str:
        key, value = self.fresh(), self.fresh()
        kinds = NUMBER, STRING
        source = f"ipairs({{{self.value(STRING, 1)}, {self.value(STRING, 1)}}})"
        if self.chance(0.4):
            kinds = STRING, STRING
            pattern = self.pick("(%w)(%w)", "(%a+)=(%d+)", "()(.)", "(.)()")
            source = f'string.gmatch({self.value(STRING, 1)}, "{pattern}")'
        if self.chance(0.3):
            source = f"ordered({self.value(TABLE, 1)})"
        body = self.loop(depth, (key, kinds[0]), (value, kinds[1]))
        return f"for {key}, {value} in {source} do\n{body}\nend"

    def while_(self, depth: int) -> str:
        name = self.fresh()
        head = f"local {name} = {self.random.randrange(4)}\nwhile {name} > 0 do\n{name} = {name} - 1"
        return f"{head}\n{self.loop(depth)}\nend"

    def repeat(self, depth: int) -> str:
        name = self.fresh()
        head = f"repeat\nlocal {name} = {self.value(BOOLEAN, 1)}\n{self.loop(depth)}"
        return f"{head}\nuntil {name} or {self.value(BOOLEAN, 1)} or step()"

    def do(self, depth: int) -> str:
        return f"do\n{self.block(depth + 1)}\nend"

    def function(self, depth: int, *parameters: tuple[str, str]) -> str:
        """Return parameters and body. What is given is a number and a string."""
        names = [*parameters, (self.fresh(), NUMBER), (self.fresh(), STRING)]
        shown = ", ".join(name for name, _ in names)
        last = names[-1][0]  # which a function that calls itself could double each time
        body = f"{last} = string.sub(text({last}), 1, 40)\n{self.block(depth + 1, *names)}"
        self.scopes.append(names)
        result = f"{self.value(NUMBER, 2)}, {self.any(1)}" if self.chance(0.3) else self.value(NUMBER, 2)
        self.scopes.pop()
        if self.chance(0.15):
            shown += ", ..."
            result = self.pick("select('#', ...)", "#{...}", f"{result}, ...", "(select('#', ...))")
        return f"({shown})\nstep()\n{body}\nreturn {result}\nend"

    def named_function(self, depth: int) -> str:
        if self.chance(0.5):  # which may call itself
            name = self.new(FUNCTION)
            return f"local function {name}{self.function(depth)}"
        body = self.function(depth)
        return f"local {self.new(FUNCTION)} = function {body}"

    def object(self, depth: int) -> str:
        """Return a table with a metatable."""
        event = self.pick(
            "__index", "__newindex", "__call", "__add", "__concat", "__eq", "__lt", "__le", "__unm"
        )
        event = (
            event
            if self.chance(0.7)
            else self.pick("__index", "__tostring", "__mod", "__sub", "__len", "__pow")
        )
        handler = f"{{x = {self.any(1)}}}" if event == "__index" and self.chance(0.5) else ""
        body = self.function(depth, (self.fresh(), TABLE)) if not handler else ""
        text = f"setmetatable({self.table(1)}, {{{event} = {handler or 'function ' + body}}})"
        name = self.new(TABLE)
        use = self.pick(
            f"{name}.x", f"{name}(1, 'a')", f"{name} + 1", f"'a' .. {name}", f"{name} < {name}", f"-{name}"
        )
        return f"local {name} = {text}\nlocal _, {self.new(STRING)} = pcall(function () return {use} end)"

    def protected(self, depth: int) -> str:
        call, tail = "pcall(function ", ")"
        if self.chance(0.3):
            handler = self.pick("return show(e)", "return show(e)", "error(e)", "return e .. 1", "return e.x")
            call, tail = "xpcall(function ", f", function (e) {handler} end)"
        body = self.function(depth)
        return f"local {self.new(BOOLEAN)}, {self.new(NUMBER)} = {call}{body}{tail}"

    def sorting(self, depth: int) -> str:
        items = ", ".join(self.random.choice(NUMBERS[:12]) for _ in range(self.random.randrange(9)))
        order = self.pick("", ", function (a, b) return a > b end", ", function (a, b) return a <= b end")
        order = order if self.chance(0.95) else ", function (a) return a end"
        name = self.new(TABLE)
        return f"local {name} = {{{items}}}\ntable.sort({name}{order})"

    # -------------------------------------------------------------------- expressions

    def any(self, depth: int) -> str:
        """Return a value of any kind."""
        return "nil" if self.chance(0.05) else self.value(self.kind(), depth)

    def value(self, kind: str, depth: int) -> str:
        """Return a value of a kind, mostly."""
        if not self.chance(self.mistakes):
            return self.right(kind, depth)
        found = self.right(self.kind(), depth)
        return found if is_name(found) else f"({found})"  # as it may be called

    def right(self, kind: str, depth: int) -> str:
        """Return a value of a kind."""
        names = self.known(kind)
        if names and self.chance(0.35 if depth > 0 else 0.7):
            return self.random.choice(names)
        makers = {NUMBER: self.number, STRING: self.string, TABLE: self.table, BOOLEAN: self.boolean}
        return (
            makers[kind](depth) if kind in makers else self.pick("text", "type", "math.floor", "string.len")
        )

    def number(self, depth: int) -> str:
        return self.fill(self.random.choice(NUMERIC), depth) if depth > 0 else self.random.choice(NUMBERS)

    def string(self, depth: int) -> str:
        return self.fill(self.random.choice(TEXTUAL), depth) if depth > 0 else self.fill('"$S"', 0)

    def boolean(self, depth: int) -> str:
        return self.fill(self.random.choice(LOGICAL), depth) if depth > 0 else self.pick("true", "false")

    def fill(self, template: str, depth: int) -> str:
        """Return a template with something drawn in its holes: see `HOLE`."""

        def draw(found: re.Match[str]) -> str:
            choices, hole = found.groups()
            if choices:
                return self.pick(*choices.split("/"))
            if hole in DRAWN:
                return self.random.choice(DRAWN[hole])
            return self.any(depth - 1) if hole == "v" else self.value(hole, depth - 1)

        return HOLE.sub(draw, template)

    def table(self, depth: int) -> str:
        items = [self.value(self.kind(), depth - 1) for _ in range(self.random.randrange(4))]
        fields = [
            f"{self.pick('x', 'y', 'n')} = {self.value(self.kind(), 0)}"
            for _ in range(self.random.randrange(2))
        ]
        if self.chance(0.1):
            fields.append(f"[{self.value(STRING, 0)}] = {self.value(NUMBER, 0)}")
        if self.chance(0.05):
            return self.pick(
                "cjson.decode('[1,{\"a\":[]},null]')", "{string.find('abc', 'b')}", "{unpack({1, 2})}"
            )
        return f"{{{', '.join(items + fields)}}}"


RUN = """
local results = {}
local function run(program)
  steps = 0
  for k in pairs(KEYS) do KEYS[k] = nil end
  for k in pairs(ARGV) do ARGV[k] = nil end
  local ok, result = pcall(program)
  results[#results + 1] = ok and result or show(result)
end"""

SHOW = """
local steps = 0
local function text(v)
  if type(v) == "table" or type(v) == "function" then return "?" end
  return tostring(v)
end
local function plain(v)
  if v ~= v or v == 0 then return 0 end
  return v
end
local function step()
  steps = steps + 1
  if steps > 300 then error("enough") end
end
local function whole(t)
  if type(t) ~= "table" then return t end
  local count, last = 0, 0
  for k in pairs(t) do
    if type(k) == "number" and k > 0 and k % 1 == 0 then count, last = count + 1, math.max(last, k) end
  end
  return count == last and t or {}
end
local function ordered(t)
  local keys = {}
  for k in pairs(t) do
    if type(k) == "number" or type(k) == "string" then keys[#keys + 1] = k end
  end
  table.sort(keys, function (a, b)
    if type(a) == type(b) then return a < b end
    return type(a) == "number"
  end)
  local i = 0
  return function ()
    i = i + 1
    return keys[i], keys[i] ~= nil and rawget(t, keys[i]) or nil
  end
end
local function show(v, depth)
  depth = depth or 0
  if type(v) == "table" then
    if depth > 3 then return "..." end
    local parts = {}
    for k, x in ordered(v) do
      if k ~= "ignore_error_stats_update" then
        parts[#parts + 1] = show(k, depth + 1) .. "=" .. show(x, depth + 1)
      end
    end
    return "{" .. table.concat(parts, ",") .. "}"
  elseif type(v) == "string" then
    return string.format("%q", v)
  elseif type(v) == "number" or type(v) == "boolean" or v == nil then
    return tostring(v)
  end
  return type(v)
end"""


def program(seed: int) -> str:
    """Return the program of a seed."""
    return f"{SHOW}\n{Draw(seed).program()}"


def several(seeds: range) -> str:
    """Return one script that runs the programs of several seeds, each by itself."""
    runs = "\n".join(f"run(function ()\n{Draw(seed).program()}\nend)" for seed in seeds)
    return f"{SHOW}\n{RUN}\n{runs}\nreturn results"
