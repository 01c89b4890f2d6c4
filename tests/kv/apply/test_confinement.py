"""The state machine holds a user to its databases, whatever a node has let through (rule S7)."""

from __future__ import annotations

import msgspec
import pytest

from balsadb.kv.apply.acl import Users
from balsadb.kv.apply.runners import LOGGED, READS
from balsadb.kv.commands.table import COMMANDS
from balsadb.kv.protocol.batch_types import SelectedCaller
from balsadb.protocol.wrappers import RUN_AS
from kv.apply.test_acl import SALT, WITHHELD, Ruled
from kv.conftest import words

CLOSED = "-NOPERM No permissions to access database"
WITHOUT_DATABASE = {b"PUBLISH", b"SPUBLISH", b"SCRIPT", b"SESSION", b"SWAPDB"}


class Confined(Ruled):
    def __init__(self, rule: str = "db=2,3") -> None:
        super().__init__()
        assert self.set_user("alice", f"on ~* &* +@all {rule}") == "+OK"

    def run_in(self, database: int, *lines: str):
        """Return the reply to a logged command or transaction of alice."""
        caller = SelectedCaller(0, len(lines), *self.who("alice"), database)
        [reply] = self.propose([words(line) for line in lines], (), [caller])
        return reply

    def read_in(self, database: int, line: str):
        name, born = self.who("alice")
        return self.read([RUN_AS, name, b"%d" % born, b"%d" % database, *words(line)])


def test_no_command_for_keys_runs_in_a_forbidden_database():
    """Searches, JSON, the change feed and the nodes' own forms of commands are among them."""
    machine, tried = Confined(), set()
    for name, command in COMMANDS.items():
        if name in WITHOUT_DATABASE or b"admin" in command.categories or command.subcommands:
            continue
        line = " ".join([name.decode(), *["2"] * (abs(command.arity) - 1)])
        if name.startswith(b"SLOTS."):
            line = f"{name.decode()} own {'DBSIZE' if name in READS else 'FLUSHDB'}"
        if name in READS:
            assert machine.read_in(1, line) == CLOSED, line
            tried.add(name)
        if name in LOGGED and name not in (b"ONCE", b"CONFIG.EVENTS"):
            assert machine.run_in(1, line) == CLOSED, line
            tried.add(name)
    assert tried >= {b"CHANGES", b"FT.SEARCH", b"FT.CREATE", b"JSON.GET", b"RAFT.VERSIONS", b"SLOTS.WRITE"}


@pytest.mark.parametrize(
    "line",
    [
        *("MOVE a 1", "COPY a b DB 1", "COPY a b REPLACE db 1", "COPY a b DB 3 DB 1", "COPY a b DB 1 DB 3"),
        *("SWAPDB 2 1", "SWAPDB 1 2", "FLUSHALL", "SLOTS.WRITE own FLUSHALL"),
    ],
)
def test_no_command_reaches_into_a_forbidden_database(line):
    machine = Confined()
    assert machine.run_in(2, "SET a 1") == "+OK"
    session = machine.run_in(2, "SESSION OPEN nonce 60000").decode()
    assert machine.run_in(2, line) == CLOSED
    assert machine.run_in(2, "EXEC 1", line) == [CLOSED]
    assert machine.run_in(2, f"ONCE {session} 1 1 {line}") == CLOSED
    assert machine.run_in(2, "COPY a b REPLACE DB 3") == 1


def test_a_retry_gets_no_reply_from_a_database_that_the_user_has_lost():
    machine = Confined()
    session = machine.run_in(2, "SESSION OPEN nonce 60000").decode()
    single = f"ONCE {session} 1 1 INCR a"
    transaction = f"ONCE.EXEC {session} 2 1 3", "INCR a", "SELECT 3", "INCR a"
    assert (machine.run_in(3, single), machine.run_in(2, *transaction)) == (1, [1, "+OK", 2])
    machine.set_user("alice", "db=2")
    assert (machine.run_in(3, single), machine.run_in(2, *transaction)) == (WITHHELD, [1, "+OK", WITHHELD])
    machine.set_user("alice", "db=3")
    assert (machine.run_in(3, single), machine.run_in(2, *transaction)) == (1, [WITHHELD, "+OK", 2])


@pytest.mark.parametrize("rule", ["db=1", "alldbs", "resetdbs"])
def test_below_level_8_a_rule_is_the_syntax_error_that_it_is_in_0_7_0(rule):
    assert Ruled(7).set_user("alice", rule) == f"-ERR Error in ACL SETUSER modifier '{rule}': Syntax error"


def test_a_shard_below_level_8_ignores_the_rule_of_a_copied_user_as_0_7_0_does():
    shard = Ruled(7)
    shard.machine.users.load(Confined().machine.users.data)
    assert shard.run("SET a 1") == "+OK"


@pytest.mark.parametrize(
    ("rules", "fields", "databases"),
    [("on", 7, None), ("&a", 8, None), ("db=1 alldbs", 7, None), ("db=3,1", 9, (1, 3)), ("resetdbs", 9, ())],
)
def test_only_a_confined_user_is_stored_with_its_databases(rules, fields, databases):
    users, loaded = Users(), Users()
    assert users.change(b"alice", words(rules), SALT, 1) is None
    loaded.load(users.data)
    assert len(msgspec.msgpack.decode(users.data)[1][0]) == fields
    assert loaded.get(b"alice").user.databases == databases


def test_a_list_of_databases_is_bounded():
    longest = "db=" + "0" * 253
    assert Ruled().set_user("alice", longest) == "+OK"
    assert Ruled().set_user("alice", longest + "0").endswith("A list of databases has at most 256 bytes")
