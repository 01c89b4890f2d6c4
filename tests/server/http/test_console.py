"""The dashboard's commands over HTTP: which users may send them, and that they run like any client's."""

from __future__ import annotations

import asyncio
import contextlib
import gzip

import aiohttp
import pytest

from balsadb.server.auth import logins, passwords
from balsadb.server.http import command_line, console
from balsadb.storage.backup.file import verify_backup
from certificates import server_settings
from kit.waiting import until
from server.lone_node import lone_node, redis

OWN = {"X-BalsaDB": "1", "Sec-Fetch-Site": "same-origin"}


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr(passwords, "SCRYPT_N", 16)
    monkeypatch.setattr(logins, "FAILURE_SECONDS", 0.0)


class Browser:
    """A page of the dashboard, as far as its requests show it."""

    def __init__(self, node, session: aiohttp.ClientSession) -> None:
        self.address, self._session = f"http://{node.config.http_listen}", session
        self.state = {"database": 0, "transaction": ""}

    async def post(self, path: str, body: object, headers: dict[str, str] = OWN) -> tuple[int, bytes]:
        async with self._session.post(f"{self.address}/{path}", json=body, headers=headers) as answer:
            return answer.status, await answer.read()

    async def run(self, *commands: str, database: int = 0) -> bytes:
        words = [command.split() for command in commands]
        status, replies = await self.post("commands", {"database": database, "commands": words})
        return replies if status == 200 else b"%d" % status

    async def type(self, text: str) -> bytes:
        """Send a line with the state that the last answer has told, and return its reply."""
        status, answer = await self.post("line", {"text": text, **self.state})
        if status != 200:
            return b"%d" % status
        _, database, _, transaction, _, reply = answer.split(b"\r\n", 5)
        self.state = {"database": int(database[1:]), "transaction": transaction.decode()}
        return reply

    async def session(self) -> dict[str, object]:
        async with self._session.get(f"{self.address}/session") as answer:
            return await answer.json()


@contextlib.asynccontextmanager
async def browser(node):
    async with aiohttp.ClientSession(cookie_jar=aiohttp.CookieJar(unsafe=True)) as session:
        yield Browser(node, session)


def with_node(tmp_path, test, **settings) -> None:
    async def run() -> None:
        async with lone_node(tmp_path / "data", **settings) as node, browser(node) as page:
            await test(node, page)

    asyncio.run(asyncio.wait_for(run(), 60))


def test_commands_run_as_those_of_a_client_of_the_port(tmp_path):
    async def test(node, page) -> None:
        assert await page.run("SET k 1", "INCR k", "LRANGE none 0 -1", "GET") == (
            b"+OK\r\n:2\r\n*0\r\n-ERR wrong number of arguments for 'get' command\r\n"
        )
        assert await redis(node, b"INCR k") == [b":3"]
        assert await page.run("MULTI", "INCR k", "EXEC") == b"+OK\r\n+QUEUED\r\n*1\r\n:4\r\n"
        assert await page.run("SET k other", database=3) == b"+OK\r\n"
        assert await page.run("GET k") == b"$1\r\n4\r\n"
        assert b"name=dashboard" in await page.run("CLIENT LIST")
        assert len(node.registry.clients()) == 0
        bytes_ = "".join(map(chr, range(256)))
        sent = {"commands": [["SET", bytes_, bytes_], ["GET", bytes_]]}
        assert await page.post("commands", sent) == (200, b"+OK\r\n$256\r\n%b\r\n" % bytes(range(256)))

    with_node(tmp_path, test)


def test_a_command_that_would_wait_answers_at_once_and_keeps_nothing_behind_it(tmp_path):
    async def test(node, page) -> None:
        async with asyncio.timeout(10):
            assert await page.run("PING", "BLPOP none 0", "XREAD BLOCK 0 STREAMS none $", "SET k v") == (
                b"+PONG\r\n*-1\r\n*-1\r\n+OK\r\n"
            )
            assert (await page.run("SUBSCRIBE news")).endswith(b":1\r\n")

    with_node(tmp_path, test)


def test_a_typed_line_is_answered_with_the_state_of_its_connection(tmp_path):
    async def test(node, page) -> None:
        for text, reply, database, is_open in (
            ("SELECT 2", b"+OK", 2, False),
            ("SELECT 99", b"-ERR", 2, False),
            ("BLPOP none 0", b"*-1", 2, False),
            ("MULTI now", b"-ERR wrong number", 2, False),
            ("client setname x", b"-ERR this command needs a lasting", 2, False),
            ("HELLO 3", b"-ERR this command needs a lasting", 2, False),
            ("multi", b"+OK", 2, True),
            ("SELECT 3", b"+QUEUED", 2, True),
            ('SET k "open', b"-ERR a quote is not closed", 2, True),
            ("SET k voilà", b"+QUEUED", 2, True),
            ("EXEC", b"*2\r\n+OK\r\n+OK", 3, False),
            ("GET k", "$6\r\nvoilà".encode(), 3, False),
            ("MULTI", b"+OK", 3, True),
            ("HELLO 3", b"-ERR Command not allowed", 3, True),
            ("EXEC", b"-EXECABORT", 3, False),
            ("MULTI", b"+OK", 3, True),
            ("QUIT", b"+OK", 3, False),
            ("MULTI", b"+OK", 3, True),
            ("RESET", b"+RESET", 0, False),
        ):
            assert (await page.type(text)).startswith(reply), text
            assert (page.state["database"], bool(page.state["transaction"])) == (database, is_open), text
            assert len(node.registry.clients()) == is_open, text
        for bad in ({"database": 16}, {"transaction": "x" * 65}, {"text": "\ud800"}):
            assert (await page.post("line", {"text": "PING"} | bad))[0] == 400
        assert (await page.post("line", {"text": "PING"}, {"X-BalsaDB": "1", "Origin": "null"}))[0] == 403

    with_node(tmp_path, test)


@pytest.mark.parametrize("cause", ["killed", "idle", "too many"])
def test_no_line_of_a_lost_transaction_runs(tmp_path, monkeypatch, cause):
    async def test(node, page) -> None:
        await page.type("MULTI")
        if cause == "idle":
            monkeypatch.setattr(command_line, "IDLE_SECONDS_MAX", 0)
        assert await page.type("SET k 1") == b"+QUEUED\r\n"
        (first,) = node.registry.clients()
        if cause == "killed":
            await redis(node, b"CLIENT KILL TYPE normal")
        elif cause == "too many":
            monkeypatch.setattr(command_line, "TRANSACTIONS_MAX", 1)
            await page.post("line", {"text": "MULTI"})
        await until(lambda: first not in node.registry.clients())
        for text in "SET k 2", "EXEC":
            assert b"no longer open" in await page.type(text)
        assert await page.type("DISCARD") == b"+OK\r\n"
        assert await page.type("EXISTS k") == b":0\r\n"

    with_node(tmp_path, test)


def test_a_typed_line_has_the_permissions_and_the_transactions_of_its_user(tmp_path, password_file):
    async def test(node, page) -> None:
        assert await page.type("PING") == b"401"
        await page.post("login", {"user": "", "password": "secret"})
        await page.run("ACL SETUSER ada on >word ~app:* +get +@transaction")
        await page.type("MULTI")
        async with browser(node) as other:
            await other.post("login", {"user": "ada", "password": "word"})
            assert (await other.type("SET k v")).startswith(b"-NOPERM")
            other.state["database"] = 3
            assert (await other.type("GET app:1")).startswith(b"-NOPERM")
            other.state = page.state
            assert b"no longer open" in await other.type("SET k v")
        assert await page.type("EXEC") == b"*0\r\n"

    with_node(tmp_path, test, password_file=password_file)


def test_a_confined_user_begins_and_stays_in_its_databases(tmp_path, password_file):
    async def test(node, page) -> None:
        await page.post("login", {"user": "", "password": "secret"})
        await page.run("ACL SETUSER ada on >word db=2,5 ~* +@all", "SET k hidden")
        await page.post("login", {"user": "ada", "password": "word"})
        session = await page.session()
        assert (session["database"], session["databases"]) == (2, [2, 5])
        assert await page.run("SET k own", "GET k", database=2) == b"+OK\r\n$3\r\nown\r\n"
        assert await page.run("GET k") == b"-NOPERM No permissions to access database\r\n"
        assert await page.run("GET k", database=1) == b"403"
        assert (await page.type("GET k")).startswith(b"-NOPERM")
        assert await page.type("SELECT 2") == b"+OK\r\n"
        assert await page.type("GET k") == b"$3\r\nown\r\n"
        scan = {"commands": [["SCAN", "0"]], "scan_from": "a"}
        assert [(await page.post("commands", scan | {"database": one}))[0] for one in (0, 2)] == [403, 200]
        assert await download(page, {}, tmp_path / "backup") == 403

    with_node(tmp_path, test, password_file=password_file)


def test_a_scan_may_begin_at_any_key(tmp_path):
    async def test(node, page) -> None:
        await page.run("MSET long:a:1 x long:a:2 x long:b x")
        sent = {"commands": [["SCAN", "0", "MATCH", "long:*"]], "scan_from": "long:a;"}
        assert await page.post("commands", sent) == (200, b"*2\r\n$1\r\n0\r\n*1\r\n$6\r\nlong:b\r\n")
        for bad in ({"commands": [["DEL", "long:b"]]}, {"commands": [["SCAN"]]}, {"scan_from": "x" * 257}):
            assert (await page.post("commands", sent | bad))[0] == 400

    with_node(tmp_path, test)


def test_one_may_listen_for_a_while(tmp_path, monkeypatch):
    async def test(node, page) -> None:
        sent = {"commands": [["MONITOR"]], "listen_seconds": 9.5}
        loop = asyncio.get_running_loop()
        call_later = loop.call_later
        ends = []

        def note_the_end(seconds, call, *arguments, **options):
            if seconds == sent["listen_seconds"]:
                ends.append(call)
            return call_later(seconds, call, *arguments, **options)

        monkeypatch.setattr(loop, "call_later", note_the_end)
        listening = asyncio.ensure_future(page.post("commands", sent))
        await until(lambda: any(client.monitoring for client in node.registry.clients()))
        assert await redis(node, b"SET k v") == [b"+OK"]
        (end,) = ends
        call_later(0.01, end)  # the time is up
        status, heard = await listening
        assert status == 200
        assert heard.startswith(b"+OK\r\n+")
        assert heard.endswith(b'"SET" "k" "v"\r\n')
        assert not node.registry.clients()
        assert (await page.post("commands", {**sent, "listen_seconds": 11}))[0] == 400

    with_node(tmp_path, test)


def test_long_input_arrives_whole_and_long_answers_are_refused(tmp_path, monkeypatch):
    async def test(node, page) -> None:
        part = "x" * 300_000
        sent = {"commands": [["SET", "k", part], *[["APPEND", "k", part]] * 2]}
        assert await page.post("commands", sent) == (200, b"+OK\r\n:600000\r\n:900000\r\n")
        assert len(await page.run(*["GET k"] * 4)) > 3_600_000
        assert await page.run(*["GET k"] * 5) == b"413"
        monkeypatch.setattr(console, "COMMANDS_BYTES_MAX", 100_000)
        assert (await page.post("commands", sent))[0] == 413
        assert await page.run("STRLEN k") == b":900000\r\n"

    with_node(tmp_path, test)


@pytest.mark.slow
@pytest.mark.parametrize(
    "headers",
    [
        {},
        {"X-BalsaDB": "1", "Sec-Fetch-Site": "cross-site"},
        {"X-BalsaDB": "1", "Sec-Fetch-Site": "same-site"},
        {"X-BalsaDB": "1", "Origin": "http://elsewhere.example"},
        {"X-BalsaDB": "1", "Origin": "null"},
        {"X-BalsaDB": "1", "Origin": "http://["},
        {**OWN, "Content-Type": "text/plain"},
        # A name of another site that leads here: the browser takes its page for ours.
        {**OWN, "Host": "elsewhere.example:9001"},
    ],
)
def test_a_page_of_another_site_gets_nothing_by_way_of_its_visitor(tmp_path, headers):
    async def test(node, page) -> None:
        status, _ = await page.post("commands", {"commands": [["SET", "k", "v"]]}, headers)
        assert status == 403
        assert await redis(node, b"EXISTS k") == [b":0"]

    with_node(tmp_path, test)


def test_nonsense_is_refused_with_a_sentence(tmp_path):
    async def test(node, page) -> None:
        for body in (
            {},
            [],
            {"commands": []},
            {"commands": [[]]},
            {"commands": [["GET", "€"]]},
            {"commands": [["PING"]], "database": 16},
            {"commands": [["PING"]] * 1001},
            {"commands": [["PING"]], "else": 1},
        ):
            status, reason = await page.post("commands", body)
            assert status == 400, body
            assert reason
        packed = gzip.compress(b'{"commands": [["PING"]]}')
        headers = {**OWN, "Content-Type": "application/json", "Content-Encoding": "gzip"}
        async with page._session.post(f"{page.address}/commands", data=packed, headers=headers) as answer:
            assert answer.status == 400

    with_node(tmp_path, test)


def test_where_clients_need_a_password_the_dashboard_has_a_log_in(tmp_path, password_file):
    async def test(node, page) -> None:
        told = {"user": None, "login": True, "reads_only": False, "member_changes": [], "problem": None}
        told |= {"database": 0, "databases": [*range(16)]}
        assert await page.session() == told
        assert await page.run("PING") == b"401"
        assert (await page.post("commands", {"nonsense": 1}))[0] == 401  # it is not even read
        assert (await page.post("login", {"user": "", "password": "wrong"}))[0] == 401
        assert await page.run("PING") == b"401"
        assert (await page.post("login", {"user": "", "password": "secret"}))[0] == 204
        (cookie,) = page._session.cookie_jar
        assert cookie["httponly"]
        assert cookie["samesite"] == "Strict"
        assert int(cookie["max-age"]) == 8 * 3600
        assert (await page.session())["user"] == "default"
        assert await page.run("ACL SETUSER ada on >word ~app:* +get +set") == b"+OK\r\n"
        async with browser(node) as other:
            assert (await other.post("login", {"user": "ada", "password": "word"}))[0] == 204
            assert await other.run("SET app:1 x", "GET app:1") == b"+OK\r\n$1\r\nx\r\n"
            assert (await other.run("SET other x")).startswith(b"-NOPERM No permissions to access a key")
            assert (await other.run("FLUSHALL")).startswith(b"-NOPERM User ada has no permissions")
            assert await other.run("GET app:1", database=3) == b"403"  # ada may not SELECT
            assert await page.run("ACL SETUSER ada <word >new") == b"+OK\r\n"
            assert await other.run("GET app:1") == b"401"  # a log-in with the old password has ended
            assert (await other.post("login", {"user": "ada", "password": "new"}))[0] == 204
            assert await other.run("GET app:1") == b"$1\r\nx\r\n"
            assert await page.run("ACL DELUSER ada") == b":1\r\n"
            assert await other.run("GET app:1") == b"401"
            assert await page.run("ACL SETUSER ada on >new ~app:* +get") == b"+OK\r\n"
            assert await other.run("GET app:1") == b"401"  # this is another ada
        assert (await page.post("logout", {}))[0] == 204
        assert await page.run("PING") == b"401"

    with_node(tmp_path, test, password_file=password_file)


def test_guessing_passwords_is_as_slow_as_at_the_client_port(tmp_path, password_file):
    async def test(node, page) -> None:
        for guess in range(logins.FAILURES_PER_ADDRESS_MAX):
            assert (await page.post("login", {"user": "shop", "password": f"guess {guess}"}))[0] == 401
        status, reason = await page.post("login", {"user": "shop", "password": "secret"})
        assert status == 503
        assert b"too many wrong passwords" in reason

    with_node(tmp_path, test, password_file=password_file)


def test_where_a_certificate_is_all_that_clients_show_no_command_comes_without_one(tmp_path, certificates):
    async def test(node, page) -> None:
        assert await page.run("PING") == b"403"
        assert await download(page, {"Sec-Fetch-Site": "same-origin"}, tmp_path / "backup") == 403
        assert "certificate" in (await page.session())["problem"]

    with_node(tmp_path, test, **server_settings(certificates))


def test_a_dashboard_that_only_reads_refuses_every_change(tmp_path):
    async def test(node, page) -> None:
        assert (await page.session())["reads_only"] is True
        reads = (
            "GET k",
            "SCAN 0",
            "TYPE k",
            "MEMORY USAGE k",
            "SLOWLOG GET",
            "CLIENT LIST",
            "INFO",
            "PTTL k",
        )
        assert b"-" not in [reply[:1] for reply in [await page.run(one) for one in reads]]
        assert await page.run(*reads[:3]) != b"403"
        for change in (
            "SET k v",
            "EVAL return 0",
            "CONFIG SET slowlog-max-len 1",
            "CLIENT KILL ID 1",
            "slowlog reset",
            "LATENCY RESET",
            "RAFT REMOVE 1",
            "ACL SETUSER x",
            "ONCE 1 1 0 SET k v",
            "session open n 60000",
        ):
            assert await page.run("PING", change) == b"403", change
            assert (await page.type(change)).startswith(b"-NOPERM"), change
        assert await redis(node, b"EXISTS k") == [b":0"]

    with_node(tmp_path, test, dashboard_commands="read-only")


def test_a_dashboard_without_commands_shows_the_status_alone(tmp_path):
    async def test(node, page) -> None:
        assert await page.session() == {"problem": "this dashboard takes no commands"}
        assert await page.run("PING") == b"404"

    with_node(tmp_path, test, dashboard_commands="no")


async def download(page: Browser, headers: dict[str, str], path) -> int:
    async with page._session.get(f"{page.address}/backup", headers=headers) as answer:
        path.write_bytes(await answer.read())
        return answer.status


@pytest.mark.slow
def test_a_backup_is_downloaded_as_the_file_that_restore_takes(tmp_path):
    async def test(node, page) -> None:
        file = tmp_path / "backup"
        assert await page.run("SET k v", "SET other v") == b"+OK\r\n+OK\r\n"
        assert await download(page, {"Sec-Fetch-Site": "same-origin"}, file) == 200
        assert verify_backup(str(file)).info.keys == 2
        assert not list((tmp_path / "data").rglob("*.balsa"))
        for headers in ({}, {"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "none"}):
            assert await download(page, headers, file) == 403

    with_node(tmp_path, test)


@pytest.mark.slow
def test_a_backup_is_for_users_who_may_have_all_data(tmp_path, password_file):
    async def test(node, page) -> None:
        file = tmp_path / "backup"
        assert await download(page, {}, file) == 401
        assert (await page.post("login", {"user": "", "password": "secret"}))[0] == 204
        assert await download(page, {}, file) == 200
        assert await page.run("ACL SETUSER ada on >word ~app:* +@all") == b"+OK\r\n"
        async with browser(node) as other:
            assert (await other.post("login", {"user": "ada", "password": "word"}))[0] == 204
            assert await download(other, {}, file) == 403

    with_node(tmp_path, test, password_file=password_file)
