"""Construction of clients and pools from user settings, shared by the synchronous and asyncio APIs."""

from __future__ import annotations

import inspect
from typing import Any, ClassVar, Self

from balsadb.errors import UsageError
from balsadb.redis.adapter import FailOver
from balsadb.redis.kinds import Kinds, warn_without_failover
from balsadb.redis.settings import Host, find_settings, one_of

Base: Any = object  # typed as Any, because the mixins use attributes of redis-py's classes


def refuse_cache(pool: Any) -> None:
    """Reject redis-py's client-side cache, which would miss invalidations across a reconnect."""
    if getattr(pool, "cache", None) is not None:
        raise UsageError("balsadb.redis has no cache in the client; leave cache and cache_config out")


class Pool(Base):
    """Mixin that makes a redis-py pool create failover connections."""

    kinds: ClassVar[Kinds]

    def __init__(self, *others: Any, connection_class: Any = None, **settings: Any) -> None:
        named = inspect.signature(super().__init__).bind(*others).arguments if others else {}
        super().__init__(
            **self.kinds.settle(None, {"connection_class": connection_class, **named, **settings})
        )
        refuse_cache(self)

    @classmethod
    def _adopt(cls, pool: Any, defaults: dict[str, Any]) -> None:
        """Turn a pool of redis-py into ours. The object stays, since its settings refer to it."""
        refuse_cache(pool)
        given = {**defaults, **pool.connection_kwargs, "connection_class": pool.connection_class}
        settings = cls.kinds.settle(None, given)
        pool.__class__ = cls
        pool.connection_class = settings.pop("connection_class")
        pool.connection_kwargs.update(settings)

    def release(self, connection: Any) -> Any:
        """Take a connection back, and name its server in the settings, since the first one may be down."""
        settings = self.connection_kwargs
        host = settings.get("host")
        if isinstance(host, Host) and (host, settings["port"]) != (connection.host, connection.port):
            settings.update(one_of(host.servers, (connection.host, connection.port)))
        return super().release(connection)

    @classmethod
    def from_url(cls, url: str, **settings: Any) -> Self:
        """Return a pool for `balsadb://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE`; with TLS `balsadbs://`."""
        return cls._from_whole_url(url, **settings)

    @classmethod
    def _from_whole_url(cls, url: str, **settings: Any) -> Self:
        return cls(**cls.kinds.settle(url, settings))


class Client(Base):
    """Mixin that gives a redis-py client a pool of failover connections."""

    plain: ClassVar[Any]
    """The redis-py client class that this one replaces."""
    pool: ClassVar[Any]
    blocking_pool: ClassVar[Any]
    messages: ClassVar[Any]
    """The `PubSub` class."""

    def __init__(
        self,
        host: str | None = None,
        port: int | None = None,
        db: int | None = None,
        *others: Any,
        connection_pool: Any = None,
        single_connection_client: bool = False,
        **settings: Any,
    ) -> None:
        if others:
            ours = _take_ours(settings)
            settings = (
                inspect.signature(self.plain).bind(host, port, db, *others, **settings).arguments | ours
            )
            connection_pool = settings.pop("connection_pool", connection_pool)
            single_connection_client = settings.pop("single_connection_client", single_connection_client)
        closes_pool = connection_pool is None and settings.get("auto_close_connection_pool") is not False
        if connection_pool is None:
            connection_pool = self._make_pool(settings | {"host": host, "port": port, "db": db})
            dispatcher = settings.get("event_dispatcher")
            settings = {}
        else:
            self._take_pool(connection_pool)
            dispatcher = None
        if dispatcher is not None:
            self._event_dispatcher = dispatcher
        super().__init__(
            connection_pool=connection_pool, single_connection_client=single_connection_client, **settings
        )
        self.auto_close_connection_pool = closes_pool

    def _make_pool(self, arguments: dict[str, Any]) -> Any:
        """Return the pool that redis-py would create from `arguments`, but with failover connections."""
        if arguments.get("unix_socket_path") is None:
            settings = find_settings(None, arguments)
        else:
            settings = arguments | {"db": arguments["db"] or 0}
        ours = _take_ours(settings)
        other = self.plain(**{"socket_timeout": None, "socket_connect_timeout": None, **settings})
        other.auto_close_connection_pool = False
        self.pool._adopt(other.connection_pool, ours)
        return other.connection_pool

    def _take_pool(self, pool: Any) -> None:
        """Give failover to a pool of redis-py, if it has no cache and has made no connection yet."""
        if isinstance(pool, Pool) or issubclass(_class_of_connections(pool), FailOver):
            return
        kinds = self.pool, self.blocking_pool
        ours = next((kind for kind in kinds if type(pool) is kind.__bases__[-1]), None)
        states = "cache", "_connections", "_available_connections", "_in_use_connections"
        if ours is None or any(getattr(pool, name, None) for name in states):
            warn_without_failover("connection_pool", type(pool))
        elif "path" in pool.connection_kwargs:
            ours._adopt(pool, {})
        else:
            ours._adopt(pool, {"host": "localhost", "port": 6379})

    @classmethod
    def from_url(cls, url: str, single_connection_client: bool = False, **settings: Any) -> Self:
        """Return a client for `balsadb://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE`; with TLS `balsadbs://`."""
        closes_pool = settings.pop("auto_close_connection_pool", None) is not False
        pool = cls.pool._from_whole_url(url, **settings)
        client = cls(connection_pool=pool, single_connection_client=single_connection_client)
        client.auto_close_connection_pool = closes_pool
        return client

    def pubsub(self, **settings: Any) -> Any:
        """Return a `PubSub` object, whose connection resubscribes after a failover."""
        return self.messages(self.connection_pool, **settings)


def _take_ours(settings: dict[str, Any]) -> dict[str, Any]:
    """Remove and return the settings that redis-py does not know."""
    return {name: settings.pop(name) for name in ("circuit_breaker", "read_leases") if name in settings}


def _class_of_connections(pool: Any) -> type:
    kind = getattr(pool, "connection_class", None)
    return kind if isinstance(kind, type) else object
