"""Pushes a message together with a receipt, so that it can be sent again after its session has ended.

A session ends if its client is cut off for a minute, and with a restore. The receipts are a sorted set with
the time of each sender's latest message. A sender has one message in flight, so the set stays small.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import dataclass
from time import time_ns
from typing import Any, Final

from kombu.utils.uuid import uuid

from balsadb.redis.kombu.limits import ALLOW_OOM

KEY: Final = "_kombu.receipts"
KEPT: Final = 10_000
KEPT_MICROSECONDS: Final = 24 * 3600 * 10**6
"""A receipt is dropped once it is this old, and there are `KEPT` newer ones."""
DELAY_MICROSECONDS: Final = 5 * 10**6
"""Celery's claim to send a chord's body lasts at least this long. Clocks are assumed to differ by less."""

# KEYS: the receipts and the list. ARGV: the receipt's name, its time, its `since`, and the message.
# A new name drops the two oldest, if they are due. An error leaves neither a message nor its receipt.
_PUSH: Final = f"""local last = redis.call('ZSCORE', KEYS[1], ARGV[1])
if last and tonumber(last) >= tonumber(ARGV[3]) then return 0 end
if not last then
local second = redis.call('ZRANGE', KEYS[1], 1, 1, 'WITHSCORES')[2]
if second and ARGV[2] - second > {KEPT_MICROSECONDS} and redis.call('ZCARD', KEYS[1]) > {KEPT} then
redis.pcall('ZPOPMIN', KEYS[1], 2)
end
end
redis.call('ZADD', KEYS[1], ARGV[2], ARGV[1])
local pushed = redis.pcall('LPUSH', KEYS[2], ARGV[4])
if type(pushed) == 'table' then redis.call('ZADD', KEYS[1], last or 0, ARGV[1]) end
return pushed"""


@dataclass(frozen=True)
class Receipt:
    """The proof that a message was pushed."""

    name: str
    time: int
    since: int
    """A stored receipt of this name is for the same message if it is not older than this."""

    def push(self, client: Any, prefix: str, key: str, message: str, is_exempt: bool) -> None:
        """Push a message unless that is done. If it `is_exempt`, a full database takes it too."""
        script = ALLOW_OOM + _PUSH if is_exempt else _PUSH
        client.eval(script, 2, prefix + KEY, prefix + key, self.name, self.time, self.since, message)


chord_part: Final[ContextVar[int | None]] = ContextVar("chord_part", default=None)
"""When the caller began to report a part of a chord, which may lead it to send the body."""
_idle: Final[list[Receipt]] = []
"""The latest receipt of each of this process's senders that has no message in flight."""
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_idle.clear)


def microseconds() -> int:
    """Return the time, as in a receipt."""
    return time_ns() // 1000


@contextlib.contextmanager
def receipt_for(queue: str, message: dict[str, Any]) -> Iterator[Receipt]:
    """Yield the receipt for all attempts to push a message."""
    now = microseconds()
    begun = chord_part.get()
    if begun is not None and (task := message["properties"].get("correlation_id")):
        # Several delayed parts may each find the chord complete, so they share the receipt of its body.
        is_delayed = now - begun > DELAY_MICROSECONDS
        yield Receipt(f"{task} {queue}", now, begun - DELAY_MICROSECONDS if is_delayed else now)
        return
    try:
        last = _idle.pop()
    except IndexError:
        last = Receipt(uuid(), 0, 0)
    now = max(now, last.time + 1)
    receipt = Receipt(last.name, now, now)
    try:
        yield receipt
    finally:
        _idle.append(receipt)
