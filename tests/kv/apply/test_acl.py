"""Users and rights as replicated state: the log names the user, and the state there decides (rule S7)."""

from __future__ import annotations

import pytest

from balsadb.kv.apply import acl
from balsadb.kv.apply.acl import Users
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.apply.permissions import Permissions, is_known
from balsadb.kv.apply.runners import LOGGED, READS
from balsadb.kv.commands.table import COMMANDS
from balsadb.kv.protocol.batch import UnknownFormat, decode_batch
from balsadb.kv.protocol.batch_types import Caller, CallerBatch
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import (
    decode_metadata,
)
from balsadb.protocol.limits import USER_PASSWORDS_MAX, USER_PATTERNS_MAX
from balsadb.protocol.wrappers import EXEC_READ, RUN_AS, wrap_transaction
from kv.apply.test_machine_checkpoints import write_all
from kv.conftest import Fed, at_level, plain, words
from kv.old_batches import encode_batch

SALT = b"s" * 16
HASH = b"scrypt:" + b"0" * 32 + b":" + b"1" * 64
NO_KEY = "-NOPERM No permissions to access a key"
WITHHELD = "-DONE the command was done exactly once, and its user has no right to the reply any more"
GONE = "-NOPERM the user was deleted or switched off; this request did nothing"


def no(command: str, user: str = "alice") -> str:
    return f"-NOPERM User {user} has no permissions to run the '{command}' command"


class Ruled(Fed):
    """A machine whose next entry may hold commands of several users."""

    def as_users(self, *asked: tuple[str, list[str]], reads=()) -> list:
        """Run commands of several users, such as ("alice", ["GET a"]), as one batch."""
        commands, askers = [], []
        for user, lines in asked:
            name, born = self.who(user)
            askers.append(Caller(len(commands), len(lines), name, born))
            commands += [words(line) for line in lines]
        return self.propose(commands, reads, askers)

    def who(self, user: str) -> tuple[bytes, int]:
        account = self.machine.users.get(user.encode())
        return user.encode(), 0 if account is None else account.user.born

    def set_user(self, name: str, modifiers: str = "") -> str:
        [reply] = self.as_users(("default", [f"ACL.SETUSER {SALT.decode()} {name} {modifiers}"]))
        return reply

    def run(self, line: str, user: str = "alice"):
        [reply] = self.as_users((user, [line]))
        return reply

    def read_as(self, line: str, user: str = "alice"):
        name, born = self.who(user)
        return self.read([RUN_AS, name, b"%d" % born, b"0", *words(line)])


@pytest.fixture
def ruled() -> Ruled:
    return Ruled()


# ------------------------------------------------------------------ every way into the state


def test_a_new_user_may_do_nothing(ruled):
    assert ruled.set_user("alice", "on") == "+OK"
    assert ruled.run("SET a 1") == no("set")
    assert ruled.read_as("GET a") == no("get")
    assert ruled.read("GET a") is None


@pytest.mark.slow
@pytest.mark.parametrize("name", sorted(name.decode() for name in {**LOGGED, **READS} if name.isupper()))
def test_nothing_at_all_runs_for_a_user_without_rights(ruled, name):
    """What a client can't send is among it: no user may do what is not known to be allowed."""
    ruled.set_user("alice", "on")
    ruled.do("SET 1 1")
    least = {**LOGGED, **READS}[name.encode()][1]
    line = " ".join([name, *["1"] * (least - 1)])
    before = ruled.machine.users.data, ruled.data(), ruled.machine.level, len(ruled.machine.state.sessions)
    if name.encode() in LOGGED:
        assert ruled.run(line).startswith("-")
        assert (
            ruled.machine.users.data,
            ruled.data(),
            ruled.machine.level,
            len(ruled.machine.state.sessions),
        ) == before
    if name.encode() == EXEC_READ:  # as with EXEC, each command inside is checked
        [reply] = ruled.read_as(b" ".join(wrap_transaction([], [[b"GET", b"1"]])).decode())
        assert reply.startswith("-NOPERM")
    elif name.encode() in READS:
        assert ruled.read_as(line).startswith("-")


def test_rights_hold_for_commands_and_keys(ruled):
    ruled.set_user("alice", "on +set +get +mset ~app:*")
    assert ruled.run("SET app:1 x") == "+OK"
    assert ruled.run("SET other x") == NO_KEY
    assert ruled.run("MSET app:1 x other y") == NO_KEY
    assert ruled.run("DEL app:1") == no("del")
    assert ruled.read_as("GET app:1") == b"x"
    assert ruled.read_as("GET other") == NO_KEY
    assert list(ruled.data()) == [b"app:1"]


def test_commands_of_others_in_the_same_batch_keep_their_own_rights(ruled):
    ruled.set_user("alice", "on +set ~a*")
    ruled.set_user("bob", "on +set ~b*")
    replies = ruled.as_users(
        ("alice", ["SET a 1", "SET b 1"]), ("default", ["SET c 1"]), ("bob", ["SET b 2", "SET a 2"])
    )
    assert replies == ["+OK", NO_KEY, "+OK", "+OK", NO_KEY]
    assert {key: record[0] for key, record in ruled.data().items()} == {b"a": b"1", b"b": b"2", b"c": b"1"}


def test_a_transaction_does_what_its_user_may_do_now(ruled):
    ruled.set_user("alice", "on +set +del ~a*")
    assert ruled.as_users(("alice", ["EXEC 3", "SET a 1", "SET b 1", "GET a"])) == [
        ["+OK", NO_KEY, no("get")]
    ]
    assert list(ruled.data()) == [b"a"]


def test_once_does_not_lend_rights(ruled):
    ruled.set_user("alice", "on +@write -del ~a*")
    id = ruled.run("SESSION OPEN n 1000000").decode()
    assert ruled.run(f"ONCE {id} 1 1 SET a 1") == "+OK"
    assert ruled.run(f"ONCE {id} 2 1 SET b 1") == NO_KEY
    assert ruled.run(f"ONCE {id} 3 1 DEL a") == no("del")
    assert ruled.as_users(("alice", [f"ONCE.EXEC {id} 4 1 2", "SET a 2", "DEL a"])) == [["+OK", no("del")]]
    assert ruled.read("GET a") == b"2"


@pytest.mark.parametrize("change", ["-get -incr -mget", "resetkeys"])
@pytest.mark.parametrize("once", ["ONCE", "once", "OnCe"])
def test_what_ran_once_is_done_though_the_right_is_gone_and_tells_nothing_more(ruled, change, once):
    """After a lost answer a client must not be told that nothing was done, nor see what is now forbidden."""
    ruled.set_user("alice", "on +session +once +incr +set +get +mget ~a*")
    id = ruled.run("SESSION OPEN n 1000000").decode()
    commands = ["SET a 7", "INCR a", "GET a", "GET ab", "MGET a ab"]
    block = [f"ONCE.EXEC {id} 9 1 {len(commands)}", *commands]
    answers = ["+OK", 8, b"8", None, [b"8", None]]

    def repeat():
        replies = [ruled.run(f"{once} {id} {number} 1 {line}") for number, line in enumerate(commands, 1)]
        return replies, *ruled.as_users(("alice", block))

    assert repeat() == repeat() == (answers, answers)
    ruled.set_user("alice", change)
    assert repeat() == (["+OK", *[WITHHELD] * 4],) * 2
    assert ruled.run(f"ONCE {id} 10 1 INCR a") in (no("incr"), NO_KEY)
    ruled.set_user("alice", "+@all ~a*")
    assert repeat() == (answers, answers)


@pytest.mark.parametrize(
    "line", ["ACL.SETUSER s eve on +@all", "ACL.DELUSER alice", "ACL.AS default 0 0 GET a"]
)
@pytest.mark.parametrize("way", ["ONCE {id} 1 1 ", "EXEC 1\n"])
def test_no_client_gets_at_the_internal_commands_through_a_detour(ruled, line, way):
    ruled.set_user("alice", "on +@all ~*")
    id = ruled.run("SESSION OPEN n 1000000").decode()
    reply = ruled.as_users(("alice", (way.format(id=id) + line).split("\n")))
    assert "unknown command" in str(reply)
    assert [user.name for user in ruled.machine.users] == [b"alice"]


def test_reads_that_ride_along_have_the_rights_of_their_moment(ruled):
    ruled.set_user("alice", "on +get ~*")
    name, born = ruled.who("alice")
    read = [RUN_AS, name, b"%d" % born, b"0", b"GET", b"a"]
    commands = ["SET a 1", f"ACL.SETUSER {SALT.decode()} alice -get", "SET a 2"]
    replies = ruled.as_users(("default", commands), reads=[(1, read), (3, read)])
    assert replies == ["+OK", b"1", "+OK", "+OK", no("get")]


# ------------------------------------------------------------------ rights that are taken away


def test_a_payload_that_is_late_uses_no_right_that_was_taken_away(ruled):
    ruled.set_user("alice", "on +set ~*")
    late = encode_batch(2, 1, 1, [[b"SET", b"a", b"1"]], [Caller(0, 1, *ruled.who("alice"))])
    ruled.set_user("alice", "-set")
    assert [plain(reply) for reply in ruled.apply(late).replies] == [no("set")]


@pytest.mark.parametrize("end", ["off", "reset"])
def test_a_user_who_is_switched_off_may_do_nothing(ruled, end):
    ruled.set_user("alice", "on +@all ~*")
    ruled.set_user("alice", end)
    assert ruled.run("SET a 1") == ruled.read_as("GET a") == GONE


def test_a_user_who_is_deleted_and_made_again_is_a_different_user(ruled):
    ruled.set_user("alice", "on +@all ~*")
    former = ruled.who("alice")
    assert ruled.run("ACL.DELUSER alice nobody", "default") == 1
    assert ruled.machine.users.find(*former).refuse([b"GET", b"a"], 0) is not None
    ruled.set_user("alice", "on +@all ~*")
    assert plain(ruled.machine.users.find(*former).refuse([b"GET", b"a"], 0)) == GONE
    assert ruled.run("SET a 1") == "+OK"


def test_a_session_is_there_for_its_user_alone(ruled):
    for name in ("alice", "bob"):
        ruled.set_user(name, "on +@all ~*")
    id = ruled.run("SESSION OPEN n 1000000").decode()
    ruled.run(f"ONCE {id} 1 1 INCR a")
    for other in ("bob", "default"):
        expired = "-SESSIONEXPIRED there is no such session, or no more; this request did nothing"
        for line in (f"ONCE {id} 1 1 INCR a", f"SESSION KEEPALIVE {id}", f"SESSION INFO {id}"):
            assert ruled.run(line, other) == expired
        assert (
            ruled.run("SESSION OPEN n 1000000", other)
            == "-ERR the session with this nonce belongs to another user"
        )
    lives = "-ERR the session belongs to another user, and lives on"
    assert ruled.run(f"SESSION CLOSE {id}", "bob") == lives
    assert ruled.run(f"ONCE {id} 1 1 INCR a") == 1


def test_below_level_3_not_even_the_operator_closes_the_session_of_another():
    ruled = Ruled(0)
    ruled.set_user("alice", "on +@all ~*")
    id = ruled.run("SESSION OPEN n 1000000").decode()
    assert ruled.run(f"SESSION CLOSE {id}", "default").endswith("and lives on")


# ------------------------------------------------------------------ what may be said of a user


@pytest.mark.parametrize(
    ("modifiers", "commands"),
    [
        ("", "-@all"),
        ("+get +@write -set", "-@all +get +@write -set"),
        ("+GET +config|GET", "-@all +get +config|get"),
        ("+config|get -config", "-@all -config"),
        ("+get -get +get", "-@all +get"),
        ("+get allcommands -get", "+@all -get"),
        ("+@all nocommands", "-@all"),
    ],
)
def test_rules_are_kept_as_redis_keeps_them(ruled, modifiers, commands):
    assert ruled.set_user("alice", modifiers) == "+OK"
    assert ruled.read("ACL.GETUSER alice")[b"commands"] == commands.encode()


@pytest.mark.parametrize(
    "modifier", ["foo", "+foo", "-@foo", "+config|foo", "+get|foo", "%X~a", "%R", "%", "(+get ~a)", "ON\r\n"]
)
def test_one_word_that_means_nothing_and_the_user_stays_as_it_was(ruled, modifier):
    ruled.set_user("alice", "on +get")
    before = ruled.machine.users.data
    [reply] = ruled.apply(
        encode_batch(2, 1, 1, [[b"ACL.SETUSER", SALT, b"alice", b"off", modifier.encode()]])
    ).replies
    assert plain(reply).startswith("-ERR Error in ACL SETUSER modifier '")
    assert "\r" not in plain(reply)
    assert ruled.machine.users.data == before


@pytest.mark.parametrize("word", [b">secret", b"<secret", b"#secret", b"!secret"])
def test_no_error_repeats_a_password(ruled, word):
    reply = ruled.set_user("alice", word.decode())
    assert reply.startswith("-ERR Error in ACL SETUSER modifier '(redacted)'")


@pytest.mark.parametrize(
    ("pattern", "reads", "writes"),
    [
        ("%R~k*", True, False),
        ("%W~k*", False, True),
        ("%RW~k*", True, True),
        ("~k?y", True, True),
        ("%R~k* %W~k*", True, True),
        ("~x", False, False),
    ],
)
def test_a_pattern_may_be_for_reading_or_for_writing(ruled, pattern, reads, writes):
    ruled.set_user("alice", f"on +@all {pattern}")
    assert (ruled.read_as("GET key") is None) == reads
    assert (ruled.run("SET key 1") == "+OK") == writes
    assert (ruled.run("SET key 1 GET") != NO_KEY) == (reads and writes)
    assert (ruled.run("INCR key") != NO_KEY) == (reads and writes)


def test_a_rename_needs_both_names(ruled):
    ruled.set_user("alice", "on +@all ~a %W~b %R~c")
    ruled.do("SET a 1")
    assert ruled.run("RENAME a c") == NO_KEY
    assert ruled.run("RENAME a b") == "+OK"
    assert ruled.run("RENAME b a") == NO_KEY


def test_the_default_user_can_neither_be_changed_nor_deleted(ruled):
    assert ruled.set_user("default", "off").startswith("-ERR The 'default' user may do everything")
    ruled.set_user("alice")
    assert ruled.run("ACL.DELUSER alice default", "default") == "-ERR The 'default' user cannot be removed"
    assert ruled.read("ACL.USERS") == [b"alice", b"default"]


@pytest.mark.parametrize("name", [b"", b"a b", b"a\0", b"a\r\nb", b"x" * 129, "é".encode()])
def test_a_name_stands_in_lines_and_so_is_plain(ruled, name):
    assert ruled.machine.users.change(name, [], SALT, 1).text.startswith(b"ERR Usernames can't contain")


# ------------------------------------------------------------------ bounds


def test_everything_about_users_is_bounded(monkeypatch):
    found = Users()
    assert found.change(b"alice", [b"~%d" % n for n in range(USER_PATTERNS_MAX)], SALT, 1) is None
    assert b"at most 64 patterns" in found.change(b"alice", [b"~more"], SALT, 1).text
    assert b"at most 256 bytes" in found.change(b"bob", [b"~" + b"x" * 257], SALT, 1).text
    hashes = [b"#" + HASH[:-1] + b"%x" % n for n in range(USER_PASSWORDS_MAX + 1)]
    assert found.change(b"alice", hashes[:-1], SALT, 1) is None
    assert b"at most 8 passwords" in found.change(b"alice", hashes[-1:], SALT, 1).text
    monkeypatch.setattr(acl, "USERS_MAX", 2)
    assert found.change(b"bob", [], SALT, 1) is None
    assert found.change(b"carol", [], SALT, 1).text.startswith(b"ERR there are 1000 users")
    assert found.change(b"bob", [b"on"], SALT, 1) is None
    monkeypatch.setattr(acl, "USERS_BYTES_MAX", len(found.data) + 5)
    assert found.change(b"bob", [b"~a long pattern"], SALT, 1).text.startswith(b"ERR all users together")


@pytest.mark.parametrize("rules", ["+incr", "+@all -once -session -set"])
def test_sessions_need_no_permission_from_level_5_on(rules):
    ruled = Ruled(4)
    assert ruled.set_user("alice", f"on ~a* {rules}") == "+OK"
    assert ruled.run("SESSION OPEN n 1000000") == no("session|open")
    assert ruled.run("ONCE n 1 1 INCR a") == no("once")
    assert b"no permissions" in ruled.read("ACL.DRYRUN alice SESSION OPEN n 1000000")

    ruled.batch(f"RAFT.LEVEL {5}")
    assert ruled.set_user("alice", rules) == "+OK"
    assert ruled.read("ACL.DRYRUN alice SESSION OPEN n 1000000") == "+OK"
    id = ruled.run("SESSION OPEN n 1000000").decode()
    assert [ruled.run(f"once {id} 1 1 INCR a") for _ in range(2)] == [1, 1]
    assert ruled.run(f"ONCE {id} 2 1 INCR b") == NO_KEY
    assert ruled.run(f"ONCE {id} 3 1 SET a 5") == no("set")
    ruled.set_user("bob", "on ~* +incr")
    assert ruled.run(f"ONCE {id} 4 1 INCR a", "bob").startswith("-SESSIONEXPIRED")
    ruled.set_user("alice", "off")
    assert ruled.run(f"ONCE {id} 4 1 INCR a") == ruled.run("SESSION OPEN m 1000000") == GONE


def test_a_user_without_permissions_may_run_no_subcommand():
    nobody = Permissions(b"alice", [], [])
    calls = [
        [name, one.name, *[b"1"] * (abs(one.arity) - 2)]
        for name, command in COMMANDS.items()
        if name != b"SESSION" and name != b"CLERK"
        for one in command.subcommands
    ]
    assert [b"RAFT", b"FINISH"] in calls
    assert [argv for argv in calls if nobody.refuse(argv, 0) is None] == []


def test_scripts_at_level_5_do_not_know_that_finish_needs_a_permission():
    """A node of 0.5.0 beside this one would diverge."""
    assert Permissions(b"alice", [], []).refuse([b"RAFT", b"FINISH"], 0, 5) is None


def test_an_exec_inside_once_needs_its_permission():
    wrapped = words("ONCE id 1 1 exec")
    assert plain(Permissions(b"alice", [b"+multi"], []).refuse(wrapped, 0)) == no("exec")
    assert Permissions(b"alice", [b"+multi", b"+exec"], []).refuse(wrapped, 0) is None


# ------------------------------------------------------------------ checkpoints, digests, formats


@pytest.mark.parametrize(("level", "version"), [(4, 10), (7, 10), (8, 11)])
def test_a_state_is_written_in_a_served_format_with_its_level_and_checksum(ruled, level, version):
    base = MemoryBackend()
    ruled.machine = StateMachine([1, 2, 3], base)
    ruled.batch(f"RAFT.LEVEL {level}", "SET a 1")
    ruled.machine.freeze()
    write_all(ruled.machine, base)
    stored = decode_metadata(base.data)
    assert (stored.version, stored.level) == (version, level)
    assert stored.checksum != 0


@pytest.mark.parametrize(("level", "version"), [(0, 10), (5, 10)])
def test_users_and_the_owners_of_sessions_survive_a_checkpoint(ruled, level, version):
    base = MemoryBackend()
    machine = ruled.machine = at_level(StateMachine([1, 2, 3], base), level)
    ruled.set_user("alice", "on +@all ~*")
    id = ruled.run("SESSION OPEN n 1000000").decode()
    ruled.run(f"ONCE {id} 1 1 INCR a")
    assert machine.freeze().metadata.version == version
    write_all(machine, base)
    ruled.machine = StateMachine([1, 2, 3], base, decode_metadata(base.data))
    assert ruled.machine.digest() == machine.digest()
    assert ruled.run(f"ONCE {id} 1 1 INCR a") == 1
    assert ruled.run(f"ONCE {id} 1 1 INCR a", "default").startswith("-SESSIONEXPIRED")


def test_a_digest_covers_the_users(ruled):
    other = Ruled()
    assert ruled.machine.digest() == other.machine.digest()
    ruled.set_user("alice", "on")
    other.set_user("alice", "off")
    assert ruled.machine.digest() != other.machine.digest()


def test_a_batch_of_format_2_is_read_with_its_users():
    asked = encode_batch(1, 1, 1, [[b"GET", b"a"]], [Caller(0, 1, b"alice", 5)])
    assert asked[0] == 2
    batch = decode_batch(asked)
    assert isinstance(batch, CallerBatch)
    assert batch.askers == [Caller(0, 1, b"alice", 5)]
    with pytest.raises(UnknownFormat, match="format 9 and this BalsaDB reads format 8 at most"):
        decode_batch(b"\x09" + asked[1:])


def test_a_script_that_only_reads_has_the_rights_of_its_user(ruled):
    ruled.do("SET b 1")
    ruled.set_user("alice", "on +eval_ro +eval +get ~a*")
    script = "return{redis.acl_check_cmd('get','a'),redis.acl_check_cmd('set','a','1'),redis.call('get','b')}"
    for reply in ruled.run(f"EVAL {script} 0"), ruled.read_as(f"EVAL_RO {script} 0"):
        assert reply.startswith(NO_KEY)
    script = script.replace("'b'", "'a'")
    assert ruled.run(f"EVAL {script} 0") == ruled.read_as(f"EVAL_RO {script} 0") == [1, None, None]


def test_what_not_all_members_know_is_named_by_no_right_and_no_script(fed):
    assert Permissions(b"u", [b"+cluster|slots"], []).refuse([b"SENTINEL", b"MASTERS"], 0) is None
    assert Permissions(b"u", [b"+@all", b"-cluster"], []).refuse([b"SENTINEL", b"MASTERS"], 0) is not None
    assert is_known(b"cluster", NEWEST)
    assert not is_known(b"sentinel", NEWEST)
    script = b"return redis.pcall('sentinel', 'myid')"
    unknown = fed.do([b"EVAL", script.replace(b"sentinel", b"no-such-command"), b"0"])
    assert fed.do([b"EVAL", script, b"0"]) == unknown
