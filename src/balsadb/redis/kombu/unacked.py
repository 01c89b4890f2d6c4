"""kombu's records of unacknowledged messages, which are requeued in one step.

kombu requeues under a WATCH of all records, and so starts again whenever any worker takes or acknowledges a
message. Here a script compares only the record in question.
"""

from __future__ import annotations

import contextlib
import hashlib
import logging
from functools import partial
from time import time
from typing import Any, Final

from kombu.transport import redis as theirs
from kombu.transport import virtual
from kombu.utils.encoding import str_to_bytes
from kombu.utils.json import dumps, loads
from redis.exceptions import NoPermissionError

from balsadb.redis.kombu.delivery import Delivery
from balsadb.redis.kombu.limits import ALLOW_OOM, despite_limits
from balsadb.redis.kombu.settle import Settler

# KEYS: the hash and the index of records, then the lists to push onto. ARGV: the tag, the SHA-1 of the record
# as it was read, the push command and the message. A record that has changed belongs to another delivery:
# kombu's own workers use a tag again.
_REQUEUE: Final = f"""{ALLOW_OOM}if redis.sha1hex(redis.call('HGET', KEYS[1], ARGV[1]) or '') ~= ARGV[2] then
return 0
end
redis.call('HDEL', KEYS[1], ARGV[1])
redis.call('ZREM', KEYS[2], ARGV[1])
for i = 3, #KEYS do redis.call(ARGV[3], KEYS[i], ARGV[4]) end
return 1""".encode()

BATCH: Final = 200
"""Number of messages that a stopping worker requeues in one pipeline."""

_log: Final = logging.getLogger(__name__)


class QoS(theirs.QoS):
    """kombu's record of unacknowledged messages."""

    _vrestore_count: int
    _append_broadcast = despite_limits(theirs.QoS.append)
    _restore_with_watch = despite_limits(theirs.QoS.restore_by_tag)

    def __init__(self, *args: Any, **named: Any) -> None:
        super().__init__(*args, **named)
        self._settler = Settler(self.channel)

    @property
    def keys(self) -> list[str]:
        """The full keys of the hash of records and of its index."""
        return [self.channel.global_keyprefix + key for key in (self.unacked_key, self.unacked_index_key)]

    def append(self, message: Any, delivery_tag: str) -> None:
        """Note that a message is delivered, and record it unless that is done."""
        self._settler.note_consumer()
        payload = message._raw
        if not isinstance(payload, Delivery):
            self._append_broadcast(message, delivery_tag)
            return
        if not payload.is_recorded:
            self._record(payload, delivery_tag)
        virtual.QoS.append(self, message, delivery_tag)

    @despite_limits
    def _record(self, payload: Delivery, tag: str) -> None:
        with self.pipe_or_acquire() as pipe:
            pipe.zadd(self.unacked_index_key, {tag: time()})
            pipe.hset(self.unacked_key, tag, dumps([payload, "", payload.queue]))
            pipe.execute()

    def ack(self, delivery_tag: str) -> None:
        """Remove the record of a message that is done. Only an event loop can read the reply later."""
        if self.channel.connection.cycle.loop is None or self.channel.closed:
            self.forget(delivery_tag)
        else:
            self.channel.acks.send(self.keys[0], self.keys[1], delivery_tag)
        virtual.QoS.ack(self, delivery_tag)

    def forget(self, tag: str) -> None:
        """Remove a record."""
        self._settler.run(lambda: self._remove_from_indices(tag).execute())

    def reject(self, delivery_tag: str, requeue: bool = False) -> None:
        """Drop or requeue a message. After requeueing, kombu 5.3 would remove the next taker's record."""
        if requeue:
            self._settler.run(partial(self.restore_by_tag, delivery_tag, leftmost=True))
        else:
            self.forget(delivery_tag)
        virtual.QoS.ack(self, delivery_tag)

    def restore_unacked(self, client: Any = None) -> None:
        """Requeue the delivered messages, except those whose acknowledgement may still be in flight."""
        self._flush()
        tags = list(self._delivered)  # thousands, if tasks have a countdown
        try:
            with self.channel.conn_or_acquire(client) as connected:
                for start in range(0, len(tags), BATCH):
                    self._requeue(connected, tags[start : start + BATCH])
        except NoPermissionError:
            super().restore_unacked(client)
        self._delivered.clear()

    def _requeue(self, client: Any, tags: list[str]) -> None:
        with client.pipeline(transaction=False) as pipe:
            for tag in tags:
                pipe.hget(self.unacked_key, tag)
            for tag, record in zip(tags, pipe.execute(), strict=True):
                pipe.eval(*self._requeue_arguments(tag, record, leftmost=False, was_delivered=True))
            pipe.execute()

    def restore_visible(self, *args: Any, **named: Any) -> None:
        """Requeue the messages whose visibility timeout has passed."""
        calls, restore = self._vrestore_count, super().restore_visible

        def attempt() -> None:
            self._vrestore_count = calls  # kombu acts only on every tenth call, and would skip a retry
            restore(*args, **named)

        despite_limits(attempt)()

    def restore_by_tag(
        self, tag: str | bytes, client: Any = None, leftmost: bool = False, was_delivered: bool = True
    ) -> None:
        """Move a recorded message to the front of its queue, or with `leftmost` to the back.

        It is marked as redelivered if it `was_delivered`.
        """
        with self.channel.conn_or_acquire(client) as client:
            record = client.hget(self.unacked_key, tag)
            try:
                client.eval(*self._requeue_arguments(tag, record, leftmost, was_delivered))
            except NoPermissionError:
                self._restore_with_watch(tag, client, leftmost)

    def _requeue_arguments(
        self, tag: str | bytes, found: str | bytes | None, leftmost: bool, was_delivered: bool
    ) -> list[str | bytes | int]:
        """Return the arguments of the EVAL that requeues the record that was `found` under a tag."""
        record = str_to_bytes(found or b"")
        lists, message = self._route(record, was_delivered) if record else ([], "")
        keys = self.keys + lists
        digest = hashlib.sha1(record, usedforsecurity=False).hexdigest()
        return [_REQUEUE, len(keys), *keys, tag, digest, "LPUSH" if leftmost else "RPUSH", message]

    def _route(self, record: bytes, was_delivered: bool) -> tuple[list[str], str]:
        """Return the keys of the lists that a record's message goes to, and the message to push."""
        try:
            payload, exchange, routing_key = loads(record)
        except Exception:
            _log.critical("Dropping an unreadable message: %r", record[:4096], exc_info=True)
            return [], ""
        if was_delivered:
            with contextlib.suppress(KeyError, TypeError):
                payload["headers"]["redelivered"] = True
                payload["properties"]["delivery_info"]["redelivered"] = True
        channel = self.channel
        priority = channel._get_message_priority(payload, reverse=False)
        lists = [
            channel._q_for_pri(queue, priority) for queue in channel._lookup(exchange, routing_key) if queue
        ]
        return [channel.global_keyprefix + key for key in lists], dumps(payload)
