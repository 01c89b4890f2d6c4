"""Users over real connections: what each path refuses, and that no password gets anywhere."""

from __future__ import annotations

import asyncio
import base64
import contextlib
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from balsadb.kv.apply.acl import Users
from balsadb.kv.commands.node.acl import list_users
from balsadb.protocol.errors import DEFAULT_USER
from balsadb.protocol.reply import OK
from balsadb.server.auth import logins, passwords
from balsadb.server.auth.user_changes import make_loggable
from kit.waiting import until
from server.clients.test_preauth_connection import WRONG
from server.lone_node import lone_node

SECONDS = 30
SALT = b"s" * 16
NO_SET = b"-NOPERM User alice has no permissions to run the 'set' command"
NO_KEY = b"-NOPERM No permissions to access a key"


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr(passwords, "SCRYPT_N", 16)
    monkeypatch.setattr(logins, "FAILURE_SECONDS", 0.0)


class Client:
    """One connection that sends lines and reads replies as Python values."""

    def __init__(self, reader, writer) -> None:
        self.reader, self.writer = reader, writer

    async def __call__(self, *lines: str):
        """Send lines in one piece; returns the only reply, or all of them."""
        self.writer.write("".join(line + "\r\n" for line in lines).encode())
        replies = [await self.read() for _ in lines]
        return replies[0] if len(lines) == 1 else replies

    async def read(self):
        line = (await self.reader.readline()).removesuffix(b"\r\n")
        match line[:1]:
            case b"$":
                return None if line == b"$-1" else (await self.reader.readexactly(int(line[1:]) + 2))[:-2]
            case b"*":
                return None if line == b"*-1" else [await self.read() for _ in range(int(line[1:]))]
            case b":":
                return int(line[1:])
        return line


@contextlib.asynccontextmanager
async def connected(node, user=""):
    host, port = node.config.listen.split(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    client = Client(reader, writer)
    try:
        if user:
            assert await client(f"AUTH {user}") == b"+OK"
        yield client
    finally:
        writer.close()


def play(path, test, **settings):
    async def run():
        login = "secret" if settings.get("password_file") else ""
        async with (
            asyncio.timeout(SECONDS),
            lone_node(path / "data", **settings) as node,
            connected(node, login) as admin,
        ):
            await test(node, admin)

    asyncio.run(run())


async def make_alice(admin, more=""):
    assert await admin(f"ACL SETUSER alice on >wonder ~app:* +@all -set {more}") == b"+OK"


def test_a_user_logs_in_and_may_do_what_the_rights_say(tmp_path, password_file):
    async def test(node, admin):
        await make_alice(admin)
        async with connected(node) as client:
            assert await client("AUTH alice secret") + b"\r\n" == WRONG
            assert await client("AUTH alice wonder", "ACL WHOAMI") == [b"+OK", b"alice"]
            assert await client("SETNX app:1 x", "GET app:1", "GET other") == [1, b"x", NO_KEY]
            assert await client("SET app:1 y", "APPEND other y", "GET app:1") == [NO_SET, NO_KEY, b"x"]
            assert "user=alice" in (await client("CLIENT INFO")).decode()

    play(tmp_path, test, password_file=password_file)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("lines", "last"),
    [
        (["SET app:1 x"], NO_SET),
        (["GET other"], NO_KEY),
        (["READONLY", "GET other"], NO_KEY),
        (["MULTI", "SET app:1 x", "EXEC"], b"-EXECABORT Transaction discarded because of previous errors."),
        (["WATCH other"], NO_KEY),
        (["RAFT REMOVE 2"], b"-NOPERM User alice has no permissions to run the 'raft|remove' command"),
        (["RAFT DIGEST"], b"-NOPERM User alice has no permissions to run the 'raft|digest' command"),
        (
            ["ACL SETUSER alice +@all"],
            b"-NOPERM User alice has no permissions to run the 'acl|setuser' command",
        ),
        (["ACL GETUSER alice"], b"-NOPERM User alice has no permissions to run the 'acl|getuser' command"),
        (["CONFIG GET *"], b"-NOPERM User alice has no permissions to run the 'config|get' command"),
    ],
)
def test_every_path_is_closed(tmp_path, lines, last):
    async def test(node, admin):
        await make_alice(admin, "-@dangerous")
        async with connected(node, "alice wonder") as client:
            assert (await client(*lines, "PING"))[-2] == last

    play(tmp_path, test)


NO_CHANNEL = b"-NOPERM No permissions to access a channel"


def test_channels_are_for_users_who_have_a_right_to_them(tmp_path):
    async def test(node, admin):
        await make_alice(admin, "&news:* &x")
        async with connected(node, "alice wonder") as client:
            refused = await client(
                "PUBLISH other 1", "SUBSCRIBE news:1 other", "PSUBSCRIBE news:1*", "SPUBLISH y 1"
            )
            assert refused == [NO_CHANNEL] * 4
            assert await client("PUBLISH news:1 1", "SPUBLISH x 1") == [0, 0]
            assert await client("PSUBSCRIBE news:*") == [b"psubscribe", b"news:*", 1]

    play(tmp_path, test)


@pytest.mark.parametrize(
    "change", ["SETUSER alice resetchannels", "SETUSER alice -subscribe", "DELUSER alice"]
)
def test_a_user_who_loses_the_right_to_a_channel_hears_no_more_of_it(tmp_path, change):
    """A subscriber sends no command that would be refused."""

    async def test(node, admin):
        await make_alice(admin, "&*")
        async with connected(node, "alice wonder") as client:
            assert await client("SUBSCRIBE news") == [b"subscribe", b"news", 1]
            assert await admin("PUBLISH news 1") == 1
            assert await client.read() == [b"message", b"news", b"1"]
            await admin(f"ACL {change}")
            assert await admin("PUBLISH news secret") == 0
            with contextlib.suppress(ConnectionResetError):
                assert await client.reader.read() == b""

    play(tmp_path, test)


def test_once_is_no_way_around(tmp_path):
    async def test(node, admin):
        await make_alice(admin)
        async with connected(node, "alice wonder") as client:
            id = (await client("SESSION OPEN n 60000")).decode()
            assert await client(f"ONCE {id} 1 1 SET app:1 x") == NO_SET
            assert await client(f"ONCE {id} 2 1 INCR other") == NO_KEY
            assert await client("MULTI", "INCR app:n", f"ONCE {id} 3 1 EXEC") == [b"+OK", b"+QUEUED", [1]]
        assert await admin(f"ONCE {id} 3 1 INCR app:n") == (
            b"-SESSIONEXPIRED there is no such session, or no more; this request did nothing"
        )

    play(tmp_path, test)


def test_rights_that_were_taken_away_are_gone_for_open_connections(tmp_path):
    async def test(node, admin):
        await make_alice(admin)
        async with connected(node, "alice wonder") as client, connected(node, "alice wonder") as other:
            assert await client("INCR app:n", "MULTI", "INCR app:n") == [1, b"+OK", b"+QUEUED"]
            await admin("ACL SETUSER alice -incr")
            no_incr = b"-NOPERM User alice has no permissions to run the 'incr' command"
            assert await client("EXEC", "INCR app:n") == [[no_incr], no_incr]
            await admin("ACL DELUSER alice")
            await admin("ACL SETUSER alice on nopass +@all ~*")
            assert await client("GET app:n") == b"-NOAUTH Authentication required."
            assert await client.reader.read() == b""
            await admin("ACL SETUSER alice off")
            assert await other("GET app:n") == b"-NOAUTH Authentication required."

    play(tmp_path, test)


def test_on_a_node_without_a_password_every_client_may_become_default_with_any(tmp_path):
    async def test(node, admin):
        await admin("ACL SETUSER alice on >wonder +acl|whoami")
        for line, reply in (("AUTH default x", b"+OK"), ("HELLO 2 AUTH default x", None)):
            async with connected(node, "alice wonder") as client:
                assert (await client("ACL WHOAMI", "GET a"))[1].startswith(b"-NOPERM")
                assert (await client("AUTH x")).startswith(b"-ERR AUTH <password> called without")
                assert await client("ACL WHOAMI") == b"alice"
                said = await client(line)
                assert said == reply or said[:2] == [b"server", b"redis"]
                assert await client("ACL WHOAMI", "GET a") == [b"default", None]

    play(tmp_path, test)


@pytest.mark.slow
def test_users_can_not_take_the_places_of_default(tmp_path, password_file):
    async def test(node, admin):
        await admin("ACL SETUSER alice on >wonder +ping")
        async with contextlib.AsyncExitStack() as stack:
            clients = [await stack.enter_async_context(connected(node, "alice wonder")) for _ in range(14)]
            for _ in range(20):
                late = await stack.enter_async_context(connected(node))
                assert await late("AUTH alice wonder") == b"-ERR max number of clients reached"
            assert await clients[0]("AUTH alice wonder") == b"+OK"  # it has its place
            async with connected(node, "secret") as operator:
                assert await operator("PING") == b"+PONG"
                assert await operator("AUTH alice wonder") == b"-ERR max number of clients reached"
                assert await operator("ACL WHOAMI") == b"default"
            assert await clients[0]("AUTH secret") == b"+OK"
            async with connected(node, "alice wonder") as another:
                assert await another("PING") == b"+PONG"

    play(tmp_path, test, password_file=password_file, max_clients=16)


def test_passwords_can_be_changed_while_the_user_is_logged_in(tmp_path):
    async def test(node, admin):
        await make_alice(admin)
        assert await admin("ACL SETUSER alice >new >new", "ACL SETUSER alice <wonder") == [b"+OK", b"+OK"]
        async with connected(node) as client:
            assert await client("AUTH alice wonder") + b"\r\n" == WRONG
            assert await client("AUTH alice new") == b"+OK"
        assert (await admin("ACL SETUSER alice <wonder")).endswith(b"does not exist")
        theirs = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b"  # of "secret", in Redis
        await admin(f"ACL SETUSER alice resetpass #{theirs}")
        async with connected(node, "alice secret"):
            pass
        assert await admin(f"ACL SETUSER alice !{theirs}") == b"+OK"
        assert (await admin("ACL GETUSER alice"))[3] == []

    play(tmp_path, test)


def test_what_acl_list_says_makes_the_same_users_elsewhere(tmp_path):
    async def test(node, admin):
        await make_alice(admin, "%R~shared:*")
        line = next(line for line in await admin("ACL LIST") if line.startswith(b"user alice")).decode()
        await admin("ACL DELUSER alice")
        assert await admin("ACL SETUSER" + line.removeprefix("user")) == b"+OK"
        assert line.encode() in await admin("ACL LIST")
        async with connected(node, "alice wonder"):
            pass

    play(tmp_path, test)


@pytest.mark.parametrize("blank", [" ", "\t", "\0", "\r\n"])
def test_a_blank_in_a_pattern_is_refused_and_can_be_written(blank):
    node, written = at_node(Users()), "".join(f"\\x{ord(character):02x}" for character in blank)
    argv = [b"ACL", b"SETUSER", b"alice", f"~a{blank}~*".encode()]
    assert b"A blank in a pattern is written as" in make_loggable(argv, node).text
    argv[3] = f"~a{written}~*".encode()
    assert make_loggable(argv, node) == [b"ACL.SETUSER", SALT, b"alice", f"~a{blank}~*".encode()]


WORDS = (
    "on off nopass &* &a resetchannels +@all -@all +get -config|get +config +@read -@write ~* %R~* %W~* "
    f"%W~a ~a resetkeys db=1,3 db=0,99 alldbs resetdbs #scrypt:{'0' * 32}:{'1' * 64}"
)
MODIFIERS = st.one_of(
    st.sampled_from(WORDS.encode().split()),
    st.binary(max_size=8).map(lambda glob: b"~" + glob),
    st.binary(max_size=8).map(lambda glob: b"&" + glob),
    st.text("\\x205ca \t\0\u00a0\u2028*", max_size=8).map(lambda glob: b"%R~" + glob.encode()),
)


def at_node(users: Users, is_open: bool = False) -> SimpleNamespace:
    """Accounts of a node, as far as a change of users looks at them."""
    return SimpleNamespace(users=users, open=is_open, salt=SALT, lacks_database_rules=False)


def split(line: bytes) -> list[bytes]:
    """Split a line as a Python program does that has it as text."""
    return [word.encode(errors="surrogateescape") for word in line.decode(errors="surrogateescape").split()]


@given(st.lists(MODIFIERS, max_size=12))
def test_every_line_of_acl_list_makes_the_same_user_again(modifiers):
    """Also where an older version has let blanks into a pattern."""
    users, again = Users(), Users()
    users.change(b"alice", [], SALT, 1)
    for modifier in modifiers:
        users.change(b"alice", [modifier], SALT, 1)
    lines = list_users(SimpleNamespace(state=SimpleNamespace(users=users)), [])
    _, salt, name, *words = make_loggable([b"ACL", b"SETUSER", *split(lines[0])[1:]], at_node(again))
    assert again.change(name, words, salt, 1) is None
    assert list_users(SimpleNamespace(state=SimpleNamespace(users=again)), []) == lines
    for key in (b"a", b"a b", b"x20", b"\\x20", b" ", b"\0", "\u00a0".encode()):
        for argv in ([b"GET", key], [b"SET", key, b"1"], [b"PUBLISH", key, b"1"], [b"CONFIG", b"GET", b"x"]):
            assert again.get(b"alice").permissions.refuse(argv, 1) == users.get(b"alice").permissions.refuse(
                argv, 1
            )


@pytest.mark.parametrize("is_open", [True, False])
def test_the_line_of_default_says_what_holds_and_changes_nothing(is_open):
    [line] = list_users(
        SimpleNamespace(state=SimpleNamespace(users=Users())), [b"ACL.LIST", *[b"nopass"] * is_open]
    )
    argv = [b"ACL", b"SETUSER", *split(line)[1:]]
    assert make_loggable(argv, at_node(Users(), is_open)) == OK
    if is_open:  # a node that needs a password does not go without one by a command
        assert make_loggable(argv, at_node(Users())) == DEFAULT_USER


@pytest.mark.slow
def test_users_are_there_after_a_start_from_the_log_and_from_the_state(tmp_path):
    async def before(node, admin):
        await make_alice(admin)
        await admin("RAFT SNAPSHOT")
        await until(lambda: node.status().snapshot_index)
        await admin("ACL SETUSER bob on >builder +get ~*")

    async def after(node, admin):
        assert await admin("ACL USERS") == [b"alice", b"bob", b"default"]
        for login in ("alice wonder", "bob builder"):
            async with connected(node, login) as client:
                assert await client("SET app:1 x") != b"+OK"

    cluster = {1: "db1.test:8001"}  # the name is never looked up, and it is the same at both starts
    play(tmp_path, before, cluster=cluster)
    play(tmp_path, after, cluster=cluster)


def test_a_password_gets_nowhere(tmp_path, capfd):
    """Neither to the disk nor to the event log, an error, INFO or CLIENT LIST, whatever way it is sent."""

    async def test(node, admin):
        id = (await admin("SESSION OPEN n 60000")).decode()
        said = await admin(
            "ACL SETUSER alice on >Tr0ub4dor ~* +@all",
            "ACL SETUSER alice >Tr0ub4dor +nonsense",
            "ACL SETUSER alice <Tr0ub4dor3",
            "ACL SETUSER alice #Tr0ub4dor",
            "ACL SETUSER alice Tr0ub4dor",
            "ACL SETUSER alice on Tr0ub4dor ~*",
            "ACL SETUSER >Tr0ub4dor on",
            "ACL SETUSER 'alice Tr0ub4dor' on",
            "ACL DELUSER bob >Tr0ub4dor",
            f"ONCE {id} 1 1 ACL SETUSER alice >Tr0ub4dor",
            f"ONCE {id} 1 1 AUTH alice Tr0ub4dor",
            f"ONCE {id} 1 1 ONCE {id} 2 1 ACL SETUSER alice Tr0ub4dor",
            f"ONCE {id} 1 1 exec alice Tr0ub4dor",
            "MULTI",
            "ACL SETUSER alice >Tr0ub4dor",
            "DISCARD",
        )
        async with connected(node, "alice Tr0ub4dor") as client:
            said += await client("AUTH alice Tr0ub4dor3", "CLIENT LIST", "INFO everything", "ACL LIST")
        assert b"Tr0ub4dor" not in repr(said).encode()
        # These errors repeat the word to its sender, as in Redis; but that is all.
        await admin(
            f"ONCE {id} 1 1 AUHT alice Tr0ub4dor", "AUHT alice Tr0ub4dor", "ACL SETUSER alice +Tr0ub4dor"
        )
        await admin("RAFT SNAPSHOT")
        await until(lambda: node.status().snapshot_index)

    play(tmp_path, test)
    files = [path for path in tmp_path.rglob("*") if path.is_file()]
    assert any(b"scrypt:" in path.read_bytes() for path in files)
    assert not [path for path in files if b"Tr0ub4dor" in path.read_bytes()]
    assert "Tr0ub4dor" not in "".join(capfd.readouterr())


@pytest.mark.parametrize(
    ("permissions", "status"), [("+@all ~*", 200), ("+@all ~app:*", 403), ("+@read ~*", 403)]
)
def test_a_backup_is_for_users_who_may_read_everything(tmp_path, password_file, permissions, status):
    async def test(node, admin):
        await admin(f"ACL SETUSER alice on >wonder {permissions}")
        host, port = node.config.http_listen.split(":")
        reader, writer = await asyncio.open_connection(host, int(port))
        pair = base64.b64encode(b"alice:wonder").decode()
        head = f"POST /backup HTTP/1.1\r\nHost: x\r\nAuthorization: Basic {pair}\r\nConnection: close\r\n\r\n"
        writer.write(head.encode())
        found = int((await reader.readline()).split()[1])
        writer.close()
        assert found == status

    play(tmp_path, test, password_file=password_file)


def test_a_new_password_has_at_most_1024_bytes():
    longest, longer = (
        make_loggable([b"ACL", b"SETUSER", b"alice", b">" + b"x" * size], at_node(Users()))
        for size in (1_024, 1_025)
    )
    assert longest[0] == b"ACL.SETUSER"
    assert longer.text.endswith(b"A password has at most 1024 bytes")
