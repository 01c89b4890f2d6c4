"""EVAL, EVALSHA, FCALL and SCRIPT.

A script runs on every node, and its writes are buffered until it ends, so it is atomic. A script that ends
with an error changes nothing, unlike in Redis, which keeps the changes made before the error.
"""

from __future__ import annotations

import gc
from functools import partial
from itertools import count
from typing import Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.define import Family, sub
from balsadb.kv.commands.needs import ScriptKeys
from balsadb.kv.commands.spec import Command, Kind
from balsadb.kv.commands.subcommands import help_of, subcommand_of
from balsadb.kv.search.indexes.write_limits import index_before_commit
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.scripts import Scripts
from balsadb.kv.store.overlay import COLLECTION_BYTES, STRING_BYTES, OverlayStore, exceeded_bytes
from balsadb.kv.store.work_meter import COMMAND_UNITS
from balsadb.lua.execution import Program, ScriptError
from balsadb.lua.memory.garbage import COLLECTOR
from balsadb.lua.memory.heap import Heap
from balsadb.lua.runtime.failure import LuaSyntaxError
from balsadb.lua.runtime.host import Forms, Host
from balsadb.lua.runtime.limits import ITEM_STEPS, SOURCE_STEPS, STEPS_MAX, UNLIMITED_MEMORY
from balsadb.protocol.command_slots import NO_SLOT, slot_of, slot_of_keys
from balsadb.protocol.errors import (
    LEFT_SLOT,
    NOT_IN_SCRIPT,
    OVER_BUDGET,
    CommandFailed,
    script_too_large,
    wrong_arity,
)
from balsadb.protocol.key_specs import KeySpec
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import (
    OK,
    Blocked,
    ByProtocol,
    ErrorReply,
    KeyedReply,
    MapReply,
    NullArray,
    Pairs,
    PublishCount,
    Reply,
    SetReply,
    Status,
    Verbatim,
)

_scripting = Family("scripting")

_NO_FUNCTION: Final = ErrorReply(b"ERR Function not found")
_BAD_NUMBER: Final = ErrorReply(b"ERR Bad number of keys provided")
_WRITES_IN_READ: Final = ErrorReply(b"ERR Can not execute a script with write flag using *_ro command.")
_NO_SCRIPT: Final = ErrorReply(b"NOSCRIPT No matching script. Please use EVAL.")
_NEGATIVE: Final = ErrorReply(b"ERR Number of keys can't be negative")
_TOO_MANY: Final = ErrorReply(b"ERR Number of keys can't be greater than number of args")
NOT_BUSY: Final = ErrorReply(b"NOTBUSY No scripts in execution right now.")
_NO_DEBUGGER: Final = ErrorReply(b"ERR scripts can't be debugged here; use redis-cli --ldb with a Redis")
_FORMS: Final = Forms(Status, ErrorReply, NullArray, MapReply, SetReply, Pairs, Verbatim)
_NOTICE: Final = 2
"""`redis.log` drops lines below this log level, as Redis does with its default `loglevel`."""
_OK: Final = OK  # module-level aliases: mypyc looks up an imported name on every use
_NOT_IN_SCRIPT: Final = NOT_IN_SCRIPT
_collects: Final = gc.isenabled
_stop_collecting: Final = gc.disable
_start_collecting: Final = gc.enable

READS: Final = 1
WRITES: Final = 2
"""Values of `Keyspace.scripting`: `READS` while a read-only script runs, `WRITES` while any other does."""
DIRECT: Final[dict[bytes, Command]] = {}
"""The commands whose handlers a script that may write can call directly, without the checks of `run_inside`.
Keyed by name, and filled by `kv.apply.runners`."""
SPECS: Final[dict[bytes, tuple[KeySpec, ...]]] = {}
"""The key specifications of all commands, filled there too."""
_ANY_SLOT: Final = -3
_COMMAND_UNITS: Final = COMMAND_UNITS
_UNIT_STEPS: Final = 16
"""Steps of a script that count as one unit of work (`WorkMeter`)."""
_STRING_BYTES: Final = STRING_BYTES
_COLLECTION_BYTES: Final = COLLECTION_BYTES
_ELEMENT_BYTES: Final = 128
"""What a key or an element that a script writes counts towards its memory, besides its write budget."""
_MESSAGE_BYTES: Final = 256


class _Exhausted(Exception):
    """Raised when a script's writes exceed its write budget."""


class _LeftSlot(Exception):
    """Raised when a script in a spread database uses another slot than that of its keys (rule D8)."""


def _specs_of(name: bytes) -> tuple[KeySpec, ...]:
    return SPECS.get(name, ())


class Compiling(Host):
    """The Lua runtime's `Host` while a script is compiled or a library is loaded: it runs no commands."""

    def __init__(self, space: Keyspace) -> None:
        self._space = space

    def is_legacy(self) -> bool:
        return not self._space.features.current_lua

    def worked(self, steps: int) -> None:
        self._space.meter.add(steps // _UNIT_STEPS)


class _Commands(Host):
    """Runs the `redis.call` commands of one script, inside the transaction that buffers its writes."""

    def __init__(
        self, space: Keyspace, inner: Keyspace, known: dict[bytes, Command], keys: list[bytes]
    ) -> None:
        is_guarded = space.state.shards.guarded >> space.database & 1 or space.state.slot_traffic.is_wanted
        self._slot = slot_of_keys(keys) if is_guarded else _ANY_SLOT
        self._known = known
        self._space = space
        self._inner = inner
        self._written, self._elements = 0, inner.elements
        is_watched = inner.caller is not None or inner.observed.tracking or inner.full != 0
        self._is_direct = inner.scripting == WRITES and inner.features.databases_and_types and not is_watched
        """True if commands in `DIRECT` can skip all checks: the script may write, and no ACL permissions,
        client tracking or full database apply."""

    def forms(self) -> Forms:
        return _FORMS

    def call(self, words: list[bytes]) -> Reply:
        inner, command = self._inner, self._find(words[0]) if self._is_direct else None
        inner.meter.add(_COMMAND_UNITS)
        if self._slot != _ANY_SLOT:
            self._check_slot(words)
        if (
            command is None
            or command.handler is None
            or command.level > inner.features.level
            or not command.check_arity(len(words))
        ):
            reply = inner.inside(inner, words, _NOT_IN_SCRIPT)
        else:
            try:
                reply = command.handler(inner, words)
            except CommandFailed as refused:
                reply = refused.refusal
        if reply is None or isinstance(reply, (bytes, int)) or reply is _OK:
            return reply
        if reply is OVER_BUDGET:
            raise _Exhausted
        if isinstance(reply, Blocked):
            return reply.otherwise
        if isinstance(reply, ByProtocol):
            return reply.resp2
        if isinstance(reply, KeyedReply):
            return [[key, value] for key, value in reply.pairs]
        return 0 if isinstance(reply, PublishCount) else reply

    def _check_slot(self, words: list[bytes]) -> None:
        slot, space = slot_of(words, _specs_of, True), self._space
        if slot != NO_SLOT and slot != self._slot:
            if space.state.shards.slots[space.database] is not None:
                raise _LeftSlot
            space.state.slot_traffic.note(b"a script", space.database, False, space.log_time_ms)
            self._slot = _ANY_SLOT

    def _find(self, name: bytes) -> Command | None:
        """Look up a command in `DIRECT`, through a per-script cache.

        The cache is keyed by the script's own string objects, so a hit needs only an identity comparison.
        """
        command = self._known.get(name)
        if command is None and (command := DIRECT.get(name)) is not None:
            self._known[name] = command
        return command

    def is_ok(self, reply: object) -> bool:
        return reply is _OK or reply == _OK

    def is_legacy(self) -> bool:
        return not self._inner.features.current_lua

    def argument_bytes_max(self) -> int:
        return self._inner.limits.value_bytes

    def reply_bytes_max(self) -> int:
        return self._inner.limits.reply_bytes

    def looked(self) -> int:
        inner = self._inner
        found, inner.looked = inner.looked, 0
        return found

    def written(self) -> int:
        before, changes = self._written, self._inner.records
        assert isinstance(changes, OverlayStore)
        keys = _STRING_BYTES * changes.strings + _COLLECTION_BYTES * changes.collections
        elements = _ELEMENT_BYTES * (self._inner.elements - self._elements)
        self._written = max(before, self._inner.spent + keys + elements)
        return self._written - before

    def counts_garbage(self) -> bool:
        return not self._inner.features.held_memory

    def pending_bytes(self) -> int:
        inner = self._inner
        changes = inner.records
        assert isinstance(changes, OverlayStore)
        size = changes.held_bytes(inner.meter)
        for message in inner.observed.messages:
            inner.meter.add(1)
            size += _MESSAGE_BYTES + len(message.channel) + len(message.content)
        # Both are upper bounds: `size` has whole pages and values, and `_written` has every overwrite.
        return min(size, self._written)

    def worked(self, steps: int) -> None:
        self._inner.meter.add(steps // _UNIT_STEPS)

    def allocating(self, size: int) -> None:
        if self._space.is_reader:
            COLLECTOR.allocating(size)
            self._space.meter.reserve(size)

    def seed(self) -> int:
        return self._space.rng().draw()

    def may(self, words: list[bytes]) -> bool | None:
        space = self._space
        return space.state.users.may(space.caller, words, self._inner.database, space.features.level)

    def log(self, level: int, text: bytes) -> None:
        if level >= _NOTICE:
            self._space.state.scripts.log(level, text)


_TRANSACTION_SCRIPTS: Final = 4
"""All scripts of a transaction together may run this many times the step limit of one script. They share a
limit because no other client's command runs between them."""
_ENTRY_ITEM_STEPS: Final = 8
"""Lua steps that count as one item read towards `Limits.entry_work`, the limit on the work of one log entry
(rule S5)."""
_GARBAGE_STEPS: Final = 4_000
"""After a script with more steps than this, the garbage collector is run at once. Such a script may leave
over 64 KB of cyclic garbage, and Python would collect only after 2,000 new objects."""


def run(space: Keyspace, program: Program, argv: list[bytes], reads_only: bool) -> Reply:
    """Run a script or function, given the arguments of EVAL or FCALL.

    Lua tables with reference cycles become garbage when the script ends, and only the garbage collector frees
    them. The collector is paused while the script runs, or it would promote those tables to an old
    generation, which is never collected.
    """
    scripts = space.state.scripts
    if scripts.origin is not None:
        return _run_on_view(space, program, argv)
    lines = len(scripts.lines)
    collects = _collects()
    _stop_collecting()
    try:
        return _run(space, program, argv, reads_only)
    except BaseException as stop:
        if space.is_reader and not isinstance(stop, Exception):  # it will run again, as a long read
            del scripts.lines[lines:]
            stop.__traceback__ = stop.__context__ = None  # their frames hold the script's values
        raise
    finally:
        if collects:
            _start_collecting()
        if scripts.last_steps > _GARBAGE_STEPS:
            COLLECTOR.after_script()


def _run_on_view(space: Keyspace, program: Program, argv: list[bytes]) -> Reply:
    """Run a script as a long read, beside which other scripts and the garbage collector go on."""
    heap = Heap(Compiling(space).worked)
    COLLECTOR.enter(heap)
    try:
        return _run(space, program, argv, True)
    finally:
        COLLECTOR.finish(heap)


def _run(space: Keyspace, program: Program, argv: list[bytes], reads_only: bool) -> Reply:
    number = take_integer(argv[2])
    if number > len(argv) - 3:
        return _TOO_MANY
    if number < 0:
        return _NEGATIVE
    if program.flags is not None and b"no-writes" not in program.flags and reads_only:
        return _WRITES_IN_READ
    reads_only = reads_only or (program.flags is not None and b"no-writes" in program.flags)
    ignores_limit = program.flags is not None and b"allow-oom" in program.flags
    if (
        program.flags is not None
        and not (reads_only or ignores_limit)
        and (refusal := space.no_room()) is not None
    ):
        return refusal
    inner = space.begin()
    if ignores_limit:
        inner.full = 0
    if inner.seeds is None and space.features.draws_in_scripts:
        inner.seeds = count()
    inner.scripting = READS if reads_only else WRITES
    try:
        return _run_inside(space, inner, program, argv, number)
    finally:
        space.end()


def _run_inside(space: Keyspace, inner: Keyspace, program: Program, argv: list[bytes], number: int) -> Reply:
    """Run a script in the open transaction `inner`, and commit unless it fails. `number` is its `numkeys`."""
    keys, arguments = argv[3 : 3 + number], argv[3 + number :]
    budget = space.state.settings.script_steps if space.features.cluster_settings else STEPS_MAX
    steps = min(budget, _TRANSACTION_SCRIPTS * budget - space.steps)
    memory = space.state.settings.script_memory if space.features.script_memory else UNLIMITED_MEMORY
    try:
        host = _Commands(space, inner, program.commands, keys)
        reply: Reply = program.run(host, keys, arguments, steps, memory)
        if inner.databases.stale is not None:
            _index(space, inner)
    except _LeftSlot:
        space.spent += inner.spent
        return LEFT_SLOT
    except ScriptError as error:
        space.spent += inner.spent  # a failed script's discarded writes still count towards the write budget
        return ErrorReply(error.text)
    except _Exhausted:
        space.spent = space.spent_max + 1  # the discarded script still uses up the write budget
        return script_too_large(exceeded_bytes(inner.records, inner.limits))
    finally:
        space.state.scripts.count_steps(program.steps)
        used = min(steps, program.steps)
        if space.in_transaction:
            space.steps += used
        space.looked += used // _ENTRY_ITEM_STEPS
    space.spend(inner.spent)
    space.commit()
    return reply


def _index(space: Keyspace, inner: Keyspace) -> None:
    try:
        index_before_commit(space, inner)
    except CommandFailed:
        raise _Exhausted from None


def _ping(_: Keyspace, argv: list[bytes]) -> Reply:
    if len(argv) > 2:
        return wrong_arity(b"ping")
    return argv[1] if len(argv) == 2 else Status(b"PONG")


def _echo(_: Keyspace, argv: list[bytes]) -> Reply:
    return argv[1]


def _time(space: Keyspace, _: list[bytes]) -> Reply:
    seconds, millis = divmod(max(0, space.now_ms - space.state.ahead_ms), 1_000)
    return [b"%d" % seconds, b"%d" % (millis * 1_000)]


IN_SCRIPTS: Final = {b"PING": _ping, b"ECHO": _echo, b"TIME": _time}
"""Handlers of PING, ECHO and TIME for scripts. Outside scripts the server answers these commands itself."""


def _eval(reads_only: bool, space: Keyspace, argv: list[bytes]) -> Reply:
    try:
        scripts, host = space.state.scripts, Compiling(space)
        script = scripts.read(argv[1], host) if reads_only else scripts.add(argv[1], False, host)
    except LuaSyntaxError as error:
        return ErrorReply(error.text)
    return run(space, script, argv, reads_only)


def _evalsha(reads_only: bool, space: Keyspace, argv: list[bytes]) -> Reply:
    sha, scripts, host = argv[1], space.state.scripts, Compiling(space)
    script = (scripts.find(sha, host) or scripts.find(sha.lower(), host)) if len(sha) <= _SHA_BYTES else None
    return _NO_SCRIPT if script is None else run(space, script, argv, reads_only)


def _fcall(reads_only: bool, space: Keyspace, argv: list[bytes]) -> Reply:
    function = space.state.libraries.find(argv[1], Compiling(space), not space.state.scripts.is_trial)
    if function is None:
        return _NO_FUNCTION
    return _BAD_NUMBER if integer(argv[2]) is None else run(space, function, argv, reads_only)


_LONG_STEPS: Final = 250_000
"""A script that runs more Lua steps than this, which take about 50 ms, counts as slow."""


def takes_long(space: Keyspace, command: Command, argv: list[bytes]) -> bool:
    """Tell whether a command runs a script that was slow before or has not yet run on this node."""
    if command.group != b"scripting" or len(argv) < 3 or command.name == b"SCRIPT":
        return False
    if command.name == b"FCALL":
        return space.state.libraries.longest(argv[1]) > _LONG_STEPS
    if command.name == b"EVAL":
        return not is_short(space.state.scripts, argv[1])
    sha = argv[1].lower()
    return sha in space.state.scripts and not is_short(space.state.scripts, sha)


def is_short(scripts: Scripts, word: bytes) -> bool:
    """Tell whether `word` is the source or SHA-1 of a script that has run on this node and was never slow."""
    return scripts.longest(word) <= _LONG_STEPS


_SHA_BYTES: Final = 40
_RUN_FLAGS: Final = "noscript stale skip_monitor no_mandatory_keys movablekeys"
_WORST: Final = "We cannot tell how the keys will be used so we assume the worst, "

for _name, _handler, _first, _since, _what in (
    ("EVAL", _eval, "script", "2.6.0", "Run a script"),
    ("EVALSHA", _evalsha, "sha1", "2.6.0", "Run a cached script by its SHA-1"),
    ("FCALL", _fcall, "function", "7.0.0", "Call a library function"),
):
    _words = f"{_first} numkeys [key [key ...]] [arg [arg ...]]"
    _scripting.command(
        _name,
        -3,
        _since,
        _RUN_FLAGS,
        "2#:RW access update",
        _words,
        _what + " atomically; an uncaught error rolls back its writes",
        handler=partial(_handler, False),
        notes="" if _name == "EVALSHA" else _WORST + "RW and UPDATE",
        kind=Kind.WRITE,
        prefetch=ScriptKeys(),
    )
    _scripting.command(
        _name + "_RO",
        -3,
        "7.0.0",
        "readonly " + _RUN_FLAGS,
        "2#:RO access",
        _words,
        _what + " in read-only mode",
        handler=partial(_handler, True),
        notes="" if _name == "EVALSHA" else _WORST + "RO and ACCESS",
        kind=Kind.READ,
        prefetch=ScriptKeys(),
    )


COMPILING_STEPS: Final = 2 * SOURCE_STEPS
"""What compiling costs a script for each byte of source: as for `loadstring`, with its generated lines."""


def check_caller(space: Keyspace, subcommand: bytes) -> bytes:
    """Return `subcommand`, or raise CommandFailed if a script calls SCRIPT or FUNCTION at feature level 4."""
    features = space.features
    if space.scripting and features.current_lua and not features.loading_in_scripts and subcommand != b"HELP":
        raise CommandFailed(NOT_IN_SCRIPT)
    return subcommand


def charge_caller(space: Keyspace, steps: int) -> None:
    """Count the work of SCRIPT or FUNCTION towards the calling script's limit on elements, if there is one.

    `steps` must not depend on what this node has compiled before (rule S4).
    """
    if space.scripting and space.features.loading_in_scripts:
        space.looked += steps // ITEM_STEPS


def script(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `SCRIPT LOAD script | EXISTS sha1 [sha1 ...] | FLUSH [ASYNC | SYNC] | KILL | DEBUG mode | HELP`."""
    match check_caller(space, subcommand_of(argv, SCRIPT)):
        case b"LOAD":
            charge_caller(space, COMPILING_STEPS * len(argv[2]))
            try:
                return space.state.scripts.add(argv[2], True, Compiling(space)).sha
            except LuaSyntaxError as error:
                return ErrorReply(error.text)
        case b"EXISTS":
            return [int(sha.lower() in space.state.scripts) for sha in argv[2:]]
        case b"FLUSH":
            if len(argv) > 3 or (len(argv) == 3 and argv[2].upper() not in (b"SYNC", b"ASYNC")):
                raise CommandFailed(_BAD_FLUSH)
            space.state.scripts.clear()
            return OK
        case b"KILL":
            return NOT_BUSY
        case b"DEBUG":
            return _NO_DEBUGGER
    return help_of(argv, SCRIPT)


_BAD_FLUSH: Final = ErrorReply(b"ERR SCRIPT FLUSH only support SYNC|ASYNC option")
_SLOW: Final = "slow scripting"
SCRIPT: Final = (
    sub("DEBUG", 3, "noscript", "Refused: there is no debugger", _SLOW, syntax="YES | SYNC | NO"),
    sub(
        "EXISTS",
        -3,
        "noscript",
        "Return 1 for each script that is known by its SHA-1",
        _SLOW,
        syntax="sha1 [sha1 ...]",
    ),
    sub("FLUSH", -2, "noscript", "Forget all scripts", _SLOW, syntax="[ASYNC | SYNC]"),
    sub("HELP", 2, "loading stale", "Print the subcommands", _SLOW),
    sub("KILL", 2, "noscript allow_busy", "Refused: a script ends by itself at its limit", _SLOW),
    sub("LOAD", 3, "noscript stale", "Take a script, and return its SHA-1", _SLOW, syntax="script"),
)

_scripting.command(
    "SCRIPT",
    -2,
    "2.6.0",
    "",
    summary="Manage the script cache that EVALSHA uses",
    handler=script,
    kind=Kind.WRITE,
    subcommands=SCRIPT,
)

COMMANDS: Final = _scripting.commands
