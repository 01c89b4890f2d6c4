"""Operators at a node that serves: MONITOR, SLOWLOG, CLIENT KILL and PAUSE, over real connections."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from balsadb.server.auth import logins, passwords
from balsadb.server.clients.net.connection import PUSHED_BYTES_MAX
from server.auth.test_users import connected
from server.client_rig import Rig
from server.lone_node import lone_node

SECONDS = 20


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr(passwords, "SCRYPT_N", 16)
    monkeypatch.setattr(logins, "FAILURE_SECONDS", 0.0)


def test_a_monitor_sees_commands_and_no_passwords(tmp_path):
    async def run():
        async with lone_node(tmp_path) as node, connected(node) as watcher, connected(node) as client:
            assert await watcher("MONITOR") == b"+OK"
            await client("SELECT 3", 'SET "a b" "x\\n"', "MULTI", "GET a", "EXEC", "ONCE id 1 1 INCR n")
            await client("AUTH default secret", "secret", "secret secret", "CONFIG GET port", "CLIENT ID")
            await client("ACL SETUSER ada on >secret ~app:* +@read", "MEMORY USAGE a", "GET")
            lines = []
            async with asyncio.timeout(SECONDS):
                while not lines or b"MEMORY" not in lines[-1]:
                    lines.append((await watcher.reader.readline()).strip())
            assert [line.partition(b"] ")[2] for line in lines] == [
                *(b'"SELECT" "3"', b'"SET" "a b" "x\\n"', b'"MULTI"', b'"GET" "a"', b'"EXEC"'),
                b'"INCR" "n"',
                *(b'"AUTH" "(redacted)" "(redacted)"', b'"CLIENT" "ID"', b'"MEMORY" "USAGE" "a"'),
            ]
            assert lines[1].split()[1] == b"[3"
            await watcher("RESET")
            assert not node.registry.monitors.clients

    asyncio.run(run())


def test_which_users_may_monitor_and_what_they_see(tmp_path, monkeypatch):
    async def run():
        async with lone_node(tmp_path) as node, connected(node) as admin:
            await admin("ACL SETUSER app on nopass ~app:* +@all")
            await admin("ACL SETUSER all on nopass ~* +@all -@pubsub")
            async with connected(node) as some, connected(node) as most:
                await some("AUTH app x")
                assert await some("MONITOR") == b"-NOPERM No permissions to access a key"
                await most("AUTH all x")
                assert await most("MONITOR") == b"+OK"
                await admin("PUBLISH news x", "GET k")
                assert (await most.reader.readline()).endswith(b'"GET" "k"\r\n')
                await admin("ACL SETUSER all -@dangerous")
                await admin("GET k")
                async with asyncio.timeout(SECONDS):
                    while await most.reader.readline():  # it is closed, since it may not watch any more
                        pass

    asyncio.run(run())


@pytest.mark.patches
@pytest.mark.slow
def test_a_monitor_that_does_not_read_is_closed_and_holds_up_no_other_client():
    rig = Rig()
    watcher, its_end = rig.connect(kernel_bytes=100_000)
    client, other_end = rig.connect("10.0.0.1", kernel_bytes=10**12)
    watcher.data_received(b"MONITOR\r\n")
    rig.registry.flush()
    held = 0
    command = b"ECHO " + b"x" * 900 + b"\r\n"
    for _ in range(PUSHED_BYTES_MAX // 900 + 500):
        client.data_received(command)
        rig.registry.flush()
        held = max(held, watcher.buffered_bytes)
        if its_end.closed:
            break
    assert its_end.closed
    assert PUSHED_BYTES_MAX < held < PUSHED_BYTES_MAX * 1.1
    assert not other_end.closed
    assert not rig.registry.monitors.clients


def test_slow_commands_of_the_nodes_own_clients_are_noted(tmp_path):
    async def run():
        async with lone_node(tmp_path) as node, connected(node) as client, connected(node) as other:
            await client("CONFIG SET slowlog-log-slower-than 0", "SLOWLOG RESET", "CLIENT SETNAME me")
            await client("SET a 1", "GET a", "MULTI", "INCR a", "GET a", "EXEC", "MEMORY USAGE a")
            await other("GET b")
            await client("CONFIG SET slowlog-log-slower-than -1", "SET c 1")
            entries = await client("SLOWLOG GET -1")
            words = [b" ".join(entry[3]) for entry in reversed(entries)]
            assert [b for b in words if b.split()[0] not in (b"SLOWLOG", b"CLIENT", b"CONFIG")] == [
                *(b"SET a 1", b"GET a", b"INCR a", b"GET a", b"EXEC", b"MEMORY USAGE a", b"GET b"),
            ]
            assert {b" ".join(entry[3]): entry[5] for entry in entries}[b"GET b"] == b""
            assert {b" ".join(entry[3]): entry[5] for entry in entries}[b"INCR a"] == b"me"
            assert entries[1][4].startswith(b"127.0.0.1:")

    asyncio.run(run())


def test_hot_keys_are_refused_with_a_sentence_and_not_in_the_log(tmp_path):
    async def run():
        async with lone_node(tmp_path) as node, connected(node) as client:
            await client("SET a 1")
            refusal = await client("OBJECT FREQ a")
            assert refusal.startswith(b"-ERR An LFU maxmemory policy is not selected")
            assert await client("OBJECT ENCODING a") == b"int"
            replies = await client("MULTI", "SET a 2", "OBJECT FREQ a", "MEMORY HELP", "EXEC")
            assert replies[-1][1] == refusal
            assert not any(b"STATS" in line for line in replies[-1][2])

    asyncio.run(run())


def test_clients_are_killed_also_by_themselves(tmp_path):
    async def run():
        async with lone_node(tmp_path) as node, connected(node) as one, connected(node) as two:
            number = await two("CLIENT ID")
            assert await one(f"CLIENT KILL ID {number}") == 1
            async with asyncio.timeout(SECONDS):
                assert await two.reader.read() == b""
                assert await one("CLIENT KILL TYPE normal SKIPME no") == 1
                assert await one.reader.read() == b""

    asyncio.run(run())


def test_paused_clients_wait_and_lose_nothing(tmp_path):
    async def run():
        async with lone_node(tmp_path) as node, connected(node) as admin, connected(node) as client:
            assert await admin("SET a 1", "CLIENT PAUSE 60000 WRITE") == [b"+OK", b"+OK"]
            assert await client("GET a") == b"1"
            writing = asyncio.create_task(client("INCR a", "GET a", "PING"))
            await asyncio.sleep(0.1)
            assert not writing.done()
            assert await admin("GET a") == b"1"
            await admin("CLIENT UNPAUSE")
            async with asyncio.timeout(SECONDS):
                assert await writing == [2, b"2", b"+PONG"]
            begin = asyncio.get_running_loop().time()
            await admin("CLIENT PAUSE 150")
            assert await client("GET a") == b"2"
            assert asyncio.get_running_loop().time() - begin > 0.1
            await admin("CLIENT PAUSE 60000")
            async with connected(node) as leaving:
                number = await leaving("CLIENT ID")
                leaving.writer.write(b"SET gone 1\r\n")
                await asyncio.sleep(0.05)
                await admin(f"CLIENT KILL ID {number}")
            await admin("CLIENT UNPAUSE")
            assert await client("GET gone") is None

    asyncio.run(run())


def test_a_right_that_has_no_name_is_refused_with_the_one_it_goes_with(tmp_path):
    async def run():
        async with lone_node(tmp_path) as node, connected(node) as admin, connected(node) as client:
            assert (await admin("ACL SETUSER exporter on nopass +slowlog")).endswith(
                b"Unknown command or category name in ACL; the right to it goes with config|get"
            )
            await admin("ACL SETUSER exporter on nopass +config|get +info")
            await client("AUTH exporter x")
            assert await client("SLOWLOG LEN") == 0
            assert (await client("CLIENT KILL ID 1")).startswith(b"-NOPERM")
            assert (await client("MONITOR")).startswith(b"-NOPERM")
            assert (await client("MEMORY STATS")).startswith(b"-NOPERM")
            with contextlib.suppress(ConnectionError):
                await client("QUIT")

    asyncio.run(run())
