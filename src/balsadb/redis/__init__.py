"""redis-py for a cluster of BalsaDB: calls go on when a server dies, and writes happen exactly once.

    from balsadb.redis import Redis             # in the place of redis.Redis
    from balsadb.redis.asyncio import Redis     # in the place of redis.asyncio.Redis

`docs/redis-py.md` is the manual. `failover.py` has what is behind it.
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

from balsadb.redis.client import PubSub, Redis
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
