"""The uses of keys are counted by the node, within a bound, and never get into the log."""

from __future__ import annotations

import asyncio

from balsadb.protocol.errors import USES_NOT_COUNTED
from balsadb.server.clients.services.hotkeys import KEYS_MAX, KeyFrequency
from server.auth.test_users import connected
from server.lone_node import lone_node


def test_uses_are_counted_by_database_from_the_setting_on(tmp_path):
    async def run():
        async with lone_node(tmp_path) as node, connected(node) as client:
            await client("SET a 1", "GET a")
            await client("CONFIG SET maxmemory-policy volatile-lfu")
            asked = "OBJECT FREQ a", "INCR a", "MGET a b", "TYPE a", "OBJECT FREQ a", "OBJECT FREQ b"
            replies = await client(*asked)
            assert [replies[0], *replies[-2:]] == [0, 2, None]
            assert (await client("MULTI", "SET a 2", "OBJECT FREQ a", "EXEC"))[-1][1].startswith(
                b"-ERR An LFU"
            )
            assert (await client("SELECT 1", "SET a 1", "OBJECT FREQ a"))[-1] == 1
            assert (await client("CONFIG SET maxmemory-policy allkeys-lfu", "OBJECT FREQ a"))[-1] == 0
            assert b"errorstat_ERR" not in await client("INFO errorstats")

    asyncio.run(run())


def test_rare_keys_are_forgotten_and_hot_ones_are_not():
    uses = KeyFrequency()
    for number in range(3 * KEYS_MAX):
        uses.count(0, [[b"MGET", b"hot", b"%d" % number]])
    assert uses.answer(0, b"hot", USES_NOT_COUNTED) == 3 * KEYS_MAX
    known = sum(uses.answer(0, b"%d" % number, USES_NOT_COUNTED) for number in range(3 * KEYS_MAX))
    assert KEYS_MAX // 2 < known < 2 * KEYS_MAX
