"""Stores the bindings of Celery's queues again in a restored cluster, whose backup may be older than they.

An exchange silently drops a task for which it has no binding. A disconnect would not do: a worker would
requeue its running tasks, and a sender's pool would reconnect without declaring anything.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

from balsadb.client.core.call import Call
from balsadb.client.core.cluster.cluster_map import ClusterMap
from balsadb.client.failover.replies import has_failed
from balsadb.client.failover.state import Identity
from balsadb.client.protocol.encoding import Command, Kind, unchecked

BINDINGS_MAX: Final = 16_384
RETRY_SECONDS: Final = 5.0

Entry: TypeAlias = tuple[int, bytes, bytes]
"""A database, the key of a set, and a member."""


class Bindings:
    """The bindings that the clients of one proxy have declared."""

    def __init__(self, cluster: ClusterMap, submit: Callable[[Identity, Command], Call]) -> None:
        self.cluster = cluster
        self._submit = submit
        self._identities: dict[Entry, Identity] = {}
        self._holders: dict[Entry, int] = {}
        """How many connected clients have declared each entry."""
        self._released: dict[Entry, None] = {}
        self._calls: dict[Entry, Call] = {}
        self._replacements = cluster.replacements
        self._retry_at = 0.0

    def add(self, entry: Entry, identity: Identity, held: dict[Entry, None]) -> None:
        """Record a declaration, also among those that its client holds."""
        if entry in self._identities or max(len(self._identities), len(held)) < BINDINGS_MAX:
            self._identities[entry] = identity
            self._holders[entry] = self._holders.get(entry, 0) + (entry not in held)
            held[entry] = None

    def remove(self, entry: Entry, held: dict[Entry, None]) -> None:
        """Forget a binding that a client has deleted."""
        self._identities.pop(entry, None)
        self._calls.pop(entry, None)
        if entry in held:
            del held[entry]
            self.release(entry)

    def release(self, entry: Entry) -> None:
        """Note that a client no longer holds a binding."""
        self._holders[entry] -= 1
        if not self._holders[entry]:
            del self._holders[entry]
            self._released[entry] = None

    def is_renewing(self, database: int, key: bytes) -> bool:
        """Tell whether a set may still lack some of its bindings."""
        self._follow_cluster()
        return any(entry[:2] == (database, key) and not call.done for entry, call in self._calls.items())

    def sweep(self, now: float) -> None:
        """Repeat failed writes, and forget the bindings of departed clients. Call this periodically."""
        self._follow_cluster()
        if now >= self._retry_at:
            self._retry_at = now + RETRY_SECONDS
            for entry, call in list(self._calls.items()):
                if has_failed(call) or call.refusal.startswith(b"OOM"):
                    self._store(entry)
                elif call.done:
                    del self._calls[entry]
        for entry in list(self._released):
            # A worker that has left in an outage will return.
            if not (self.cluster.owner(entry[0]).is_failing or entry in self._calls):
                del self._released[entry]
                if entry not in self._holders:
                    self.remove(entry, {})

    def _follow_cluster(self) -> None:
        if self._replacements != self.cluster.replacements:
            self._replacements = self.cluster.replacements
            for entry in self._identities:
                self._store(entry)

    def _store(self, entry: Entry) -> None:
        command = unchecked(Kind.ONCE, [b"SADD", entry[1], entry[2]])
        self._calls[entry] = self._submit(self._identities[entry], command)
