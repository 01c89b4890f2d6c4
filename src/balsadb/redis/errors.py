"""The exceptions of `balsadb.redis` for calls that got no reply.

Each has two bases: the redis-py exception that existing programs catch, and the Clerk exception that says
whether the command may have taken effect.
"""

from __future__ import annotations

import redis

from balsadb import errors


class NotApplied(errors.NotApplied, redis.ConnectionError):
    """The command certainly did not take effect, and never will."""


class OutcomeUnknown(errors.OutcomeUnknown, redis.TimeoutError):
    """The command may have taken effect, at most once."""


class WaitUnknown(OutcomeUnknown, redis.ConnectionError):
    """A blocking command may have taken effect. Workers wait again only after a `ConnectionError`."""


class TransactionUnknown(errors.OutcomeUnknown, redis.RedisError):
    """A transaction with WATCH may have taken effect, at most once.

    This is not a `TimeoutError`, which redis-py would turn into a `WatchError` and so trigger a retry.
    """


class ReplyLost(errors.ReplyLost, redis.ResponseError):
    """The command took effect exactly once, but its reply was too large to be stored."""


def translate(error: errors.ClientError, watched: bool = False) -> redis.RedisError:
    """Convert a Clerk's error into the exception that redis-py's callers expect."""
    kind: type[redis.RedisError]
    if isinstance(error, errors.ReplyLost):
        kind = ReplyLost
    elif isinstance(error, errors.OutcomeUnknown):
        kind = TransactionUnknown if watched else OutcomeUnknown
    elif isinstance(error, errors.NotApplied):
        kind = NotApplied
    elif isinstance(error, errors.AuthenticationError):
        kind = redis.AuthenticationError
    else:
        kind = redis.ResponseError
    return kind(str(error))
