"""A result backend for Celery, and what its workers need of the transport, which imports this package.

    broker_url = "redis://db1:7001,db2:7001/0"
    broker_transport = "balsadb.redis.kombu:Transport"
    result_backend = "balsadb+redis://db1:7001,db2:7001/0"

A program that imports it can use `balsadb://` URLs instead.
"""

from __future__ import annotations

import contextlib
import inspect
import re
from collections import deque
from collections.abc import Callable, Iterator
from functools import cached_property, partial
from sys import is_finalizing
from time import monotonic
from typing import Any, Final

from celery import Signature, chord, exceptions, group, states
from celery.app import utils
from celery.app.backends import BACKEND_ALIASES
from celery.backends.redis import RedisBackend, ResultConsumer
from celery.result import AsyncResult, ResultSet
from kombu.utils.encoding import str_to_bytes
from redis.client import PubSub

from balsadb.redis.celery.deadline import punctual, with_deadline
from balsadb.redis.celery.report import with_transport
from balsadb.redis.celery.worker import Client, is_storing
from balsadb.redis.connection import ConnectionPool, SSLConnection
from balsadb.redis.errors import NotApplied, OutcomeUnknown
from balsadb.redis.kombu.poller import CHECK_SECONDS
from balsadb.redis.kombu.receipts import chord_part, microseconds
from balsadb.redis.kombu.send import as_one_send, as_part_of
from balsadb.redis.kombu.settings import OPTIONS, OWN_SCHEMES, in_words_of_redis_py, load_provider
from balsadb.redis.kombu.timeouts import SOCKET_TIMEOUT, Budget, budget, is_waiting, setting
from balsadb.redis.settings import split_query

SUBSCRIBE_SECONDS: Final = 1.0
"""How long a change of the subscription may hold a program that does not wait for a result yet."""
UNREAD_MAX: Final = 4096
"""A subscription is replaced once this many results were given up since anybody has read from it."""


class Results(PubSub):
    """A subscription to results, which reports confirmations."""

    def __init__(self, pool: Any, confirmed: Callable[[bytes], None], **settings: Any) -> None:
        super().__init__(pool, **settings)
        self._confirmed = confirmed

    def handle_message(self, response: Any, ignore_subscribe_messages: bool = False) -> Any:
        """Call `confirmed` for the confirmation of a subscription."""
        if isinstance(response, list) and response[0] in (b"subscribe", "subscribe"):
            self._confirmed(str_to_bytes(response[1]))
        return super().handle_message(response, ignore_subscribe_messages)


class Consumer(ResultConsumer):
    """Waits for results.

    Celery subscribes, and looks at the result's key without waiting for the confirmation. The two may go to
    different nodes, and a slow one subscribes only after a result is published that the look has missed.
    So a result that has not come soon after the confirmation is looked for once more.
    """

    def __init__(self, *args: Any, **named: Any) -> None:
        super().__init__(*args, **named)
        self._second_looks: deque[tuple[float, bytes]] = deque()  # when each is due, and at which key
        self._changes = Budget(SUBSCRIBE_SECONDS)
        self._is_stale = False  # whether the subscription may lack some of `subscribed_to`
        self._unread = 0

    def consume_from(self, task_id: str) -> None:
        """Subscribe to a result. Celery does so before it sends the task."""
        with setting(budget, self._changes):
            if self._unread >= UNREAD_MAX:
                self._drop_unread()
            super().consume_from(task_id)

    def _drop_unread(self) -> None:
        """Free the confirmations and results that pile up in a program that only sends tasks."""
        self._unread = 0
        self.stop()
        self._is_stale = True

    def cancel_for(self, task_id: str) -> None:
        """Unsubscribe from a result. Celery does so wherever an `AsyncResult` is garbage collected."""
        if is_finalizing():
            return  # redis-py may have closed the subscription, and can no longer connect
        if self._get_key_for_task(task_id) in self.subscribed_to:
            self._unread += 1
        with setting(budget, self._changes):
            super().cancel_for(task_id)

    @contextlib.contextmanager
    def reconnect_on_error(self) -> Iterator[None]:
        """Subscribe again after an error. In an outage, that is left to whoever waits for a result."""
        try:
            with super().reconnect_on_error():
                try:
                    yield
                except NotApplied, OutcomeUnknown:
                    if budget.get() is not self._changes:
                        raise
                    self._is_stale = True
        except exceptions.TimeoutError:
            self._is_stale = True
            raise

    def note_confirmation(self, key: bytes) -> None:
        """Note that a node has confirmed the subscription to a result."""
        self._second_looks.append((monotonic() + CHECK_SECONDS, key))

    def drain_events(self, timeout: float | None = None) -> None:
        """Wait only briefly. Celery polls the socket itself, and meanwhile no silence would be noticed."""
        self._unread = 0
        if self._is_stale:
            self.backend.client.connection_pool.disconnect(inuse_connections=False)  # Celery only drops them
            self._ensure(self._reconnect_pubsub, ())
            self._is_stale = False
        super().drain_events(CHECK_SECONDS if timeout is None else min(timeout, CHECK_SECONDS))
        if keys := self._take_due_keys():
            with self.reconnect_on_error():  # which subscribes again, and so brings new confirmations
                self._look_again(keys)

    def _take_due_keys(self) -> list[bytes]:
        keys = []
        with contextlib.suppress(IndexError):  # none is left, perhaps because of another thread
            while self._second_looks[0][0] <= monotonic():
                keys.append(self._second_looks.popleft()[1])
        return [key for key in keys if key in self.subscribed_to]

    def _look_again(self, keys: list[bytes]) -> None:
        for stored in filter(None, self.backend.client.mget(keys)):
            meta = self.backend.decode_result(stored)
            if meta["status"] in states.READY_STATES:  # `on_message` would get any other state twice
                self.on_state_change(meta, None)


class Backend(RedisBackend):
    """Celery's Redis result backend, with failover connections."""

    ResultConsumer = Consumer
    connection_class_ssl = SSLConnection

    def store_result(self, *args: Any, **named: Any) -> Any:
        """Store a task's state. A worker waits until that is possible."""
        with setting(is_storing, True):
            return super().store_result(*args, **named)

    def on_chord_part_return(self, *args: Any, **named: Any) -> Any:
        """Count a finished part of a chord, and send the body after the last one."""
        with setting(is_storing, True), setting(chord_part, microseconds()):
            return super().on_chord_part_return(*args, **named)

    @cached_property
    def _chord_part_return_script(self) -> Callable[..., Any]:
        """The script with which Celery 5.7 counts a part. A repetition must recognize its own claim."""
        script = super()._chord_part_return_script

        def count(keys: list[Any], args: list[Any], client: Any) -> list[Any]:
            ready, added, size, is_claimed = script(keys=keys, args=args, client=client)
            if size and not is_claimed and ready == int(size) + int(added or 0):
                is_claimed = str_to_bytes(client.get(keys[-1])) == str_to_bytes(args[-1])
            return [ready, added, size, is_claimed]

        return count

    def apply_chord(self, *args: Any, **named: Any) -> Any:
        """Store the structure of a chord that is being sent."""
        with self._sending():
            return super().apply_chord(*args, **named)

    def set_chord_size(self, *args: Any, **named: Any) -> Any:
        """Store the size of a chord that is being sent."""
        with self._sending():
            return super().set_chord_size(*args, **named)

    def add_to_chord(self, *args: Any, **named: Any) -> Any:
        """Count a further part of a chord."""
        with self._sending():
            return super().add_to_chord(*args, **named)

    @contextlib.contextmanager
    def _sending(self) -> Iterator[None]:
        """Give a step of a send the broker's timeout."""
        options = self.app.pool.connection.transport.client.transport_options
        seconds = {**options, **options.get(OPTIONS, {})}.get("socket_timeout") or SOCKET_TIMEOUT
        with setting(is_storing, True), setting(budget, Budget(seconds)):
            yield

    def ensure(self, fun: Any, args: Any, **policy: Any) -> Any:
        """Call a function with Celery's retries, unless it has one timeout for all attempts."""
        if budget.get() is not None and not is_waiting():
            return fun(*args)
        return super().ensure(fun, args, **policy)

    def _get_client(self) -> Any:
        return Client

    def _create_client(self, **params: Any) -> Any:
        settings = ConnectionPool.kinds.settle(None, params)  # there may be no URL
        settings["connection_class"] = punctual(settings["connection_class"])
        client = super()._create_client(**settings)
        client.pubsub = partial(Results, client.connection_pool, self._note_confirmation)
        return client

    def _note_confirmation(self, key: bytes) -> None:
        self.result_consumer.note_confirmation(key)

    def _params_from_url(self, url: str, defaults: dict[str, Any]) -> dict[str, Any]:
        """Resolve the URL and Celery's settings. As with `redis://`, a URL overrides `redis_db`."""
        place = {name: self.app.conf.get(f"redis_{name}") for name in ("host", "port")}
        settings = ConnectionPool.kinds.settle(in_words_of_redis_py(url), {**defaults, **place, "db": None})
        load_provider(settings)
        if issubclass(settings["connection_class"], SSLConnection):
            settings.setdefault("ssl_cert_reqs", "required")
        return settings

    def as_uri(self, include_password: bool = False) -> str:
        """Return the URL, with the password masked unless `include_password` is set."""
        url = self.url or ""
        if include_password:
            return url
        start, query = split_query(url)
        query = re.sub(r"(?<=password=)[^&]*", "**", query)
        return re.sub(r"(://[^:]*:).*@", r"\1**@", start) + (query and f"?{query}")


for kind in Signature, chord:
    kind.apply_async = as_part_of(inspect.unwrap(group.apply_async).__code__, kind.apply_async)
group.apply_async = as_one_send(group.apply_async)
AsyncResult.get = with_deadline(AsyncResult.get)
AsyncResult.wait = with_deadline(AsyncResult.wait)
ResultSet.join_native = with_deadline(ResultSet.join_native)
utils.filter_hidden_settings = with_transport(utils.filter_hidden_settings)
for scheme in OWN_SCHEMES:
    BACKEND_ALIASES[scheme] = f"{__name__}:Backend"
