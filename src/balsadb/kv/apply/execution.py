"""Executes commands against a keyspace: singly, as a batch with interleaved reads, or as a transaction.

Every command in a payload of a known version gets a reply, and a command that can't run changes nothing. An
exception means a bug or lack of memory. An exception in a read becomes an error reply here; one in a logged
command propagates to the caller (rule S9).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, TypeAlias

from balsadb.errors import LocalFault
from balsadb.kv.apply.notifications import notify_misses
from balsadb.kv.commands import acl, memory, scripting
from balsadb.kv.commands.config import CONFIG_SET, set_for_cluster
from balsadb.kv.commands.databases import select
from balsadb.kv.commands.key_scans import keys, logged_random_key
from balsadb.kv.commands.raft import RAISE_LEVEL, SAY_AHEAD, add_part, raise_level, say_ahead
from balsadb.kv.commands.sessions import Attempt
from balsadb.kv.commands.spec import Command, Handler, Kind
from balsadb.kv.commands.table import COMMANDS, lookup
from balsadb.kv.protocol.batch import EXEC, ONCE, ONCE_EXEC, RUN_AS
from balsadb.kv.protocol.batch_types import Caller, SelectedCaller
from balsadb.kv.protocol.errors import (
    BAD_TRANSACTION,
    NOT_A_READ,
    NOT_IN_SCRIPT,
    NOT_IN_TRANSACTION,
    NOT_LOGGED,
    NOT_ONCE,
    OVER_BUDGET,
    READ_FAILED,
    READ_ONLY_SCRIPT,
    REPLY_WITHHELD,
    TOO_MUCH,
    UNKNOWN_IN_SCRIPT,
    USES_NOT_COUNTED,
    WRONG_ARITY_IN_SCRIPT,
    CommandFailed,
    command_too_large,
    reply_too_long,
    skipped,
    transaction_too_large,
    undone,
    unknown_command,
    wrong_arity,
)
from balsadb.kv.protocol.event_classes import MISS
from balsadb.kv.protocol.features import ROBUST, TYPES, UNSHARED
from balsadb.kv.protocol.key_specs import key_places
from balsadb.kv.protocol.limits import READS_BYTES_MAX
from balsadb.kv.protocol.numbers import integer
from balsadb.kv.protocol.reply import Blocked, ErrorReply, NullArray, Reply, Status
from balsadb.kv.protocol.reply_size import reply_bytes, value_bytes
from balsadb.kv.protocol.wrappers import HEADER_ARGUMENTS, run_as_database, unwrap_once, unwrap_run_as
from balsadb.kv.state.faults import ALL_COMMANDS, Fault
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.parts import PART
from balsadb.kv.state.session_record import CommandRecord, checksum_of
from balsadb.kv.state.user import AccountView
from balsadb.kv.store.databases import DATABASES
from balsadb.kv.store.work_meter import COMMAND_UNITS, UNIT_BYTES

_Runner: TypeAlias = tuple[Handler, int, int]
"""A handler with the minimum and maximum length of its argument vector."""

_ONCE: Final = COMMANDS[b"ONCE"]
_OVER_BUDGET: Final = OVER_BUDGET  # module-level aliases: mypyc looks up an imported name on every use
_STATUS: Final = Status
_TYPES: Final = TYPES
_ROBUST: Final = ROBUST
_COMMAND_UNITS: Final = COMMAND_UNITS
_UNIT_BYTES: Final = UNIT_BYTES
_SCRIPTING: Final = b"scripting"
_ANY_COUNT: Final = 2**61
"""The maximum argument count of a variadic command; small enough for mypyc to compare it unboxed."""
_HEADERS: Final = {EXEC: 2, ONCE_EXEC: 5}
"""The number of arguments in each kind of transaction header, not counting the watched keys."""


def _runners(*kinds: Kind, unlogged: bool) -> dict[bytes, _Runner]:
    """Return handler and arity of all commands of the given kinds, by name in upper and lower case.

    With `unlogged`, the commands that must never be in the log, such as SCAN, are included.
    """
    found: dict[bytes, _Runner] = {}
    for command in COMMANDS.values():
        if command.kind in kinds and command.handler is not None and (unlogged or not command.unlogged):
            most = command.arity if command.arity > 0 else _ANY_COUNT
            runner = (command.handler, abs(command.arity), most)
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

LOGGED.update({name: (handler, least, _ANY_COUNT) for name, (handler, least) in acl.WRITES.items()})
READS.update({name: (handler, least, _ANY_COUNT) for name, (handler, least) in acl.READS.items()})
LOGGED[RAISE_LEVEL] = _of_nodes(raise_level), 2, 2
LOGGED[PART] = _of_nodes(add_part), 1, 3
LOGGED[SAY_AHEAD] = _of_nodes(say_ahead), 2, 2
LOGGED[CONFIG_SET] = set_for_cluster, 3, _ANY_COUNT
# The internal commands added above are not in the command table, so no client can send them,
# even in a transaction or a ONCE.


def run_batch(
    space: Keyspace,
    commands: list[list[bytes]],
    reads: Sequence[tuple[int, list[bytes]]],
    askers: Sequence[Caller] = (),
    size: int = 0,
) -> list[Reply]:
    """Run the commands of one entry, interleaved with this node's reads (rule P6).

    Each transaction gives one reply. `reads` holds (position in the batch, argument vector) pairs. A read
    runs before the command at its position or, if that command is part of a transaction, after the
    transaction.

    From feature level 4 on, an entry that uses up its budget ends early, at `space.stop` (rule S5). It may
    read one more item for each of its `size` bytes, since a bulk load needs no more than that.
    """
    space.spent = space.read_bytes = space.looked = space.tree_looked = 0
    space.spent_max, space.stop = space.limits.change_bytes, len(commands)
    space.work_max = space.limits.entry_work + size if space.level >= _ROBUST else 0
    replies: list[Reply] = []
    position = 0
    observed = space.observed
    observed.reading, stopwatch = False, observed.stopwatch
    if stopwatch is not None:
        stopwatch.begin()
    for slot, argv in reads:
        position = _run_for(askers, space, commands, position, min(slot, len(commands)), replies)
        if slot > space.stop < len(commands):
            break
        observed.reading = True
        looked, tree_looked = space.looked, space.tree_looked
        try:
            reply = run_read(space, argv) if space.read_bytes <= READS_BYTES_MAX else TOO_MUCH
        except Exception as error:
            reply = read_failed(space, argv, error)
        space.looked, space.tree_looked = looked, tree_looked  # other replicas don't run this read
        added = len(reply) if type(reply) is bytes else reply_bytes(reply, space.meter.end_interval)
        space.read_bytes += added
        space.meter.add_command(added)
        replies.append(reply)
        observed.reading = False
        if stopwatch is not None:
            stopwatch.lap(argv)
    _run_for(askers, space, commands, position, len(commands), replies)
    observed.reading = True
    return replies


def _run_for(
    askers: Sequence[Caller],
    space: Keyspace,
    commands: list[list[bytes]],
    position: int,
    stop: int,
    replies: list[Reply],
) -> int:
    """Run commands as `_run` does, each with its user's permissions at this point of the log (rule S7)."""
    for asker in askers:
        position = _run(space, commands, position, min(asker.start, stop), replies)
        end = min(asker.start + asker.count, stop)
        if position >= end or position >= space.stop:
            continue
        account = space.users.find(asker.user, asker.born)
        if isinstance(asker, SelectedCaller) and asker.database:
            space.select(min(asker.database, DATABASES - 1))
        space.caller, space.sessions.caller = account, b"" if account is None else asker.user
        while position < end and position < space.stop:
            argv, space.position = commands[position], position
            # A transaction's header needs no ACL check; its commands are checked one by one as they run.
            checked = (
                account is not None and not (argv and argv[0] in _HEADERS) and not _skips(space, position)
            )
            refusal = account.refuse(argv) if account is not None and checked else None
            if refusal is None:
                start, position = position, _run(space, commands, position, position + 1, replies)
                if account is not None and type(replies[-1]) is not Status:
                    replies[-1] = _repeated(account, commands[start:position], replies[-1])
            else:
                replies.append(refusal)
                position += 1
        space.caller, space.sessions.caller = None, b""
        if space.database:
            space.select(0)
    return _run(space, commands, position, stop, replies)


def _repeated(account: AccountView, commands: list[list[bytes]], reply: Reply) -> Reply:
    """Withhold the stored reply of a retried ONCE if the user has since lost the command's ACL permission."""
    name = commands[0][0] if commands[0] else b""
    if name == ONCE_EXEC and isinstance(reply, list):
        return [_withhold(account, *pair) for pair in zip(commands[1:], reply, strict=False)]
    once = len(name) == len(ONCE) and name.upper() == ONCE
    return _withhold(account, unwrap_once(commands[0]), reply) if once else reply


def _withhold(account: AccountView, argv: list[bytes], reply: Reply) -> Reply:
    if isinstance(reply, Status | ErrorReply) or account.refuse(argv) is None:
        return reply
    return REPLY_WITHHELD


def _run(space: Keyspace, commands: list[list[bytes]], position: int, stop: int, replies: list[Reply]) -> int:
    """Run the commands from `position` up to `stop`; return the position at which to continue."""
    stopwatch, skipping = space.observed.stopwatch, len(space.skips) > 0
    meter = space.meter
    while position < stop and position < space.stop:
        argv, space.position = commands[position], position
        spent = space.spent
        runner = LOGGED.get(argv[0]) if argv else None
        if skipping and _skips(space, position):
            reply, position = _skip(space, commands, position)
        elif runner is not None and runner[1] <= len(argv) <= runner[2] and space.spent <= space.spent_max:
            try:
                reply = runner[0](space, argv)
            except CommandFailed as refused:
                reply = refused.refusal
            if reply is _OVER_BUDGET:
                # This command exceeded the write budget. Later ones must not overtake it, so they are
                # rejected too (rule S5).
                space.spent = space.spent_max + 1
        elif argv and argv[0] in _HEADERS:
            count = _count(argv, len(commands) - position - 1)
            run = _run_transaction if argv[0] == EXEC else _run_transaction_once
            reply = run(space, commands, position, count)
            position += len(commands) if count is None else count
            space.position = position  # a read that follows must come after the whole transaction
        elif space.spent > space.spent_max:
            reply = OVER_BUDGET
        else:
            reply = _run_oddly_written(space, argv)
        if type(reply) is not _STATUS:
            if reply is _OVER_BUDGET and space.work_max:
                reply = command_too_large(space.limits.change_bytes)
            # Replies are charged to the write budget too: a few bytes of log can ask for gigabytes of
            # replies, on every replica (rule S5).
            space.spent += _size(space, reply)
        replies.append(reply)
        position += 1
        if space.work_max:
            limits = space.limits
            space.spent_max = space.spent + limits.change_bytes
            if space.spent > limits.entry_bytes or space.looked + space.tree_looked > space.work_max:
                space.stop = min(position, len(commands))
        meter.commands += 1  # `WorkMeter.add_command`, inlined for SET
        meter.left -= _COMMAND_UNITS + (space.spent - spent) // _UNIT_BYTES
        if meter.left < 0:
            meter.end_interval()
        if stopwatch is not None:
            before, stopwatch.last = stopwatch.last, stopwatch.clock()
            if stopwatch.last - before >= stopwatch.limit_ns:
                stopwatch.note(argv, stopwatch.last - before)
    return position


def _run_oddly_written(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run a command named in mixed case, or reject an unknown command or a wrong arity (slow path)."""
    command = _fitting(argv)
    if isinstance(command, ErrorReply):
        return command
    if command.handler is None or command.unlogged:
        return NOT_LOGGED
    reply = _call(command.handler, space, argv)
    if reply is OVER_BUDGET:
        space.spent = space.spent_max + 1
    return reply


def _call(handler: Handler, space: Keyspace, argv: list[bytes]) -> Reply:
    try:
        return handler(space, argv)
    except CommandFailed as refused:
        return refused.refusal


def _fitting(argv: list[bytes]) -> Command | ErrorReply:
    """Look up a command; return the error reply if it is unknown or its arity is wrong."""
    command = lookup(argv[0]) if argv else None
    if command is None:
        return unknown_command(argv)
    return command if command.check_arity(len(argv)) else wrong_arity(command.name)


# ---------------------------------------------------------------- commands that raise


def _skips(space: Keyspace, position: int) -> int:
    """Return how many verdicts say to skip the command at a position of the current entry."""
    return space.skips.count(position) + space.skips.count(ALL_COMMANDS) if space.skips else 0


def _skip(space: Keyspace, commands: list[list[bytes]], position: int) -> tuple[Reply, int]:
    """Skip a command or transaction because of a verdict; return the error and the last skipped position.

    If the command is wrapped in ONCE, its session stores the error. Otherwise a retry could run although the
    client was told that nothing was done (rule S2). After a second verdict nothing is stored, because storing
    the error has itself raised an exception.
    """
    argv, last = commands[position], position
    refusal = undone(space.index) if position in space.skips else skipped(space.index)
    note: CommandRecord | None = None
    if argv and argv[0] in _HEADERS:
        count = _count(argv, len(commands) - position - 1)
        last += len(commands) if count is None else count
        if argv[0] == ONCE_EXEC and count is not None:
            note = CommandRecord(checksum_of(commands[position + 1 : last + 1]))
    elif (inner := unwrap_once(argv)) is not argv:
        note = CommandRecord(checksum_of(inner))
    reply: Reply = refusal
    if note is not None and _skips(space, position) == 1:
        attempt = Attempt(note)
        reply = attempt.begin(space, argv)
        if attempt.admitted:
            reply = attempt.end(space, refusal)
    space.position = last
    return reply, last


def read_failed(space: Keyspace, argv: list[bytes], error: Exception) -> Reply:
    """Return the error reply for a read that raised an exception. A read needs no rollback."""
    if isinstance(error, LocalFault):
        raise error
    space.recover()
    space.observed.failed_reads.append(Fault(0, 0, name_of(argv), error))
    return READ_FAILED


def name_of(argv: list[bytes]) -> str:
    """Return a command's name for diagnostics, taken from the command table and never from client input."""
    inner = unwrap_once(unwrap_run_as(argv))
    if inner is not argv:
        return name_of(inner)
    word = argv[0] if argv else b""
    command = lookup(word)
    if command is not None:
        return command.name.decode()
    return "EXEC" if word in _HEADERS else word.decode() if word in LOGGED else "unknown"


# ---------------------------------------------------------------- transactions


def _count(header: list[bytes], available: int) -> int | None:
    """Return the number of commands in a transaction's header, or None if it is malformed.

    In the header, the count is followed by the watched keys, each with its version at the time of WATCH
    (rule S7).
    """
    words = _HEADERS[header[0]]
    fits = len(header) >= words and (len(header) - words) % 2 == 0
    count = integer(header[words - 1]) if fits else None
    return count if count is not None and 0 <= count <= available else None


def _run_transaction(
    space: Keyspace, commands: Sequence[list[bytes]], position: int, count: int | None
) -> Reply:
    """Run the transaction whose header is at `position`, atomically.

    As in Redis, a failing command does not stop the others. The whole transaction is rejected, without any
    change, if it is malformed, its reply would be too long, or it exceeds the entry's write budget (rule S5).
    """
    if count is None:
        return BAD_TRANSACTION  # the rest of the batch is skipped too, since the transaction's end is unknown
    if space.spent > space.spent_max:
        return OVER_BUDGET
    watched = commands[position][_HEADERS[commands[position][0]] :]
    if any(space.version(key) != version for key, version in zip(watched[::2], watched[1::2], strict=True)):
        return NullArray()
    try:
        return _run_queued(space, space.begin(), commands, position + 1, position + 1 + count)
    finally:
        space.end()


def _run_queued(
    space: Keyspace, inner: Keyspace, commands: Sequence[list[bytes]], start: int, stop: int
) -> Reply:
    """Run an open transaction's commands, and commit unless it exceeds the write budget or reply limit."""
    replies: list[Reply] = []
    size, stopwatch = 0, space.observed.stopwatch
    for inner.position in range(start, stop):
        reply = run_inside(inner, commands[inner.position], NOT_IN_TRANSACTION)
        if isinstance(reply, Blocked):
            reply = reply.otherwise  # commands don't block inside a transaction
        if reply is OVER_BUDGET:
            space.spent = (
                space.spent_max + 1
            )  # the discarded transaction still uses up the entry's write budget
            return transaction_too_large(space.limits.change_bytes)
        size += _size(space, reply)
        if size > space.limits.reply_bytes:
            space.spent += inner.spent
            return reply_too_long(space.limits.reply_bytes)
        replies.append(reply)
        space.meter.add_command(0)
        if stopwatch is not None:
            stopwatch.lap(commands[inner.position])
    space.spent += inner.spent
    if space.spent > space.spent_max:
        return OVER_BUDGET
    space.commit()
    return replies


def _run_transaction_once(
    space: Keyspace, commands: Sequence[list[bytes]], position: int, count: int | None
) -> Reply:
    """Run the transaction whose header is at `position` exactly once in its session (rule S2)."""
    if count is None:
        return BAD_TRANSACTION
    if space.spent > space.spent_max:
        return OVER_BUDGET
    words = commands[position + 1 : position + 1 + count]
    attempt = Attempt(CommandRecord(checksum_of(words)))
    reply = attempt.begin(space, commands[position])
    if not attempt.admitted:
        return reply
    return attempt.end(space, _run_transaction(space, commands, position, count))


def run_inside(space: Keyspace, argv: list[bytes], refusal: ErrorReply) -> Reply:
    """Run one command of a transaction, script or ONCE; return `refusal` if it is not allowed there."""
    runners = INSIDE if refusal is NOT_ONCE else _WITH_SCANS if space.level >= ROBUST else _TRANSACTED
    if space.level < TYPES:
        # Older versions don't check the command inside a ONCE before logging it, so the log may hold a
        # command that they don't know. Every replica must then reject it as they do.
        runners = INSIDE
        command = lookup(argv[0]) if argv else None
        if command is not None and command.level >= TYPES:
            return unknown_command(argv)
    if space.caller is not None and (denied := space.caller.refuse(argv)) is not None:
        return denied
    if space.scripting and (denied := _refuse_in_script(space, argv)) is not None:
        return denied
    runner = runners.get(argv[0]) if argv else None
    if runner is not None and runner[1] <= len(argv) <= runner[2]:
        return _call(runner[0], space, argv)
    handler = _find_inside(runners, argv, refusal)
    return handler if isinstance(handler, ErrorReply) else _call(handler, space, argv)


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
        if len(argv) > 2 and scripting.is_short(space.scripts, argv[1]):
            continue  # the common case, a script known to be fast, needs no lookup in the command table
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
    command = _fitting(argv)
    if isinstance(command, ErrorReply):
        return command
    # Node-local commands must stay out of the log (rule S4), and transactions and ONCE don't nest.
    runner = runners.get(command.name)
    return refusal if runner is None else runner[0]


def _size(space: Keyspace, reply: Reply) -> int:
    """Return the size that a reply counts as towards the write budget and the reply limit (rule S5)."""
    if isinstance(reply, bytes):
        return len(reply)
    if space.level < _TYPES:  # older versions count only the top-level strings of an array
        return sum(len(item) for item in reply if isinstance(item, bytes)) if isinstance(reply, list) else 0
    if reply is None or isinstance(reply, int) or type(reply) is _STATUS:
        return 0
    # From `features.ROBUST` on, each element's overhead counts too.
    return value_bytes(reply) if space.level < ROBUST else reply_bytes(reply, space.meter.end_interval)


# ----------------------------------------------------------------------- reads


def run_read(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run one command that changes nothing."""
    if space.events & MISS and argv:
        notify_misses(space, argv)
    runner = READS.get(argv[0]) if argv else None
    if runner is not None and runner[1] <= len(argv) <= runner[2]:
        return _call(runner[0], space, argv)
    command = _fitting(argv)
    if isinstance(command, ErrorReply):
        return command
    if command.kind is not Kind.READ or command.handler is None:
        return NOT_A_READ
    return _call(command.handler, space, argv)


def _read_as(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run a read with its user's current ACL permissions (rule S7).

    `argv` is `ACL.AS name born database command [argument ...]`, where `born` is the log index at which the
    user was created.
    """
    account = space.users.find(argv[1], int(argv[2]))
    command = unwrap_run_as(argv)
    refusal = None if account is None else account.refuse(command)
    if refusal is not None:
        return refusal
    space.select(run_as_database(argv))
    space.caller = account  # if the command is a script, each command that it calls gets an ACL check
    reply = run_read(space, command)
    space.caller = None
    space.select(0)
    return reply


def _drawing(handler: Handler) -> Handler:
    """Wrap a random-sampling handler, so that each call outside the log gets a new seed and a new sample."""

    def run(space: Keyspace, argv: list[bytes]) -> Reply:
        space.random_reads += 1
        space.read_seed = space.random_reads
        try:
            return handler(space, argv)
        finally:
            space.read_seed = 0

    return run


def _without_uses(handler: Handler) -> Handler:
    """Make OBJECT FREQ return the error that `redis-cli --hotkeys` expects when accesses are not counted.

    This applies only to reads outside the log. A logged OBJECT FREQ returns 0, because a session may store
    the reply, and all versions must store the same.
    """

    def run(space: Keyspace, argv: list[bytes]) -> Reply:
        reply = handler(space, argv)
        return USES_NOT_COUNTED if reply == 0 and argv[1].upper() == b"FREQ" else reply

    return run


READS[b"MEMORY"] = READS[b"memory"] = memory.unlogged_memory, *READS[b"MEMORY"][1:]
READS[b"OBJECT"] = READS[b"object"] = _without_uses(READS[b"OBJECT"][0]), *READS[b"OBJECT"][1:]
for _name in (b"HRANDFIELD", b"SRANDMEMBER", b"ZRANDMEMBER"):
    if _name in READS:
        _handler, _least, _most = READS[_name]
        READS[_name] = READS[_name.lower()] = _drawing(_handler), _least, _most
READS[RUN_AS] = _read_as, HEADER_ARGUMENTS + 1, _ANY_COUNT


def run_read_transaction(space: Keyspace, commands: Sequence[list[bytes]]) -> Reply:
    """Run a transaction that changes nothing."""
    replies: list[Reply] = []
    size, stopwatch = 0, space.observed.stopwatch
    for argv in commands:
        command = lookup(argv[0]) if argv else None
        refused = (
            command is not None
            and command.name not in SCANS
            and (command.unlogged or b"no_multi" in command.flags)
        )
        try:
            reply = NOT_IN_TRANSACTION if refused else run_read(space, argv)
        except Exception as error:
            return read_failed(space, argv, error)
        if isinstance(reply, Blocked):
            reply = reply.otherwise
        size += _size(space, reply)
        if size > space.limits.reply_bytes:
            return reply_too_long(space.limits.reply_bytes)
        replies.append(reply)
        space.meter.add_command(0)
        if stopwatch is not None:
            stopwatch.lap(argv)
    return replies
