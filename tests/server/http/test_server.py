"""The HTTP health endpoints, asked over real connections."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import socket
from collections.abc import Awaitable, Callable, Iterator

import pytest

from balsadb.errors import UsageError
from balsadb.server.auth import passwords
from balsadb.server.auth.accounts import Accounts
from balsadb.server.auth.default_user import Passwords
from balsadb.server.auth.logins import Logins
from balsadb.server.backup.taking import Unavailable
from balsadb.server.http import server as http
from balsadb.server.http.access import Access
from kit.waiting import until


class Copies:
    """Gives what the test says instead of a state."""

    def __init__(self, *frames: bytes, refusal: str = "", breaks: bool = False) -> None:
        self.frames, self.refusal, self.breaks = frames, refusal, breaks
        self.open = 0
        self.given_back = asyncio.Event()

    async def stream(self, shard):
        if self.refusal:
            raise Unavailable(self.refusal)
        self.open += 1
        try:
            for frame in self.frames:
                yield frame
            if self.breaks:
                raise Unavailable("the disk is gone")
        finally:
            self.open -= 1
            self.given_back.set()


class Health:
    """A node's readiness under the test's control."""

    def __init__(self) -> None:
        self.reason: str | None = None

    def __call__(self) -> str | None:
        return self.reason


def with_server(test: Callable[[int, Health], Awaitable[None]], copies: Copies | None = None) -> None:
    async def run() -> None:
        health = Health()
        runner = await http.start(http.create_app(health, copies), "127.0.0.1", 0)
        try:
            await test(runner.addresses[0][1], health)
        finally:
            await http.stop(runner)

    asyncio.run(run())


@contextlib.contextmanager
def users(monkeypatch) -> Iterator[Logins]:
    """Logins of a node that has an operator with a password, and a user alice."""
    monkeypatch.setattr(passwords, "SCRYPT_N", 16)
    accounts = Accounts(Passwords(lambda: (b"secret",)))
    assert accounts.users.change(b"alice", [b"on", b"nopass", b"+@all", b"~*"], b"salt", 7) is None
    logins = Logins(accounts)
    try:
        yield logins
    finally:
        logins.close()


async def send(port: int, request: bytes) -> bytes:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(request)
    answer = await asyncio.wait_for(reader.read(), 5)
    writer.close()
    await writer.wait_closed()
    return answer


async def ask(port: int, path: str, method: str = "GET") -> tuple[int, str]:
    request = f"{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
    head, _, body = (await send(port, request.encode())).partition(b"\r\n\r\n")
    return int(head.split(b" ")[1]), body.decode()


def test_livez_says_ok_whether_ready_or_not():
    async def test(port: int, health: Health) -> None:
        health.reason = "no leader is known"
        assert await ask(port, "/livez") == (200, "ok")

    with_server(test)


def test_readyz_says_ready_or_the_reason_why_not():
    async def test(port: int, health: Health) -> None:
        assert await ask(port, "/readyz") == (200, "ready")
        health.reason = "no leader is known"
        assert await ask(port, "/readyz") == (503, "no leader is known")

    with_server(test)


@pytest.mark.parametrize(
    "path",
    ["/", "/livez/", "/livez/x", "/metrics", "/../../etc/passwd", "/%2e%2e/%2e%2e/etc/passwd", "//livez"],
)
def test_everything_else_is_not_found(path):
    async def test(port: int, health: Health) -> None:
        assert await ask(port, path) == (404, "not found")

    with_server(test)


@pytest.mark.parametrize("method", ["POST", "PUT", "DELETE", "OPTIONS"])
def test_only_reading_is_possible(method):
    async def test(port: int, health: Health) -> None:
        assert (await ask(port, "/livez", method))[0] == 404

    with_server(test)


@pytest.mark.parametrize(
    "request_bytes",
    [
        b"GET /" + b"a" * 100_000 + b" HTTP/1.1\r\nHost: x\r\n\r\n",
        b"GET /livez HTTP/1.1\r\nHost: x\r\nX: " + b"a" * 100_000 + b"\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc" + bytes(200) + b"\r\n\r\n",
        b"*1\r\n$4\r\nPING\r\n",
    ],
)
def test_nonsense_is_refused_and_the_server_goes_on(request_bytes):
    async def test(port: int, health: Health) -> None:
        assert b" 400 " in (await send(port, request_bytes)).split(b"\r\n")[0]
        assert await ask(port, "/livez") == (200, "ok")

    with_server(test)


def test_a_taken_port_is_refused_with_a_sentence_that_names_it():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        with pytest.raises(UsageError, match=f"127.0.0.1:{port} is already in use"):
            asyncio.run(http.start(http.create_app(lambda: None), "127.0.0.1", port))


@pytest.mark.parametrize(
    ("host", "port"), [("192.0.2.1", 0), ("127.0.0.1", 65_536), ("no-such-host.invalid", 0)]
)
def test_an_impossible_address_is_refused_with_a_sentence(host, port):
    with pytest.raises(UsageError, match=f"can't listen for HTTP on {host}:{port}: .+"):
        asyncio.run(http.start(http.create_app(lambda: None), host, port))


def test_the_port_is_free_again_after_stop():
    async def run() -> None:
        first = await http.start(http.create_app(lambda: None), "127.0.0.1", 0)
        port = first.addresses[0][1]
        await http.stop(first)
        second = await http.start(http.create_app(lambda: None), "127.0.0.1", port)
        await http.stop(second)

    asyncio.run(run())


def test_connections_that_say_nothing_keep_no_health_check_out():
    async def run() -> None:
        runner = await http.start(http.create_app(Health()), "127.0.0.1", 0, connections_max=4)
        port = runner.addresses[0][1]
        silent = [await asyncio.open_connection("127.0.0.1", port) for _ in range(12)]
        try:
            assert await ask(port, "/livez") == (200, "ok")
            assert len(runner.server.connections) <= 4
        finally:
            for _, writer in silent:
                writer.close()
            await http.stop(runner)

    asyncio.run(run())


@pytest.mark.slow
def test_a_client_that_does_not_read_its_answers_keeps_no_place():
    async def run() -> None:
        runner = await http.start(http.create_app(Health()), "127.0.0.1", 0, connections_max=4)
        port = runner.addresses[0][1]
        loop = asyncio.get_running_loop()
        greedy = socket.socket()
        greedy.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        greedy.setblocking(False)
        await loop.sock_connect(greedy, ("127.0.0.1", port))
        asking = loop.create_task(
            loop.sock_sendall(greedy, b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n" * 100_000)
        )
        await until(lambda: any(c.transport.get_write_buffer_size() for c in runner.server.connections))
        silent = [await asyncio.open_connection("127.0.0.1", port) for _ in range(12)]
        try:
            assert await ask(port, "/livez") == (200, "ok")
            assert len(runner.server.connections) <= 4
        finally:
            asking.cancel()
            greedy.close()
            for _, writer in silent:
                writer.close()
            await http.stop(runner)

    asyncio.run(asyncio.wait_for(run(), 20))


# -------------------------------------------------------------------------------------------- backups


def test_a_backup_is_streamed_to_its_end_and_its_copy_is_given_back():
    copies = Copies(b"one", b"two" * 100_000)

    async def test(port: int, health: Health) -> None:
        answer = await send(port, b"POST /backup HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        assert b" 200 OK" in answer.splitlines()[0]
        assert answer.count(b"two") == 100_000
        assert answer.endswith(b"\r\n0\r\n\r\n")  # the end of a chunked answer
        assert copies.open == 0

    with_server(test, copies)


def test_a_backup_that_is_not_possible_is_refused_with_the_reason():
    async def test(port: int, health: Health) -> None:
        assert await ask(port, "/backup", "POST") == (503, "CLUSTERDOWN no leader")

    with_server(test, Copies(refusal="CLUSTERDOWN no leader"))


def test_a_backup_that_breaks_off_has_no_end():
    copies = Copies(b"one", breaks=True)

    async def test(port: int, health: Health) -> None:
        try:
            answer = await send(port, b"POST /backup HTTP/1.1\r\nHost: x\r\n\r\n")
        except ConnectionResetError:
            answer = b""
        assert not answer.endswith(b"0\r\n\r\n")
        assert copies.open == 0
        assert await ask(port, "/livez") == (200, "ok")

    with_server(test, copies)


def test_a_client_that_leaves_in_the_middle_of_a_backup_leaves_nothing_behind():
    copies = Copies(*[bytes(1 << 20)] * 100)

    async def test(port: int, health: Health) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"POST /backup HTTP/1.1\r\nHost: x\r\n\r\n")
        await asyncio.wait_for(reader.readexactly(100_000), 5)
        assert copies.open == 1
        writer.transport.abort()
        await asyncio.wait_for(copies.given_back.wait(), 5)
        assert copies.open == 0

    with_server(test, copies)


def test_a_backup_that_is_read_too_slowly_is_ended_with_a_reason(monkeypatch, capfd):
    monkeypatch.setattr(http, "READER_SECONDS_MAX", 0.0)
    monkeypatch.setattr(http, "SLOWEST_BYTES_A_SECOND", 1 << 60)
    copies = Copies(b"one", b"two", b"three")

    async def test(port: int, health: Health) -> None:
        with contextlib.suppress(ConnectionResetError):
            request = b"POST /backup HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
            assert b"three" not in await send(port, request)
        assert copies.open == 0

    with_server(test, copies)
    assert "event=reader-closed" in capfd.readouterr().err


def test_a_web_page_gets_no_backup():
    async def test(port: int, health: Health) -> None:
        request = (
            b"POST /backup HTTP/1.1\r\nHost: x\r\nOrigin: http://evil.example\r\nConnection: close\r\n\r\n"
        )
        assert b" 403 " in (await send(port, request)).splitlines()[0]

    with_server(test, Copies(b"secret"))


@pytest.mark.parametrize("when", ["at the log-in", "before the first frame", "between two frames"])
@pytest.mark.parametrize("end", ["deleted", "made again", "switched off"])
def test_a_user_who_loses_the_right_to_a_backup_gets_no_more_of_it(monkeypatch, when, end):
    """However long it takes to make one."""

    async def run() -> None:
        with users(monkeypatch) as logins:

            def take_away() -> None:
                if end == "switched off":
                    logins.accounts.users.change(b"alice", [b"off"], b"salt", 8)
                else:
                    logins.accounts.users.remove([b"alice"])
                if end == "made again":
                    logins.accounts.users.change(b"alice", [b"on", b"nopass", b"+@all", b"~*"], b"salt", 9)

            class Slow(Copies):
                async def stream(self, shard):
                    if when == "before the first frame":
                        take_away()
                    yield b"first"
                    if when == "between two frames":
                        take_away()
                    yield b"second"

            if when == "at the log-in":
                identify = logins.accounts.identify
                monkeypatch.setattr(
                    logins.accounts, "identify", lambda user: (identify(user), take_away())[0]
                )
            runner = await http.start(
                http.create_app(
                    Health(), Slow(), None, Access(logins, is_open=True, needs_certificate=False)
                ),
                "127.0.0.1",
                0,
            )
            try:
                pair = b"Authorization: Basic " + base64.b64encode(b"alice:any")
                head = b"POST /backup HTTP/1.1\r\nHost: x\r\nConnection: close\r\n" + pair
                answer = await send(runner.addresses[0][1], head + b"\r\n\r\n")
            except ConnectionResetError:
                answer = b""
            finally:
                await http.stop(runner)
            assert b"second" not in answer
            if when != "between two frames":
                assert b" 403 " in answer.splitlines()[0]
                assert b"first" not in answer

    asyncio.run(run())


def test_only_a_post_makes_a_backup():
    async def test(port: int, health: Health) -> None:
        assert await ask(port, "/backup") == (404, "not found")

    with_server(test, Copies(b"secret"))


def test_a_node_that_gives_no_backups_says_not_found():
    async def test(port: int, health: Health) -> None:
        assert await ask(port, "/backup", "POST") == (404, "not found")

    with_server(test)
