"""The synchronous `Redis` client and its `PubSub`."""

from __future__ import annotations

from typing import Any

import redis
from redis.client import PubSub as PlainPubSub

from balsadb.redis.connection import ConnectionPool
from balsadb.redis.making import Client


class PubSub(PlainPubSub):
    """A redis-py `PubSub` that resubscribes on another server when its server fails."""

    def _execute(self, conn: Any, command: Any, *args: Any, **named: Any) -> Any:
        while True:
            try:
                return super()._execute(conn, command, *args, **named)
            except (redis.ConnectionError, redis.TimeoutError):
                conn.disconnect()
                conn.connect()  # `connect` resubscribes, or raises if no server is reachable in time
                if not conn.is_listening:
                    raise


class Redis(Client, redis.Redis):
    """A drop-in `redis.Redis` for a BalsaDB cluster, with automatic failover and exactly-once writes.

        r = Redis.from_url("balsadb://10.0.0.1:7001,10.0.0.2:7001/1")
        r = Redis(host="10.0.0.1,10.0.0.2", port=7001, db=1)

    `host` defaults to BALSADB_SERVERS, or else 127.0.0.1:7001-7003; the other members are discovered
    automatically. `socket_timeout` limits a whole call in seconds, retries included, and defaults to 10. All
    other arguments are those of `redis.Redis`.
    """

    plain, pool, messages = redis.Redis, ConnectionPool, PubSub
