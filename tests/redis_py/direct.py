"""Lets a test verify that its commands have taken the direct path."""

from __future__ import annotations

from types import SimpleNamespace

from balsadb.redis.failover import Conversation


def count_direct_commands(monkeypatch):
    """Return the growing numbers of commands that were `sent` on the direct path, and `answered` there."""
    counts = SimpleNamespace(sent=0, answered=0)
    begin = Conversation.begin_directly
    finish = Conversation.is_direct_reply

    def begin_directly(self, argv):
        data = begin(self, argv)
        counts.sent += bool(data)
        return data

    def is_direct_reply(self, data):
        is_reply = finish(self, data)
        counts.answered += is_reply
        return is_reply

    monkeypatch.setattr(Conversation, "begin_directly", begin_directly)
    monkeypatch.setattr(Conversation, "is_direct_reply", is_direct_reply)
    return counts
