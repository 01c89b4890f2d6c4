"""Passwords, permissions, TLS, and where the proxy listens."""

import signal
import subprocess
import sys
from dataclasses import replace

import pytest

from balsadb import BlockingClerk
from balsadb.errors import CommandError
from balsadb.proxy.upstreams import OPTIONS
from balsadb.testing import LocalCluster
from certificates import client_tls, server_settings
from kit.waiting import wait_until
from local_proxy import local_proxy
from proxy.wire import Wire

pytestmark = [pytest.mark.slow, pytest.mark.extra]
OK = b"+OK\r\n"
TLS_FILES = {"ca": "ca.pem", "cert": "client.pem", "key": "client.key"}


@pytest.fixture(scope="module")
def guarded():
    with LocalCluster(nodes=1, password="secret") as cluster, local_proxy(cluster.servers) as proxy:
        yield cluster, proxy.port


def start(servers, *flags):
    command = [sys.executable, "-m", "balsadb", "proxy", "--servers", ",".join(servers), *flags]
    return subprocess.run(command, capture_output=True, text=True, timeout=60)


def test_one_clients_login_lets_no_other_in(guarded):
    with Wire(guarded[1]) as wire, Wire(guarded[1]) as other:
        assert wire.ask_all("AUTH secret", "SET k v") == [OK, OK]
        for command in "GET k", "SET k w", "SELECT 1", "HELLO 3", "MULTI", "SUBSCRIBE c", "BLPOP l 0":
            assert other.ask(command).startswith(b"-NOAUTH"), command
        assert other.ask("AUTH wrong").startswith(b"-WRONGPASS")
        assert other.ask_all("AUTH secret", "GET k") == [OK, b"$1\r\nv\r\n"]
        assert wire.ask_all("RESET", "GET k")[1].startswith(b"-NOAUTH")


def test_permissions_and_password_changes_are_the_clusters(guarded):
    with Wire(guarded[1]) as admin, Wire(guarded[1]) as wire, Wire(guarded[1]) as late:
        assert admin.ask_all("AUTH secret", "ACL SETUSER ann on >one ~a* &* +@all") == [OK, OK]
        assert wire.ask("HELLO 3 AUTH ann one").startswith(b"%")
        assert wire.ask("SET a 1") == OK
        assert wire.ask("SET b 1").startswith(b"-NOPERM")
        assert wire.ask("AUTH ann wrong").startswith(b"-WRONGPASS")
        assert wire.ask("ACL WHOAMI") == b"$3\r\nann\r\n"
        assert admin.ask("ACL SETUSER ann resetpass >two") == OK
        assert late.ask("HELLO 3 AUTH ann one").startswith(b"-WRONGPASS")
        assert late.ask("GET a").startswith(b"-NOAUTH")
        late.ask_all("AUTH ann two", "SUBSCRIBE c")
        admin.ask("ACL DELUSER ann")
        admin.ask("CLIENT KILL TYPE pubsub")
        assert late.read() == b""
        assert wire.ask("GET a").startswith((b"-WRONGPASS", b"-NOAUTH"))
        assert wire.read() == b""


def test_it_refuses_to_open_a_cluster_without_passwords_to_other_machines(cluster, guarded):
    # The address belongs to no machine, so nothing is ever exposed; binding it is the step after the check.
    listen = "--listen", "192.0.2.1:6379"
    done = start(cluster.servers, *listen)
    assert done.returncode == 2
    assert "is open to other machines" in done.stderr
    for done in start(guarded[0].servers, *listen), start(cluster.servers, *listen, "--insecure"):
        assert "assign requested address" in done.stderr


def test_a_node_that_has_lost_its_password_is_not_served_to_other_machines(tmp_path):
    """The options of such a proxy hold for each connection, and not only at its start."""
    options = replace(OPTIONS, only_with_password=True)
    with (
        LocalCluster(1, directory=tmp_path, password="secret") as guarded,
        BlockingClerk(guarded.servers, password="secret", username="default", options=options) as clerk,
    ):
        clerk.put("key", "value")
        guarded.stop(1)
        with LocalCluster(1, directory=tmp_path), pytest.raises(CommandError, match=r"^DENIED"):
            clerk.get("key")


def test_it_speaks_tls_to_the_cluster(certificates):
    flags = [f"--tls-{flag}={certificates / name}" for flag, name in TLS_FILES.items()]
    with LocalCluster(
        nodes=1, settings=server_settings(certificates), tls=client_tls(certificates)
    ) as cluster:
        with local_proxy(cluster.servers, *flags, "--insecure") as proxy, Wire(proxy.port) as wire:
            assert wire.ask_all("SET k v", "GET k") == [OK, b"$1\r\nv\r\n"]
        with local_proxy(cluster.servers, "--timeout", "1") as proxy, Wire(proxy.port) as wire:
            assert b"TLS" in wire.ask("GET k")


def test_client_kill_closes_a_subscriber_and_spares_others(proxy):
    with Wire(proxy.port) as admin, Wire(proxy.port) as subscriber, Wire(proxy.port) as other:
        assert other.ask("CLIENT SETNAME other") == OK
        subscriber.ask("SUBSCRIBE c")
        assert admin.ask("CLIENT KILL TYPE pubsub") == b":1\r\n"
        assert subscriber.read() == b""
        assert other.ask("CLIENT GETNAME") == b"$5\r\nother\r\n"


def test_it_takes_no_password_of_its_own():
    assert "its own password" in start(["redis://:secret@127.0.0.1:1"]).stderr


def test_a_unix_socket_a_limit_on_clients_and_a_clean_stop(cluster, socket_path):
    path = socket_path
    with local_proxy(cluster.servers, "--listen", str(path), "--max-clients", "1") as proxy:
        assert "already in use" in start(cluster.servers, "--listen", str(path)).stderr
        wait_until(lambda: proxy.metric("clients") == 0)
        with Wire(str(path)) as wire:
            assert wire.ask("PING") == b"+PONG\r\n"
            with Wire(str(path)) as second:
                assert second.read() == b"-ERR max number of clients reached\r\n"
            wire.send(*["INCR stopping"] * 1_000)
            wait_until(lambda: proxy.metric("commands_total") == 1_001)
            proxy.process.send_signal(signal.SIGTERM)
            assert len(list(iter(wire.read, b""))) == 1_000
        assert proxy.process.wait(60) == 0
    assert not path.exists()


def test_an_exec_that_the_user_may_not_run_ends_the_watches(guarded):
    with Wire(guarded[1]) as admin, Wire(guarded[1]) as wire:
        assert admin.ask_all("AUTH secret", "ACL SETUSER watcher on >one ~* +@all -exec") == [OK, OK]
        assert wire.ask_all("AUTH watcher one", "WATCH watched") == [OK, OK]
        assert wire.ask("EXEC").startswith(b"-EXECABORT")
        assert admin.ask_all("SET watched 1", "ACL SETUSER watcher +exec") == [OK, OK]
        assert wire.ask_all("MULTI", "INCR watched", "EXEC")[-1] == b"*1\r\n:2\r\n"
