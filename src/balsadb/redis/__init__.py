"""A drop-in redis-py client for BalsaDB clusters, with automatic failover and exactly-once writes.

    from balsadb.redis import Redis             # instead of redis.Redis
    from balsadb.redis.asyncio import Redis     # instead of redis.asyncio.Redis

See `docs/redis-py.md` for the manual, and `adapter.py` for the implementation.
"""

from __future__ import annotations

import shlex
import sys

try:
    import redis as _  # noqa: F401
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(
        f"balsadb.redis needs redis-py: {shlex.quote(sys.executable)} -m pip install redis"
    ) from error

from redis.client import PubSub

from balsadb.redis.client import Redis
from balsadb.redis.connection import BlockingConnectionPool, Connection, ConnectionPool, SSLConnection
from balsadb.redis.errors import NotApplied, OutcomeUnknown, ReplyLost

from_url = Redis.from_url

__all__ = [
    "BlockingConnectionPool",
    "Connection",
    "ConnectionPool",
    "NotApplied",
    "OutcomeUnknown",
    "PubSub",
    "Redis",
    "ReplyLost",
    "SSLConnection",
    "from_url",
]
