"""Runs the transactions of a log entry."""

from __future__ import annotations

from collections.abc import Sequence

from balsadb.kv.apply.eviction import configure_and_measure
from balsadb.kv.apply.runners import (
    HEADERS,
    charged_size,
    run_inside,
)
from balsadb.kv.commands.node.config import CONFIG_SET, EVENTS
from balsadb.kv.commands.sessions import run_once
from balsadb.kv.protocol.event_classes import FOLLOWED
from balsadb.kv.search.indexes.write_limits import index_before_commit
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.removals import is_unchanged
from balsadb.kv.state.session_record import checksum_of
from balsadb.kv.store.overlay import exceeded_bytes
from balsadb.protocol.errors import (
    BAD_TRANSACTION,
    CROSSES_SHARDS,
    LEFT_SLOT,
    NOT_IN_TRANSACTION,
    OVER_BUDGET,
    CommandFailed,
    reply_too_long,
    transaction_too_large,
)
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import Blocked, NullArray, Reply


def count_commands(header: list[bytes], available: int) -> int | None:
    """Return the number of commands in a transaction's header, or None if it is malformed.

    In the header, the count is followed by the watched keys, each with its revision at the time of WATCH
    (rule S7).
    """
    words = HEADERS[header[0]]
    fits = len(header) >= words and (len(header) - words) % 2 == 0
    count = integer(header[words - 1]) if fits else None
    return count if count is not None and 0 <= count <= available else None


def run_transaction(
    space: Keyspace, commands: Sequence[list[bytes]], position: int, count: int | None
) -> Reply:
    """Run the transaction whose header is at `position`, atomically.

    As in Redis, a failing command does not stop the others. The whole transaction is rejected, without any
    change, if it is malformed, adds data to a full database, uses another shard or slot, has too long a
    reply, or exceeds the write budget (rule S5).
    """
    if count is None:
        return BAD_TRANSACTION  # the rest of the batch is skipped too, since the transaction's end is unknown
    if space.spent > space.spent_max:
        return OVER_BUDGET
    watched = commands[position][HEADERS[commands[position][0]] :]
    for at in range(0, len(watched), 2):
        if not is_unchanged(watched[at + 1], space.version(watched[at])):
            return NullArray()
    last = commands[position + count]
    configures = len(last) > 0 and last[0] == CONFIG_SET and space.features.settings_in_transactions
    stop = position + count if configures else position + count + 1
    try:
        reply = _run_queued(space, space.begin(), commands, position + 1, stop)
    finally:
        space.end()
    if configures and isinstance(reply, list):
        space.position = stop
        reply.append(_configure(space, last))
    return reply


def _configure(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run the CONFIG.SET that ends a transaction. It can't be rolled back, so it follows the commit."""
    caller, level = space.caller, space.features.level
    if caller is not None and (denied := caller.refuse(argv, space.database, level)) is not None:
        return denied
    if space.state.classes & FOLLOWED:
        # The change feed stays on. The client's node can't see to that, because a retry must have the same
        # words as the first attempt (rule S2).
        argv = [word + b"d" if at and argv[at - 1] == EVENTS else word for at, word in enumerate(argv)]
    return configure_and_measure(space, argv)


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
        if reply is CROSSES_SHARDS or reply is LEFT_SLOT:
            return reply
        if inner.full and reply is not None and reply is inner.no_room():
            return reply
        if reply is OVER_BUDGET:
            return _too_large(space, inner)
        size += charged_size(space, reply)
        if size > space.limits.reply_bytes:
            space.spent += inner.spent
            return reply_too_long(space.limits.reply_bytes)
        replies.append(reply)
        space.meter.add_command(0)
        if stopwatch is not None:
            stopwatch.lap(commands[inner.position])
    if inner.databases.stale is not None:
        try:
            index_before_commit(space, inner)
        except CommandFailed:
            return _too_large(space, inner)
    space.spent += inner.spent
    if space.spent > space.spent_max:
        return OVER_BUDGET
    space.commit()
    return replies


def _too_large(space: Keyspace, inner: Keyspace) -> Reply:
    space.spent = space.spent_max + 1  # the discarded transaction still uses up the write budget
    return transaction_too_large(exceeded_bytes(inner.records, inner.limits))


def run_transaction_once(
    space: Keyspace, commands: Sequence[list[bytes]], position: int, count: int | None
) -> Reply:
    """Run the transaction whose header is at `position` exactly once in its session (rule S2)."""
    if count is None:
        return BAD_TRANSACTION
    if space.spent > space.spent_max:
        return OVER_BUDGET
    words = commands[position + 1 : position + 1 + count]
    return run_once(
        space,
        commands[position],
        checksum_of(words),
        lambda: run_transaction(space, commands, position, count),
    )
