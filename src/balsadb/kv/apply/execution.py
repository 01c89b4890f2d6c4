"""Executes the commands and transactions of a log entry, interleaved with this node's reads.

Every command in a payload of a known version gets a reply, and a command that can't run changes nothing. An
exception means a bug or lack of memory. An exception in a read becomes an error reply; one in a logged
command propagates to the caller (rule S9).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

from balsadb.kv.apply.callers import Callers, visible_reply
from balsadb.kv.apply.foreign import refuse_foreign
from balsadb.kv.apply.read_view import ReadIsLong
from balsadb.kv.apply.reads import read_failed, run_read
from balsadb.kv.apply.runners import (
    HEADERS,
    LOGGED,
    call,
    charged_size,
    fitting,
    limited_handler,
    refuse_growth,
)
from balsadb.kv.apply.splitting import SHARD, shard
from balsadb.kv.apply.transactions import count_commands, run_transaction, run_transaction_once
from balsadb.kv.commands.sessions import run_once
from balsadb.kv.protocol.batch import EXEC, ONCE_EXEC
from balsadb.kv.protocol.batch_types import Caller
from balsadb.kv.protocol.reply_size import reply_bytes
from balsadb.kv.search.indexes.upkeep import update_indexes
from balsadb.kv.state.faults import ALL_COMMANDS
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.session_record import checksum_of
from balsadb.kv.state.user import AccountView
from balsadb.kv.store.work_meter import COMMAND_UNITS, UNIT_BYTES
from balsadb.protocol.errors import (
    HALTING,
    NOT_LOGGED,
    OVER_BUDGET,
    TOO_MUCH,
    CommandFailed,
    command_too_large,
    skipped,
    undone,
)
from balsadb.protocol.limits import READS_BYTES_MAX
from balsadb.protocol.reply import OK, ErrorReply, Reply
from balsadb.protocol.wrappers import unwrap_once

if TYPE_CHECKING:
    from mypy_extensions import i64

_OVER_BUDGET: Final = OVER_BUDGET  # module-level aliases: mypyc looks up an imported name on every use
_OK: Final = OK
_ERROR: Final = ErrorReply
_LOGGED: Final = LOGGED
_HEADERS: Final = HEADERS
_COMMAND_UNITS: Final = COMMAND_UNITS
_UNIT_BYTES: Final = UNIT_BYTES
_NO_COMMANDS: Final[tuple[list[bytes], ...]] = ()


class Execution:
    """Runs one log entry at a time."""

    __slots__ = (
        "_callers",
        "_reader",
        "_resizes",
        "_sizes",
        "_space",
        "_work_max",
        "halted",
        "on_long",
        "read_began",
        "read_bytes",
        "reading",
        "skips",
        "stop",
    )

    def __init__(self, space: Keyspace, reader: Keyspace) -> None:
        self._space = space
        self._reader = reader
        self._callers = Callers(space)
        self.skips: tuple[int, ...] = ()
        """Positions of the commands in the current entry that a verdict says to skip (rule S9)."""
        self.stop: i64 = 0
        """Batch position at which the current entry stops running: after its last command, or earlier if the
        entry has used up its budget (rule S5)."""
        self.halted = False
        """True if the current entry ends with a command that was refused for now (`HALTING`)."""
        self.read_bytes = 0
        """Total size of the replies to the reads between the current entry's commands. Not replicated."""
        self.reading: list[bytes] | None = None
        self.read_began: i64 = 0
        """The interleaved read that is running, and `WorkMeter.units` when it began."""
        self.on_long: Callable[[list[bytes]], Reply] | None = None
        """Returns the reply for such a read, if the meter has aborted it (rule R6)."""
        self._work_max = 0
        """Limit on the items, such as collection elements, that the current entry's commands read. Once it is
        exceeded, no further command of the entry runs. 0 without `Features.early_end`."""
        self._sizes = space.databases.sizes.copy()
        """The databases' sizes before the commands of the current entry."""
        self._resizes = 0
        """`Databases.resizes` when the memory limits were last checked."""

    def run(
        self,
        commands: list[list[bytes]],
        reads: Sequence[tuple[int, list[bytes]]],
        askers: Sequence[Caller],
        size: int,
    ) -> list[Reply]:
        """Run the commands of one entry, interleaved with this node's reads (rule P6).

        Each transaction gives one reply. `reads` holds (position in the batch, argument vector) pairs. A read
        runs before the command at its position or, if that command is part of a transaction, after the
        transaction.

        An entry that writes or reads too much ends early: the commands from position `stop` on don't run
        (rule S5). The limit on items read is `Limits.entry_work` plus `size`, the entry's length in bytes, so
        that a bulk load does not reach it.
        """
        space = self._space
        features, observed = space.features, space.observed
        space.spent = space.looked = self.read_bytes = 0
        space.spent_max, self.stop = features.limits.change_bytes, len(commands)
        self.halted, self._sizes = False, space.databases.sizes.copy()
        self._resizes = space.databases.resizes
        self._work_max = features.limits.entry_work + size if features.early_end else 0
        replies: list[Reply] = []
        position = 0
        observed.reading = False
        if observed.stopwatch is not None:
            observed.stopwatch.begin()
        if askers or reads:
            self._callers.begin(askers)
        for number, (slot, argv) in enumerate(reads):
            position = self._run_to(commands, position, min(slot, len(commands)), replies)
            if slot > self.stop < len(commands):
                break
            noted = len(observed.reads)
            replies.append(self._read(argv))
            if len(observed.reads) > noted:  # a position would not tell whose read is between two requests
                observed.reads[noted:] = [(-1 - number, key) for _, key in observed.reads[noted:]]
        if askers:
            self._run_to(commands, position, len(commands), replies)
            self._callers.leave()
        else:
            self._run(commands, position, len(commands), replies)
        observed.reading = True
        return replies

    def _read(self, argv: list[bytes]) -> Reply:
        reader = self._reader
        reader.catch_up(self._space)
        observed = reader.observed
        observed.reading = True
        self.reading = argv
        self.read_began = reader.meter.units - reader.meter.left
        try:
            reply = run_read(reader, argv) if self.read_bytes <= READS_BYTES_MAX else TOO_MUCH
        except ReadIsLong:
            assert self.on_long is not None
            reader.recover()
            reply = self.on_long(argv)
        except Exception as error:
            reply = read_failed(reader, argv, error)
        self.reading = None
        added = len(reply) if type(reply) is bytes else reply_bytes(reply, reader.meter.end_interval)
        self.read_bytes += added
        reader.meter.add_command(added)
        observed.reading = False
        if observed.stopwatch is not None:
            observed.stopwatch.lap(argv)
        return reply

    def _run_to(self, commands: list[list[bytes]], position: int, stop: int, replies: list[Reply]) -> int:
        """Run the commands from `position` up to `stop`; return the position at which to continue."""
        callers = self._callers
        while position < stop and position < self.stop:
            if position >= callers.end:
                callers.advance(position)
            position = self._run(commands, position, stop if stop < callers.end else callers.end, replies)
        return position

    def _run(self, commands: list[list[bytes]], position: int, stop: int, replies: list[Reply]) -> int:
        """Like `_run_to`, for commands of one user in one database."""
        space = self._space
        meter = space.meter
        stopwatch = space.observed.stopwatch
        databases = space.databases
        limits = space.features.limits
        work_max = self._work_max
        account = space.caller
        is_guarded = _is_guarded(space)
        while position < stop and position < self.stop:
            space.position = start = position
            argv = commands[position]
            position += 1
            if account is not None and self._forbids(account, argv, replies):
                continue
            spent = space.spent
            runner = _LOGGED.get(argv[0]) if argv and not self.skips else None
            if runner is None or not runner[1] <= len(argv) <= runner[2]:
                reply, position = self._run_uncommon(commands, start)
                is_guarded = _is_guarded(space)
            elif (is_guarded or space.full or spent > space.spent_max) and (
                denied := _refuse(space, argv, is_guarded)
            ) is not None:
                reply = denied
            else:
                try:
                    reply = runner[0](space, argv)
                except CommandFailed as refused:
                    reply = refused.refusal
                if reply is _OVER_BUDGET:
                    _use_up_budget(space)
            replies.append(reply if reply is _OK else self._charge(reply, commands, start, position))
            if databases.stale is not None:
                update_indexes(space)
            if work_max:  # the limits are then those of the newest level, which no command changes
                space.spent_max = space.spent + limits.change_bytes
                if space.spent > limits.entry_bytes or space.looked > work_max:
                    self._end_at(position)
                if space.sizes.pending or databases.resizes != self._resizes:
                    self._check_memory(position)
            meter.commands += 1  # `WorkMeter.add_command`, inlined for SET
            meter.left -= _COMMAND_UNITS + (space.spent - spent) // _UNIT_BYTES
            if meter.left < 0:
                meter.end_interval()
            if stopwatch is not None:
                stopwatch.lap(argv)
        return position

    def _forbids(self, account: AccountView, argv: list[bytes], replies: list[Reply]) -> bool:
        """Tell whether a user lacks the permission for the next command; if so, add its reply (rule S7)."""
        # A transaction's header needs no permission, because each of its commands is checked when it runs.
        space = self._space
        if (argv and argv[0] in _HEADERS) or (self.skips and self._verdicts(space.position)):
            return False
        refusal = account.refuse(argv, space.database, space.features.level)
        if refusal is not None:
            replies.append(ErrorReply(refusal.text, by_node=True))
        return refusal is not None

    def _end_at(self, following: int) -> None:
        self.stop = min(following, self.stop)

    def _check_memory(self, following: int) -> None:
        space = self._space
        space.check_memory()
        self._resizes = space.databases.resizes
        if space.state.settings.memory.outruns_eviction(self._sizes, space.databases):
            self._end_at(following)  # the origin holds the rest back

    def _run_uncommon(self, commands: list[list[bytes]], position: int) -> tuple[Reply, int]:
        """Run or refuse a transaction, a command that `LOGGED` lacks, or one in an entry with verdicts.

        Return the reply, and the position that follows.
        """
        space = self._space
        argv = commands[position]
        last = _last_of(commands, position)
        if _is_guarded(space):
            denied = refuse_foreign(space, argv, commands[position + 1 : last + 1])
            if denied is not None:
                return denied, last + 1
        if self._verdicts(position):
            reply = self._skip(commands, position, last)
        elif argv and argv[0] in HEADERS:
            run = run_transaction if argv[0] == EXEC else run_transaction_once
            reply = run(space, commands, position, last - position if last < len(commands) else None)
        else:
            reply = _refuse(space, argv, False) or _run_alone(space, argv)
        space.position = last  # so a following read is ordered after a transaction's last command
        return reply, last + 1

    def _charge(self, reply: Reply, commands: list[list[bytes]], start: int, following: int) -> Reply:
        """Charge a reply to the write budget, and return it as the client gets it (rule S5).

        A few bytes of log can ask for gigabytes of replies, on every replica.
        """
        space = self._space
        if type(reply) is _ERROR and self._work_max:
            if reply is _OVER_BUDGET:
                reply = command_too_large(space.limits.change_bytes)
            elif any(reply is one for one in HALTING):
                # A later command might be accepted, and overtake this one (rule P9).
                self._end_at(following)
                self.halted = True
        if type(reply) is not int:
            space.spent += charged_size(space, reply)
        account = space.caller
        if account is None:
            return reply
        return visible_reply(account, space.database, commands[start:following], reply)

    # ------------------------------------------------------------ commands that raise

    def _verdicts(self, position: int) -> int:
        """Return how many verdicts say to skip the command at a position of the current entry."""
        return self.skips.count(position) + self.skips.count(ALL_COMMANDS) if self.skips else 0

    def _skip(self, commands: list[list[bytes]], position: int, last: int) -> Reply:
        """Skip the command or transaction from `position` to `last` for a verdict; return the error.

        If the command is wrapped in ONCE, its session stores the error. Otherwise a retry could run although
        the client was told that nothing was done (rule S2). A second verdict on the same command means that
        storing the error raised an exception too, so then nothing is stored.
        """
        space = self._space
        argv = commands[position]
        refusal = undone(space.index) if position in self.skips else skipped(space.index)
        checksum = b""
        if argv and argv[0] == ONCE_EXEC and last < len(commands):
            checksum = checksum_of(commands[position + 1 : last + 1])
        elif (inner := unwrap_once(argv)) is not argv:
            checksum = checksum_of(inner)
        if checksum and self._verdicts(position) == 1:
            return run_once(space, argv, checksum, lambda: refusal)
        return refusal


def _refuse(space: Keyspace, argv: list[bytes], is_guarded: bool) -> ErrorReply | None:
    """Return the error reply if a command is for another shard, or there is no room or budget for it."""
    if is_guarded and (denied := refuse_foreign(space, argv, _NO_COMMANDS)) is not None:
        return denied
    if space.full and (denied := refuse_growth(space, argv)) is not None:
        return denied
    return _OVER_BUDGET if space.spent > space.spent_max else None


def _is_guarded(space: Keyspace) -> bool:
    return space.state.shards.guarded >> space.database & 1 != 0 or space.state.slot_traffic.is_wanted


def _last_of(commands: list[list[bytes]], position: int) -> int:
    """Return the last position that the command or transaction at a position takes.

    A transaction with a malformed header takes the rest of the batch, so its result is beyond the batch.
    """
    if not commands[position] or commands[position][0] not in HEADERS:
        return position
    count = count_commands(commands[position], len(commands) - position - 1)
    return position + (len(commands) if count is None else count)


def _use_up_budget(space: Keyspace) -> None:
    """After a command has exceeded the write budget, keep later commands from overtaking it (rule S5)."""
    space.spent = space.spent_max + 1


def _run_alone(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run a command named in any letter case, or reject an unknown command or a wrong arity."""
    runner = LOGGED.get(argv[0]) if argv else None
    if runner is not None and runner[1] <= len(argv) <= runner[2]:
        handler = runner[0]
    elif len(argv) > 1 and argv[0] == SHARD:  # not in `LOGGED`, so that `_run` sees a change of ownership
        handler = shard
    else:
        command = fitting(argv)
        if isinstance(command, ErrorReply):
            return command
        if command.handler is None or command.unlogged:
            return NOT_LOGGED
        handler = limited_handler(command, command.handler)
    reply = call(handler, space, argv)
    if reply is _OVER_BUDGET:
        _use_up_budget(space)
    return reply
