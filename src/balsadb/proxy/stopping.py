"""Answers the commands that a stopping proxy can't finish. A library would resend all of a cut pipeline."""

from __future__ import annotations

from typing import Final

from balsadb.client.failover.connection import FailoverConnection
from balsadb.client.failover.replies import failed_call, may_have_written
from balsadb.errors import NotApplied, OutcomeUnknown

STOPPED: Final = "the proxy has stopped before the cluster answered"
NOT_RUN: Final = b"-CLUSTERDOWN the proxy has stopped before the cluster answered\r\n"
MAY_HAVE_RUN: Final = b"-UNKNOWN the proxy has stopped before the cluster answered\r\n"


def fail_calls(connection: FailoverConnection, now: float) -> None:
    """Fail the commands in flight."""
    replies = connection.replies
    for pending in replies.due:
        call = pending.call
        if not call.done:
            if not replies.is_shared:
                connection.core.abandon(call)
            error = OutcomeUnknown(STOPPED) if may_have_written(call) else NotApplied(STOPPED)
            pending.call = failed_call(call.command, error, now)


def answer_as_not_run(connection: FailoverConnection) -> None:
    """Answer an open transaction and the queued commands."""
    connection.transactions.refuse(NOT_RUN)
    while connection.queued:
        connection.queued.popleft()
        connection.replies.say(NOT_RUN)
