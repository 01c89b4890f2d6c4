"""Lets Celery declare a queue that exists although the disks are full.

It declares the queue with SADD before a connection's first message, and only that message shows whether a
task sends it. If the sets have those members already, a read proves that the write would change nothing.
"""

from __future__ import annotations

from functools import partial

from balsadb.client.failover.pipeline import Pipeline
from balsadb.client.failover.replies import Pending, has_met_full_disks
from balsadb.client.failover.routes import READ
from balsadb.client.failover.transaction import Transaction
from balsadb.proxy.workers import declared_bindings


def check_declaration(pipeline: Pipeline, finished: Pending, replies: list[bytes]) -> list[bytes]:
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
    then = partial(_checked, replies, header + b":1\r\n" * len(bindings), unchanged)
    pipeline.run_alone(pipeline.policy.submit(check.whole([b"EXEC"], {})), then, shows=False)
    return []


def _checked(refused: list[bytes], all_exist: bytes, unchanged: bytes, check: Pending) -> list[bytes]:
    return [*refused[:-1], unchanged] if check.call.reply == all_exist else refused
