"""`recover`, `inspect` and `restore` on the data directories of shards."""

import json
import shutil
from contextlib import ExitStack, closing

import msgspec
import pytest
from fake_node import FakeNode, bulk
from shard_kit import FAMILY, Group
from state_kit import NodeDirectory, fingerprint, start

from balsadb.cli.failing import sentences
from balsadb.cli.main import app
from balsadb.kv.apply.splitting import encode_catalog
from balsadb.kv.protocol.shard_map import decode_map
from balsadb.shards.reports import Report
from balsadb.storage.directory.opening import open_log
from balsadb.storage.io.files import OsFiles
from balsadb.storage.state.rocksdb import StateDirectory
from balsadb.storage.wal.log import WalOptions

pytestmark = [pytest.mark.slow, pytest.mark.extra]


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
    """Answers RAFT SHARDS and ACL LIST for `group`."""

    group: Group | None = None
    serves = True

    def answer(self, command):
        if command == [b"ACL", b"LIST"]:
            lines = self.group.read(0, "ACL.LIST")
            return (
                b"*%d\r\n%b" % (len(lines), b"".join(map(bulk, lines)))
                if self.serves
                else b"-CLUSTERDOWN\r\n"
            )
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


def stopped(group: Group, id: int = 1, name: str = "node") -> NodeDirectory:
    node = NodeDirectory(group.path.parent / name, node=id)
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


def test_a_recovery_names_the_changes_of_users_that_it_undoes(run, home, new_nodes):
    other = new_nodes[0]
    for name in "fired", "leaked", "demoted", "unchanged":
        home.do(0, "ACL.SETUSER", "", name, "on", "nopass", "~*", "+@all")
    home.join("cache", other.server)
    cache = home.split("cache", 1)
    node = stopped(home)
    assert "If a user was deleted" in advice(run, node)[0]
    other.group = cache
    assert "user" not in advice(run, node)[0].replace(str(node.path), "").lower()

    home.do(0, "ACL.DELUSER", "fired")
    for change in ("leaked", "resetpass"), ("demoted", "-@write"), ("hired", "on"):
        home.do(0, "ACL.SETUSER", "", *change)
    cache.do(0, "RAFT.SHARD", "MERGE", home.machine.state.shards.data, encode_catalog(home.machine.state))
    other.serves = False
    assert "USERS OR FUNCTIONS HAVE CHANGED" in advice(run, node)[0]
    other.serves = True
    for said in advice(run, node)[0], recovered(run, node)[1]:
        assert [line.strip() for line in said.splitlines() if line.startswith("  the ")] == [
            "the user demoted gets its old permissions back",
            "the deleted user fired comes back",
            "the new user hired is lost",
            "the user leaked gets its old passwords back",
        ]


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


@pytest.fixture
def restore(run, tmp_path, monkeypatch):
    """Restore into `new`, with paths that are relative to the test's directory."""
    monkeypatch.chdir(tmp_path)

    def restore(*words):
        shutil.rmtree("new", ignore_errors=True)
        status, said = run("restore", *words, "--id", 1, "--cluster", "1=a:1", "--data-dir", "new")
        assert (tmp_path / "new/META").exists() == (status == 0)
        return status, said

    return restore


@pytest.fixture
def cache(home):
    """The services `db1` and `db2`, of which the first has the only node of the shard that is returned."""
    child = home.split("cache", 1)
    for id in 1, 2:
        stopped(home, id, f"db{id}")
    stopped(child, 4, "db1/shards/cache")
    return child


def values(run) -> list[str]:
    return [run("inspect", "new", "--get", "k", "--db", number)[1].strip() for number in (0, 1)]


def refusal(outcome: tuple[int, str]) -> str:
    assert outcome[0] == 2, outcome
    return outcome[1]


def test_stopped_shards_become_one_cluster_with_the_tail_of_the_best_log(run, restore, home, cache, tmp_path):
    overwritten = [home.entry(at, 1, "SET", "k", "never committed") for at in (1, 2)]
    stopped(home, 2, "deposed").write(*overwritten)
    stopped(home, 3, "db3").write(home.entry(1, 2, "SET", "k", "in the tail"))
    before = [fingerprint(tmp_path / name) for name in ("db1", "db3")]
    assert "every write" in restore("db1", "deposed", "db3", "--save", "one")[1]
    assert values(run) == ["in the tail", "of cache"]
    assert restore("db3", "db1/shards/cache", "db1", "--save", "two")[0] == 0
    assert (tmp_path / "one").read_bytes() == (tmp_path / "two").read_bytes()
    assert [fingerprint(tmp_path / name) for name in ("db1", "db3")] == before


def test_the_directories_of_a_minority_need_force(run, restore, cache, tmp_path):
    assert "without these directories: node 2 at b:2, node 3 at c:3" in refusal(restore("db1"))
    shutil.copytree("db1", "copy")
    assert "are both of node" in refusal(restore("db1", "copy"))
    (tmp_path / "db2/META").write_bytes(b"damaged")
    assert "db2 is not used" in refusal(restore("db1", "db2"))
    assert "MAY BE LOST" in restore("db1", "--force")[1]
    assert values(run) == ["of home", "of cache"]


def test_a_missing_shard_needs_consent_at_each_step(run, restore, cache):
    shutil.rmtree("db1/shards")
    assert "--without cache" in refusal(restore("db1", "db2", "--force"))
    assert "PARTIAL" in restore("db1", "db2", "--without", "cache", "--save", "rest.balsa")[1]
    assert "PARTIAL" in run("backup", "--verify", "rest.balsa")[1]
    facts = json.loads(run("backup", "--verify", "rest.balsa", "--json")[1])
    assert facts["missing"] == [{"name": "cache", "databases": [1]}]
    assert "PARTIAL, without cache (1)" in run("restore", ".", "--list")[1]
    assert "give --without cache" in refusal(restore("rest.balsa"))
    assert "lacks no such shard" in refusal(restore("rest.balsa", "--without", "cache", "--without", "home"))
    assert "lacks the keys of cache (1)" in restore("rest.balsa", "--without", "cache")[1]


def test_running_and_foreign_directories_and_wrong_flags_are_refused(restore, home, cache):
    with closing(OsFiles().lock("db1/shards/cache/LOCK")):
        assert "a node uses db1/shards/cache" in refusal(restore("db1", "db2", "--force"))
    assert "typo has none" in refusal(restore("db1", "typo"))
    assert "take one directory" in refusal(restore("db1", "db2", "--at", "2026-01-01"))
    assert "db2 is only read" in refusal(restore("db1", "db2", "--save", "db2/file"))
    home.set_map(msgspec.structs.replace(home.machine.state.shards.map, family="22"))
    stopped(home, 3, "db3")
    assert "different clusters" in refusal(restore("db1", "db3", "--force"))


def test_an_old_copy_of_a_shard_is_noticed_by_what_home_knows(restore, home, cache):
    cache.do(0, "RAFT.SHARD", "SERVERS", "moved:1")
    home.do(0, "RAFT.SHARD", "MERGE", cache.machine.state.shards.data)
    stopped(home, 3, "db3")
    assert "db1/shards/cache is older than what the shard home knows" in refusal(restore("db1", "db3"))


def test_a_directory_from_before_its_shard_was_abandoned_is_not_used(run, restore, home, cache):
    for group, database in (home, 0), (cache, 1):
        group.note_abandoned("cache")
        group.do(database, "SET", "k", "anew")
    stopped(home, 3, "db3")
    assert "before its shard was abandoned" in refusal(restore("db1", "db3", "--force"))
    stopped(cache, 4, "db3/shards/cache")
    restore("db1", "db3")
    assert values(run) == ["anew", "anew"]


@pytest.mark.parametrize("is_decided", [False, True])
def test_the_copy_of_a_newcomer_counts_only_if_its_split_was_decided(run, restore, home, is_decided):
    child = home.fence("cache", 1)
    put(child, stopped(home, 4, "newcomer"), "split")
    if is_decided:
        home.decide()
    else:
        home.do(0, "RAFT.SHARD", "ABORT", child.machine.applied_index)
        home.do(1, "SET", "k", "later")
    for id in 1, 2:
        stopped(home, id, f"db{id}")
    assert "MAY BE LOST" in refusal(restore("db1", "newcomer"))
    assert "every write" in restore("db1", "db2", "newcomer")[1]
    assert values(run) == ["of home", "of cache" if is_decided else "later"]


def test_a_parent_from_before_the_decision_does_not_hide_its_child(restore, home):
    stopped(home.fence("cache", 1), 4, "child")
    stopped(home, 1, "db1")
    assert "home and cache both have database 1" in refusal(restore("db1", "child", "--force"))


def test_a_report_on_running_servers_leaves_out_learners_that_have_become_a_shard(run):
    with FakeNode(1) as parent, FakeNode(4) as child:
        parent.facts[b"cluster_id"], child.facts[b"cluster_id"] = b"11" * 16, b"22" * 16
        servers = f"{parent.server},{child.server}"
        assert "different clusters" in run("recover", "--servers", servers)[1]
        parent.lists[b"learners"] = [4]
        facts = json.loads(run("recover", "--servers", servers, "--json")[1])
    assert [row["node"] for row in facts["survivors"]] == [1]
