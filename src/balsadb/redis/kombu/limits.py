"""Lets a worker drain its queues while the cluster refuses to add data.

A worker binds its queues, takes a lock to restore messages, and may record a message in a second step.
If `maxmemory` or full disks refuse such a write, the worker exits. These writes only move a message or add a
few bytes, so they are repeated in a script with the flag `allow-oom`. New messages are still refused.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextvars import ContextVar
from functools import wraps
from typing import Any, Final

import redis

from balsadb.redis.connection import Blocking

ALLOW_OOM: Final = "#!lua flags=allow-oom\n"
_SCRIPT: Final = f"{ALLOW_OOM}return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))".encode()
_ADDING: Final = frozenset(b"HSET LPUSH RPUSH SADD SET ZADD".split())
_is_exempt: Final = ContextVar("is_exempt", default=False)


def is_out_of_room(error: Exception) -> bool:
    """Tell whether `maxmemory` or full disks have refused a command or a transaction."""
    said: str = getattr(error, "said", "")
    return said.startswith("OOM ") or (said.startswith("EXECABORT ") and ": OOM " in said)


def despite_limits[**P, T](method: Callable[P, T]) -> Callable[P, T]:
    """Wrap a method of kombu, so that it runs again with its writes exempt if it fails with -OOM."""

    @wraps(method)
    def wrapped(*args: P.args, **named: P.kwargs) -> T:
        try:
            return method(*args, **named)
        except redis.ResponseError as error:
            if not is_out_of_room(error):
                raise
        token = _is_exempt.set(True)
        try:
            return method(*args, **named)
        finally:
            _is_exempt.reset(token)

    return wrapped


class Exempting(Blocking):
    """Mixin for the connections of `despite_limits`."""

    def _split(self, words: Sequence[Any]) -> list[bytes]:
        argv = super()._split(words)
        if _is_exempt.get() and len(argv) > 1 and argv[0].upper() in _ADDING:
            return [b"EVAL", _SCRIPT, b"1", argv[1], argv[0], *argv[2:]]
        return argv
