"""Failover and exactly-once writes for redis-py connections.

A redis-py client writes commands to a connection and then reads as many replies. `FailOver` puts a
`Conversation` between the client and the socket. So everything that redis-py builds on connections works
unchanged: pools, pipelines, locks, scripts, callbacks, RESP2 and RESP3.
"""

from __future__ import annotations

import contextlib
import os
import weakref
from collections.abc import Iterable, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import replace
from functools import partial
from typing import Any, ClassVar, Final

from balsadb.client.core.call import Address
from balsadb.client.failover.state import ConnectionState
from balsadb.redis.carrier import Carrier
from balsadb.redis.failover import LISTENING, TIMEOUT, Conversation
from balsadb.redis.parsers import Reader, adapted, make_reader
from balsadb.redis.settings import locate
from balsadb.redis.sockets import Setup, choose_options
from balsadb.util.values import read_flag

Base: Any = object  # typed as Any, because `FailOver` uses attributes of redis-py's connection classes

CONNECT_TIMEOUT: Final = 1.0
"""Seconds to wait for a connection before trying the next server."""

_unmanaged: ContextVar[object] = ContextVar("unmanaged", default=None)
"""The connection whose socket this thread or task is opening or closing."""


class Packed(list[list[bytes]]):
    """The argument lists that `pack_commands` returns, still unencoded, for `send_packed_command`."""


class FailOver(Base):
    """Mixin that adds failover to a redis-py connection class, which it must precede in the MRO."""

    host: str
    port: int
    """The address of the latest connection attempt."""
    socket_timeout: Any
    _connect_callbacks: list[Any]
    _carrier: ClassVar[type[Carrier]]

    def __init__(self, host: str = "", port: int | None = None, **settings: Any) -> None:
        self._patience = settings.get("socket_timeout") or TIMEOUT
        self._servers, settings = locate(type(self), {"host": host, "port": port, **settings})
        has_breaker = read_flag(settings.pop("circuit_breaker", False), "circuit_breaker")
        has_leases = read_flag(settings.pop("read_leases", False), "read_leases")
        make_another = partial(type(self), **settings)
        settings["socket_connect_timeout"] = settings.get("socket_connect_timeout") or CONNECT_TIMEOUT
        settings["health_check_interval"] = 0  # heartbeats replace health checks
        options = replace(choose_options(settings), read_leases=has_leases)
        setup = Setup(self._servers, options, has_breaker, self._carrier, make_another)
        self.pid = os.getpid()
        super().__init__(**settings)
        # The reference is weak, since redis-py closes a connection when the program drops it.
        self._own_conversation = Conversation(setup, weakref.proxy(self), self._patience)
        self._weak_self = weakref.ref(self)

    @property
    def _conversation(self) -> Conversation:
        # The garbage collector clears weak references before it runs finalizers, which may still make calls.
        if self._weak_self() is None:
            self._own_conversation.attach(weakref.proxy(self))
            self._weak_self = weakref.ref(self)
        return self._own_conversation

    @property
    def is_awaited(self) -> bool:
        """Tell whether a reply is still to be read."""
        return self._conversation.is_awaited

    @property
    def is_listening(self) -> bool:
        """Tell whether the program has subscribed or monitors, or reads as a subscriber does."""
        return self._conversation.is_listening

    def set_parser(self, parser_class: Any) -> None:
        """Set the parser of redis-py's own login, adapted to keep the text of errors."""
        super().set_parser(adapted(parser_class))

    def deregister_connect_callback(self, callback: Any) -> None:
        """Also forget the push handler, since a `PubSub` calls this when it gives the connection back."""
        self._parser.set_pubsub_push_handler(None)
        super().deregister_connect_callback(callback)

    def pack_command(self, *args: Any) -> Any:
        """Pack one command for `send_packed_command`."""
        return super().pack_command(*args) if self._is_busy else self.pack_commands([args])

    def pack_commands(self, commands: Iterable[Any]) -> Any:
        """Pack commands for `send_packed_command`."""
        return super().pack_commands(commands) if self._is_busy else Packed(map(self._split, commands))

    def _split(self, words: Sequence[Any]) -> list[bytes]:
        """Encode a command's arguments, splitting a name such as "CONFIG GET" in two."""
        argv = list(map(bytes, map(self.encoder.encode, words)))
        if not argv[0].isalpha():
            argv[:1] = argv[0].split()
        return argv

    def _make_reader(self) -> Reader:
        encoder = self.encoder
        encoding = encoder.encoding if encoder.decode_responses else None
        return make_reader(self._parser.parse_error, encoding, encoder.encoding_errors)

    def _push_handler(self, reply: Any) -> Any:
        """Return the program's function for a message, if it has set one."""
        return self._parser.program_handler if isinstance(reply, list) and self.is_listening else None

    # ------------------------------------------------------------------ redis-py's own login

    def _initial_state(self) -> ConnectionState:
        """Return the state in which the login leaves a connection."""
        resp3 = int(getattr(self, "protocol", None) or 2) == 3
        return ConnectionState(int(self.db or 0), resp3, is_preset=True)

    @property
    def _is_busy(self) -> bool:
        """Tell whether the caller is redis-py itself, as it connects, logs in or disconnects."""
        return _unmanaged.get() is self

    def _is_handshake(self, words: Sequence[Any]) -> bool:
        """Tell whether redis-py sends a command to set up a new socket, which then bypasses everything."""
        return _unmanaged.get() is self and self._split(words[:1])[0].upper() not in LISTENING

    @contextlib.contextmanager
    def _bypassing(self) -> Iterator[None]:
        """Let redis-py use the socket directly."""
        token = _unmanaged.set(self)
        try:
            yield
        finally:
            _unmanaged.reset(token)

    @contextlib.contextmanager
    def _dialing(self, address: Address, seconds: float) -> Iterator[None]:
        """Set up redis-py to open a socket. A subscriber that moves must not be resubscribed twice."""
        timeout = self.socket_timeout
        callbacks = self._connect_callbacks
        moves = self.is_listening
        self.host, self.port = address
        self.pid = os.getpid()
        self.socket_timeout = seconds
        if moves:
            self._connect_callbacks = []
        try:
            with self._bypassing():
                yield
        finally:
            self.socket_timeout = timeout
            if moves:
                self._connect_callbacks = callbacks
