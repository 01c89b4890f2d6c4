"""Lets a test verify that its commands have taken the direct path."""

from __future__ import annotations

from types import SimpleNamespace

from balsadb.redis.failover import Conversation
from balsadb.redis.inbox import Inbox


def count_direct_commands(monkeypatch):
    """Return the growing numbers of calls that were `sent` on the direct path, and `answered` there."""
    counts = SimpleNamespace(sent=0, answered=0)
    begin = Conversation.begin_directly
    finish = Inbox.accept

    def begin_directly(self, commands):
        data = begin(self, commands)
        counts.sent += bool(data)
        return data

    def accept(self, source):
        counts.answered += 1
        return finish(self, source)

    monkeypatch.setattr(Conversation, "begin_directly", begin_directly)
    monkeypatch.setattr(Inbox, "accept", accept)
    return counts


def in_pipeline(client, *commands, atomic=False):
    """Return the replies to a pipeline or a transaction, errors included; with asyncio, an awaitable."""
    pipe = client.pipeline(transaction=atomic)
    for words in commands:
        pipe.execute_command(*words)
    return pipe.execute(raise_on_error=False)


CALLS = {
    "lone": lambda r, key: r.execute_command("INCR", key),
    "script": lambda r, key: r.eval("return redis.call('INCR', KEYS[1])", 1, key),
    "pipeline": lambda r, key: in_pipeline(r, ("SET", "other", 1), ("INCR", key), ("KEYS", "b")),
    "transaction": lambda r, key: in_pipeline(r, ("GET", "b"), ("INCR", key), atomic=True),
    "long reply": lambda r, key: in_pipeline(r, ("INCR", key), ("GETRANGE", "large", 0, -1)),
}
"""A call of each kind that the direct path takes. Each increments a key once."""
