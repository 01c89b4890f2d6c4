"""The synchronous `Redis` client."""

from __future__ import annotations

import redis
from redis.client import PubSub

from balsadb.redis.connection import BlockingConnectionPool, ConnectionPool
from balsadb.redis.making import Client


class Redis(Client, redis.Redis):
    """A drop-in `redis.Redis` for a BalsaDB cluster, with automatic failover and exactly-once writes.

        r = Redis.from_url("balsadb://10.0.0.1:7001,10.0.0.2:7001/1")
        r = Redis(host="10.0.0.1,10.0.0.2", port=7001, db=1)

    Without `host` and `port` it uses BALSADB_SERVERS, or else 127.0.0.1:7001-7003; the other members are
    discovered automatically. `socket_timeout` limits a whole call in seconds, retries included, and defaults
    to 10. All other arguments are those of `redis.Redis`.
    """

    plain = redis.Redis
    pool = ConnectionPool
    blocking_pool = BlockingConnectionPool
    messages = PubSub
