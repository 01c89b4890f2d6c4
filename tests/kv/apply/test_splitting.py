"""The shard map in the state machine: fences, decisions, and what a shard refuses (rules D1, D3, D6)."""

import pytest
from msgspec.structs import replace

from balsadb.kv.apply.splitting import after_split, encode_catalog
from balsadb.kv.commands.crossing import set_map
from balsadb.kv.protocol.batch_types import SelectedCaller
from balsadb.kv.protocol.shard_map import Shard, ShardMap, decode_map, encode_map
from balsadb.kv.store.metadata import decode_metadata, encode_metadata
from balsadb.protocol.wrappers import RUN_AS
from kv.conftest import Fed, plain, words

LIBRARY = b"#!lua name=lib\nredis.register_function('f', function() return 7 end)"
CROSSES = "-ERR the command would use a database of another shard"


class Parent(Fed):
    """Has a key in the databases 0 to 2, and the newcomers 4 and 5."""

    def __init__(self):
        super().__init__()
        self.may_end_early = True
        for database in range(3):
            self.inside(database, f"SET k {database}")
        for node in 4, 5:
            assert self.do(f"RAFT.SHARD JOIN family cache {node} peer:{node} client:{node}") == "+OK"

    @property
    def map(self):
        return self.machine.state.shards.map

    def inside(self, database, *commands):
        callers = [SelectedCaller(0, len(commands), b"default", 0, database)]
        return self.propose([words(command) for command in commands], (), callers)[0]

    def read_in(self, database, command):
        return plain(self.machine.read([RUN_AS, b"default", b"0", b"%d" % database, *words(command)]))

    def fence(self):
        return self.do("RAFT.SHARD FENCE cache 1")

    def split(self):
        index = self.fence()
        self.batch(f"RAFT.SHARD PREPARED {index} 4", f"RAFT.SHARD PREPARED {index} 5")
        return index


@pytest.fixture
def parent():
    return Parent()


@pytest.fixture
def child():
    """The other side of the same split, before it has dropped its parent's databases."""
    fed = Parent()
    index = fed.fence()
    born = replace(after_split(fed.map, fed.map.fence), own=f"cache@{index}", is_swept=False)
    set_map(fed.machine._space, born)
    fed.do("DBSIZE")
    return fed


def test_a_fence_stops_its_database_from_its_place_in_the_entry_on(parent):
    commands = [words("SET k early"), words("RAFT.SHARD FENCE cache 1"), words("SET k late"), words("GET k")]
    callers = [SelectedCaller(0, 4, b"default", 0, 1)]
    replies = parent.propose(commands, (), callers)
    assert replies[0] == "+OK"
    assert replies[2].startswith("-TRYAGAIN the database is moving")
    assert len(replies) == 3, "nothing may overtake the refused write"
    assert parent.read_in(1, "GET k").startswith("-TRYAGAIN")
    assert parent.read_in(2, "GET k") == b"2"
    parent.do(f"RAFT.SHARD ABORT {parent.map.fence.index}")
    assert parent.read_in(1, "GET k") == b"early"


def test_the_last_newcomer_decides_and_the_parent_drops_the_database(parent):
    index = parent.fence()
    assert parent.fence() == index
    parent.batch(
        f"RAFT.SHARD PREPARED {index} 4", f"RAFT.SHARD PREPARED {index} 4", f"RAFT.SHARD PREPARED {index} 9"
    )
    assert parent.map.fence is not None
    parent.do(f"RAFT.SHARD PREPARED {index} 5")
    parent.do(f"RAFT.SHARD ABORT {index}")
    expected = f"-ELSEWHERE database 1 is in shard cache@{index} at client:4,client:5;"
    assert parent.inside(1, "SET k late").startswith(expected)
    assert parent.inside(1, "EXEC 1", "SET k late").startswith(expected)
    assert parent.read_in(1, "GET k").startswith(expected)
    assert plain(
        parent.machine.read_transaction([[RUN_AS, b"default", b"0", b"1", b"GET", b"k"]])
    ).startswith(expected)
    assert len(parent.machine) == 2


@pytest.mark.parametrize(
    "command",
    ["RAFT.SHARD ABORT {}", "RAFT.SHARD FORGET 5", "ACL.DELUSER u", "RAFT.SHARD JOIN family cache 6 p:6 c:6"],
)
def test_after_an_abort_no_newcomer_can_decide(parent, command):
    index = parent.fence()
    parent.batch(f"RAFT.SHARD PREPARED {index} 4", command.format(index), f"RAFT.SHARD PREPARED {index} 5")
    assert parent.map.named("cache") is None
    assert parent.read_in(1, "GET k") == b"1"


def test_no_key_expires_during_a_fence(parent):
    parent.inside(1, "SET brief 1 PX 1500")
    index = parent.fence()
    for _ in range(3):
        parent.do("RAFT.STEP EXPIRE 1")
    assert parent.machine.observed.expired == 0
    parent.batch(f"RAFT.SHARD ABORT {index}")
    assert parent.read_in(1, "GET brief") is None
    parent.do("RAFT.STEP EXPIRE 1")
    assert parent.machine.observed.expired == 1


def test_a_session_does_not_record_a_refusal(parent):
    session = parent.do("SESSION OPEN nonce 600000").decode()
    index = parent.fence()
    assert parent.inside(1, f"ONCE {session} 1 1 INCR n").startswith("-TRYAGAIN")
    parent.do(f"RAFT.SHARD ABORT {index}")
    assert [parent.inside(1, f"ONCE {session} 1 1 INCR n") for _ in range(2)] == [1, 1]


@pytest.mark.parametrize(
    "commands",
    [
        ["MOVE k 1"],
        ["COPY k other DB 1"],
        ["SWAPDB 0 1"],
        ["FLUSHALL"],
        ["EXEC 3", "SET k changed", "SELECT 1", "SET k changed"],
        [[b"EVAL", b"redis.call('SET', 'k', 'changed') redis.call('SELECT', 1)", b"0"]],
    ],
)
def test_what_crosses_shards_fails_without_effect(parent, commands):
    parent.split()
    before = parent.data()
    assert parent.batch(*commands)[0].startswith(CROSSES)
    assert parent.data() == before


def test_databases_of_one_shard_can_still_be_crossed_and_that_is_noted(parent):
    parent.split()
    assert parent.do("SWAPDB 0 2") == "+OK"
    assert parent.read("GET k") == b"2"
    assert list(parent.machine.state.crossings) == [(b"SWAPDB", 0, 2)]


@pytest.mark.parametrize(
    "command",
    [
        "FENCE cache 0",
        "FENCE other 1",
        "FENCE cache 16",
        "JOIN family home 6 p:6 c:6",
        "JOIN family x 4 p:6 c:6",
    ],
)
def test_what_cannot_be_split(parent, command):
    assert parent.do(f"RAFT.SHARD {command}").startswith("-ERR")
    assert parent.map.fence is None
    assert len(parent.map.newcomers) == 2


@pytest.mark.parametrize(
    "arguments",
    [
        [b"MERGE", b"\xc1"],
        [b"MERGE", b""],
        [b"MERGE", encode_map(ShardMap("family", shards=(Shard("home", 0, (0,), ("a b:1",)),)))],
        [b"MERGE", encode_map(ShardMap("stranger", shards=(Shard("home", 0, (0,)), Shard("x", 9, (1,)))))],
        [b"AS", b"nonce", b"default", b"0", b"SET", b"k"],
        [b"AS", b"nonce", b"default", b"0", b"ACL.SETUSER", b"salt"],
        [b"SERVERS", b"a,b:1"],
        [b"NOTHING"],
    ],
)
def test_malformed_commands_change_nothing(parent, arguments):
    before = parent.map
    assert parent.do([b"RAFT.SHARD", *arguments]).startswith("-ERR")
    assert parent.map == before


def test_below_its_feature_level_the_command_is_unknown():
    assert Fed(4).do("RAFT.SHARD JOIN family cache 4 p:4 c:4").startswith("-ERR unknown command")


def test_a_state_without_shards_is_stored_as_before(parent):
    with_map = parent.machine.freeze().metadata
    assert decode_map(decode_metadata(encode_metadata(with_map)).shards) == parent.map
    without = encode_metadata(replace(with_map, shards=b"", removals=b"", pruning=None))
    assert int.from_bytes(without[1:3]) == with_map.__struct_fields__.index("shards")


def test_a_child_hides_the_other_databases_at_once_and_then_drops_them(child):
    assert child.read("GET k").startswith("-ELSEWHERE database 0 is in shard home@0")
    assert len(child.machine) == 3
    child.do("RAFT.SHARD SERVERS client:4 client:5")
    assert (len(child.machine), child.read_in(1, "GET k")) == (1, b"1")


def test_a_child_takes_only_a_newer_catalog(parent, child):
    parent.split()
    assert child.do([b"FUNCTION", b"LOAD", LIBRARY]).startswith("-ERR with shards")
    merges = []
    for change in "ACL.SETUSER salt u on", [b"FUNCTION", b"LOAD", LIBRARY], "ACL.DELUSER u":
        parent.do(change)
        merges.append([b"RAFT.SHARD", b"MERGE", encode_map(parent.map), encode_catalog(parent.machine.state)])
    assert parent.machine.state.shards.behind == ["cache"]
    child.do(merges[0])
    assert child.machine.users.get(b"u") is not None
    theirs = child.do(merges[2])
    child.do(merges[1])
    assert child.machine.users.get(b"u") is None
    assert child.inside(1, "FCALL f 0") == 7
    parent.do([b"RAFT.SHARD", b"MERGE", theirs])
    assert parent.machine.state.shards.behind == []


def test_home_runs_a_forwarded_change_once_and_with_its_users_permissions(parent):
    parent.do("ACL.SETUSER salt u on +get")
    born = b"%d" % parent.machine.users.get(b"u").user.born
    load = [b"FUNCTION", b"LOAD", LIBRARY]
    assert parent.do([b"RAFT.SHARD", b"AS", b"one", b"u", born, *load])[0].startswith("-NOPERM")
    assert [parent.do([b"RAFT.SHARD", b"AS", b"two", b"default", b"0", *load]) for _ in range(2)] == [
        [b"lib"]
    ] * 2
    as_user = [SelectedCaller(0, 1, b"u", int(born), 0)]
    assert parent.propose([[b"RAFT.SHARD", b"AS", b"three", b"default", b"0", *load]], (), as_user)[
        0
    ].startswith("-NOPERM")


def test_a_script_changes_no_function_once_there_are_shards(parent):
    load = [b"EVAL", b"return redis.call('FUNCTION', 'LOAD', 'REPLACE', ARGV[1])", b"0", LIBRARY]
    assert parent.propose([load])[0] == b"lib"
    parent.split()
    assert "send the command alone" in parent.propose([load])[0]


def test_a_parent_that_has_lost_a_split_gives_the_database_up_again(parent, child):
    parent.do([b"RAFT.SHARD", b"MERGE", encode_map(child.map)])
    assert parent.read_in(1, "GET k").startswith("-ELSEWHERE")
    assert len(parent.machine) == 2
