"""Runs commands outside the log, on a keyspace that can't change the state (`Keyspace.make_reader`).

An exception in such a command becomes an error reply.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

from balsadb.errors import LocalFault
from balsadb.kv.apply.acl import DEFAULT
from balsadb.kv.apply.foreign import refuse_foreign
from balsadb.kv.apply.notifications import notify_misses
from balsadb.kv.apply.runners import (
    ANY_COUNT,
    READS,
    SCANS,
    call,
    charged_size,
    fitting,
    name_of,
)
from balsadb.kv.commands.keys import memory
from balsadb.kv.commands.lists import elements as lists
from balsadb.kv.commands.spec import Handler, Kind
from balsadb.kv.commands.table import lookup
from balsadb.kv.protocol.batch import EXEC
from balsadb.kv.protocol.event_classes import MISS
from balsadb.kv.state.faults import Fault
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.page_ownership import owner_among
from balsadb.kv.state.removals import is_unchanged
from balsadb.kv.store.shared_ids import DamagedTree
from balsadb.protocol.errors import (
    LEFT_SLOT,
    NOT_A_READ,
    NOT_IN_TRANSACTION,
    READ_FAILED,
    USES_NOT_COUNTED,
    damaged_key,
    reply_too_long,
)
from balsadb.protocol.reply import Blocked, ErrorReply, NullArray, Reply
from balsadb.protocol.wrappers import (
    EXEC_READ,
    HEADER_ARGUMENTS,
    RUN_AS,
    run_as_database,
    unwrap_run_as,
    unwrap_transactions,
    watched_by,
)

_READS: Final = READS  # a module-level alias: mypyc looks up an imported name on every use


def run_read(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run one command that changes nothing."""
    is_guarded = space.state.shards.guarded >> space.database & 1
    if is_guarded and (denied := refuse_foreign(space, argv, ())) is not None:
        return denied
    if space.state.events & MISS and argv:
        notify_misses(space, argv)
    runner = _READS.get(argv[0]) if argv else None
    if runner is not None and runner[1] <= len(argv) <= runner[2]:
        return call(runner[0], space, argv)
    command = fitting(argv)
    if isinstance(command, ErrorReply):
        return command
    if command.kind is not Kind.READ or command.handler is None:
        return NOT_A_READ
    return call(command.handler, space, argv)


def _read_as(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run a read with its user's current ACL permissions (rule S7).

    `argv` is `ACL.AS name born database command [argument ...]`, where `born` is the log index at which the
    user was created.
    """
    if argv[HEADER_ARGUMENTS] == EXEC_READ:
        return _read_wrapped_transaction(space, argv)
    command = argv[HEADER_ARGUMENTS:]
    account = None if argv[1] == DEFAULT else space.state.users.find(argv[1], int(argv[2]))
    database = run_as_database(argv)
    if account is not None and (refusal := account.refuse(command, database)) is not None:
        return refusal
    space.select(database)
    space.caller = account  # if the command is a script, each command that it calls gets an ACL check
    reply = run_read(space, command)
    space.caller = None
    space.select(0)
    return reply


def _read_wrapped_transaction(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run an EXEC.READ, which may be inside an ACL.AS, unless a watched key has changed (rule S7)."""
    commands = []
    for command in unwrap_transactions([argv]):
        commands.append(command)
        space.meter.add(1)
    if watched := watched_by(unwrap_run_as(argv)):
        space.select(run_as_database(argv) if argv[0] == RUN_AS else 0)
        refusal = _check_watched(space, watched, commands)
        space.select(0)
        if refusal is not None:
            return refusal
    return run_read_transaction(space, commands)


def _check_watched(space: Keyspace, watched: list[bytes], commands: list[list[bytes]]) -> Reply:
    """Return the reply to a transaction that must not run because of its watched keys; else None."""
    if space.state.shards.guarded:
        denied = refuse_foreign(space, [EXEC, b"", *watched], [unwrap_run_as(argv) for argv in commands])
        if denied is not None:
            return denied
    for at in range(0, len(watched), 2):
        space.meter.add(1)
        if not is_unchanged(watched[at + 1], space.version(watched[at])):
            return NullArray()
    return None


def _without_uses(handler: Handler) -> Handler:
    """Make OBJECT FREQ return the error that `redis-cli --hotkeys` expects when accesses are not counted.

    This is for reads outside the log, below feature level 8. There a logged OBJECT FREQ returns 0, as in
    older versions, because a session may store the reply, and all replicas must store the same.
    """

    def run(space: Keyspace, argv: list[bytes]) -> Reply:
        reply = handler(space, argv)
        return USES_NOT_COUNTED if reply == 0 and argv[1].upper() == b"FREQ" else reply

    return run


READS[b"MEMORY"] = READS[b"memory"] = memory.unlogged_memory, *READS[b"MEMORY"][1:]
READS[b"OBJECT"] = READS[b"object"] = _without_uses(READS[b"OBJECT"][0]), *READS[b"OBJECT"][1:]
READS[b"BLMPOP"] = lists.wait_for_list, 5, ANY_COUNT
READS[RUN_AS] = _read_as, HEADER_ARGUMENTS + 1, ANY_COUNT
READS[EXEC_READ] = _read_wrapped_transaction, 2, ANY_COUNT


def run_read_transaction(space: Keyspace, commands: Sequence[list[bytes]]) -> Reply:
    """Run a transaction that changes nothing."""
    space.streamed_bytes = 0  # a streamed range closes the view
    return space.state.search_cache.run_repeatably(space, partial(_run_commands, space, commands))


def _run_commands(space: Keyspace, commands: Sequence[list[bytes]]) -> Reply:
    if space.state.shards.guarded and commands:
        space.select(run_as_database(commands[0]) if commands[0][0] == RUN_AS else 0)
        denied = refuse_foreign(space, [EXEC, b""], [unwrap_run_as(argv) for argv in commands])
        space.select(0)
        if denied is not None:
            return denied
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
        elif reply is LEFT_SLOT:
            return reply
        size += charged_size(space, reply)
        if size > space.limits.reply_bytes:
            return reply_too_long(space.limits.reply_bytes)
        replies.append(reply)
        space.meter.add_command(0)
        if stopwatch is not None:
            stopwatch.lap(argv)
    return replies


def read_failed(space: Keyspace, argv: list[bytes], error: Exception) -> Reply:
    """Return the error reply for a read that raised an exception. A read needs no rollback."""
    if isinstance(error, LocalFault):
        raise error
    space.recover()
    if isinstance(error, DamagedTree) and (key := owner_among(space, argv[1:], error)) is not None:
        return damaged_key(key)
    space.observed.failed_reads.append(Fault(0, 0, name_of(argv), error))
    return READ_FAILED
