"""Faults that the proxy once had, as edits that put them back (`mutants/planting.py`)."""

from typing import NamedTuple

from mutants.planting import Edit


class Fault(NamedTuple):
    edits: tuple[Edit, ...]
    seeds: range
    """One of these must fail."""


def fault(*edits, seeds=range(1, 41)):
    return Fault(tuple(Edit(*edit) for edit in edits), seeds)


FAULTS = {
    "script-error-steers": fault(
        (
            "client.protocol.error_classes:judge_tagged",
            "if not error.by_node:",
            "if not error.by_node and judge(error.text) is ErrorClass.REFUSED:",
        ),
    ),
    "exec-retried-without-watches": fault(
        (
            "client.failover.transaction:Transaction.whole",
            "return _ending(kind, start + _watching(watched) + rest, argv)",
            "command = _ending(kind, start + _watching(watched) + rest, argv); "
            "command.brief = _ending(kind, start + rest, argv); return command",
        ),
        (
            "client.core.shard.call_queue:CallQueue.detach",
            "call.sequence = 0",
            "call.sequence = 0; call.command = call.command.brief or call.command",
        ),
        seeds=range(1, 200, 2),
    ),
    "needs-discard": fault(
        (
            "client.failover.transaction:Transaction.dry_run",
            '[b"CLERK", b"DISCARD"]',
            '[b"CLERK", b"DISCARD"] if any(map(is_discard, unanswered)) else [b"DISCARD"]',
        ),
    ),
    "stale-password-throws-out": fault(
        (
            "proxy.upstreams:Upstreams.share",
            "identity[0]",
            "core.status.server",
        ),
        ("client.failover.connection:FailoverConnection.advance", "replies.is_shared and", "False and"),
        seeds=range(2, 100, 2),
    ),
    "subscriber-restored-silently": fault(
        (
            "client.failover.position:SubscriberPosition.resumption",
            "self._is_resuming or self._adding",
            "False",
        ),
    ),
    "half-close-loses-pop": fault(
        (
            "proxy.client:ProxyClient.end",
            "self.advance()",
            "self.close() if self.connection.is_blocked else self.advance()",
        ),
    ),
    "xread-misses-entry": fault(
        ("client.protocol.stream_ends:ask_for_ends", "if keys else None", "if False else None"),
    ),
    "waiter-loses-place": fault(
        (
            "client.core.connection.connection:Connection.interrupt_at",
            "bool(self.dialect.heartbeat)",
            "False",
        ),
        (
            "client.core.connection.connection:Connection.interrupt",
            "if not self.dialect.heartbeat:",
            "if not self.dialect.heartbeat or wait._interrupt_at > self._context.now:",
        ),
        seeds=range(100, 301, 100),
    ),
}
