"""The global environment of scripts and functions, as in Redis 7.4."""

from __future__ import annotations

from collections.abc import Iterable
from types import CodeType, FunctionType
from typing import Final

from balsadb.lua.compiler.generated import Globals
from balsadb.lua.runtime import commands
from balsadb.lua.runtime.failure import LIBRARY
from balsadb.lua.runtime.operations import GLOBAL_METATABLE, STRING_METATABLE
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.support import ipairs_of, pairs_of
from balsadb.lua.runtime.values import FrozenTable, Function, GlobalTable, Value
from balsadb.lua.stdlib import base, bits, coroutines, json, maths, msgpack, redis, strings, structs, tables
from balsadb.lua.stdlib.loading import load, loadstring
from balsadb.lua.stdlib.registration import register_function
from balsadb.lua.stdlib.shortcuts import SHORTCUTS

_STEPS_A_SECOND: Final = 5_000_000


def clock(run: Run, *_: Value) -> Value:
    """Implement `os.clock` from the steps used, so that it advances and is the same on every node."""
    return run.steps_used / _STEPS_A_SECOND


STRINGS: Final = FrozenTable(strings.FUNCTIONS)
dict.__setitem__(STRING_METATABLE, b"__index", STRINGS)
dict.__setitem__(GLOBAL_METATABLE, b"__index", base.missing_global)
REDIS: Final = FrozenTable({**redis.FUNCTIONS, **redis.VALUES})
CONSTANTS: Final[dict[bytes, Value]] = {
    **base.FUNCTIONS,
    b"load": load,
    b"loadstring": loadstring,
    b"_VERSION": b"Lua 5.1",
    b"bit": FrozenTable(bits.FUNCTIONS),
    b"cjson": json.TABLE,
    b"cmsgpack": FrozenTable({**msgpack.FUNCTIONS, **msgpack.VALUES}),
    b"coroutine": FrozenTable(coroutines.FUNCTIONS),
    b"math": FrozenTable({**maths.FUNCTIONS, **maths.VALUES}),
    b"os": FrozenTable({b"clock": clock}),
    b"redis": REDIS,
    b"string": STRINGS,
    b"struct": FrozenTable(structs.FUNCTIONS),
    b"table": FrozenTable(tables.FUNCTIONS),
}
SINGLE: Final = frozenset(
    (
        clock,
        *base.SINGLE,
        *bits.FUNCTIONS.values(),
        *maths.SINGLE_FUNCTIONS.values(),
        *redis.SINGLE_FUNCTIONS.values(),
        *strings.SINGLE_FUNCTIONS.values(),
        *tables.SINGLE,
        json.FUNCTIONS[b"decode"],
        json.FUNCTIONS[b"encode"],
        msgpack.FUNCTIONS[b"pack"],
        structs.FUNCTIONS[b"pack"],
    )
)
ITERATORS: Final = {base.pairs: "pairs_of", base.ipairs: "ipairs_of"}
LISTED: Final[dict[Function, tuple[Function, Function]]] = {
    redis.call: (commands.call, commands.call_as_statement),
    redis.pcall: (commands.pcall, commands.pcall),
}
SCRIPT: Final = Globals(
    CONSTANTS, {b"KEYS": "run.keys", b"ARGV": "run.arguments"}, STRINGS, SINGLE, ITERATORS, SHORTCUTS, LISTED
)
"""The globals of an EVAL script."""
FUNCTION: Final = SCRIPT._replace(words={})
"""The globals of a library's functions."""
LOADING: Final = FUNCTION._replace(
    constants={
        b"redis": GlobalTable(
            {b"register_function": register_function, b"log": redis.log, **redis.LOG_VALUES}
        )
    }
)
"""The globals of a library's top-level code, while it loads."""


def _codes(values: Iterable[Value]) -> Iterable[CodeType]:
    for value in values:
        if type(value) is FunctionType:
            yield value.__code__
            yield from (code for code in value.__code__.co_consts if isinstance(code, CodeType))
        elif type(value) is FrozenTable:
            yield from _codes(value.values())


LIBRARY.update(_codes([*CONSTANTS.values(), base.missing_global, register_function, pairs_of, ipairs_of]))
