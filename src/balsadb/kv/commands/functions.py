"""The FUNCTION command, which manages the libraries of Lua functions that FCALL runs."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from typing import Final

from balsadb.kv.commands.crossing import begin_catalog_change, end_catalog_change
from balsadb.kv.commands.define import Family, sub
from balsadb.kv.commands.scripting import COMPILING_STEPS, NOT_BUSY, Compiling, charge_caller, check_caller
from balsadb.kv.commands.spec import Kind
from balsadb.kv.commands.subcommands import help_of, subcommand_of
from balsadb.kv.protocol.features import Features
from balsadb.kv.rdb.payload import seal, unseal, write_string
from balsadb.kv.rdb.reader import BadPayloadError, Reader
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.libraries import Libraries, libraries_full
from balsadb.lua import Kept, Library, LuaSyntaxError
from balsadb.lua.memory.garbage import COLLECTOR
from balsadb.lua.runtime.limits import STEPS_MAX
from balsadb.protocol.errors import PATTERN_TOO_LONG, shown
from balsadb.protocol.glob import PATTERN_BYTES_MAX, Glob
from balsadb.protocol.limits import Limits
from balsadb.protocol.reply import OK, ErrorReply, MapReply, Reply, SetReply, Status

_functions = Family("scripting")

_ENGINE: Final = b"LUA"
_NO_LIBRARY: Final = ErrorReply(b"ERR Library not found")
_BAD_FLUSH: Final = ErrorReply(b"ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
_BAD_POLICY: Final = ErrorReply(
    b"ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE."
)
_NO_FUNCTION: Final = ErrorReply(b"ERR given type is not a function")
_UNREADABLE: Final = ErrorReply(b"ERR failed loading the given functions payload")
_FUNCTION2: Final = b"\xf5"
"""The RDB opcode that precedes each library in a FUNCTION DUMP payload."""
_RDB_VERSION: Final = 10
"""The first RDB version that has the opcode `_FUNCTION2`."""
_NO_PATTERN: Final = ErrorReply(b"ERR library name argument was not given")


def _load(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `FUNCTION LOAD [REPLACE] code`."""
    for word in argv[2:-1]:
        if word.upper() != b"REPLACE":
            return ErrorReply(b"ERR Unknown option given: " + shown(word))
    _charge_loading(space, argv[-1])
    name, libraries = space.state.libraries.load(
        argv[-1], len(argv) > 3, Compiling(space), space.limits.libraries_bytes
    )
    _set_libraries(space, libraries)
    return name


def _set_libraries(space: Keyspace, libraries: Libraries) -> None:
    begin_catalog_change(space)
    space.change_state(libraries=libraries)
    end_catalog_change(space)


def _charge_loading(space: Keyspace, source: bytes) -> None:
    """Charge a calling script for compiling a library, and for the longest run of its top-level code."""
    charge_caller(space, COMPILING_STEPS * len(source) + STEPS_MAX)


def _list(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]`."""
    pattern, with_code = None, False
    words = iter(argv[2:])
    for word in words:
        if word.upper() == b"WITHCODE" and not with_code:
            with_code = True
        elif word.upper() == b"LIBRARYNAME" and pattern is None:
            found = next(words, None)
            if found is None:
                return _NO_PATTERN
            if len(found) > PATTERN_BYTES_MAX:
                return PATTERN_TOO_LONG
            pattern = Glob(found.lower())
        else:
            return ErrorReply(b"ERR Unknown argument " + shown(word))
    return [
        _describe(kept, with_code)
        for kept in space.state.libraries.kept
        if pattern is None or pattern.matches(kept.name.lower())
    ]


def _describe(kept: Kept, with_code: bool) -> Reply:
    functions: list[Reply] = [
        MapReply(
            [(b"name", name), (b"description", description), (b"flags", SetReply([*map(Status, flags)]))]
        )
        for name, description, flags in kept.functions
    ]
    pairs: list[tuple[Reply, Reply]] = [
        (b"library_name", kept.name),
        (b"engine", _ENGINE),
        (b"functions", functions),
    ]
    return MapReply([*pairs, (b"library_code", kept.source)] if with_code else pairs)


def _stats(space: Keyspace) -> Reply:
    kept = space.state.libraries.kept
    functions = sum(len(one.functions) for one in kept)
    counts = MapReply([(b"libraries_count", len(kept)), (b"functions_count", functions)])
    return MapReply([(b"running_script", None), (b"engines", MapReply([(_ENGINE, counts)]))])


def _flush(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `FUNCTION FLUSH [ASYNC | SYNC]`."""
    if len(argv) > 3:
        return _syntax_error(argv)
    if len(argv) == 3 and argv[2].upper() not in (b"SYNC", b"ASYNC"):
        return _BAD_FLUSH
    _set_libraries(space, Libraries())
    return OK


def _syntax_error(argv: list[bytes]) -> ErrorReply:
    text = b"ERR unknown subcommand or wrong number of arguments for '%b'. Try FUNCTION HELP."
    return ErrorReply(text % shown(argv[1]))


def library_records(space: Keyspace) -> bytes:
    """Return the function libraries as records of an RDB file."""
    return b"".join(_FUNCTION2 + write_string(kept.source) for kept in space.state.libraries.kept)


def _dump(space: Keyspace) -> Reply:
    return seal(library_records(space), _RDB_VERSION)


def dumped_sources(payload: bytes, features: Features) -> Iterator[bytes | ErrorReply]:
    """Yield the source of each library in a reply to FUNCTION DUMP, or an error that ends them."""
    reader = Reader(unseal(payload, features.level), Limits(change_bytes=features.limits.libraries_bytes))
    while not reader.at_end:
        if reader.take(1) != _FUNCTION2:
            yield _NO_FUNCTION
            return
        try:
            source = reader.string()
        except BadPayloadError:
            yield _UNREADABLE
            return
        yield source


def _restore(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `FUNCTION RESTORE payload [FLUSH | APPEND | REPLACE]`."""
    if len(argv) > 4:
        return _syntax_error(argv)
    policy = argv[3].upper() if len(argv) == 4 else b"APPEND"
    if policy not in (b"FLUSH", b"APPEND", b"REPLACE"):
        return _BAD_POLICY
    most = space.limits.libraries_bytes
    found: list[Library] = []
    size = 0
    for source in dumped_sources(argv[2], space.features):
        if isinstance(source, ErrorReply):
            return source
        size += len(source)
        _charge_loading(space, source)
        if size > most:
            return libraries_full(most)
        found.append(Library(source, Compiling(space)))
    former = Libraries() if policy == b"FLUSH" else space.state.libraries
    _set_libraries(space, former.join(found, policy == b"REPLACE", most))
    return OK


def function(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `FUNCTION LOAD | DELETE | LIST | FLUSH | STATS | KILL | DUMP | RESTORE | HELP`."""
    name = check_caller(space, subcommand_of(argv, FUNCTION))
    if space.scripting:  # most subcommands go through all libraries
        charge_caller(space, space.state.libraries.size + sum([len(word) for word in argv]))
    if name != b"LOAD" and name != b"RESTORE":
        return _answer(space, name, argv)
    collects = gc.isenabled()
    gc.disable()  # loading runs Lua code, so the garbage collector is paused as in `scripting.run`
    try:
        return _read(space, name, argv)
    finally:
        if collects:
            gc.enable()
        COLLECTOR.after_loading()


def _read(space: Keyspace, name: bytes, argv: list[bytes]) -> Reply:
    try:
        return _answer(space, name, argv)
    except LuaSyntaxError as error:
        return ErrorReply(error.text)


def _answer(space: Keyspace, name: bytes, argv: list[bytes]) -> Reply:
    match name:
        case b"LOAD":
            return _load(space, argv)
        case b"DELETE":
            if argv[2] not in space.state.libraries:
                return _NO_LIBRARY
            _set_libraries(space, space.state.libraries.without(argv[2]))
            return OK
        case b"LIST":
            return _list(space, argv)
        case b"FLUSH":
            return _flush(space, argv)
        case b"STATS":
            return _stats(space)
        case b"DUMP":
            return _dump(space)
        case b"RESTORE":
            return _restore(space, argv)
        case b"KILL":
            return NOT_BUSY
    return help_of(argv, FUNCTION)


_SLOW: Final = "slow scripting"
_CHANGE: Final = "write slow scripting"
FUNCTION: Final = (
    sub("DELETE", 3, "write noscript", "Delete a library", _CHANGE, syntax="library-name"),
    sub("DUMP", 2, "noscript", "Return all libraries as RESTORE takes them", _SLOW),
    sub("FLUSH", -2, "write noscript", "Delete all libraries", _CHANGE, syntax="[ASYNC | SYNC]"),
    sub("HELP", 2, "loading stale", "Print the subcommands", _SLOW),
    sub("KILL", 2, "noscript allow_busy", "Refused: a function ends by itself at its limit", _SLOW),
    sub(
        "LIST",
        -2,
        "noscript",
        "Return all libraries, or those whose names match a pattern",
        _SLOW,
        syntax="[LIBRARYNAME pattern] [WITHCODE]",
    ),
    sub(
        "LOAD",
        -3,
        "write denyoom noscript",
        "Take a library, and return its name",
        _CHANGE,
        syntax="[REPLACE] function-code",
    ),
    sub(
        "RESTORE",
        -3,
        "write denyoom noscript",
        "Take the libraries of a DUMP",
        _CHANGE,
        syntax="serialized-libraries [FLUSH | APPEND | REPLACE]",
    ),
    sub("STATS", 2, "noscript allow_busy", "Return how many libraries and functions there are", _SLOW),
)

_functions.command(
    "FUNCTION",
    -2,
    "7.0.0",
    "",
    summary="Manage the function libraries that FCALL uses",
    handler=function,
    kind=Kind.WRITE,
    subcommands=FUNCTION,
)

COMMANDS: Final = _functions.commands
