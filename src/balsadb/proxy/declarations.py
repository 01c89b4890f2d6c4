"""Lets Celery declare a queue although the disks are full.

It declares the queue with SADD before a connection's first message, and only that message shows whether a
task sends it. If the sets have those members already, a read proves that the write would change nothing.
Otherwise it must wait for room, or a task would lose its successor.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from balsadb.client.failover.pipeline import Pipeline
from balsadb.client.failover.replies import Pending, has_met_full_disks, last_reply
from balsadb.client.failover.routes import READ
from balsadb.client.failover.transaction import Transaction
from balsadb.proxy.workers import declared_bindings


def check_declaration(
    pipeline: Pipeline, finished: Pending, replies: list[bytes], wait_for_room: Callable[[], None]
) -> list[bytes]:
    """Return the replies of a finished call, or keep those of a refused declaration until it is checked."""
    if not has_met_full_disks(finished.call):
        return replies
    if pipeline.replies.due or pipeline.has_ended or pipeline.state.watched or not finished.shows:
        return replies
    command = finished.call.command
    bindings = declared_bindings(command)
    if not bindings:
        return replies
    check = Transaction(False, b"")
    for binding in bindings:
        check.add([b"SISMEMBER", *binding], READ, False)
    header = b"*%d\r\n" % len(bindings)
    unchanged = header * command.is_transaction + b":0\r\n" * len(bindings)

    def checked(pending: Pending) -> list[bytes]:
        if pending.call.reply == header + b":1\r\n" * len(bindings):
            return [*replies[:-1], unchanged]
        wait_for_room()
        pipeline.run_alone(pipeline.policy.submit(command), partial(_declared, replies), shows=False)
        return []

    pipeline.run_alone(pipeline.policy.submit(check.whole([b"EXEC"], {})), checked, shows=False)
    return []


def _declared(refused: list[bytes], again: Pending) -> list[bytes]:
    return [*refused[:-1], last_reply(again.call)]
