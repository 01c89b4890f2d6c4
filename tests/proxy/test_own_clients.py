"""The Clerk and `balsadb.redis` behind the proxy, which stands in for a node."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

from balsadb import BlockingClerk, ClerkOptions, CommandError
from balsadb.protocol.errors import SESSION_EXPIRED
from balsadb.redis import Redis
from balsadb.resp.frames import decode_frame
from kit.waiting import wait_until
from local_proxy import local_proxy
from proxy.model_proxy import TIMEOUT, ModelProxy
from proxy.test_failover import relayed
from proxy.test_isolation import COUNTING, blocked
from proxy.wire import Wire

__all__ = ["relayed"]
OK = b"+OK\r\n"


def greeted(proxy):
    """Return a client of the model that has sent CLERK HELLO, and the beginning of a tagged error."""
    program = proxy.connect()
    tag, members, _ = decode_frame(program.ask("CLERK HELLO"))
    assert members == []
    return program, b"-%b " % tag


def test_no_command_overtakes_a_write_that_has_failed():
    proxy = ModelProxy(timeout=TIMEOUT)
    program, tagged = greeted(proxy)
    proxy.node.is_down = True
    reply = program.ask("ONCE id 1 1 SET a 1", "ONCE id 2 1 SET b 2", seconds=3 * TIMEOUT)
    assert reply.startswith(tagged + b"LOADING")
    assert (reply.count(b"\r\n"), program.is_connected) == (1, False)


def test_only_a_client_that_waits_gets_heartbeats():
    proxy = ModelProxy()
    program, _ = greeted(proxy)
    beat = b"-%b\r\n" % decode_frame(program.ask("HEARTBEAT"))
    program.client.beat()
    proxy.node.is_down = True
    assert program.ask("GET k") == b""
    program.client.beat()
    assert program.read() == beat


@pytest.fixture
def client(proxy):
    with Redis("127.0.0.1", proxy.port, socket_timeout=60) as client:
        yield client


@pytest.fixture
def node(node_port):
    with Wire(node_port) as wire:
        yield wire


@pytest.mark.slow
def test_a_client_uses_the_socket_of_a_proxy(cluster, socket_path):
    with (
        local_proxy(cluster.servers, "--listen", str(socket_path)),
        Redis(unix_socket_path=str(socket_path), socket_timeout=60) as client,
    ):
        assert client.pipeline().set("k", 1).incr("k").execute() == [True, 2]
        with pytest.raises(redis.ResponseError, match="wrong number of arguments"):
            client.pipeline().incr("k").execute_command("INCR").execute()
        assert client.get("k") == b"2"


@pytest.mark.slow
@pytest.mark.parametrize("text", [b"TRYAGAIN later", SESSION_EXPIRED.text])
def test_a_script_that_imitates_a_node_runs_once(proxy, node, text):
    with BlockingClerk(f"127.0.0.1:{proxy.port}") as clerk, pytest.raises(CommandError) as caught:
        clerk.execute("EVAL", COUNTING, 1, "runs", text)
    assert (str(caught.value), node.ask("GET runs")) == (text.decode(), b"$1\r\n1\r\n")


@pytest.mark.slow
def test_an_expired_session_is_replaced(proxy, node):
    with BlockingClerk(f"127.0.0.1:{proxy.port}") as clerk:
        clerk.increment("n")
        assert node.ask([b"SESSION", b"CLOSE", clerk._core.status.session.id]) == OK
        assert clerk.increment("n") == 2


@pytest.mark.slow
@pytest.mark.parametrize("event", ["nothing", "change", "reconnect"])
def test_a_watch_holds_as_long_as_its_connection(client, node, event):
    with client.pipeline() as pipe:
        pipe.watch("k", "other")
        if event == "change":
            node.ask("SET k theirs")
        elif event == "reconnect":
            pipe.connection._shut_down()
        pipe.multi()
        pipe.set("done", "yes")
        if event == "nothing":
            assert pipe.execute() == [True]
        else:
            with pytest.raises(redis.WatchError):
                pipe.execute()
    assert client.exists("done") == (event == "nothing")


@pytest.mark.slow
def test_a_dry_run_keeps_the_watches(client, node):
    pool = client.connection_pool
    connection = pool.get_connection("WATCH") if redis.VERSION < (5, 3) else pool.get_connection()

    def ask(line):
        connection.send_command(*line.split())
        return connection.read_response()

    assert [ask(line) for line in ("WATCH k", "MULTI", "SET done yes")] == [b"OK", b"OK", b"QUEUED"]
    node.ask("SET k theirs")
    assert ask("EXEC") is None


@pytest.mark.slow
def test_messages_and_the_lines_of_monitor_arrive(client, node):
    with client.pubsub() as messages:
        messages.subscribe("news")
        assert messages.get_message(timeout=30)["type"] == "subscribe"
        node.ask("PUBLISH news out")
        assert messages.get_message(timeout=30)["data"] == b"out"
    with client.monitor() as monitor:
        node.ask("SET seen 1")
        while monitor.next_command()["command"] != "SET seen 1":
            pass


@pytest.mark.slow
def test_a_wait_outlasts_the_timeout_and_the_session(proxy, node):
    options = ClerkOptions(session_ttl=1.5)
    with (
        BlockingClerk(f"127.0.0.1:{proxy.port}", timeout=1.5, options=options) as clerk,
        ThreadPoolExecutor() as threads,
    ):
        popped = threads.submit(clerk.blpop, "jobs", 60)
        blocked(node, 1)
        time.sleep(3)
        node.ask("RPUSH jobs one")
        assert popped.result() == (b"jobs", b"one")


@pytest.mark.slow
def test_a_blank_line_ends_a_wait(proxy, node):
    with Wire(proxy.port) as wire:
        session = decode_frame(wire.ask_all("CLERK HELLO", "SESSION OPEN blank 60000")[1])
        wire.send([b"ONCE", session, b"1", b"1", b"BLPOP", b"jobs", b"0"])
        blocked(node, 1)
        wire.socket.sendall(b"\n")
        assert wire.read() == b"*-1\r\n"


@pytest.mark.slow
def test_a_wait_that_the_proxy_has_sent_again_goes_back_to_its_client(relayed):
    relay, port, node_port = relayed
    with Wire(port) as wire, Wire(node_port) as node:
        hello, _, session = wire.ask_all("CLERK HELLO", "HEARTBEAT", "SESSION OPEN again 60000")
        wire.send([b"ONCE", decode_frame(session), b"1", b"1", b"BLPOP", b"jobs", b"0"])
        blocked(node, 1)
        losses = relay.lose_once(b"-HEARTBEAT")
        wait_until(lambda: not losses)
        reply = next(one for one in iter(wire.read, b"") if not one.startswith(b"-HEARTBEAT"))
        assert reply.startswith(b"-%b UNKNOWN" % decode_frame(hello)[0])


@pytest.mark.slow
def test_no_command_runs_outside_a_multi_that_the_user_may_not_run(proxy, node):
    assert node.ask("ACL SETUSER single reset on >word ~* +@all -multi") == OK
    with BlockingClerk(f"redis://single:word@127.0.0.1:{proxy.port}") as clerk:
        with pytest.raises(CommandError, match="NOPERM"):
            clerk.transaction().put("k", "v").run()
        assert clerk.get("k") is None
