"""Executes the commands and transactions of a log entry, interleaved with this node's reads.

Every command in a payload of a known version gets a reply, and a command that can't run changes nothing. An
exception means a bug or lack of memory. An exception in a read becomes an error reply; one in a logged
command propagates to the caller (rule S9).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.kv.apply.reads import read_failed, run_read
from balsadb.kv.apply.runners import (
    HEADERS,
    LOGGED,
    call,
    charged_size,
    fitting,
    refuse_growth,
    run_inside,
)
from balsadb.kv.commands.sessions import Attempt
from balsadb.kv.protocol.batch import EXEC, ONCE, ONCE_EXEC
from balsadb.kv.protocol.batch_types import Caller, SelectedCaller
from balsadb.kv.protocol.errors import (
    BAD_TRANSACTION,
    NO_ROOM_IN_SESSIONS,
    NOT_IN_TRANSACTION,
    NOT_LOGGED,
    OVER_BUDGET,
    REPLY_WITHHELD,
    TOO_MUCH,
    CommandFailed,
    command_too_large,
    reply_too_long,
    skipped,
    transaction_too_large,
    undone,
)
from balsadb.kv.protocol.limits import READS_BYTES_MAX
from balsadb.kv.protocol.numbers import integer
from balsadb.kv.protocol.reply import Blocked, ErrorReply, NullArray, Reply, Status
from balsadb.kv.protocol.reply_size import reply_bytes
from balsadb.kv.protocol.wrappers import unwrap_once
from balsadb.kv.state.faults import ALL_COMMANDS
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.session_record import CommandRecord, checksum_of
from balsadb.kv.state.user import AccountView
from balsadb.kv.store.databases import DATABASES
from balsadb.kv.store.work_meter import COMMAND_UNITS, UNIT_BYTES

_OVER_BUDGET: Final = OVER_BUDGET  # module-level aliases: mypyc looks up an imported name on every use
_STATUS: Final = Status
_ERROR: Final = ErrorReply
_LOGGED: Final = LOGGED
_COMMAND_UNITS: Final = COMMAND_UNITS
_UNIT_BYTES: Final = UNIT_BYTES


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

    From feature level 4 on, an entry that writes or reads too much ends early: the commands from position
    `space.stop` on don't run (rule S5). The limit on items read is `Limits.entry_work` plus `size`, the
    entry's length in bytes, so that a bulk load does not reach it.
    """
    space.spent = space.read_bytes = space.looked = space.tree_looked = 0
    space.spent_max, space.stop = space.limits.change_bytes, len(commands)
    space.halted, space.entry_sizes = False, space.databases.sizes.copy()
    space.work_max = space.limits.entry_work + size if space.features.early_end else 0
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
        # This read must not count towards the entry's work limit, since other replicas don't run it.
        space.looked, space.tree_looked = looked, tree_looked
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
            # In a log entry, an EXEC or ONCE.EXEC command precedes a transaction's commands. It needs no ACL
            # check, because each command of the transaction is checked when it runs.
            checked = (
                account is not None and not (argv and argv[0] in HEADERS) and not _skips(space, position)
            )
            refusal = account.refuse(argv, space.features.level) if account is not None and checked else None
            if refusal is None:
                start, position = position, _run(space, commands, position, position + 1, replies)
                if account is not None and type(replies[-1]) is not Status:
                    replies[-1] = _repeated(account, commands[start:position], replies[-1])
            else:
                replies.append(ErrorReply(refusal.text, by_node=True))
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
        spent, resizes = space.spent, space.databases.resizes
        runner = _LOGGED.get(argv[0]) if argv else None
        if skipping and _skips(space, position):
            reply, position = _skip(space, commands, position)
        elif space.full and (denied := refuse_growth(space, argv)) is not None:
            reply = denied
        elif runner is not None and runner[1] <= len(argv) <= runner[2] and space.spent <= space.spent_max:
            try:
                reply = runner[0](space, argv)
            except CommandFailed as refused:
                reply = refused.refusal
            if reply is _OVER_BUDGET:
                # This command exceeded the write budget. Mark the budget as used up, so that later commands
                # are rejected too instead of overtaking this one (rule S5).
                space.spent = space.spent_max + 1
        elif argv and argv[0] in HEADERS:
            count = _count(argv, len(commands) - position - 1)
            run = _run_transaction if argv[0] == EXEC else _run_transaction_once
            reply = run(space, commands, position, count)
            position += len(commands) if count is None else count
            space.position = position  # so a following read is ordered after the transaction's last command
        elif space.spent > space.spent_max:
            reply = OVER_BUDGET
        else:
            reply = _run_oddly_written(space, argv)
        if type(reply) is not _STATUS:
            if reply is _OVER_BUDGET and space.work_max:
                reply = command_too_large(space.limits.change_bytes)
            elif (
                type(reply) is _ERROR and space.work_max and any(reply is one for one in NO_ROOM_IN_SESSIONS)
            ):
                # A later command might find room, and overtake this one (rule P9).
                space.stop, space.halted = min(position + 1, len(commands)), True
            # Replies are charged to the write budget too: a few bytes of log can ask for gigabytes of
            # replies, on every replica (rule S5).
            space.spent += charged_size(space, reply)
        replies.append(reply)
        position += 1
        if space.work_max:
            limits = space.limits
            space.spent_max = space.spent + limits.change_bytes
            if space.spent > limits.entry_bytes or space.looked + space.tree_looked > space.work_max:
                space.stop = min(position, len(commands))
            if len(space.resized) > 0 or space.databases.resizes != resizes:
                space.check_memory()
                if space.settings.memory.outruns_eviction(space.entry_sizes, space.databases):
                    space.stop = min(position, len(commands))  # the origin holds the rest back
        meter.commands += 1  # `WorkMeter.add_command`, inlined for SET
        meter.left -= _COMMAND_UNITS + (space.spent - spent) // _UNIT_BYTES
        if meter.left < 0:
            meter.end_interval()
        if stopwatch is not None:
            before, stopwatch.last = stopwatch.last, stopwatch.clock()
            if argv and argv[0] != stopwatch.name:
                stopwatch.switch(argv, before)
            if stopwatch.last - before >= stopwatch.limit_ns:
                stopwatch.note(argv, stopwatch.last - before)
    return position


def _run_oddly_written(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run a command named in mixed case, or reject an unknown command or a wrong arity (slow path)."""
    command = fitting(argv)
    if isinstance(command, ErrorReply):
        return command
    if command.handler is None or command.unlogged:
        return NOT_LOGGED
    reply = call(command.handler, space, argv)
    if reply is OVER_BUDGET:
        space.spent = space.spent_max + 1
    return reply


# ---------------------------------------------------------------- commands that raise


def _skips(space: Keyspace, position: int) -> int:
    """Return how many verdicts say to skip the command at a position of the current entry."""
    return space.skips.count(position) + space.skips.count(ALL_COMMANDS) if space.skips else 0


def _skip(space: Keyspace, commands: list[list[bytes]], position: int) -> tuple[Reply, int]:
    """Skip a command or transaction because of a verdict; return the error and the last skipped position.

    If the command is wrapped in ONCE, its session stores the error. Otherwise a retry could run although the
    client was told that nothing was done (rule S2). A second verdict on the same command means that storing
    the error raised an exception too, so then nothing is stored.
    """
    argv, last = commands[position], position
    refusal = undone(space.index) if position in space.skips else skipped(space.index)
    note: CommandRecord | None = None
    if argv and argv[0] in HEADERS:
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


# ---------------------------------------------------------------- transactions


def _count(header: list[bytes], available: int) -> int | None:
    """Return the number of commands in a transaction's header, or None if it is malformed.

    In the header, the count is followed by the watched keys, each with its revision at the time of WATCH
    (rule S7).
    """
    words = HEADERS[header[0]]
    fits = len(header) >= words and (len(header) - words) % 2 == 0
    count = integer(header[words - 1]) if fits else None
    return count if count is not None and 0 <= count <= available else None


def _run_transaction(
    space: Keyspace, commands: Sequence[list[bytes]], position: int, count: int | None
) -> Reply:
    """Run the transaction whose header is at `position`, atomically.

    As in Redis, a failing command does not stop the others. The whole transaction is rejected, without any
    change, if it is malformed, adds data to a full database, has too long a reply, or exceeds the write
    budget (rule S5).
    """
    if count is None:
        return BAD_TRANSACTION  # the rest of the batch is skipped too, since the transaction's end is unknown
    if space.spent > space.spent_max:
        return OVER_BUDGET
    watched = commands[position][HEADERS[commands[position][0]] :]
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
        if inner.full and reply is not None and reply is inner.no_room():
            return reply
        if reply is OVER_BUDGET:
            space.spent = space.spent_max + 1  # the discarded transaction still uses up the write budget
            return transaction_too_large(space.limits.change_bytes)
        size += charged_size(space, reply)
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
