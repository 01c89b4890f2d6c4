"""Users who follow changes: they hear of the keys that they may read, by the permissions of that moment."""

from __future__ import annotations

import asyncio

import pytest

from kit.waiting import until
from server.auth.test_users import connected, make_alice, play

GONE = b"-NOPERM the user was deleted or switched off; this request did nothing"
NO_GET = b"-NOPERM User alice has no permissions to run the 'get' command"


async def follow(client, prefix: str = "") -> int:
    """Return the newest revision, once changes are kept."""
    while isinstance(reply := await client(f"CHANGES {prefix or chr(34) * 2} $"), bytes):
        assert reply.startswith(b"-TRYAGAIN")
    return reply[0]


async def parked(node, count: int = 1) -> None:
    """Wait until clients wait for a change."""
    await until(lambda: node.replica.queues.waiting >= count)


def names(reply) -> list[bytes]:
    return [change[1] for change in reply[1]]


@pytest.mark.slow
def test_changes_of_keys_that_a_user_may_not_read_are_left_out(tmp_path):
    async def test(node, admin):
        await make_alice(admin, "%W~log:* %R~news:*")
        async with connected(node, "alice wonder") as client:
            first = await follow(client)
            await admin("SET app:1 a", "SET secret:1 b", "SET log:1 c", "SET news:1 d", "RPUSH secret:2 e")
            await admin("RENAME secret:1 app:2", "MULTI", "SET app:3 f", "SET secret:3 g", "EXEC")
            assert names(await client(f'CHANGES "" {first}')) == [b"app:1", b"news:1", b"app:2", b"app:3"]
            assert names(await client(f"CHANGES secret: {first}")) == []
            assert len(names(await admin(f"CHANGES secret: {first}"))) == 4
            await admin("FLUSHALL")  # concerns every client
            assert names(await client(f"CHANGES secret: {first}")) == [None]

    play(tmp_path, test)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "heard"),
    [
        ("SETUSER alice resetkeys ~other:*", [b"other:1"]),
        ("SETUSER alice ~other:*", [b"app:1", b"other:1"]),
        ("SETUSER alice resetkeys %W~app:* %R~other:*", [b"other:1"]),
        ("SETUSER alice -get", NO_GET),
        ("SETUSER alice off", GONE),
        ("DELUSER alice", GONE),
    ],
)
def test_rights_that_change_while_a_user_waits_decide_what_comes(tmp_path, change, heard):
    async def test(node, admin):
        await make_alice(admin)
        async with connected(node, "alice wonder") as client:
            waiting = asyncio.create_task(client(f'CHANGES BLOCK 0 "" {await follow(client)}'))
            await parked(node)
            await admin("SET secret 1", f"ACL {change}")
            await admin("MULTI", "SET app:1 a", "SET other:1 b", "SET secret 2", "EXEC")
            reply = await waiting
            assert (reply if isinstance(heard, bytes) else names(reply)) == heard

    play(tmp_path, test)


@pytest.mark.slow
def test_a_later_user_of_the_same_name_does_not_inherit_a_wait(tmp_path):
    async def test(node, admin):
        await make_alice(admin)
        async with connected(node, "alice wonder") as client:
            waiting = asyncio.create_task(client(f"CHANGES BLOCK 0 app: {await follow(client)}"))
            await parked(node)
            await admin("ACL DELUSER alice")
            await make_alice(admin)
            await admin("SET app:1 secret")
            assert await waiting == GONE
            assert await client("GET app:1") == b"-NOAUTH Authentication required."

    play(tmp_path, test)
