"""Our connections add names to redis-py's, of which none may mean something there."""

from __future__ import annotations

import inspect
import re

import pytest
import redis.asyncio
from redis.asyncio.connection import SSLConnection

from balsadb.redis import adapter, connection
from balsadb.redis import asyncio as twin

NAMES = re.compile(r"self\.(_\w+)|def (_[a-z]\w+)")
USED = {"_connect_callbacks", "_parser", "_reader", "_sock", "_writer"}
"""Names of redis-py that we mean."""


def names(*sources):
    found = NAMES.findall("".join(map(inspect.getsource, sources)))
    return {name for pair in found for name in pair if name}


@pytest.mark.slow
@pytest.mark.parametrize("theirs", [redis.SSLConnection, redis.asyncio.Connection, SSLConnection])
def test_no_private_name_is_taken_twice(theirs):
    ours = names(adapter.FailOver, connection.Blocking, twin.AsyncFailOver)
    assert ours & names(*theirs.__mro__[:-1]) <= USED
