"""Takes a message from its queue and records it as unacknowledged, in one step.

kombu pops with BRPOP and records afterwards, so a worker that dies in between loses the message. Here a
script does both. A script can't block, so an idle worker waits with `BLMPOP ... NOPOP`, which takes nothing.
Like BRPOP it watches all queues and priorities at once, and a message wakes only one worker of each node.

If the cluster refuses either command, because of the user's permissions or its feature level, the channel
uses kombu's own commands for a while.
"""

from __future__ import annotations

import contextlib
import logging
from math import inf
from queue import Empty
from time import monotonic, time
from typing import Any, Final, Literal

import redis
from kombu.transport import redis as theirs
from kombu.utils.encoding import bytes_to_str
from kombu.utils.json import loads

from balsadb.redis.kombu_limits import ALLOW_OOM
from balsadb.redis.kombu_unacked import Recorded

REFUSED_SECONDS: Final = 10.0
"""How long a channel uses kombu's own commands after a refusal."""

# KEYS: kombu's hash and index of records, then the lists. ARGV: the time, then each list's queue, or nothing
# if its consumer does not acknowledge. Returns the list's number, the message, its tag if it was recorded,
# and whether more messages may wait.
#
# A record names the queue and no exchange, since a worker that has not declared the exchange would drop the
# message when it restores it. But copies of a message in several queues share a tag, so they need it.
_TAKE: Final = f"""{ALLOW_OOM}local lists = {{unpack(KEYS, 3)}}
local n = #lists
lists[n + 1] = 0
local popped = redis.call('BRPOP', unpack(lists))
if not popped then return nil end
local i, message, tag = 1, popped[2], ''
while lists[i] ~= popped[1] do i = i + 1 end
if ARGV[i + 1] ~= '' then
local ok, p = pcall(function() return cjson.decode(message).properties end)
if ok and type(p) == 'table' and type(p.delivery_tag) == 'string' and type(p.delivery_info) == 'table' then
tag = p.delivery_tag
local route = {{'', ARGV[i + 1]}}
if redis.call('ZADD', KEYS[2], ARGV[1], tag) == 0 then
route = {{p.delivery_info.exchange or '', p.delivery_info.routing_key or ''}}
end
redis.call('HSET', KEYS[1], tag, '[' .. message .. ',' .. cjson.encode(route):sub(2))
end
end
return {{i, message, tag, redis.pcall('EXISTS', unpack(lists, 1, n)) == 0 and 0 or 1}}""".encode()

_log: Final = logging.getLogger(__name__)


class Taking(theirs.Channel):
    """kombu's Redis channel, with an atomic pop."""

    _in_poll: Any
    _sent: Literal["take", "wait", "pop"] = "pop"
    """The command whose reply is awaited; "pop" is kombu's own."""
    _may_have_more = True
    _refused_until = -inf
    _refusal = ""

    def __init__(self, *args: Any, **named: Any) -> None:
        self._no_ack: set[str] = set()
        self._lists: list[tuple[str, str]] = []  # the key and the queue of each list in the command sent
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
                reply = client.execute_command(*self._take_from(self._lists_of([queue]), set()))
            except redis.ResponseError as error:
                self._note_refusal(error)
                return super().basic_get(queue, no_ack, **named)
            if hasattr(self, "_maybe_update_queues_expire"):  # kombu 5.7
                self._maybe_update_queues_expire(client, queue)
        if not reply:
            return None
        payload = self._read_payload(reply[1], bytes_to_str(reply[2]))
        message = self.Message(payload, channel=self)
        self.qos.append(message, message.delivery_tag)
        return message

    def close(self) -> None:
        """Requeue a message that was taken for the channel but not delivered, and close it."""
        if self._in_poll and self._sent != "pop":
            self._in_poll = None
            with contextlib.suppress(Empty, *self.connection_errors):  # its record outlives the channel
                if self._sent == "take":
                    self._give_back()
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

    def _take_from(self, lists: list[tuple[str, str]], no_ack: set[str]) -> list[Any]:
        keys = [*self.qos.keys, *[key for key, _ in lists]]
        queues = ["" if queue in no_ack else queue for _, queue in lists]
        return ["EVAL", _TAKE, len(keys), *keys, time(), *queues]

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
            words = self._take_from(lists, self._no_ack)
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
        self._deliver(reply)
        return True

    def _read_reply(self) -> list[Any]:
        """Return the reply to the command sent. Raises `Empty` if it has found nothing or was refused."""
        self._may_have_more = False
        try:
            reply: list[Any] | None = self.client.connection.read_response()
        except self.connection_errors:
            self.client.connection.disconnect()
            raise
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

    def _deliver(self, reply: list[Any]) -> None:
        number, message, tag, more = reply
        _, queue = self._lists[number - 1]
        self._may_have_more = bool(more)
        self._queue_cycle.rotate(queue)
        payload = self._read_payload(message, bytes_to_str(tag))
        if tag and queue in self._no_ack:  # its consumer was replaced meanwhile
            self.qos.forget(bytes_to_str(tag))
            payload = dict(payload)
        self.connection._deliver(payload, queue)

    def _give_back(self) -> None:
        reply = self._read_reply()
        if reply[2]:
            self.qos.restore_by_tag(bytes_to_str(reply[2]))
        else:
            self._deliver(reply)

    def _read_payload(self, message: bytes, tag: str) -> Any:
        """Parse a message. An unreadable one is dropped, as by kombu, or else it would come back forever."""
        if not tag:
            return loads(message)
        try:
            payload = Recorded(loads(message))
            self.Message(payload, channel=self)
        except Exception:
            self.qos.forget(tag)
            raise
        return payload
