"""Clerks that follow all changes while one leader after the other is killed, and all nodes are restarted.

BALSADB_FOLLOWER_KILLS says how many leaders are killed.
"""

from __future__ import annotations

import asyncio
import os
import random
from itertools import islice

import pytest

from balsadb import BlockingClerk, Clerk, ClerkOptions
from balsadb.errors import CommandError

KILLS = int(os.environ.get("BALSADB_FOLLOWER_KILLS", "2"))
KEYS = [f"k:{number}" for number in range(40)]
LAST = b"the end"


def disturb(cluster) -> None:
    """Kill leaders, then restart every node in turn."""
    for _ in range(KILLS):
        cluster.wait_ready(60)
        leader = cluster.wait_leader()
        cluster.kill(leader)
        cluster.start(leader)
    for node in range(1, 4):
        cluster.wait_ready(60)
        cluster.stop(node)
        cluster.start(node)
    cluster.wait_ready(60)


async def write(servers: list[str], number: int, done: asyncio.Event) -> int:
    chance, count = random.Random(number), 0
    async with Clerk(servers, timeout=60) as clerk:
        while not done.is_set():
            key = chance.choice(KEYS)
            match chance.randrange(6):
                case 0:
                    await clerk.delete(key)
                case 1:
                    await clerk.put(key, count, ttl=0.3)
                case 2:
                    await clerk.transaction().put(key, count).append(chance.choice(KEYS), "+").run()
                case _:
                    await clerk.append(key, f"{number}:{count},")
            count += 1
    return count


async def follow(servers: list[str], since: int) -> tuple[dict[bytes, bytes], int]:
    """Return what the changes make of an empty dictionary, and how many they were."""
    state: dict[bytes, bytes] = {}
    count, before = 0, since
    async with Clerk(
        servers, timeout=60, options=ClerkOptions(prefer_leader=False, wait_interval=1)
    ) as clerk:
        async for change in clerk.watch("k:", since=since):
            assert change.revision >= before
            before = change.revision
            assert change.key is not None
            if change.value == LAST:
                return state, count
            count += 1
            if change.value is None:
                state.pop(change.key, None)  # it may have come and gone in one moment
            else:
                state[change.key] = change.value
    raise AssertionError("a watch never ends")


async def play(cluster) -> None:
    servers, done = cluster.servers, asyncio.Event()
    async with Clerk(servers, timeout=60) as clerk:
        since = await clerk.revision()
        followers = [asyncio.create_task(follow(servers[node:] + servers[:node], since)) for node in range(3)]
        writers = [asyncio.create_task(write(servers, number, done)) for number in range(3)]
        await asyncio.to_thread(disturb, cluster)
        done.set()
        writes = sum(await asyncio.gather(*writers))
        await asyncio.sleep(0.5)  # the last ones expire
        expected = {key async for key in clerk.scan("k:*")}
        values = dict(zip(sorted(expected), await clerk.mget(*sorted(expected)), strict=True))
        await clerk.put("k:last", LAST)
        seen = await asyncio.gather(*followers)
    print(f"\n{KILLS} leaders killed, 3 nodes restarted: {writes:,} writes, {seen[0][1]:,} changes")
    assert [state for state, _ in seen] == [values] * 3
    assert len({count for _, count in seen}) == 1, "all have seen the same"


@pytest.mark.long
@pytest.mark.timeout(120 + 30 * KILLS)
def test_what_clerks_saw_while_leaders_were_killed_makes_the_whole_database(cluster):
    cluster.wait_ready()
    asyncio.run(play(cluster))


@pytest.mark.long
def test_a_scan_at_a_revision_and_the_changes_behind_it_have_each_key_once(cluster):
    cluster.wait_ready()
    with BlockingClerk(cluster.servers, decode_responses=True) as clerk:
        before = {f"k:{number:03}" for number in range(300)}
        clerk.mput(dict.fromkeys([*before, "other"], "old"))
        revision = clerk.revision()
        clerk.put("k:new", "new")
        for part in range(3):  # more than one answer looks at
            clerk.mput({f"other:{part}:{number}": "" for number in range(6_000)})
        clerk.put("k:000", "new")
        scanned = []
        for key in clerk.scan("k:*", count=50, at=revision):
            scanned.append(key)
            if len(scanned) == 1:
                clerk.put("k:299", "new")
                clerk.put("k:newer", "new")
                clerk.delete("k:298")
        watched = [change.key for change in islice(clerk.watch("k:", since=revision), 5)]
        assert watched == ["k:new", "k:000", "k:299", "k:newer", "k:298"]
        assert sorted(scanned) == sorted(before - set(watched))

        with pytest.raises(CommandError, match="no revision"):
            list(clerk.scan(at=10**9))
        clerk.execute("FLUSHDB")
        with pytest.raises(CommandError, match="emptied") as refused:
            list(clerk.scan(at=revision))
        assert refused.value.code == "COMPACTED"
