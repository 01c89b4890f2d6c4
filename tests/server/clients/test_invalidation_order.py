"""Where an invalidation goes among the replies to a pipeline of reads that a long one has interrupted."""

from __future__ import annotations

import pytest

from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.server.clients.net.reply_queue import ReplyQueue
from balsadb.server.telemetry.counters import CommandCounts


@pytest.mark.parametrize(("first_read_at", "precedes"), [(7, True), (6, False)])
def test_it_precedes_them_if_all_have_seen_the_change(first_read_at, precedes):
    request = Request(ConnectionOrder(), RequestKind.READ, [[b"GET", b"k"], [b"KEYS", b"*"]], [], 2, 9)
    request.context = True
    request.look_at(first_read_at)
    request.interrupt().replies.append(b"value")
    request.look_at(8)
    queue = ReplyQueue(CommandCounts())
    queue.items.append(request)
    queue.unanswered = 2
    queue.push(b"invalidation", (7, 7))
    assert list(queue.items) == ([b"invalidation", request] if precedes else [request, b"invalidation"])
