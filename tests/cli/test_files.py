"""backup --verify, restore and inspect in this process: what they print, and with which status they end."""

import json
import re
import socket
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import msgspec
import pytest
from fake_node import FakeNode
from state_kit import CLUSTER, CLUSTER_TEXT, RECORDS, NodeDirectory, command, make_state, metadata

import s3_server
from balsadb.cli.backup.source import find_http_ports
from balsadb.cli.failing import sentences
from balsadb.cli.main import app
from balsadb.client.tools.contact import Contact
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.raft.configuration import encode_configuration
from balsadb.raft.entry import encode_entry
from balsadb.raft.types import EntryKind, HardState
from balsadb.replica.recovery.appliers import Appliers, encode_appliers
from balsadb.storage.backup.file import write_backup
from balsadb.storage.state.rocksdb import StateStore


@pytest.fixture
def run(capsysbinary):
    """Run a command line; return status, standard output and standard error."""

    def run(*arguments):
        status = 0
        try:
            with sentences():
                app([str(argument) for argument in arguments])
        except SystemExit as exit:
            status = exit.code or 0
        out, err = capsysbinary.readouterr()
        return status, out.decode(), err.decode()

    return run


@pytest.fixture
def file(tmp_path):
    """A backup as of entry 9."""
    store = StateStore(str(make_state(tmp_path / "state", RECORDS)), read_only=True)
    try:
        write_backup(str(tmp_path / "file"), store, 1_700_000_000_000)
    finally:
        store.close()
    return tmp_path / "file"


@pytest.fixture
def node(tmp_path):
    """A stopped node with three entries, two of them known to be committed."""
    node = NodeDirectory(tmp_path / "node")
    node.write(
        command(1, 1, b"SET", b"user:1", b"Ada"),
        command(2, 1, b"SET", b"\xff\\n", b"\0"),
        command(3, 1, b"SET", b"user:2", b"nobody knows yet"),
        state=HardState(1, 2, 2),
    )
    return node


def test_verify_says_what_a_backup_is_of(run, file):
    status, out, err = run("backup", "--verify", file)
    assert (status, err) == (0, "")
    assert "a sound backup" in out
    assert "as of entry 9 of term 4, 4 keys" in out
    facts = json.loads(run("backup", "--verify", file, "--json")[1])
    assert (facts["index"], facts["keys"], facts["cluster_id"]) == (9, 4, "11" * 16)
    assert facts["bytes"] == file.stat().st_size


def test_a_truncated_backup_is_refused_with_place_and_remedy(run, file):
    file.write_bytes(file.read_bytes()[:-1])
    status, out, err = run("backup", "--verify", file)
    assert (status, out) == (1, "")
    length = file.stat().st_size
    assert err == (
        f"balsadb: {file} at offset {length}: the file ends within its footer: it is not complete. "
        "Use another backup\n"
    )


def test_a_backup_never_replaces_a_file(run, file):
    status, _, err = run("backup", file)
    assert status == 2
    assert "exists already; a backup gets a new file" in err


def test_a_failed_backup_leaves_nothing(run, tmp_path):
    assert run("backup", tmp_path / "new", "--from", "127.0.0.1:1")[0] == 1
    assert list(tmp_path.iterdir()) == []


def test_a_backup_into_a_directory_that_is_not_there_is_refused_before_a_server_is_asked(run, tmp_path):
    status, out, err = run("backup", tmp_path / "none" / "new", "--from", "127.0.0.1:1")
    assert (status, out) == (2, "")
    assert err == f"balsadb: {tmp_path / 'none'} is not a directory; make it before the backup\n"


@pytest.mark.slow
def test_a_port_that_speaks_no_http_is_not_taken_for_a_server_that_is_down(run, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(10)

        def hang_up():
            connection, _ = server.accept()
            with connection:
                connection.recv(65_536)  # all of the short request, so that closing is no reset

        thread = threading.Thread(target=hang_up)
        thread.start()
        address = f"127.0.0.1:{server.getsockname()[1]}"
        code, out, err = run("backup", tmp_path / "new", "--from", address)
        thread.join(10)
    assert (code, out) == (1, "")
    assert f"({address}: closed the connection without an answer; is this its HTTP port?)" in err
    assert list(tmp_path.iterdir()) == []


class Answers(BaseHTTPRequestHandler):
    """Answers a POST as its server's `status` and `body` say, and then closes the connection."""

    def do_POST(self):
        self.send_response(self.server.status)
        self.send_header("Content-Length", str(len(self.server.body) + self.server.missing))
        self.end_headers()
        self.wfile.write(self.server.body)

    def log_message(self, *arguments):
        pass


@pytest.mark.parametrize(
    ("status", "body", "missing", "sentence"),
    [
        (503, b"CLUSTERDOWN no leader", 0, "no server gave a backup (ADDRESS: CLUSTERDOWN no leader)"),
        (404, b"not found", 0, "this is not the HTTP port of a BalsaDB server that makes backups"),
        (200, b"", 0, "no server gave a backup (ADDRESS: the answer broke off"),
        (200, b"\x40\0\0\0", 100, "no server gave a backup (ADDRESS: the answer broke off"),
        (200, b"<html>hello, world</html>", 0, "a peer frame"),
    ],
)
def test_what_a_server_answers_instead_of_a_state_becomes_a_sentence(
    run, tmp_path, status, body, missing, sentence
):
    with HTTPServer(("127.0.0.1", 0), Answers) as server:
        server.status, server.body, server.missing = status, body, missing
        thread = threading.Thread(target=server.handle_request)
        thread.start()
        address = f"127.0.0.1:{server.server_port}"
        code, out, err = run("backup", tmp_path / "new", "--from", address)
        thread.join(10)
    assert (code, out) == (1, "")
    assert sentence.replace("ADDRESS", address) in err
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("listening", "sentence"),
    [
        ("127.0.0.1:1", "no server answers on its HTTP port (127.0.0.1:1: connection refused)"),
        ("0.0.0.0:1", "no server answers on its HTTP port (127.0.0.1:1: connection refused)"),
        ("", "no server says that it has an HTTP port"),
        (None, "if there is one, name it: --from HOST:9001"),  # a node of an earlier release
    ],
)
def test_a_backup_asks_the_servers_for_their_http_ports(run, tmp_path, listening, sentence):
    with FakeNode() as node:
        if listening is not None:
            node.facts[b"http_address"] = listening.encode()
        code, _, err = run("backup", tmp_path / "new", "--servers", node.server)
    assert code == 1
    assert sentence in err


def test_followers_are_asked_for_a_backup_first():
    with FakeNode(role=b"leader") as leader, FakeNode(2) as follower:
        leader.facts[b"http_address"], follower.facts[b"http_address"] = b"0.0.0.0:1", b"0.0.0.0:2"
        contact = Contact(f"redis://{leader.server},{follower.server}")
        assert find_http_ports(contact, 10) == [("127.0.0.1", 2), ("127.0.0.1", 1)]


@pytest.fixture
def backups(tmp_path):
    """Backups of three days, of which the newest is damaged."""
    directory = tmp_path / "backups"
    directory.mkdir()
    store = StateStore(str(make_state(tmp_path / "saved", RECORDS)), read_only=True)
    for day in (1, 2, 3):
        write_backup(str(directory / f"{day}.balsa"), store, (19_999 + day) * 86_400_000)
    store.close()
    with open(directory / "3.balsa", "r+b") as file:
        file.seek(-5, 2)
        file.write(b"x")
    return directory


def into(directory):
    return "--id", 1, "--data-dir", directory, "--cluster", "1=a:1"


def save(directory, name, day, index=9, cluster=b"\x11" * 16):
    """Put a backup of a cluster into a directory."""
    configuration = encode_configuration(msgspec.structs.replace(CLUSTER, cluster_id=cluster))
    held = metadata(len(RECORDS), index, configuration=configuration)
    store = StateStore(str(make_state(directory.parent / name, RECORDS, held)), read_only=True)
    write_backup(str(directory / name), store, (19_999 + day) * 86_400_000)
    store.close()


def test_when_the_newest_backup_is_damaged_the_one_before_is_offered_and_not_taken(run, backups, tmp_path):
    status, out, err = run("restore", backups, *into(tmp_path / "d"))
    assert (status, (tmp_path / "d").exists()) == (1, False)
    assert out.splitlines()[1].split()[:2] == ["2024-10-06", "00:00:00"]
    assert f"{backups}/3.balsa at offset" in err
    assert err.endswith(
        "no other is taken unless you name it.\n"
        f"  balsadb restore {backups}/2.balsa ...   # cluster 11111111, 4 keys, 2024-10-05 00:00:00 UTC\n"
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "content", "status"),
    [
        ("torn.balsa", b"", 1),
        ("monday", b"BALSBACK and no more", 1),
        ("unmounted.balsa", None, 1),
        ("20250101T000000Z-11111111-10.balsa", b"", 1),
        ("20200101T000000Z-11111111-8.balsa", b"", 0),
        ("20200101T000000Z-11111111-8.balsa", None, 0),
        ("20200101T000000Z-22222222-8.balsa", b"", 2),
        ("README", b"", 0),
    ],
)
def test_a_file_that_may_be_the_newest_backup_is_not_passed_over(
    run, backups, tmp_path, name, content, status
):
    (backups / "3.balsa").unlink()
    if content is None:
        (backups / name).symlink_to(tmp_path / "nowhere")
    else:
        (backups / name).write_bytes(content)
    found, out, err = run("restore", backups, *into(tmp_path / "d"))
    assert (found, (tmp_path / "d").exists()) == (status, not status), err
    assert (name in err) == (status == 1)
    assert content is not None or "damaged" not in out + err


@pytest.mark.parametrize("other", [b"\x22" * 16, b"\x11" * 15 + b"\x22"])
def test_restore_does_not_choose_between_clusters(run, backups, tmp_path, other):
    save(backups, "4.balsa", 4, cluster=other)
    status, _, err = run("restore", backups, *into(tmp_path / "d"))
    assert (status, (tmp_path / "d").exists()) == (2, False)
    assert "has backups of 2 clusters, so name the file" in err
    assert re.findall(r"balsadb restore \S+/(\S+)", err) == ["4.balsa", "3.balsa"]
    status, _, err = run("restore", backups, "--at", "2024-10-05", *into(tmp_path / "d"))
    assert (status, re.findall(r"balsadb restore \S+/(\S+)", err)) == (2, ["2.balsa"])


def test_the_newest_backup_is_that_of_the_latest_entry_whatever_the_clock_said(run, backups, tmp_path):
    save(backups, "0.balsa", 0, index=10)
    assert "0.balsa as of entry 10" in run("restore", backups, *into(tmp_path / "d"))[1]


def test_a_backup_does_not_choose_between_clusters(run, tmp_path):
    with FakeNode() as one, FakeNode(2) as other:
        one.facts[b"cluster_id"], other.facts[b"cluster_id"] = b"11" * 16, b"22" * 16
        status, _, err = run("backup", tmp_path / "new", "--servers", f"{one.server},{other.server}")
    assert status == 2
    assert f"different clusters ({one.server} to 11111111, {other.server} to 22222222)" in err


def test_the_last_write_of_a_node_alone_is_restored(run, tmp_path):
    node = NodeDirectory(tmp_path / "node", cluster="1=a:1")
    node.write(command(1, 1, b"SET", b"a", b"1"), command(2, 1, b"SET", b"b", b"2"), state=HardState(1, 1, 1))
    status, out, err = run("restore", node.path, *into(tmp_path / "d"))
    assert (status, "the 2 keys" in out, err) == (0, True, "")


def test_one_node_of_several_is_restored_only_on_request_and_uncommitted_entries_are_named(
    run, node, tmp_path
):
    status, _, err = run("restore", node.path, *into(tmp_path / "d"))
    assert (status, "--force" in err, (tmp_path / "d/META").exists()) == (2, True, False)
    status, out, err = run("restore", node.path, "--one-shard", *into(tmp_path / "d"))
    assert (status, "the 2 keys" in out) == (0, True)
    assert err.startswith("The last 1 of the log's entries with commands are left out")
    assert run("restore", node.path, "--at", "1970-01-01T00:00:01.002", *into(tmp_path / "e"))[2] == ""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("at", "status", "said"),
    [
        ("2024-10-05T00:00", 0, "2.balsa as of entry"),
        ("2024-10-05T01:30+02:00", 0, "1.balsa as of entry"),
        ("2024-10-04", 0, "1.balsa as of entry"),
        ("2024-10-03", 2, "is of 2024-10-03 or before"),
        ("monday", 2, "'monday' is not a time; write 2026-12-21T16:05"),
    ],
)
def test_a_time_chooses_among_backups(run, backups, tmp_path, at, status, said):
    arguments = ("--at", at, "--id", 1, "--data-dir", tmp_path / "d", "--cluster", "1=a:1")
    found, out, err = run("restore", backups, *arguments)
    assert (found, said in out + err) == (status, True), out + err


@pytest.mark.slow
def test_backups_are_listed_and_restored_by_name_from_directories_and_buckets(
    run, backups, tmp_path, monkeypatch
):
    with s3_server.serving() as variables:
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        client = s3_server.client(variables)
        for file in backups.iterdir():
            client.upload_file(str(file), "backups", f"db/{file.name}")
        status, here, _ = run("restore", backups, "--list")
        assert (status, here) == run("restore", "s3://backups/db/", "--list")[:2]
        assert [line.split()[-1] for line in here.splitlines()] == ["file", "3.balsa", "2.balsa", "1.balsa"]
        client.delete_object(Bucket="backups", Key="db/3.balsa")
        for number, what in enumerate(["s3://backups/db/1.balsa", "s3://backups/db", f"{backups}/1.balsa"]):
            to = tmp_path / f"node-{number}"
            status, out, err = run("restore", what, "--id", 1, "--data-dir", to, "--cluster", "1=a:1")
            assert (status, (to / "META").exists()) == (0, True), err
            assert ("2.balsa as of entry 9" if what == "s3://backups/db" else f"{what} as of entry 9") in out
    assert run("restore", f"{backups}/1.balsa", "--list")[0] == 2


def test_a_time_needs_a_directory_and_a_directory_backups(run, file, tmp_path):
    assert run("restore", file, "--at", "2024-10-05")[0] == 2
    (tmp_path / "none").mkdir()
    assert "there is no backup in" in run("restore", tmp_path / "none")[2]


def test_restore_says_what_to_do_next(run, file, tmp_path):
    arguments = ("--id", 1, "--data-dir", tmp_path / "d", "--cluster", "2=b:2,1=a:1")
    status, out, err = run("restore", file, *arguments)
    assert (status, err) == (0, "")
    assert "is node 1 of a new cluster, with the 4 keys of" in out
    assert "Restore the same file for node 2, then start all of them" in out
    assert json.loads(run("inspect", tmp_path / "d", "--json")[1])["meta"]["cluster_text"] == "1=a:1,2=b:2"
    status, out, err = run("restore", file, *arguments)
    assert (status, out) == (2, "")
    assert "is not empty (it holds META)" in err


def test_restore_takes_the_servers_own_configuration_file(run, file, tmp_path):
    config = tmp_path / "node.toml"
    config.write_text(f'id = 1\ndata-dir = "{tmp_path}/d"\nlisten = "a:7001"\ncluster = "1=a:1"\n')
    status, out, _ = run("restore", file, "--config", config)
    assert status == 0
    assert "Restore the same file" not in out  # there is no other node


def test_inspect_shows_identity_log_and_state(run, node):
    node.state(RECORDS, metadata(len(RECORDS), index=2, term=1))
    status, out, err = run("inspect", node.path)
    assert (status, err) == (0, "")
    for part in (
        "node 1 of cluster (not named yet)",
        f"store    {node.store_id.hex()}, 1 start, admitted to vote",
        f"began    as {CLUSTER_TEXT}",
        "log      entries 1..3, newest batch 3",
        "hard state: term 1, vote 2, commit 2",
        "0000000001-00000000000000000001.wal",
        "state    as of entry 2 of term 1, log time 2023-11-14 22:13:20 UTC, 4 keys",
        "configuration: voters 1 2 3; 1=a:1, 2=b:2, 3=c:3",
        "origin 1: boot 3, last payload 70",
        "Nothing here keeps the node from starting.",
    ):
        assert part in out


def test_inspect_names_verdicts_entries_and_diverged_states_but_no_keys_or_values(run, node):
    verdict = encode_appliers(Appliers(2, skipped=3, positions=(0,)))
    node.write(encode_entry(1, 4, 1004, EntryKind.NOOP, verdict))
    (node.path / "group-0/diverged/2").mkdir(parents=True)
    status, out, _ = run("inspect", node.path)
    assert status == 0
    assert "  verdict in entry 4: skip position 0 of entry 3\n" in out
    assert ":\n    entry 3: SET\n    entry 4: appliers\n" in out
    assert f"does not need them\n  {node.path}/group-0/diverged/2\n" in out
    as_json = run("inspect", node.path, "--json")[1]
    assert json.loads(as_json)["log"]["tail"][0] == {"index": 3, "kind": "commands", "commands": {"SET": 1}}
    assert not [word for word in ("DAMAGE", "left over", "user:2", "nobody") if word in out + as_json]


def test_inspect_names_no_more_entries_than_a_person_reads(run, node):
    node.write(*[command(index, 1, b"INCR", b"n") for index in range(4, 201)])
    assert "    entry 102: INCR\n    and entries 103..200\n" in run("inspect", node.path)[1]


def test_inspect_ends_with_one_when_the_node_would_not_start(run, node):
    segment = node.segments()[0]
    data = bytearray(segment.read_bytes())
    data[600] ^= 1
    segment.write_bytes(data)
    status, out, err = run("inspect", node.path)
    assert (status, err) == (1, "")
    assert f"DAMAGE  {segment} at offset" in out
    assert "The node does not start on this." in out
    status, out, _ = run("inspect", node.path, "--json")
    assert status == 1
    facts = json.loads(out)
    assert facts["sound"] is False
    assert facts["findings"][0]["damage"] is True
    status, out, err = run("inspect", node.path, "--keys")
    assert (status, out) == (1, "")
    assert f"{segment} at offset" in err


def test_inspect_prints_keys_and_values_of_committed_entries_only(run, node):
    assert run("inspect", node.path, "--keys") == (0, "user:1\n\\xff\\\\n\n", "")
    assert run("inspect", node.path, "--keys", "--prefix", "user:") == (0, "user:1\n", "")
    assert run("inspect", node.path, "--get", "user:1") == (0, "Ada\n", "")
    assert run("inspect", node.path, "--get", "user:2") == (1, "", "")


@pytest.fixture
def types(tmp_path):
    """A stopped node with keys of all types in two databases, one of which was emptied before."""
    commands = [
        [RAISE_LEVEL, b"%d" % 3],
        [b"HSET", b"h", b"f", b"v w", b"g\n", b"\xff"],
        [b"MOVE", b"h", b"3"],
        [b"SET", b"gone", b"1"],
        [b"FLUSHDB"],
        [b"SET", b"s", b"text"],
        [b"RPUSH", b"big", *[b"%04d" % i * 25 for i in range(500)]],
        [b"SADD", b"t", b"a", b"b"],
        [b"ZADD", b"z", b"1.5", b"a"],
        [b"XADD", b"x", b"1-1", b"f", b"v"],
    ]
    node = NodeDirectory(tmp_path / "types")
    node.write(
        *(command(index, 1, *argv) for index, argv in enumerate(commands, 1)),
        state=HardState(1, 2, len(commands)),
    )
    return node.path


@pytest.mark.slow
def test_inspect_looks_into_all_databases_and_types(run, types):
    assert run("inspect", types, "--keys") == (0, "big\ns\nt\nx\nz\n", "")
    assert run("inspect", types, "--keys", "--db", 3) == (0, "h\n", "")
    assert run("inspect", types, "--keys", "--db", 4) == (0, "", "")
    assert run("inspect", types, "--get", "h") == (1, "", "")
    assert run("inspect", types, "--get", "h", "--db", 3) == (0, "f\tv w\ng\\n\t\\xff\n", "")
    assert run("inspect", types, "--get", "t")[1] == "a\nb\n"
    assert run("inspect", types, "--get", "z")[1] == "a\t1.5\n"
    assert run("inspect", types, "--get", "x")[1] == "1-1\tf\tv\n"
    assert run("inspect", types, "--get", "big")[1].count("\n") == 500
    assert run("inspect", types, "--db", 16)[0] == 2


def test_inspect_counts_keys_elements_and_bytes_by_type(run, types):
    status, out, err = run("inspect", types, "--types")
    assert (status, err) == (0, "")
    rows = [line.split() for line in out.splitlines()]
    assert rows[0] == ["database", "type", "keys", "elements", "bytes"]
    assert [row[:4] for row in rows[1:]] == [
        ["0", "string", "1", "1"],
        ["0", "list", "1", "500"],
        ["0", "set", "1", "2"],
        ["0", "zset", "1", "1"],
        ["0", "stream", "1", "1"],
        ["3", "hash", "1", "2"],
    ]
    assert rows[1][4] == "5"
    assert 50_000 < int(rows[2][4].replace(",", "")) < 60_000
    facts = json.loads(run("inspect", types, "--types", "--json")[1])
    assert facts[1] | {"bytes": 0} == {"database": 0, "type": "list", "keys": 1, "elements": 500, "bytes": 0}


def test_inspect_json_has_every_number(run, node):
    facts = json.loads(run("inspect", node.path, "--json")[1])
    assert facts["meta"]["store_id"] == node.store_id.hex()
    assert facts["meta"]["met"] == {"2": (b"2" * 16).hex(), "3": (b"3" * 16).hex()}
    assert facts["log"]["hard_state"] == {"term": 1, "vote": 2, "commit": 2}
    assert facts["log"]["segments"][0]["last_index"] == 3
    assert facts["state"] is None


def test_a_full_temporary_directory_is_named(run, node, tmp_path, monkeypatch):
    def full(source, target):
        raise OSError(28, "No space left on device", source, None, target)

    node.state(RECORDS, metadata(len(RECORDS), index=2, term=1))
    monkeypatch.setattr("shutil.copyfile", full)
    flags = "--id", 1, "--cluster", "1=db1:8001", "--data-dir", tmp_path / "new"
    status, _, said = run("restore", node.path, "--one-shard", *flags)
    assert status == 1
    assert "balsadb-restore-" in said
    assert "No space left on device" in said
