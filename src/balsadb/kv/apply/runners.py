"""Which handler runs a command: from the log, as a read, or inside a transaction, script or ONCE."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from balsadb.kv.apply import eviction, splitting
from balsadb.kv.apply.background import INDEXING, MEASURING, STEP, run_step
from balsadb.kv.commands import scripting
from balsadb.kv.commands.keys.databases import select
from balsadb.kv.commands.keys.scans import keys, logged_random_key
from balsadb.kv.commands.node import acl
from balsadb.kv.commands.node.config import CONFIG_SET
from balsadb.kv.commands.node.raft import (
    BARRIER,
    RAISE_LEVEL,
    SAY_AHEAD,
    SAY_FULL,
    abandon_parts,
    add_part,
    say_ahead,
    say_full,
)
from balsadb.kv.commands.spec import Command, Handler, Kind
from balsadb.kv.commands.table import COMMANDS, NEWEST_COMMAND, is_too_new, lookup
from balsadb.kv.protocol.batch import EXEC, ONCE_EXEC
from balsadb.kv.protocol.features import UNSHARED
from balsadb.kv.protocol.reply_size import reply_bytes, value_bytes
from balsadb.kv.search.indexes.upkeep import BACKFILL
from balsadb.kv.search.indexes.write_limits import KEY_COMMANDS, limited, run_and_index
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.parts import ABANDON, PART
from balsadb.kv.state.scattered_changes import FEW_ELEMENTS, change_elements
from balsadb.protocol.errors import (
    NOT_IN_SCRIPT,
    NOT_ONCE,
    READ_ONLY_SCRIPT,
    UNKNOWN_IN_SCRIPT,
    WRONG_ARITY_IN_SCRIPT,
    CommandFailed,
    unknown_command,
    wrong_arity,
)
from balsadb.protocol.key_specs import key_places
from balsadb.protocol.reply import OK, ErrorReply, PublishCount, Reply, Status
from balsadb.protocol.wrappers import unwrap_once, unwrap_run_as

type _Runner = tuple[Handler, int, int]
"""A handler with the minimum and maximum length of its argument vector."""

_ONCE: Final = COMMANDS[b"ONCE"]
_STATUS: Final = Status  # module-level aliases: mypyc looks up an imported name on every use
_NEWEST_COMMAND: Final = NEWEST_COMMAND
_NOT_ONCE: Final = NOT_ONCE
_SCRIPTING: Final = b"scripting"
_KEYED: Final = b"hash", b"set", b"sorted-set", b"geo", b"stream"
_DOCUMENTS: Final = b"hash", b"json"
ANY_COUNT: Final = 2**61
"""The maximum argument count of a variadic command; small enough for mypyc to compare it unboxed."""
HEADERS: Final = {EXEC: 2, ONCE_EXEC: 5}
"""The number of arguments in each kind of transaction header, not counting the watched keys."""


def _changes_elements(command: Command | None) -> bool:
    """Tell whether a command's arguments may name elements to change in the collection of its first key."""
    return (
        command is not None and command.kind is Kind.WRITE and command.group in _KEYED and not command.waits
    )


def limited_handler(command: Command, handler: Handler) -> Handler:
    """Return a command's handler, with the limits on what search indexes add if it changes documents."""
    if command.kind is Kind.WRITE and (command.group in _DOCUMENTS or command.name in KEY_COMMANDS):
        return limited(handler, command.name, command.group)
    return handler


def _runners(*kinds: Kind, unlogged: bool) -> dict[bytes, _Runner]:
    """Return handler and arity of all commands of the given kinds, by name in upper and lower case.

    With `unlogged`, the commands that must never be in the log, such as SCAN, are included.
    """
    found: dict[bytes, _Runner] = {}
    for command in COMMANDS.values():
        if command.kind in kinds and command.handler is not None and (unlogged or not command.unlogged):
            many = FEW_ELEMENTS if _changes_elements(command) else ANY_COUNT  # `call` runs longer ones
            most = command.arity if command.arity > 0 else many
            runner = (limited_handler(command, command.handler), abs(command.arity), most)
            found[command.name] = found[command.name.lower()] = runner
    return found


def _flags(name: bytes) -> tuple[bytes, ...]:
    command = lookup(name)
    return () if command is None else command.flags


def _of_nodes(handler: Handler) -> Handler:
    """Restrict an internal command to entries that nodes propose themselves; ACL users can't run it."""

    def run(space: Keyspace, argv: list[bytes]) -> Reply:
        return handler(space, argv) if space.caller is None else unknown_command(argv)

    return run


LOGGED: Final = _runners(Kind.READ, Kind.WRITE, unlogged=False)
"""The commands that may run from the log."""
READS: Final = _runners(Kind.READ, unlogged=True)
"""The commands that may run as reads, outside the log."""
INSIDE: Final = {name: runner for name, runner in LOGGED.items() if b"no_multi" not in _flags(name)}
"""The commands that may run both in a transaction and in a ONCE."""
_TRANSACTED: Final = {**INSIDE, b"SELECT": (select, 2, 2), b"select": (select, 2, 2)}
"""The commands that may run in a transaction or script: those of `INSIDE`, and SELECT."""
for _name, _handler in {**scripting.IN_SCRIPTS, b"KEYS": keys}.items():
    _arity = COMMANDS[_name].arity
    _TRANSACTED[_name] = _TRANSACTED[_name.lower()] = _handler, abs(_arity), max(_arity, 2)
SCANS: Final = frozenset({b"SCAN", b"HSCAN", b"SSCAN", b"ZSCAN", b"KEYS", b"RANDOMKEY"})
"""Commands that stay out of the log, except inside a transaction or script from feature level 4 on."""
_WITH_SCANS: Final = dict(_TRANSACTED)
for _name in SCANS:
    _WITH_SCANS[_name] = _WITH_SCANS[_name.lower()] = READS.get(_name, (logged_random_key, 1, 1))

for _name in INSIDE:
    if b"noscript" not in _flags(_name) and COMMANDS[_name.upper()].level != UNSHARED:
        scripting.DIRECT[_name] = COMMANDS[_name.upper()]

scripting.SPECS.update({name: command.specs for name, command in COMMANDS.items()})
LOGGED.update({name: (handler, least, ANY_COUNT) for name, (handler, least) in acl.WRITES.items()})
READS.update({name: (handler, least, ANY_COUNT) for name, (handler, least) in acl.READS.items()})
LOGGED[RAISE_LEVEL] = _of_nodes(eviction.raise_level_and_measure), 2, 2
LOGGED[PART] = _of_nodes(add_part), 1, 3
LOGGED[ABANDON] = _of_nodes(abandon_parts), 3, 3
LOGGED[SAY_AHEAD] = _of_nodes(say_ahead), 2, 2
LOGGED[SAY_FULL] = _of_nodes(say_full), 2, 2
LOGGED[eviction.MEASURE] = _of_nodes(lambda space, argv: MEASURING.run_legacy(space)), 1, 1
LOGGED[BACKFILL] = _of_nodes(lambda space, argv: INDEXING.run_legacy(space)), 1, 1
LOGGED[STEP] = _of_nodes(run_step), 3, 3
LOGGED[eviction.EVICT] = _of_nodes(eviction.evict), 3, ANY_COUNT
READS[BARRIER] = _of_nodes(lambda space, argv: OK), 1, 1
LOGGED[CONFIG_SET] = eviction.configure_and_measure, 3, ANY_COUNT
# The internal commands added above are not in the command table, so no client can send them,
# even in a transaction or a ONCE. A node may end a transaction with CONFIG.SET (`kv.apply.transactions`).


def call(handler: Handler, space: Keyspace, argv: list[bytes]) -> Reply:
    """Run a handler, and return its error reply if it raises CommandFailed."""
    try:
        if len(argv) > FEW_ELEMENTS and _changes_elements(lookup(argv[0])):
            return change_elements(
                space, argv[1], len(argv), lambda inner: run_and_index(handler, space, inner, argv)
            )
        return handler(space, argv)
    except CommandFailed as refused:
        return refused.refusal


def fitting(argv: list[bytes]) -> Command | ErrorReply:
    """Look up a command; return the error reply if it is unknown or its arity is wrong."""
    command = lookup(argv[0]) if argv else None
    if command is None:
        return unknown_command(argv)
    return command if command.check_arity(len(argv)) else wrong_arity(command.name)


def name_of(argv: list[bytes]) -> str:
    """Return a command's name for diagnostics, taken from the command table and never from client input."""
    inner = unwrap_once(unwrap_run_as(argv))
    if inner is not argv:
        return name_of(inner)
    word = argv[0] if argv else b""
    command = lookup(word)
    if command is not None:
        return command.name.decode()
    return (
        "EXEC"
        if word in HEADERS
        else word.decode()
        if word in LOGGED or word == splitting.SHARD
        else "unknown"
    )


def run_inside(space: Keyspace, argv: list[bytes], refusal: ErrorReply) -> Reply:
    """Run one command of a transaction, script or ONCE; return `refusal` if it is not allowed there."""
    features = space.features
    runners = INSIDE if refusal is _NOT_ONCE else _WITH_SCANS if features.scans_inside else _TRANSACTED
    if features.level < _NEWEST_COMMAND and argv:
        if not features.databases_and_types:
            # Older versions don't check the command inside a ONCE before logging it, so the log may hold a
            # command that they don't know. Below feature level 3, reject such a command as unknown, so that
            # all replicas agree.
            runners = INSIDE
            command = lookup(argv[0])
            if command is not None and command.level >= 3:
                return unknown_command(argv)
        if is_too_new(argv[0], features.level):
            return UNKNOWN_IN_SCRIPT if space.scripting else unknown_command(argv)
    caller = space.caller
    if caller is not None and (denied := caller.refuse(argv, space.database, features.level)) is not None:
        return denied
    if space.scripting and (denied := _refuse_in_script(space, argv)) is not None:
        return denied
    # As in Redis, a script that has begun to write may finish.
    if (
        space.full
        and not (space.scripting and space.checksum_input)
        and (denied := refuse_growth(space, argv)) is not None
    ):
        return denied
    runner = runners.get(argv[0]) if argv else None
    if runner is not None and runner[1] <= len(argv) <= runner[2]:
        try:  # `call`, inlined for ONCE
            return runner[0](space, argv)
        except CommandFailed as refused:
            return refused.refusal
    handler = _find_inside(runners, argv, refusal)
    return handler if isinstance(handler, ErrorReply) else call(handler, space, argv)


def refuse_growth(space: Keyspace, argv: list[bytes]) -> ErrorReply | None:
    """Return the error reply if a command may add data, and the selected database is full."""
    command = lookup(argv[0]) if argv else None
    if command is None or not command.check_arity(len(argv)):
        return None
    named = [one.flags for one in command.subcommands if argv[1:] and argv[1].upper() == one.name]
    return space.no_room() if b"denyoom" in (named[0] if named else command.flags) else None


def _refuse_in_script(space: Keyspace, argv: list[bytes]) -> ErrorReply | None:
    """Return the error reply if a script may not call a command; None if it may."""
    command = lookup(argv[0])
    if command is None or command.level == UNSHARED:
        return UNKNOWN_IN_SCRIPT
    if not command.check_arity(len(argv)):
        return WRONG_ARITY_IN_SCRIPT
    if b"noscript" in command.flags and not command.waits:
        return NOT_IN_SCRIPT
    if space.scripting == scripting.READS and command.kind is Kind.WRITE:
        return READ_ONLY_SCRIPT
    if space.observed.tracking and command.kind is Kind.READ:
        places = key_places(command.specs, argv)
        space.observed.reads += [(space.position, argv[place]) for place in places]
    return None


def takes_long(space: Keyspace, commands: list[list[bytes]]) -> bool:
    """Tell whether any of the commands runs a script that was slow before or has not yet run on this node."""
    for argv in commands:
        if len(argv) > 2 and scripting.is_short(space.state.scripts, argv[1]):
            continue  # a script known to be fast is the common case, so skip the command table lookup
        command = lookup(argv[0]) if argv else None
        if command is _ONCE:
            argv = unwrap_once(argv)
            command = lookup(argv[0])
        if command is not None and command.group == _SCRIPTING and scripting.takes_long(space, command, argv):
            return True
    return False


def refuse_once(argv: list[bytes]) -> ErrorReply | None:
    """Return the error reply if a command can never run inside a ONCE, or None."""
    found = _find_inside(INSIDE, argv, NOT_ONCE)
    return found if isinstance(found, ErrorReply) else None


def _find_inside(
    runners: Mapping[bytes, _Runner], argv: list[bytes], refusal: ErrorReply
) -> Handler | ErrorReply:
    command = fitting(argv)
    if isinstance(command, ErrorReply):
        return command
    # Node-local commands must stay out of the log (rule S4), and transactions and ONCE don't nest.
    runner = runners.get(command.name)
    return refusal if runner is None else runner[0]


def charged_size(space: Keyspace, reply: Reply) -> int:
    """Return the bytes charged for a reply against the write budget and the reply size limit (rule S5)."""
    if isinstance(reply, bytes):
        return len(reply)
    if (
        not space.features.nested_reply_sizes
    ):  # older versions size an array reply by its top-level strings only
        return sum(len(item) for item in reply if isinstance(item, bytes)) if isinstance(reply, list) else 0
    if reply is None or isinstance(reply, int) or type(reply) is _STATUS:
        return 0
    if space.features.free_counts and isinstance(reply, PublishCount):
        return 0
    return (
        reply_bytes(reply, space.meter.end_interval) if space.features.exact_charges else value_bytes(reply)
    )
