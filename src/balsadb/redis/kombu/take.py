"""Takes messages from their queue and records them as unacknowledged, in one step.

kombu pops with BRPOP and records afterwards, so a worker that dies in between loses the message. Here a
script does both. A script can't block, so an idle worker waits with `BLMPOP ... NOPOP`, which takes nothing.
Like BRPOP it watches all queues and priorities at once, and a message wakes only one worker of each node.

A worker with an event loop takes up to its prefetch limit. It gets one in each iteration of that loop, as
from kombu: Celery acknowledges between two iterations, and must do so before the next task runs. The pool
`solo` runs its tasks inside the loop, where messages would wait behind a long one. So the size of a batch
starts at one, and doubles only while batches are delivered quickly.

If the cluster refuses either command, because of the user's permissions or its feature level, the channel
uses kombu's own commands for a while.
"""

from __future__ import annotations

import contextlib
import logging
from collections import deque
from math import inf
from queue import Empty
from time import monotonic, time
from typing import Any, Final, Literal

import redis
from kombu.transport import redis as theirs
from kombu.utils.encoding import bytes_to_str
from kombu.utils.json import loads
from kombu.utils.uuid import uuid

from balsadb.redis.errors import NotApplied, OutcomeUnknown
from balsadb.redis.kombu.acks import Acks
from balsadb.redis.kombu.delivery import Delivery
from balsadb.redis.kombu.limits import ALLOW_OOM
from balsadb.redis.kombu.timeouts import is_waiting

REFUSED_SECONDS: Final = 10.0
"""How long a channel uses kombu's own commands after a refusal."""

TAKEN_MAX: Final = 64
TAKEN_BYTES_MAX: Final = 256 * 1024
"""A step takes no further message once it has `TAKEN_MAX`, or this many bytes."""
HELD_SECONDS: Final = 0.1
"""What is left of a batch after this time goes back to its queue."""

# KEYS: kombu's hash and index of records, then the lists. ARGV: the time, how many messages to take at most,
# a unique prefix for their tags, then each list's queue, or nothing if its consumer does not acknowledge.
# Returns the number of the first list with messages, whether more may wait, and each message with its tag.
# A message that can't be recorded has no tag, and is taken alone. So is any message while other lists have
# some, so that queues take turns.
#
# A record has a new tag, and names the queue and no exchange (`delivery.py`). So any worker, also
# kombu's own, restores just this copy, even if it has not declared the exchange.
_TAKE: Final = f"""{ALLOW_OOM}local lists = {{unpack(KEYS, 3)}}
local n = #lists
lists[n + 1] = 0
local popped = redis.call('BRPOP', unpack(lists))
if not popped then return nil end
local i, message, left, room = 1, popped[2], tonumber(ARGV[2]), {TAKEN_BYTES_MAX}
while lists[i] ~= popped[1] do i = i + 1 end
local queue, taken, filled = ARGV[i + 3], {{i, 0}}, redis.pcall('EXISTS', unpack(lists, 1, n))
if filled ~= 1 then left = 1 end
while message do
local ok, p = false, nil
if queue ~= '' then ok, p = pcall(function() return cjson.decode(message).properties end) end
ok = ok and type(p) == 'table' and type(p.delivery_tag) == 'string' and type(p.delivery_info) == 'table'
if not ok then
if #taken > 2 then redis.call('RPUSH', lists[i], message) else taken = {{i, 0, message, ''}} end
break
end
local tag = ARGV[3] .. '-' .. left
redis.call('ZADD', KEYS[2], ARGV[1], tag)
redis.call('HSET', KEYS[1], tag, '[' .. message .. ',"",' .. cjson.encode(queue) .. ']')
taken[#taken + 1] = message
taken[#taken + 1] = tag
left, room = left - 1, room - #message
popped = left > 0 and room > 0 and redis.call('BRPOP', lists[i], 0)
message = popped and popped[2]
end
if #taken > 4 then filled = redis.call('EXISTS', lists[i]) end
if filled ~= 0 then taken[2] = 1 end
return taken""".encode()

_log: Final = logging.getLogger(__name__)


class Taking(theirs.Channel):
    """kombu's Redis channel, with an atomic pop."""

    _in_poll: Any
    _sent: Literal["take", "wait", "pop"] = "pop"
    """The command whose reply is awaited; "pop" is kombu's own."""
    _may_have_more = True
    _refused_until = -inf
    _refusal = ""
    _batch = 1
    """How many messages the latest step could take."""
    _tags = ""
    """The prefix of their tags."""
    _taken_at = -inf

    def __init__(self, *args: Any, **named: Any) -> None:
        self._no_ack: set[str] = set()
        self._lists: list[tuple[str, str]] = []  # the key and the queue of each list in the command sent
        self.taken: deque[tuple[str, bytes, str]] = deque()
        """The queue, the message and the tag of each message that is taken and not yet delivered."""
        self.acks = Acks(lambda: self.pool.connection_class(**self.pool.connection_kwargs))
        super().__init__(*args, **named)

    def basic_consume(self, queue: str, no_ack: bool, *args: Any, **named: Any) -> Any:
        """Consume from a queue."""
        (self._no_ack.add if no_ack else self._no_ack.discard)(queue)
        return super().basic_consume(queue, no_ack, *args, **named)

    def basic_get(self, queue: str, no_ack: bool = False, **named: Any) -> Any:
        """Return the next message of a queue, or None."""
        if no_ack or not self._is_atomic:
            return super().basic_get(queue, no_ack, **named)
        with self.conn_or_acquire() as client:
            try:
                words = self._take_from(self._lists_of([queue]), set(), 1, uuid())
                reply = client.execute_command(*words)
            except redis.ResponseError as error:
                self._note_refusal(error)
                return super().basic_get(queue, no_ack, **named)
            if hasattr(self, "_maybe_update_queues_expire"):  # kombu 5.7
                self._maybe_update_queues_expire(client, queue)
        if not reply:
            return None
        payload = self._read_payload(queue, reply[2], bytes_to_str(reply[3]))
        message = self.Message(payload, channel=self)
        self.qos.append(message, message.delivery_tag)
        return message

    def _get(self, queue: str) -> Delivery:
        return Delivery(super()._get(queue), queue)

    def close(self) -> None:
        """Requeue the messages that were taken for the channel but not delivered, and close it."""
        if self._in_poll and self._sent != "pop":
            self._in_poll = None
            with contextlib.suppress(Empty, *self.connection_errors):  # the records outlive the channel
                if self._sent == "take":
                    self._keep(self._read_reply())
        with contextlib.suppress(*self.connection_errors):
            self._give_back()
        self.acks.close()
        super().close()

    @property
    def _is_atomic(self) -> bool:
        return self.ack_emulation and monotonic() >= self._refused_until

    def _note_refusal(self, error: redis.ResponseError) -> None:
        self._refused_until = monotonic() + REFUSED_SECONDS
        if str(error) != self._refusal:
            self._refusal = str(error)
            _log.warning(
                "Messages are popped and recorded in two steps, so a killed worker may lose one. One step "
                "needs feature level 5 and the permissions +eval and +blmpop. The cluster said: %s",
                error,
            )

    def _lists_of(self, queues: list[str]) -> list[tuple[str, str]]:
        return [
            (self.global_keyprefix + self._q_for_pri(queue, priority), queue)
            for priority in self.priority_steps
            for queue in queues
        ]

    def _take_from(self, lists: list[tuple[str, str]], no_ack: set[str], count: int, tags: str) -> list[Any]:
        keys = [*self.qos.keys, *[key for key, _ in lists]]
        queues = ["" if queue in no_ack else queue for _, queue in lists]
        return ["EVAL", _TAKE, len(keys), *keys, time(), count, tags, *queues]

    @property
    def _wanted(self) -> int:
        """How many messages to take at once. Celery's `worker_disable_prefetch` replaces `can_consume`."""
        if self.connection.cycle.loop is None or "can_consume" in vars(self.qos) or self._is_late:
            return 1
        return min(self.qos.can_consume_max_estimate() or 1, 2 * self._batch, TAKEN_MAX)

    @property
    def _is_late(self) -> bool:
        return monotonic() - self._taken_at > HELD_SECONDS

    def _brpop_start(self, timeout: float | None = None) -> None:
        if timeout is None:
            timeout = getattr(self, "brpop_timeout", 1)
        if not self._is_atomic or self._no_ack.issuperset(self.active_queues):
            self._sent = "pop"
            super()._brpop_start(timeout)
        else:
            self._send("take" if self._may_have_more else "wait", timeout)

    def _send(self, what: Literal["take", "wait"], timeout: float | None = None) -> None:
        self._sent, self._in_poll = what, self.client.connection
        lists = self._lists = self._lists_of(self._queue_cycle.consume(len(self.active_queues)))
        if what == "take":
            self._batch = self._wanted
            self._tags = uuid()
            words = self._take_from(lists, self._no_ack, self._batch, self._tags)
        else:
            words = ["BLMPOP", timeout or 0, len(lists), *[key for key, _ in lists], "RIGHT", "NOPOP"]
        self.client.connection.send_command(*words)

    def _brpop_read(self, **options: Any) -> bool:
        if self._sent == "pop":
            return bool(super()._brpop_read(**options))
        reply = self._read_reply()
        if self._sent == "wait":
            if not self.active_queues:
                raise Empty
            self._send("take")
            reply = self._read_reply()
        self._keep(reply)
        if self.connection.cycle.loop is None or not reply[3]:
            self.deliver_taken()
        return True

    def _read_reply(self) -> list[Any]:
        """Return the reply to the command sent. Raises `Empty` if it has found nothing or was refused."""
        self._may_have_more = False
        try:
            reply: list[Any] | None = self.client.connection.read_response()
        except self.connection_errors as error:
            self.client.connection.disconnect()
            if not (isinstance(error, NotApplied | OutcomeUnknown) and self.may_wait and is_waiting()):
                raise
            self._resume()
            raise Empty from None
        except redis.ResponseError as error:
            self._note_refusal(error)
            raise Empty from None
        finally:
            self._in_poll = None
        if hasattr(self, "_flush_brpop_reauth"):  # kombu 5.7
            self._flush_brpop_reauth()
        if not reply:
            raise Empty
        return reply

    def _resume(self) -> None:
        """Go on after a session has ended. A worker that reconnects would requeue its running tasks."""
        if self._sent == "take":
            for number in range(1, self._batch + 1):
                self.qos.restore_by_tag(f"{self._tags}-{number}", was_delivered=False)

    def _keep(self, reply: list[Any]) -> None:
        number, more, *pairs = reply
        _, queue = self._lists[number - 1]
        self._may_have_more, self._taken_at = bool(more), monotonic()
        self._queue_cycle.rotate(queue)
        self.taken += [(queue, pairs[at], bytes_to_str(pairs[at + 1])) for at in range(0, len(pairs), 2)]

    def deliver_taken(self) -> None:
        """Deliver the oldest of the messages that are taken, or requeue them if they have to wait."""
        # The task may block the loop, and acknowledgements would then not be resent after a failover.
        self.acks.collect(0)
        is_held = self._batch > 1 and self._is_late
        if (is_held or self.taken[0][0] not in self.active_queues) and self.taken[0][2]:
            self._give_back()
            return
        queue, message, tag = self.taken.popleft()
        payload = self._read_payload(queue, message, tag)
        if tag and queue in self._no_ack:  # its consumer was replaced meanwhile
            self.qos.forget(tag)
        self.connection._deliver(payload, queue)

    def _give_back(self) -> None:
        while self.taken:
            if self.taken[-1][2]:
                self.qos.restore_by_tag(self.taken.pop()[2], was_delivered=False)
            else:
                self.deliver_taken()

    def _read_payload(self, queue: str, message: bytes, tag: str) -> Delivery:
        """Parse a message. An unreadable one is dropped, as by kombu, or else it would come back forever."""
        if not tag:
            return Delivery(loads(message), queue)
        try:
            payload = Delivery(loads(message), queue, tag)
            self.Message(payload, channel=self)
        except Exception:
            self.qos.forget(tag)
            raise
        return payload
