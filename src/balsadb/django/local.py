"""A cache in the process that is never older than the request.

A read sees every write that was acknowledged before its request began, and every earlier write of its own
process. It is never more than `AGE_MAX` old. Outside a request, every read asks the cluster.

All entries come from one connection, whose node sends an invalidation when one changes. A *check* collects
those: a linearizable read, and then any other command (see `TrackedConnection`). After it, the entries
reflect all writes that were acknowledged before the read was sent. The process's own writes drop their keys
directly.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from threading import Lock
from time import monotonic
from typing import Any, Final

import redis

from balsadb.client.config.log import warn
from balsadb.django.entries import Entries, Entry
from balsadb.redis.tracked import TrackedConnection

AGE_MAX: Final = 0.1
"""Seconds for which a check holds."""
REFUSED_SECONDS: Final = 60.0
"""For this long after the cluster has refused a command of the local cache, all reads bypass it."""

_NO_EXPIRY: Final = -1
_NO_KEY: Final = -2
"""Replies of PTTL."""


class LocalCache:
    """Answers reads from its entries, and fetches what is missing. It belongs to one process."""

    def __init__(self, pool: Any, bytes_max: int) -> None:
        self.entries = Entries(bytes_max)
        self._pool = pool
        self._connection: TrackedConnection | None = None
        self._asking = Lock()  # guards the connection. A thread that finds it locked uses the pool
        self._read_at = -inf  # when the connection's latest answered read was sent
        self._checked_at = -inf  # the entries reflect all writes that were acknowledged before this
        self._refusal = ""
        self._refused_until = -inf

    def read(self, keys: list[bytes], began_at: float) -> dict[bytes, bytes | None]:
        """Return the values for a request that began at a time. The caller asks the cluster for the rest."""
        now = monotonic()
        since = max(began_at, now - AGE_MAX)
        found = self.entries.find(keys, now) if self._checked_at > since else {}
        if len(found) == len(keys) or now < self._refused_until or self._asking.locked():
            return found
        with self._asking:  # after `acquire`, a signal handler's exception could leave it locked
            try:
                return self._complete(keys, since)
            except (redis.ResponseError, redis.AuthenticationError) as error:
                self._close()
                self._note_refusal(str(error))
                return {}
            except BaseException:
                self._close()
                raise

    def disconnect(self) -> None:
        """Close the connection, and forget all entries."""
        with self._asking:
            self._close()

    def _complete(self, keys: list[bytes], since: float) -> dict[bytes, bytes | None]:
        if self._checked_at <= since and self.entries.find(keys, monotonic()):
            self._check(since)
        found = self.entries.find(keys, monotonic())
        if missing := [key for key in keys if key not in found]:
            found |= self._fetch(missing)
        return found

    def _check(self, since: float) -> None:
        if self._read_at <= since:
            # It names no key, since a node reports only the changes after the latest read of a key.
            self._ask([("DBSIZE",)])
        self._ask([("PING",)], is_read=False)

    def _fetch(self, keys: list[bytes]) -> dict[bytes, bytes | None]:
        self.entries.expect(keys)
        sent_at = monotonic()
        *lives, values = self._ask([*[("PTTL", key) for key in keys], ("MGET", *keys)])
        for key, life_ms, value in zip(keys, lives, values, strict=True):
            if (value is None) == (life_ms == _NO_KEY):  # else it has changed between the two commands
                lasts = life_ms in (_NO_EXPIRY, _NO_KEY)
                self.entries.store(key, Entry(value, inf if lasts else sent_at + life_ms / 1000))
        return dict(zip(keys, values, strict=True))

    def _ask(self, commands: Sequence[Sequence[Any]], is_read: bool = True) -> list[Any]:
        """Return the replies to commands, which also complete the check that the read before has begun."""
        if self._connection is not None and not self._connection.is_intact:
            self._close()
        if self._connection is None:
            self._connection = TrackedConnection(self._pool, self.entries.drop)
            self._connection.open()
        sent_at = monotonic()
        replies = self._connection.ask(commands)
        if self._connection.is_intact:
            self._checked_at = self._read_at
            if is_read:
                self._read_at = sent_at
        else:
            self._close()
        return replies

    def _close(self) -> None:
        """Forget all entries, since no node would tell of their changes."""
        self.entries.drop(None)
        connection = self._connection
        self._connection = None
        if connection is not None:
            connection.close()

    def _note_refusal(self, text: str) -> None:
        self._refused_until = monotonic() + REFUSED_SECONDS
        if text != self._refusal:
            self._refusal = text
            warn(f"local_cache is not used, and every read asks the cluster: {text}")
