"""Construction of clients and pools from user settings, shared by the synchronous and asyncio APIs."""

from __future__ import annotations

from typing import Any, ClassVar, Self

from balsadb.errors import UsageError
from balsadb.redis.settings import Host, one_of, read_servers, read_url, tls_files

Base: Any = object  # typed as Any, because the mixins use attributes of redis-py's classes


def refuse_cache(pool: Any) -> None:
    """Reject redis-py's client-side cache, which would miss invalidations across a reconnect."""
    if getattr(pool, "cache", None) is not None:
        raise UsageError("balsadb.redis has no cache in the client; leave cache and cache_config out")


class Pool(Base):
    """Mixin that makes a redis-py pool create failover connections."""

    kinds: ClassVar[tuple[Any, ...]]
    """The connection classes: (plaintext, TLS)."""

    def __init__(self, *, connection_class: Any = None, **settings: Any) -> None:
        super().__init__(connection_class=self._kind_for(connection_class), **settings)
        self._adopt()

    def _adopt(self) -> None:
        """Check the settings, and make them valid for plain redis-py too; see `Host`."""
        refuse_cache(self)
        settings = self.connection_kwargs
        if settings.get("host"):
            servers = read_servers(settings["host"], settings.get("port"))
            settings.update(one_of(servers, servers[0]))

    def release(self, connection: Any) -> Any:
        """Take a connection back, and name its server in the settings, since the first one may be down."""
        settings = self.connection_kwargs
        host = settings.get("host")
        if isinstance(host, Host) and (host, settings["port"]) != (connection.host, connection.port):
            settings.update(one_of(host.servers, (connection.host, connection.port)))
        return super().release(connection)

    @classmethod
    def _kind_for(cls, theirs: Any) -> Any:
        """Return our counterpart of a redis-py connection class. A user's own class is kept."""
        if theirs is None:
            return cls.kinds[0]
        return next((ours for ours in cls.kinds if issubclass(ours, theirs)), theirs)

    @classmethod
    def from_url(cls, url: str, **settings: Any) -> Self:
        """Return a pool for `balsadb://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE`; with TLS `balsadbs://`."""
        found, tls = read_url(url)
        if tls:
            settings = {"connection_class": cls.kinds[1], "ssl_check_hostname": True, **settings}
        return cls(**{**settings, **found})


class Client(Base):
    """Mixin that gives a redis-py client a pool of failover connections."""

    plain: ClassVar[Any]
    """The redis-py client class that this one replaces."""
    pool: ClassVar[Any]
    messages: ClassVar[Any]
    """The `PubSub` class."""

    def __init__(
        self,
        host: str | None = None,
        port: int | None = None,
        db: int | None = None,
        *,
        connection_pool: Any = None,
        single_connection_client: bool = False,
        **settings: Any,
    ) -> None:
        own = connection_pool is None
        if own:
            if host:
                files = tls_files()
                found, tls = {"host": host, "port": port, **(files or {})}, files is not None
            else:
                found, tls = read_url()
            if db is not None:
                found["db"] = db
            if tls:
                found |= {"ssl": True, "ssl_check_hostname": True}
            connection_pool = self._make_pool({**found, **settings})
            settings = {}
        super().__init__(
            connection_pool=connection_pool, single_connection_client=single_connection_client, **settings
        )
        self.auto_close_connection_pool = own

    def _make_pool(self, settings: dict[str, Any]) -> Any:
        """Return the pool that redis-py would create from `settings`, but with failover connections."""
        other = self.plain(**{"socket_timeout": None, "socket_connect_timeout": None, **settings})
        other.auto_close_connection_pool = False
        pool = other.connection_pool
        # Keep the object, because redis-py's handlers in its settings refer to it.
        pool.__class__ = self.pool
        pool.connection_class = pool._kind_for(pool.connection_class)
        pool._adopt()
        return pool

    @classmethod
    def from_url(cls, url: str, single_connection_client: bool = False, **settings: Any) -> Self:
        """Return a client for `balsadb://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE`; with TLS `balsadbs://`."""
        pool = cls.pool.from_url(url, **settings)
        client = cls(connection_pool=pool, single_connection_client=single_connection_client)
        client.auto_close_connection_pool = True
        return client

    def pubsub(self, **settings: Any) -> Any:
        """Return a `PubSub` object, whose connection resubscribes after a failover."""
        return self.messages(self.connection_pool, **settings)
