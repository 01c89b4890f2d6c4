"""The command line in this process: what it prints, and with which status it ends."""

import json
import re
import subprocess
import sys
from collections import defaultdict
from inspect import signature
from typing import get_args

import pytest
import typer
from fake_node import FakeNode

from balsadb.cli.failing import sentences
from balsadb.cli.main import app
from balsadb.errors import UsageError
from balsadb.kv.commands.table import lookup
from balsadb.settings.serve import SETTINGS
from balsadb.version import __version__, is_compiled

NO_SERVER = "127.0.0.1:1"  # a port at which nothing listens


@pytest.fixture(autouse=True)
def no_variables(monkeypatch):
    monkeypatch.delenv("BALSADB_SERVERS", raising=False)


@pytest.fixture
def run(capsysbinary, monkeypatch):
    """Run a command line; return status, standard output and standard error."""
    monkeypatch.setattr("signal.signal", lambda number, handler: None)  # `demo` would keep pytest's Ctrl-C

    def run(*arguments):
        status = 0
        try:
            with sentences():
                app(arguments)
        except SystemExit as exit:
            status = exit.code or 0
        out, err = capsysbinary.readouterr()
        return status, out.decode(), err.decode()

    return run


def test_version(run):
    assert run("--version") == (0, f"balsadb {__version__}{' (compiled)' * is_compiled()}\n", "")


COMMANDS = ["demo", "serve", "get", "put", "append", "del", "status", "doctor", "digest"]
COMMANDS += ["backup", "restore", "recover", "inspect", "sim", "transfer", "bench"]
COMMANDS += ["member list", "member add", "member remove", "member replace"]


@pytest.mark.slow
@pytest.mark.parametrize("command", COMMANDS)
def test_every_command_has_help_with_an_example(run, command):
    status, out, _ = run(*command.split(), "--help")
    assert status == 0
    assert f"\n  balsadb {command}" in out


def test_the_help_of_serve_begins_with_a_dozen_flags_and_has_each_flag_in_one_group(run):
    _, out, _ = run("serve", "--help")
    sections = re.findall(r"^(\w[\w ]*):\n((?:  .*\n)+)", out, re.MULTILINE)
    groups = {title: re.findall(r"^  (?:-h, )?--([a-z-]+)", rows, re.MULTILINE) for title, rows in sections}
    assert next(iter(groups)) == "Common options"
    assert {"name", "peers", "data-dir", "certs"} <= set(groups["Common options"])
    assert max(map(len, groups.values())) <= 12
    assert {"id", "cluster", "join"} <= set(groups["Clusters with fixed ids"])
    assert sorted(flag for flags in groups.values() for flag in flags) == sorted(
        [*SETTINGS, "config", "help"]
    )


OF_CONNECTIONS = {"--servers", "--db", "--user", "--password-file", "--certs"}
OF_CONNECTIONS |= {"--tls-ca", "--tls-cert", "--tls-key"}
OF_THE_RESTORED_NODE = {"--config", "--id", "--name", "--cluster", "--data-dir"}
"""These are settings of `serve`, and `restore` reads the same variables."""


def flags_with_variables(command, name=""):
    """Yield each command's name with each of its flags, and whether that has a variable."""
    for parameter in command.params:
        if parameter.param_type_name == "option":
            yield name, max(parameter.opts, key=len), parameter.envvar is not None
    for word, below in getattr(command, "commands", {}).items():
        yield from flags_with_variables(below, f"{name} {word}".strip())


def test_only_settings_and_connections_have_variables():
    flags = list(flags_with_variables(typer.main.get_command(app)))
    assert ("backup", "--verify", False) in flags
    for name, flag, has_variable in flags:
        if name in ("serve", "proxy") or (name == "restore" and flag in OF_THE_RESTORED_NODE):
            assert has_variable, (name, flag)
        elif flag not in ("--timeout", "--from"):  # for some commands, these are not about connections
            assert has_variable == (flag.replace("--source-", "--") in OF_CONNECTIONS), (name, flag)


def test_a_variable_means_the_same_to_all_commands_that_read_it():
    meanings = defaultdict(set)

    def look(group):
        for command in group.registered_commands:
            for parameter in signature(command.callback, eval_str=True).parameters.values():
                kind, *notes = get_args(parameter.annotation) or [parameter.annotation]
                for variable in (getattr(note, "envvar", None) for note in notes):
                    if variable is not None:
                        meanings[variable].add(str(kind))
        for inner in group.registered_groups:
            look(inner.typer_instance)

    look(app)
    assert len(meanings) > 50
    assert {variable: kinds for variable, kinds in meanings.items() if len(kinds) > 1} == {}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "status", "sentence"),
    [
        (
            ("get", "k"),
            3,
            "balsadb: no server answers at 127.0.0.1:1 (connection refused); start one: balsadb serve\n",
        ),
        (("put", "k", "v"), 1, "start one: balsadb serve"),
        (("append", "k", "v"), 1, "start one: balsadb serve"),
        (("del", "k"), 1, "start one: balsadb serve"),
        (("status",), 1, "start one: balsadb serve"),
        (("digest",), 3, "start one: balsadb serve"),
        (("get", "k", "--servers", "x:y"), 2, "servers: 'y' in 'x:y' is not a port"),
        (("get",), 2, "Missing argument 'KEY'"),
        (("nonsense",), 2, "No such command 'nonsense'"),
        (("get", "k", "--nonsense"), 2, "No such option"),
        (
            ("serve", "--id", "2"),
            2,
            "--data-dir, --listen and --cluster are missing; "
            "write --data-dir DIR --listen HOST:7001 --cluster 1=HOST:8001,...\n",
        ),
        (
            ("serve", "--join", "h:2"),
            2,
            "--id, --data-dir, --listen and --peer-listen are missing; write --id N",
        ),
        (
            ("serve", "--id", "4", "--data-dir", "d", "--listen", "h:1", "--join", "h:2"),
            2,
            "--peer-listen is missing; write --peer-listen HOST:8001\n",
        ),
        (("member", "list"), 1, "start one: balsadb serve"),
        (("member", "remove", "3"), 1, "start one: balsadb serve"),
        (("member", "add", "4"), 2, "'4' is not ID=PEER-ADDRESS,CLIENT-ADDRESS, such as 4=db4:8001,db4:7001"),
        (("member", "replace", "3", "4=x"), 2, "'4=x' is not ID=PEER-ADDRESS,CLIENT-ADDRESS"),
        (("member", "replace", "3", "4=h:1,x"), 2, "the client address: 'x' is not an address"),
        (("transfer",), 1, "start one: balsadb serve"),
        (("bench",), 1, "no server answers at 127.0.0.1:1 (connection refused); start one: balsadb serve"),
        (("bench", "--spread", "--operation", "set"), 1, "(connection refused); start one: balsadb serve"),
        (
            ("bench", "--operation", "dance"),
            2,
            "--operation: 'dance' is none of set, get, append, incr, mixed",
        ),
        (("bench", "--leader", "--spread"), 2, "--leader and --spread exclude each other"),
        (("bench", "--clients", "0"), 2, "Invalid value for '--clients'"),
        (("bench", "--clients", "9999", "--value-bytes", "999999"), 2, "more than 1 GiB in flight"),
        (("serve", "--config", "/nowhere.toml"), 2, "--config /nowhere.toml: No such file or directory"),
        (("backup",), 2, "Missing argument 'FILE'"),
        (("backup", "f", "--from", "x"), 2, "--from: 'x' is not an address"),
        (
            ("backup", "f", "--from", NO_SERVER),
            1,
            "(127.0.0.1:1: connection refused); start one: balsadb serve",
        ),
        (("backup", "--verify", "/nowhere"), 1, "/nowhere: could not open: No such file or directory"),
        (("restore", "f", "--id", "1"), 2, "--data-dir and --cluster are missing; write --data-dir DIR --cl"),
        (("restore", "f", "--id", "4", "--data-dir", "d", "--cluster", "1=a:1"), 2, "does not name node 4"),
        (("inspect", "/nowhere"), 2, "/nowhere is not a directory"),
        (("demo", "--base-port", "65535"), 2, "base port 65535 leaves no room"),
        (("demo", "--nodes", "1000"), 2, "a local cluster has 1 to 64 nodes"),
    ],
)
def test_failures_are_sentences_with_a_status(run, monkeypatch, arguments, status, sentence):
    monkeypatch.setenv("BALSADB_SERVERS", NO_SERVER)
    got, out, err = run(*arguments)
    assert (got, out) == (status, "")
    assert sentence in err
    assert "Traceback" not in err


def test_an_unexpected_error_is_a_sentence_too(capsys):
    with pytest.raises(SystemExit) as left, sentences():
        raise ZeroDivisionError("division by zero")
    assert left.value.code == 1
    assert "unexpected ZeroDivisionError: division by zero" in capsys.readouterr().err


def test_ctrl_c_is_not_a_traceback():
    with pytest.raises(SystemExit) as left, sentences():
        raise KeyboardInterrupt
    assert left.value.code == 130


def test_wrong_usage_inside_is_status_two(capsys):
    with pytest.raises(SystemExit) as left, sentences():
        raise UsageError("so not")
    assert (left.value.code, capsys.readouterr().err) == (2, "balsadb: so not\n")


# ------------------------------------------------------------------ against a server that is a dictionary


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setattr("balsadb.cli.survey.EXPLAIN_SECONDS", 30.0)
    with FakeNode() as node:
        monkeypatch.setenv("BALSADB_SERVERS", node.server)
        yield node


def test_put_append_get_del(run, server):
    assert run("put", "k", "v") == (0, "OK\n", "")
    assert run("append", "k", "w") == (0, "2\n", "")
    assert run("get", "k") == (0, "vw\n", "")
    assert run("del", "k", "other") == (0, "1\n", "")


def test_a_missing_key_prints_nothing_and_ends_with_status_one(run, server):
    assert run("get", "none") == (1, "", "")


def test_keys_and_values_are_the_bytes_that_the_shell_passed(run, server):
    assert run("put", "--", "-k", b"\xff\xc3\xbc".decode(errors="surrogateescape"))[0] == 0
    assert server.data == {b"-k": b"\xff\xc3\xbc"}


@pytest.mark.usefixtures("clock_of_pauses")
def test_an_unknown_outcome_is_said_so(run, server):
    server.refusal = b"-UNKNOWN the deadline passed; it may happen yet\r\n"
    text = "the write was sent and may have happened, or may happen yet"
    refusal = server.refusal[1:-2].decode()
    assert run("put", "k", "v", "--timeout", "5") == (1, "", f"balsadb: {text}: {refusal}\n")


COMMANDS_THAT_NEED_A_MAJORITY = [
    (("get", "k"), 3),
    (("put", "k", "v"), 1),
    (("append", "k", "v"), 1),
    (("del", "k"), 1),
    (("member", "remove", "3"), 1),
    (("transfer",), 1),
]


@pytest.mark.slow
@pytest.mark.parametrize(("arguments", "status"), COMMANDS_THAT_NEED_A_MAJORITY)
@pytest.mark.usefixtures("clock_of_pauses")
def test_a_lost_majority_is_said_with_how_many_answer(run, server, arguments, status):
    server.facts |= {b"leader": 0}
    server.spared += [[b"RAFT", b"STATUS"], [b"RAFT", b"MEMBERS"]]
    server.refusal = b"-CLUSTERDOWN no leader was found within the deadline; nothing was done\r\n"
    got, out, err = run(*arguments, "--timeout", "5")
    assert (got, out) == (status, "")
    assert (
        "there is no majority: 1 of 3 voters answers, and 2 are needed; balsadb doctor says what to do" in err
    )
    assert "balsadb demo" not in err


@pytest.mark.usefixtures("clock_of_pauses")
def test_a_user_who_may_not_ask_how_the_servers_are_is_told_why_the_command_failed(run, server, monkeypatch):
    def answer(command):
        if command[0] == b"RAFT":
            return b"-NOPERM this user has no permissions to run the 'raft|status' command\r\n"
        return server.as_node(b"-LOADING BalsaDB is replaying its log\r\n")

    monkeypatch.setattr(server, "answer", answer)
    status, _, err = run("get", "k", "--timeout", "5")
    assert (status, "LOADING" in err, "no server answers" in err) == (3, True, False)


def test_a_password_that_is_missing_is_no_missing_key(run, server):
    server.refusal = b"-NOAUTH Authentication required.\r\n"
    status, out, err = run("get", "k")
    assert (status, out) == (3, "")
    assert "--password-file" in err


def test_status_shows_every_server_and_how_far_it_lags(run):
    with (
        FakeNode(1, role=b"leader", commit=9, applied=9) as leader,
        FakeNode(2, commit=7, applied=7) as follower,
    ):
        status, out, _ = run("status", "--servers", f"{leader.server},{follower.server},{NO_SERVER}")
        assert status == 0
        header, first, second, third = out.splitlines()
        assert header.split() == [
            "node",
            "clients",
            "at",
            "role",
            "term",
            "leader",
            "commit",
            "applied",
            "lag",
            "keys",
        ]
        assert first.split() == ["1", leader.server, "leader", "3", "1", "9", "9", "0", "0"]
        assert second.split() == ["2", follower.server, "follower", "3", "1", "7", "7", "2", "0"]
        assert third.split() == ["?", NO_SERVER, "connection", "refused"]
        status, out, _ = run(
            "status", "--json", "--servers", f"{leader.server},{follower.server},{NO_SERVER}"
        )
        rows = json.loads(out)["servers"]
        assert [row.get("id") for row in rows] == [1, 2, None]
        assert [row.get("lag") for row in rows] == [0, 2, None]
        assert rows[0]["voters"] == [1, 2, 3]
        assert "connection refused" in rows[2]["error"]


def told_of(*nodes: FakeNode) -> None:
    """Let every node know where the others are; the first one leads."""
    for node in nodes:
        node.members = [
            {b"id": other.facts[b"id"], b"client_address": other.server.encode(), b"peer_address": b"h:1"}
            | {b"silent_ms": 0}
            for other in nodes
        ]


def test_one_address_is_enough_to_see_all_servers(run):
    with FakeNode(1, role=b"leader") as one, FakeNode(2) as two, FakeNode(3) as three:
        told_of(one, two, three)
        _, out, _ = run("status", "--json", "--servers", two.server)
        assert [row["id"] for row in json.loads(out)["servers"]] == [2, 1, 3]
        three.digest = b"ef01"
        status, out, _ = run("digest", "--servers", one.server)
        assert (status, out.count("equal"), out.count("DIFFERENT")) == (1, 2, 1)
        status, out, _ = run("recover", "--servers", one.server)
        assert status == 0
        assert all(f"at {node.server}" in out or f"  {node.server}  " in out for node in (one, two, three))


def test_a_cluster_that_is_looked_for_at_the_usual_ports_need_not_have_all_of_them(run, monkeypatch):
    with FakeNode(1, role=b"leader") as one:
        one.lists = {b"voters": [1]}
        told_of(one)
        monkeypatch.setattr("balsadb.client.config.resolution.DEFAULT_SERVERS", f"{one.server},{NO_SERVER}")
        status, out, _ = run("doctor")
        assert (status, "does not answer" in out) == (0, False)
        assert NO_SERVER not in run("status")[1]
        assert run("digest")[0] == 0
        # An address that the user has named is always reported.
        assert NO_SERVER in run("status", "--servers", f"{one.server},{NO_SERVER}")[1]


def test_doctor_says_that_nothing_is_wrong(run):
    with FakeNode(1, role=b"leader") as one, FakeNode(2) as two, FakeNode(3) as three:
        told_of(one, two, three)
        # The second one is found through the others.
        status, out, _ = run("doctor", "--servers", f"{one.server},{three.server}")
        assert (status, out) == (
            0,
            "nothing is wrong: node 1 leads in term 3, all 3 nodes answer and keep up\n",
        )


def test_doctor_says_what_is_wrong_and_what_to_do_and_how_bad_it_is(run):
    with FakeNode(1, role=b"leader") as one, FakeNode(2) as two, FakeNode(3) as three:
        told_of(one, two, three)
        three.facts[b"sync_p99_us"] = 900_000
        status, out, _ = run("doctor", "--servers", one.server)
        assert status == 1
        problem, remedy = out.splitlines()
        assert problem == "warning: node 3's disk takes 900 ms for a sync; it can't lead"
        assert remedy.startswith("  See what else uses the disk")
        two.facts[b"alarms"] = 1
        status, out, _ = run("doctor", "--json", "--servers", one.server)
        answer = json.loads(out)
        assert (status, answer["verdict"]) == (3, "broken")
        assert [finding["severity"] for finding in answer["findings"]] == ["broken", "warning"]
        assert {server["id"] for server in answer["servers"]} == {1, 2, 3}


def test_doctor_has_an_exit_status_of_its_own_when_no_server_answers(run):
    status, out, _ = run("doctor", "--servers", NO_SERVER)
    assert status == 3
    assert out.startswith("broken: no server answers (127.0.0.1:1: connection refused)\n")


def test_doctor_shows_what_servers_say_without_letting_it_write_to_the_terminal(run):
    with FakeNode(1, role=b"leader") as one, FakeNode(2) as two, FakeNode(3) as three:
        told_of(one, two, three)
        three.facts |= {b"ready": 0, b"unready": b"\x1b[2J\xff gone"}
        _, out, _ = run("doctor", "--servers", one.server)
        assert "\x1b" not in out
        assert "node 3 runs and can't serve: ?[2J" in out


EVIL = b"\x1b[2J\x07\r\xc2\x9b1m[/red][link=x]\x00\xff"
ASKING = [
    "get k",
    "put k v",
    "append k v",
    "del k",
    "status",
    "doctor",
    "digest",
    "recover",
    "bench --seconds 0.1",
]
ASKING += ["member list", "member add 4=h:1,h:2", "member remove 3", "member replace 3 4=h:1,h:2", "transfer"]


@pytest.mark.slow
@pytest.mark.parametrize("command", ASKING)
def test_nothing_that_a_server_says_gets_at_the_terminal(run, server, command):
    def check(sentence: str, seconds: str) -> None:
        _, out, err = run(*command.split(), *([] if command.startswith("bench") else ["--timeout", seconds]))
        shown = (out + err).replace("\n", "")
        assert shown.isprintable(), ascii(shown)
        assert "Traceback" not in shown
        assert "a bug of BalsaDB" not in shown
        assert sentence in shown

    server.refusal, server.spared = b"-NOPERM " + EVIL.replace(b"\r", b"") + b"\r\n", []
    check("NOPERM ?[2J" if command != "doctor" else "?[2J", "30")
    server.refusal = b""
    names = (b"role", b"unready", b"cluster_id", b"client_address", b"peer_address", b"version")
    server.facts |= dict.fromkeys(names, EVIL) | {b"ready": 0}
    server.members = [{b"id": 1, b"client_address": EVIL, b"peer_address": EVIL, b"role": EVIL, b"leader": 0}]
    server.members[0] |= {b"connected": 1, b"matched_index": EVIL, b"silent_ms": 0}
    server.digest = EVIL
    check("", "0.5")  # some commands wait in vain


def test_digest_says_whether_all_are_equal(run):
    with FakeNode(1) as one, FakeNode(2) as two:
        servers = f"{one.server},{two.server}"
        status, out, _ = run("digest", "--servers", servers)
        assert status == 0
        assert out.splitlines() == [
            f"digest of the state at log index 5, from {one.server}: abcd",
            f"  {one.server}  equal",
            f"  {two.server}  equal",
        ]
        two.digest = b"ef01"
        status, out, _ = run("digest", "--servers", servers)
        assert status == 1
        assert f"  {two.server}  DIFFERENT: ef01\n" in out
        status, out, _ = run("digest", "--json", "--servers", servers)
        assert status == 1
        assert json.loads(out)["equal"] is False


def test_digest_with_nothing_to_compare_is_a_failure(run):
    with FakeNode(1) as one:
        status, out, _ = run("digest", "--servers", f"{one.server},{NO_SERVER}")
        assert status == 1
        assert f"  {NO_SERVER}  not compared: connection refused\n" in out


# ------------------------------------------------------------------ what it imports


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "sparing"),
    [
        (["backup", "--verify", "/nowhere"], {"aiohttp", "prometheus_client", "uvloop", "asyncio", "rich"}),
        (
            ["restore", "/nowhere", "--id", "1", "--data-dir", "/nowhere", "--cluster", "1=a:1"],
            {"aiohttp", "rich"},
        ),
        (["inspect", "."], {"aiohttp", "uvloop", "asyncio", "rich", "balsadb.server"}),
    ],
)
def test_commands_on_files_import_no_network_parts(arguments, sparing):
    program = (
        "import sys\n"
        "from balsadb.cli.main import app\n"
        "try:\n"
        f"    app({arguments!r})\n"
        "except (Exception, SystemExit): pass\n"
        "assert 'balsadb.storage' in sys.modules\n"
        f"print(sorted({sparing!r} & set(sys.modules)))\n"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout.splitlines()[-1] == "[]"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "sparing"),
    [
        (["get", "k", "--servers", NO_SERVER], {"aiohttp", "prometheus_client", "uvloop", "asyncio", "rich"}),
        (["bench", "--spread", "--servers", NO_SERVER], {"aiohttp", "prometheus_client"}),
    ],
)
def test_client_commands_import_no_server_parts(arguments, sparing):
    program = (
        "import sys\n"
        "from balsadb.cli.failing import sentences\n"
        "from balsadb.cli.main import app\n"
        "try:\n"
        f"    app({arguments!r})\n"
        "except (Exception, SystemExit): pass\n"
        f"bad = {sparing!r}\n"
        "bad |= {f'balsadb.{part}' for part in ('server', 'storage', 'raft', 'replica', 'wire')}\n"
        "print(sorted(bad & set(sys.modules)))\n"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout == "[]\n"


def test_the_commands_asked_of_servers_exist():
    for name in (b"GET", b"SET", b"APPEND", b"DEL", b"RAFT", b"CLUSTER", b"INFO"):
        assert lookup(name) is not None


def test_a_file_to_import_that_is_not_there_is_not_taken_for_an_address(run, server, tmp_path):
    path = tmp_path / "dump.rdb"
    status, _, said = run("import", str(path))
    assert (status, said) == (1, f"balsadb: {path}: No such file or directory\n")
