"""Executes the commands and transactions of a log entry, interleaved with this node's reads.

Every command in a payload of a known version gets a reply, and a command that can't run changes nothing. An
exception means a bug or lack of memory. An exception in a read becomes an error reply; one in a logged
command propagates to the caller (rule S9).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

from balsadb.kv.apply.foreign import refuse_foreign
from balsadb.kv.apply.read_view import ReadIsLong
from balsadb.kv.apply.reads import read_failed, run_read
from balsadb.kv.apply.runners import (
    HEADERS,
    LOGGED,
    call,
    charged_size,
    fitting,
    refuse_growth,
)
from balsadb.kv.apply.splitting import SHARD, shard
from balsadb.kv.apply.transactions import count_commands, run_transaction, run_transaction_once
from balsadb.kv.commands.sessions import Attempt
from balsadb.kv.protocol.batch import EXEC, ONCE, ONCE_EXEC
from balsadb.kv.protocol.batch_types import Caller, SelectedCaller
from balsadb.kv.protocol.errors import (
    HALTING,
    NOT_LOGGED,
    OVER_BUDGET,
    REPLY_WITHHELD,
    TOO_MUCH,
    CommandFailed,
    command_too_large,
    skipped,
    undone,
)
from balsadb.kv.protocol.limits import READS_BYTES_MAX
from balsadb.kv.protocol.reply import ErrorReply, Reply, Status
from balsadb.kv.protocol.reply_size import reply_bytes
from balsadb.kv.protocol.wrappers import unwrap_once
from balsadb.kv.search.upkeep import update_indexes
from balsadb.kv.state.faults import ALL_COMMANDS
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.session_record import CommandRecord, checksum_of
from balsadb.kv.state.user import AccountView
from balsadb.kv.store.databases import DATABASES
from balsadb.kv.store.work_meter import COMMAND_UNITS, UNIT_BYTES

if TYPE_CHECKING:
    from mypy_extensions import i64

_OVER_BUDGET: Final = OVER_BUDGET  # module-level aliases: mypyc looks up an imported name on every use
_STATUS: Final = Status
_ERROR: Final = ErrorReply
_LOGGED: Final = LOGGED
_COMMAND_UNITS: Final = COMMAND_UNITS
_UNIT_BYTES: Final = UNIT_BYTES


class Execution:
    """Runs one log entry at a time."""

    __slots__ = (
        "_reader",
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
        self._work_max = features.limits.entry_work + size if features.early_end else 0
        replies: list[Reply] = []
        position = 0
        observed.reading = False
        if observed.stopwatch is not None:
            observed.stopwatch.begin()
        for slot, argv in reads:
            position = self._run_for(askers, commands, position, min(slot, len(commands)), replies)
            if slot > self.stop < len(commands):
                break
            replies.append(self._read(argv))
        self._run_for(askers, commands, position, len(commands), replies)
        observed.reading = True
        return replies

    def _read(self, argv: list[bytes]) -> Reply:
        reader = self._reader
        reader.catch_up(self._space)
        observed = reader.observed
        observed.reading = True
        self.reading = argv
        self.read_began = reader.meter.units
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

    def _run_for(
        self,
        askers: Sequence[Caller],
        commands: list[list[bytes]],
        position: int,
        stop: int,
        replies: list[Reply],
    ) -> int:
        """Like `_run`, with each user's permissions at this point of the log (rule S7)."""
        space = self._space
        for asker in askers:
            position = self._run(commands, position, min(asker.start, stop), replies)
            end = min(asker.start + asker.count, stop)
            if position >= end or position >= self.stop:
                continue
            account = space.state.users.find(asker.user, asker.born)
            if isinstance(asker, SelectedCaller) and asker.database:
                space.select(min(asker.database, DATABASES - 1))
            space.caller, space.state.sessions.caller = account, b"" if account is None else asker.user
            if account is None:
                position = self._run(commands, position, end, replies)
            else:
                position = self._run_as(account, commands, position, end, replies)
            space.caller, space.state.sessions.caller = None, b""
            if space.database:
                space.select(0)
        return self._run(commands, position, stop, replies)

    def _run_as(
        self,
        account: AccountView,
        commands: list[list[bytes]],
        position: int,
        stop: int,
        replies: list[Reply],
    ) -> int:
        space = self._space
        while position < stop and position < self.stop:
            argv, space.position = commands[position], position
            # In a log entry, an EXEC or ONCE.EXEC command precedes a transaction's commands. It needs no ACL
            # check, because each command of the transaction is checked when it runs.
            checked = not (argv and argv[0] in HEADERS) and not self._verdicts(position)
            refusal = account.refuse(argv, space.features.level) if checked else None
            if refusal is None:
                start, position = position, self._run(commands, position, position + 1, replies)
                if type(replies[-1]) is not Status:
                    replies[-1] = _repeated(account, commands[start:position], replies[-1])
            else:
                replies.append(ErrorReply(refusal.text, by_node=True))
                position += 1
        return position

    def _run(self, commands: list[list[bytes]], position: int, stop: int, replies: list[Reply]) -> int:
        """Run the commands from `position` up to `stop`; return the position at which to continue."""
        space = self._space
        meter, stopwatch = space.meter, space.observed.stopwatch
        is_guarded = len(self.skips) > 0 or _is_guarded(space)
        databases, pending, work_max = space.databases, space.sizes.pending, self._work_max
        change_bytes, entry_bytes = space.features.limits.change_bytes, space.features.limits.entry_bytes
        while position < stop and position < self.stop:
            space.position = position
            argv = commands[position]
            spent, resizes = space.spent, databases.resizes
            runner = _LOGGED.get(argv[0]) if argv else None
            if (
                runner is not None
                and runner[1] <= len(argv) <= runner[2]
                and spent <= space.spent_max
                and not (is_guarded or space.full)
            ):
                try:
                    reply = runner[0](space, argv)
                except CommandFailed as refused:
                    reply = refused.refusal
                if reply is _OVER_BUDGET:
                    _use_up_budget(space)
            else:
                reply, position = self._run_uncommon(commands, position)
                is_guarded = is_guarded or _is_guarded(space)
            position += 1
            if type(reply) is not _STATUS:
                reply = self._charge(reply, min(position, len(commands)))
            replies.append(reply)
            if databases.stale is not None:
                update_indexes(space)
            if work_max:  # the limits are then those of the newest level, which no command changes
                space.spent_max = space.spent + change_bytes
                if space.spent > entry_bytes or space.looked > work_max:
                    self.stop = min(position, len(commands))
                if pending or databases.resizes != resizes:
                    self._check_memory(min(position, len(commands)))
            meter.commands += 1  # `WorkMeter.add_command` and `Stopwatch.lap`, inlined for SET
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

    def _check_memory(self, following: int) -> None:
        space = self._space
        space.check_memory()
        if space.state.settings.memory.outruns_eviction(self._sizes, space.databases):
            self.stop = following  # the origin holds the rest back

    def _run_uncommon(self, commands: list[list[bytes]], position: int) -> tuple[Reply, int]:
        """Run or refuse any command or transaction; return the reply, and the last position that it takes."""
        space, argv = self._space, commands[position]
        if _is_guarded(space):
            last = _last_of(commands, position)
            denied = refuse_foreign(space, argv, commands[position + 1 : last + 1] if last > position else ())
            if denied is not None:
                return denied, last
        if self._verdicts(position):
            return self._skip(commands, position)
        if space.full and (denied := refuse_growth(space, argv)) is not None:
            return denied, position
        if argv and argv[0] in HEADERS:
            count = count_commands(argv, len(commands) - position - 1)
            run = run_transaction if argv[0] == EXEC else run_transaction_once
            reply = run(space, commands, position, count)
            position += len(commands) if count is None else count
            space.position = position  # so a following read is ordered after the transaction's last command
            return reply, position
        if space.spent > space.spent_max:
            return OVER_BUDGET, position
        reply = _run_alone(space, argv)
        if reply is OVER_BUDGET:
            _use_up_budget(space)
        return reply, position

    def _charge(self, reply: Reply, following: int) -> Reply:
        """Charge a reply to the write budget, and return it as the client gets it (rule S5).

        A few bytes of log can ask for gigabytes of replies, on every replica.
        """
        space = self._space
        if type(reply) is _ERROR and self._work_max:
            if reply is _OVER_BUDGET:
                reply = command_too_large(space.limits.change_bytes)
            elif any(reply is one for one in HALTING):
                # A later command might be accepted, and overtake this one (rule P9).
                self.stop, self.halted = following, True
        space.spent += charged_size(space, reply)
        return reply

    # ------------------------------------------------------------ commands that raise

    def _verdicts(self, position: int) -> int:
        """Return how many verdicts say to skip the command at a position of the current entry."""
        return self.skips.count(position) + self.skips.count(ALL_COMMANDS) if self.skips else 0

    def _skip(self, commands: list[list[bytes]], position: int) -> tuple[Reply, int]:
        """Skip a command or transaction for a verdict; return the error and the last skipped position.

        If the command is wrapped in ONCE, its session stores the error. Otherwise a retry could run although
        the client was told that nothing was done (rule S2). A second verdict on the same command means that
        storing the error raised an exception too, so then nothing is stored.
        """
        space, argv, last = self._space, commands[position], position
        refusal = undone(space.index) if position in self.skips else skipped(space.index)
        note: CommandRecord | None = None
        if argv and argv[0] in HEADERS:
            count = count_commands(argv, len(commands) - position - 1)
            last += len(commands) if count is None else count
            if argv[0] == ONCE_EXEC and count is not None:
                note = CommandRecord(checksum_of(commands[position + 1 : last + 1]))
        elif (inner := unwrap_once(argv)) is not argv:
            note = CommandRecord(checksum_of(inner))
        reply: Reply = refusal
        if note is not None and self._verdicts(position) == 1:
            attempt = Attempt(note)
            reply = attempt.begin(space, argv)
            if attempt.admitted:
                reply = attempt.end(space, refusal)
        space.position = last
        return reply, last


def _is_guarded(space: Keyspace) -> bool:
    return space.state.shards.guarded >> space.database & 1 != 0 or space.state.slot_traffic.is_wanted


def _last_of(commands: list[list[bytes]], position: int) -> int:
    """Return the last position that the command or transaction at a position takes."""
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
        return call(runner[0], space, argv)
    if len(argv) > 1 and argv[0] == SHARD:  # not in `LOGGED`, so that `_run` sees a change of ownership
        return call(shard, space, argv)
    command = fitting(argv)
    if isinstance(command, ErrorReply):
        return command
    return NOT_LOGGED if command.handler is None or command.unlogged else call(command.handler, space, argv)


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
