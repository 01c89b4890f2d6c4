"""`recover`, `inspect` and `restore` on the data directories of shards."""

import json
import shutil
from contextlib import ExitStack

import msgspec
import pytest
from fake_node import FakeNode, bulk
from shard_kit import FAMILY, Group
from state_kit import NodeDirectory, fingerprint, start

from balsadb.cli.failing import sentences
from balsadb.cli.main import app
from balsadb.kv.protocol.shard_map import decode_map
from balsadb.shards.reports import Report
from balsadb.storage.directory.opening import open_log
from balsadb.storage.io.files import OsFiles
from balsadb.storage.state.rocksdb import StateDirectory
from balsadb.storage.wal.log import WalOptions

pytestmark = pytest.mark.slow


@pytest.fixture
def run(capsys, monkeypatch):
    """Run a command line; return its status, and all that it has printed."""
    monkeypatch.delenv("BALSADB_SERVERS", raising=False)

    def run(*arguments):
        status = 0
        try:
            with sentences():
                app([str(argument) for argument in arguments])
        except SystemExit as exit:
            status = exit.code or 0
        return status, "".join(capsys.readouterr())

    return run


class NewNode(FakeNode):
    """Answers RAFT SHARDS with the map of `group`."""

    group: Group | None = None

    def answer(self, command):
        if command != [b"RAFT", b"SHARDS"]:
            return super().answer(command)
        if self.group is None:
            return b"-NOAUTH Authentication required.\r\n"
        machine = self.group.machine
        return bulk(msgspec.json.encode(Report(FAMILY, machine.applied_index, machine.state.shards.map)))


@pytest.fixture
def home(tmp_path):
    groups = []
    group = Group(tmp_path / "home", groups)
    group.do(0, "SET", "k", "of home")
    group.do(1, "SET", "k", "of cache")
    yield group
    for one in groups:
        one.store.close()


@pytest.fixture
def new_nodes():
    with ExitStack() as stack:
        yield [stack.enter_context(NewNode()) for _ in range(2)]


def put(group: Group, node: NodeDirectory, name: str = "group-0") -> None:
    """Give a directory a group's present state, and a log that begins there."""
    states, index = StateDirectory(OsFiles(), f"{node.path}/{name}/state"), group.machine.applied_index
    OsFiles().make_directories(states.path)
    shutil.move(group.copy(group.path.parent), f"{states.path}/1")
    states.switch("1", index)
    wal, options = f"{node.path}/{name}/wal", WalOptions(segment_bytes=8192)
    open_log(OsFiles(), wal, node.store_id, options, group.store.metadata, index)[0].close()


def stopped(group: Group, id: int = 1) -> NodeDirectory:
    node = NodeDirectory(group.path.with_name("node"), node=id)
    put(group, node)
    return node


def advice(run, node, *flags) -> tuple[str, str]:
    facts = json.loads(run("recover", node.path, "--json", *flags)[1])
    return facts["advice"], facts["confirm"]


def recovered(run, node, *flags, id: int = 1):
    status, said = run("recover", node.path, *flags, "--confirm", advice(run, node, *flags)[1])
    assert status == 0, said
    return decode_map(start(node.path, id).shards), said


def test_a_split_that_one_newcomer_knows_is_taken_over(run, home, new_nodes):
    for new in new_nodes:
        home.join("cache", new.server)
    cache = home.fence("cache", 1)
    node = stopped(home)
    new_nodes[1].group = cache
    assert "The shard cache was split off after the end of that log" in advice(run, node)[0]
    shards, said = recovered(run, node)
    assert (shards.owner(1).name, shards.fence, shards.newcomers, shards.is_swept) == (
        "cache",
        None,
        (),
        False,
    )
    assert "Never start nodes 2 and 3 again" in said
    assert "home, with databases 0,2-15" in run("inspect", node.path)[1]


def test_a_split_that_no_newcomer_knows_is_given_up(run, home, new_nodes):
    for new in new_nodes:
        new.group = home
        home.join("cache", new.server)
    home.fence("cache", 1)
    shards, _ = recovered(run, stopped(home))
    assert (shards.owner(1).name, shards.fence, shards.newcomers) == ("home", None, ())


def test_a_newcomer_that_does_not_tell_needs_force_even_if_only_its_sibling_knows_of_it(run, home, new_nodes):
    told, silent = new_nodes
    told.group = home
    home.join("cache", told.server)
    node = stopped(home)
    home.join("cache", silent.server)
    before, word = fingerprint(node.path), advice(run, node, "--force")[1]
    text, none = advice(run, node)
    status, said = run("recover", node.path, "--confirm", word)
    assert (status, none, fingerprint(node.path)) == (2, "", before)
    for refusal in text, said:
        assert f"these new nodes don't tell: {silent.server} of cache (NOAUTH" in refusal
    assert recovered(run, node, "--force")[0].owner(1).name == "home"


def test_a_log_from_before_the_first_newcomer_learns_of_a_split_at_the_servers_named(run, home, new_nodes):
    node, new = stopped(home), new_nodes[0]
    new.group = home.split("cache", 1)
    word = advice(run, node, "--servers", new.server)[1]
    assert "is not the word" in run("recover", node.path, "--confirm", word)[1]
    shards, _ = recovered(run, node, "--servers", new.server)
    assert (shards.family, shards.owner(0).name, shards.owner(1).name) == (FAMILY, "home", "cache")


def test_a_recovered_child_stays_in_its_family_and_its_addresses_replace_all_that_were_lost(run, home):
    home.join("cache"), home.join("cache")
    cache = home.split("cache", 1)
    node = stopped(cache, 4)
    for number in range(1, 4):
        cache.do(0, "RAFT.SHARD", "SERVERS", f"lost:{number}")
    lost = cache.machine.state.shards.map
    shards, _ = recovered(run, node, id=4)
    assert (shards.family, shards.own) == (FAMILY, lost.own)
    assert shards.itself.servers_version > lost.itself.servers_version


def test_a_newcomer_is_not_recovered_as_its_parent_once_it_belongs_to_the_child(run, home):
    id = home.join("cache")
    cache = home.split("cache", 1)
    node = stopped(home, id)
    put(cache, node, "split")
    assert "copy for the shard cache, with database 1" in run("inspect", node.path)[1]
    text, word = advice(run, node, "--force")
    assert ("a member of the shard cache. Start the node" in text, word) == (True, "")


@pytest.mark.parametrize("former", ["group-0", "split-old"])
def test_a_directory_whose_split_is_decided_is_read_as_the_next_start_will_have_it(run, home, former):
    id, _ = home.join("cache"), home.join("cache")
    cache = home.fence("cache", 1)
    node = stopped(home, id)
    put(cache, node, "split-won")
    (node.path / "group-0").rename(node.path / former)
    status, said = run("inspect", node.path)
    assert status == 0
    assert "  shard: cache, with database 1\n" in said
    facts = json.loads(run("inspect", node.path, "--json")[1])
    assert facts["left_over"] == [f"{node.path}/{former}"]
    assert facts["state"]["shards"]["own"].startswith("cache@")
    assert run("inspect", node.path, "--get", "k", "--db", 1) == (0, "of cache\n")
    assert recovered(run, node, id=id)[0].itself.name == "cache"


def test_the_data_of_one_shard_is_restored_only_on_request_and_as_no_more_than_it_is(run, home, tmp_path):
    id = home.join("cache")
    node, new = stopped(home.split("cache", 1), id), tmp_path / "new"
    words = "restore", node.path, "--id", 1, "--cluster", "1=a:1", "--data-dir", new
    status, said = run(*words)
    assert (status, new.exists()) == (2, False)
    assert "has only the databases of the shard cache" in said
    assert "It has only the databases of: cache (1) as of entry" in run(*words, "--one-shard")[1]
    assert run("inspect", new, "--keys") == (0, "")
    assert run("inspect", new, "--get", "k", "--db", 1) == (0, "of cache\n")
    assert start(new, 1, "1=a:1").shards == b""


def test_a_report_on_running_servers_leaves_out_learners_that_have_become_a_shard(run):
    with FakeNode(1) as parent, FakeNode(4) as child:
        parent.facts[b"cluster_id"], child.facts[b"cluster_id"] = b"11" * 16, b"22" * 16
        servers = f"{parent.server},{child.server}"
        assert "different clusters" in run("recover", "--servers", servers)[1]
        parent.lists[b"learners"] = [4]
        facts = json.loads(run("recover", "--servers", servers, "--json")[1])
    assert [row["node"] for row in facts["survivors"]] == [1]
