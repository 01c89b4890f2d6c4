"""Users that are confined to databases get the decisions of Valkey 9.1, at a node and through the proxy.

Valkey 9.1.0 lets MOVE and COPY out of a forbidden database, and looks at COPY's DB only as its first option.
9.1.2 has closed both holes, and so have we. They are not drawn here; `test_confined_users.py` has them.
"""

from __future__ import annotations

import contextlib
import itertools
import random
import re

import pytest

from balsadb.kv.commands.table import COMMANDS
from balsadb.resp.frames import decode_frame
from balsadb.testing import LocalCluster
from local_proxy import local_proxy
from proxy.wire import Wire
from real_redis import real_redis

pytestmark = [pytest.mark.slow, pytest.mark.oracle]

OK = b"+OK\r\n"
USED = range(4)
EVERY = "db=" + ",".join(map(str, range(16)))
OTHER_RULES = "+@all", "+@all", "+@all", "-select", "-flushall -move", "-@write", "allkeys", "resetkeys ~a"
PLAIN = (
    *("GET {k}", "SET {k} {n}", "INCR {k}", "DEL {k}", "MGET a b", "EXISTS {k}", "RENAME a b", "DBSIZE"),
    *("KEYS a", "FLUSHDB", "FLUSHALL", "SWAPDB {d} {d}", "SELECT {d}", "SELECT {d}", "select {d}", "PING"),
    *("PUBLISH news x", "RPUSH list {n}", "LPOP list"),
)
COPYING = "MOVE {k} {d}", "COPY a b", "COPY a b DB {d}", "copy b a db {d} REPLACE"
REFUSALS = {
    "database": rb"access database|reason: no permission$",
    "key": rb"access a key|touch the specified keys",
    "command": rb"to run the|execute the command",
}
"""What each kind of refusal says, at the top level, in a script, or in the reply to EXEC."""


@pytest.fixture(scope="module")
def ports(tmp_path_factory):
    with (
        real_redis(tmp_path_factory.mktemp("valkey"), program="valkey-server") as valkey,
        LocalCluster(nodes=1) as cluster,
    ):
        cluster.wait_ready()
        yield {"valkey": valkey, "node": int(cluster.servers[0].rpartition(":")[2])}


class Both(contextlib.ExitStack):
    """A connection to Valkey, and one to us."""

    def __init__(self, ports):
        super().__init__()
        self.theirs, self.ours = (self.enter_context(Wire(ports[name])) for name in ("valkey", "node"))
        self._is_queueing = self._is_doomed = False

    def ask(self, *commands):
        """Return the replies to a pipeline, which must be the same."""
        theirs, ours = ([*map(decision, one.ask_all(*commands))] for one in (self.theirs, self.ours))
        for command, expected, reply in zip(commands, theirs, ours, strict=True):
            if command in ("MULTI", "EXEC", "DISCARD"):
                self._is_queueing, self._is_doomed = command == "MULTI", False
            # Once a transaction must fail, Valkey answers the rest as if no further SELECT were queued.
            assert self._is_doomed or reply == expected, commands
            self._is_doomed |= self._is_queueing and reply.startswith(b"-")
        return ours

    def read(self, command):
        """Return Valkey's reply and ours, decoded."""
        return [decode_frame(one.ask(command)) for one in (self.theirs, self.ours)]


def decision(reply: bytes) -> bytes:
    """Replace each refusal in a reply by its kind, and any other error by its first word."""

    def kind(error: re.Match[bytes]) -> bytes:
        kinds = [name.encode() for name, text in REFUSALS.items() if re.search(text, error[1])]
        return b"-%b\r\n" % (kinds[0] if kinds else error[1].split()[0])

    return re.sub(rb"(?m)^-(.*)\r\n", kind, reply)


class Scenes:
    """Random rules and commands."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.open = {*range(16)}

    def rule(self):
        pick = self.random
        if pick.random() < 0.3:
            return pick.choice(OTHER_RULES)
        some = pick.sample(USED, pick.randint(1, 3))
        listed = "db=" + ",".join(map(str, some))
        rule, self.open = pick.choice(
            [*[(listed, {*some})] * 8, ("resetdbs", set()), ("alldbs", {*range(16)}), (EVERY, {*range(16)})]
        )
        return rule

    def line(self, forms):
        pick = self.random.choice
        values = {"k": "ab", "n": "123", "d": [*USED, *USED, *USED, 15, 16, "x"]}
        return re.sub(r"\{(.)\}", lambda found: str(pick(values[found[1]])), pick(forms))

    def script(self):
        """Return a script that tells which of its calls may run, and whether they have failed."""
        calls = [self.line(PLAIN + COPYING).split() for _ in range(self.random.randint(1, 4))]
        steps = [
            f"r[#r+1] = redis.acl_check_cmd({words}) and 1 or 0 r[#r+1] = redis.pcall({words}) or 0"
            for words in (",".join(map(repr, call)) for call in calls)
        ]
        return [b"EVAL", f"local r = {{}} {' '.join(steps)} return r".encode(), b"0"]

    def commands(self, may_copy):
        forms = PLAIN + COPYING * may_copy
        count = self.random.randint(1, 4)
        return [self.script() if self.random.random() < 0.15 else self.line(forms) for _ in range(count)]


def play(scenes, user, interrupt):
    """Send a few commands or a transaction, and return the replies. `interrupt` precedes some EXECs."""
    pick, heard = scenes.random, []
    selected = int(re.findall(rb" db=(\d+)", user.theirs.ask("CLIENT INFO"))[0])
    kind = pick.choice(["plain", "plain", "watch", "transaction", "transaction", "interrupted"])
    commands = scenes.commands(may_copy=selected in scenes.open and kind != "interrupted")
    if kind == "watch":
        commands = ["WATCH a", "UNWATCH", *commands]
    elif kind == "transaction":
        commands = ["MULTI", *commands, pick.choice(["EXEC", "EXEC", "DISCARD"]), "GET a"]
    elif kind == "interrupted":
        heard += user.ask("MULTI", *commands)
        interrupt()
        commands = ["EXEC", "GET a"]
    for pipeline in [commands] if pick.random() < 0.5 else [[one] for one in commands]:
        heard += user.ask(*pipeline)
    return heard


def check_end(admin, heard):
    """Compare the data, and check that the user was neither always nor hardly ever refused."""
    for database in (*USED, 15):
        admin.ask(f"SELECT {database}", "MGET a b", "LRANGE list 0 -1")
    assert len(heard) // 10 < sum(b"-database" in reply for reply in heard) < len(heard) * 2 // 3


@pytest.mark.parametrize("seed", range(4))
def test_random_commands_of_a_confined_user_get_the_replies_of_valkey(ports, seed):
    """Its rules change meanwhile, also between MULTI and EXEC, and forbid the database that it is in."""
    scenes, heard = Scenes(seed), []
    with Both(ports) as admin, Both(ports) as user:

        def change():
            admin.ask(f"ACL SETUSER ada {scenes.rule()}")

        admin.ask("FLUSHALL", "ACL SETUSER ada reset on nopass ~* &* +@all")
        user.ask("AUTH ada any")
        for _ in range(300):
            if scenes.random.random() < 0.3:
                change()
            heard += play(scenes, user, change)
        check_end(admin, heard)


@pytest.mark.parametrize("seed", range(2))
def test_they_get_the_same_replies_through_the_proxy(ports, seed):
    """The rules change between connections, since the proxy ends one whose SELECT it can't repeat."""
    scenes, heard = Scenes(100 + seed), []
    with Both(ports) as admin, local_proxy([f"127.0.0.1:{ports['node']}"]) as proxy:
        admin.ask("FLUSHALL", "ACL SETUSER bob reset on nopass ~* &* +@all")
        for _ in range(30):
            admin.ask(f"ACL SETUSER bob {scenes.rule()}")
            with Both(ports | {"node": proxy.port}) as user:
                user.ask("AUTH bob any")
                for _ in range(10):
                    heard += play(scenes, user, lambda: None)
        check_end(admin, heard)


def calls():
    """Yield a call of each command and subcommand, whose arguments are all 1."""
    for name, command in COMMANDS.items():
        for words, arity in [([name, one.name], one.arity) for one in command.subcommands] or [
            ([name], command.arity)
        ]:
            yield [*words, *[b"1"] * (abs(arity) - len(words))]


def test_the_commands_that_need_a_database_are_those_of_valkey(ports):
    """But for those that read other databases than the selected one."""
    different, compared = set(), 0
    with Both(ports) as admin:
        admin.ask("ACL SETUSER ada reset on ~* &* +@all db=1")
        for argv in calls():
            theirs, ours = (one.ask([b"ACL", b"DRYRUN", b"ada", *argv]) for one in (admin.theirs, admin.ours))
            if not theirs.startswith(b"-") and argv[0] not in (b"MOVE", b"COPY"):
                compared += 1
                if ours != theirs:
                    different.add(b" ".join(word for word in argv if word != b"1"))
    assert compared > 250
    assert different == {b"MONITOR", b"CLUSTER COUNTKEYSINSLOT", b"CLUSTER GETKEYSINSLOT"}


def test_rules_are_read_and_shown_as_by_valkey(ports):
    pick = random.Random(0)
    numbers = ["0", "1", "3", "15", "16", "01", "+2", " 4", "-0", "2147483647"] * 3
    numbers += ["", "x", "-1", "1.0", "1 ", "1_0", "2147483648", "9" * 30]
    with Both(ports) as admin:
        admin.ask("ACL SETUSER ada reset")
        for _ in range(200):
            listed = pick.choice(["db=", "DB="]) + ",".join(pick.choices(numbers, k=pick.randint(1, 3)))
            rule = pick.choice([*[listed] * 6, "alldbs", "ResetDBs", "reset"])
            assert admin.ours.ask(f"ACL SETUSER ada '{rule}'") == admin.theirs.ask(
                f"ACL SETUSER ada '{rule}'"
            )
            theirs, ours = (
                dict(itertools.batched(one, 2, strict=True)) for one in admin.read("ACL GETUSER ada")
            )
            assert ours.get(b"databases", b"alldbs") == theirs[b"databases"], rule
            # Only 9.1.0 lists `alldbs`.
            theirs, ours = (re.findall(rb"db=\S+|resetdbs", reply[0]) for reply in admin.read("ACL LIST"))
            assert ours == theirs, rule


def denials(admin):
    return [int(re.findall(rb"acl_access_denied_db:(\d+)", reply)[0]) for reply in admin.read("INFO stats")]


def test_refusals_are_explained_logged_and_counted_as_by_valkey(ports):
    lines = "GET a", "SELECT 2", "SELECT 1", "SWAPDB 1 3", "MOVE a 4", "FLUSHALL"
    with Both(ports) as admin, Both(ports) as user:
        admin.ask("ACL SETUSER ada reset on nopass ~* +@all db=1", "ACL LOG RESET")
        before = denials(admin)
        user.ask("AUTH ada any")
        for line in lines:
            assert user.ours.ask(line) == user.theirs.ask(line)
        user.ask("MULTI", "SELECT 0", "EXEC")
        admin.ask("ACL DRYRUN ada GET a", "SELECT 1", *[f"ACL DRYRUN ada {line}" for line in lines])
        theirs, ours = ([entry[:10] for entry in reply] for reply in admin.read("ACL LOG"))
        assert ours == theirs
        assert denials(admin) == [count + 6 for count in before]
