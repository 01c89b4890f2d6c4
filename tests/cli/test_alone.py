"""`balsadb serve` without a word about a cluster: one durable node on this machine."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys

import pytest
import redis

from balsadb import BlockingClerk
from balsadb.cli.alone import OF_A_CLUSTER, complete, state_directory
from balsadb.cli.claims import claim
from balsadb.errors import NoServer, ProtocolError, UsageError
from balsadb.server.config import make_config
from balsadb.storage.directory.meta import Meta, encode_meta
from balsadb.testing import LocalCluster, _choose_ports
from balsadb.util.address import parse_address


@pytest.fixture(autouse=True)
def ports(monkeypatch):
    """Let those that are taken be known to the test."""
    taken = set()
    monkeypatch.setattr("balsadb.cli.alone.claim", lambda host, ports: taken.isdisjoint(ports))
    return taken


def test_a_node_that_is_told_nothing_is_a_cluster_of_its_own_on_this_machine(tmp_path, monkeypatch, ports):
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))
    config = make_config(complete({"listen": None}))
    assert (config.id, config.data_dir, config.cluster) == (1, str(tmp_path), {1: "127.0.0.1:8001"})
    assert (config.listen, config.peer_listen, config.http_listen) == (
        "127.0.0.1:7001",
        "127.0.0.1:8001",
        "127.0.0.1:9001",
    )
    ports |= {8001, 8002, 9001}
    config = make_config(complete({"listen": "127.0.0.1:6379"}))
    assert (config.listen, config.peer_listen, config.http_listen) == (
        "127.0.0.1:6379",
        "127.0.0.1:8003",
        "127.0.0.1:9002",
    )


def test_a_node_that_began_alone_keeps_the_address_by_which_others_know_it(tmp_path, ports):
    path = tmp_path / "META"
    path.write_bytes(encode_meta(Meta(1, b"s" * 16, "1=127.0.0.1:8003")))
    assert complete({"data_dir": str(tmp_path)})["cluster"] == {1: "127.0.0.1:8003"}
    # Of a member of a greater cluster nothing is taken over: the start says whose the directory is.
    path.write_bytes(encode_meta(Meta(1, b"s" * 16, "1=a:8001,2=b:8001")))
    assert complete({"data_dir": str(tmp_path)})["cluster"] == {1: "127.0.0.1:8001"}


@pytest.mark.parametrize("name", OF_A_CLUSTER)
def test_an_option_of_a_cluster_turns_off_the_defaults_of_a_lone_node(name):
    assert complete({name: "db1:7001", "data_dir": None}) == {name: "db1:7001"}


@pytest.mark.parametrize(
    ("user", "variables", "directory"),
    [
        (0, {}, "/var/lib/balsadb"),
        (0, {"STATE_DIRECTORY": "/var/lib/one:/var/lib/two"}, "/var/lib/one"),
        (1000, {}, "/home/ada/.local/state/balsadb"),
        (1000, {"XDG_STATE_HOME": "/state"}, "/state/balsadb"),
        (1000, {"XDG_STATE_HOME": "relative, which is to be ignored"}, "/home/ada/.local/state/balsadb"),
    ],
)
def test_the_data_is_where_the_system_expects_that_of_a_service(monkeypatch, user, variables, directory):
    monkeypatch.setattr(os, "geteuid", lambda: user)
    for name in ("STATE_DIRECTORY", "XDG_STATE_HOME"):
        monkeypatch.delenv(name, raising=False)
    for name, value in {"HOME": "/home/ada", **variables}.items():
        monkeypatch.setenv(name, value)
    assert state_directory() == directory


@pytest.mark.extra
@pytest.mark.slow
def test_it_says_where_it_is_keeps_what_it_has_and_lets_others_join(tmp_path):
    # Other ports than the usual ones, which tests beside this one may have.
    free = LocalCluster(nodes=2, directory=tmp_path / "ports")
    one, two = free.nodes.values()
    variables = {name: value for name, value in os.environ.items() if not name.startswith("BALSADB_")}
    variables["STATE_DIRECTORY"] = str(tmp_path / "state")

    @contextlib.contextmanager
    def serving(*arguments):
        line = [sys.executable, "-m", "balsadb", "serve", "--log-format", "JSON", *arguments]
        with subprocess.Popen(line, stderr=subprocess.PIPE, text=True, env=variables) as process:
            try:
                # The node works while it opens its ports, so other events may come first.
                events = map(json.loads, process.stderr)
                said = next(event for event in events if event["event"] in ("started", "stopped"))
                assert said["event"] == "started", said
                yield said
            finally:
                process.send_signal(signal.SIGTERM)
                process.communicate()

    for value in (None, b"v"):
        with serving("--listen", one.client_address) as said, BlockingClerk(one.client_address) as clerk:
            assert (said["listen"], said["data_dir"]) == (one.client_address, str(tmp_path / "state"))
            assert clerk.get("k") == value
            assert redis.Redis(port=parse_address(one.client_address)[1]).set("k", "v")
            if value is not None:
                second = ["--id", "2", "--data-dir", str(tmp_path / "2"), "--listen", two.client_address]
                second += ["--peer-listen", two.peer_address, "--join", one.client_address]
                with serving(*second), BlockingClerk(two.client_address) as other:
                    assert other.get("k") == b"v"


def test_a_node_that_joins_others_on_this_machine_is_told_its_directory_alone(tmp_path, monkeypatch, ports):
    asked = []

    def ask(address, command, *_):
        asked.append((address, command))
        return {b"voters": [1, 2], b"learners": [], b"outgoing_voters": [], b"removed": [3]}

    monkeypatch.setattr("balsadb.client.tools.ask.ask", ask)
    joining = {"join": "127.0.0.1:7001", "data_dir": str(tmp_path)}
    config = make_config(complete(joining))
    assert (config.id, config.join, config.cluster) == (4, "127.0.0.1:7001", {})
    assert (config.listen, config.peer_listen, config.http_listen) == (
        "127.0.0.1:7004",
        "127.0.0.1:8004",
        "127.0.0.1:9004",
    )
    ports |= {7004, 9005}
    assert complete(joining)["id"] == 6
    assert asked == [(("127.0.0.1", 7001), ["RAFT", "STATUS"])] * 4
    # Another node may have got that id while this one started, and its ports: then the next start asks again.
    (tmp_path / "META").write_bytes(encode_meta(Meta(5, b"s" * 16, "")))
    assert complete(joining)["id"] == 6
    # Later starts ask nothing: the others may be down as well.
    (tmp_path / "META").write_bytes(encode_meta(Meta(5, b"s" * 16, "", met={1: b"1" * 16})))
    assert complete(joining)["peer_listen"] == "127.0.0.1:8005"
    assert len(asked) == 6
    with pytest.raises(UsageError, match="the data of node 5, which joined others"):
        complete({"data_dir": str(tmp_path)})


def test_a_node_waits_for_the_one_that_it_joins_and_leaves_an_id_that_was_used_meanwhile(
    tmp_path, monkeypatch
):
    answers = [NoServer("not yet"), {b"voters": [1]}, {b"voters": [1, 2]}, {b"voters": [1, 2]}]

    def ask(*_):
        if isinstance(answer := answers.pop(0), Exception):
            raise answer
        return answer

    monkeypatch.setattr("balsadb.client.tools.ask.ask", ask)
    assert complete({"join": "127.0.0.1:7001", "data_dir": str(tmp_path)})["id"] == 3


def test_ports_are_claimed_once_and_all_or_none_and_a_server_can_listen_there():
    ((one, two, three),) = _choose_ports(1, None, "127.0.0.1")
    with socket.create_server(("127.0.0.1", three)):
        assert not claim("127.0.0.1", [one, three])
    assert claim("127.0.0.1", [one])
    assert not claim("127.0.0.1", [two, one])
    assert claim("127.0.0.1", [two])
    assert not claim("127.0.0.1", [65_536])
    socket.create_server(("127.0.0.1", one)).close()


def test_an_address_that_is_no_client_port_is_named_with_its_flag(tmp_path, monkeypatch):
    def ask(*_):
        raise ProtocolError("a reply begins with b'HTTP/1.0 400 Bad Request'")

    monkeypatch.setattr("balsadb.client.tools.ask.ask", ask)
    with pytest.raises(UsageError, match="no cluster answers clients there"):
        complete({"join": "127.0.0.1:9001", "data_dir": str(tmp_path)})


def test_a_node_that_joins_others_needs_a_directory_of_its_own_and_elsewhere_an_address():
    with pytest.raises(UsageError, match="--data-dir is missing"):
        complete({"join": "127.0.0.1:7001"})
    with pytest.raises(UsageError, match="--id, --listen and --peer-listen are missing"):
        make_config(complete({"join": "db1:7001", "data_dir": "x"}))
