"""A client of the proxy needs no further permissions, harms no other, and loses nothing without a sign."""

import shutil
import signal
import socket
import threading

import pytest

from balsadb import BlockingClerk, ClerkOptions, CommandError
from balsadb.protocol.errors import SESSION_EXPIRED
from balsadb.testing import LocalCluster
from certificates import client_tls, server_settings
from kit.waiting import wait_until
from local_proxy import local_proxy
from proxy.wire import Wire

pytestmark = [pytest.mark.slow, pytest.mark.extra]
OK = b"+OK\r\n"
COUNTING = b"redis.call('INCR', KEYS[1]) return redis.error_reply(ARGV[1])"


def blocked(wire, count):
    wait_until(lambda: b"blocked_clients:%d\r" % count in wire.ask("INFO clients"))


def user(admin, port, name, rules):
    assert admin.ask(f"ACL SETUSER {name} reset on >word ~* {rules}") == OK
    wire = Wire(port)
    assert wire.ask(f"AUTH {name} word") == OK
    return wire


@pytest.fixture
def node(node_port):
    with Wire(node_port) as wire:
        yield wire


@pytest.mark.parametrize("text", [SESSION_EXPIRED.text, b"UNKNOWN customer", b"TRYAGAIN x", b"NOAUTH x"])
def test_a_scripts_error_reaches_its_caller_and_the_script_runs_once(proxy, node, cluster, text):
    with Wire(proxy.port) as wire, BlockingClerk(cluster.servers) as clerk:
        replies = wire.ask_all([b"EVAL", COUNTING, b"1", b"runs", text], "GET runs")
        assert replies == [b"-%b\r\n" % text, b"$1\r\n1\r\n"]
        with pytest.raises(CommandError) as raised:
            clerk.execute("EVAL", COUNTING, 1, "runs", text)
        assert (type(raised.value), str(raised.value)) == (CommandError, text.decode())
    assert node.ask("GET runs") == b"$1\r\n2\r\n"


def test_the_longest_and_deepest_replies_of_a_script_reach_their_caller(proxy, cluster):
    long = b"return redis.error_reply('LONG ' .. string.rep('x', 1000000))"
    deep = b"local t = 1 for i = 1, 90 do t = {t} end return t"
    with Wire(proxy.port) as wire, BlockingClerk(cluster.servers) as clerk:
        assert wire.ask([b"EVAL", long, b"0"]) == b"-LONG %b\r\n" % (b"x" * 1_000_000)
        with pytest.raises(CommandError, match=r"LONG x{1000000}"):
            clerk.execute("EVAL", long, 0)
        assert str(clerk.execute("EVAL", deep, 0)) == "[" * 90 + "1" + "]" * 90


def test_a_scripts_status_is_not_taken_for_a_line_of_monitor(proxy):
    with Wire(proxy.port) as wire:
        wire.ask("MONITOR")
        wire.send([b"EVAL", b"return {ok=ARGV[1]}", b"0", b"1.000000 [0 lua] x"], "PING")
        assert b"+1.000000 [0 lua] x\r\n" in list(iter(wire.read, b"+PONG\r\n"))


def test_a_user_needs_no_permission_for_what_the_proxy_sends(proxy, node):
    node.ask("ACL LOG RESET")
    with user(node, proxy.port, "few", "+set +get +blpop +xread +watch +multi +exec") as wire:
        node.ask_all("RPUSH jobs one", "XADD s 1-1 f v")
        assert wire.ask("SET k v") == OK
        assert wire.ask("BLPOP jobs 0").endswith(b"one\r\n")
        assert wire.ask("XREAD BLOCK 1 STREAMS s $") == b"*-1\r\n"
        replies = [wire.ask(command) for command in ("WATCH k", "MULTI", "SET k w", "EXEC")]
        assert replies == [OK, OK, b"+QUEUED\r\n", b"*1\r\n+OK\r\n"]
        assert node.ask("ACL LOG") == b"*0\r\n"
        assert b"'incr'" in wire.ask("INCR k")
        assert b"incr" in node.ask("ACL LOG")


def test_the_commands_after_a_refused_multi_run_singly_in_the_session(proxy, node):
    with user(node, proxy.port, "shop", "+@read +@write") as wire:
        replies = wire.ask_all("MULTI", "INCR n", "EXEC", "INCR n")
        assert [reply[:7] for reply in replies] == [b"-NOPERM", b":1\r\n", b"-EXECAB", b":2\r\n"]


def test_a_clerks_transaction_does_not_run_in_part_without_the_permission_for_multi(node, cluster):
    node.ask("ACL SETUSER part on >word ~* +@read +@write")
    clerk = BlockingClerk(cluster.servers, username="part", password="word")
    with clerk, pytest.raises(CommandError, match="'multi'"):
        clerk.transaction().put("a", 1).put("b", 1).run()
    assert node.ask("EXISTS a b") == b":0\r\n"


def test_a_clerks_transaction_needs_no_permission_for_exec_unless_a_rule_takes_it_away(node, cluster):
    node.ask("ACL SETUSER former on >word ~* +@read +@write +multi")
    with BlockingClerk(cluster.servers, username="former", password="word") as clerk:
        clerk.transaction().put("a", 1).put("b", 1).run()
        node.ask("ACL SETUSER former -exec")
        with pytest.raises(CommandError, match="'exec'"):
            clerk.transaction().put("a", 2).put("b", 2).run()
    assert node.ask("MGET a b") == b"*2\r\n$1\r\n1\r\n$1\r\n1\r\n"


def test_a_client_that_is_logged_in_outlives_its_password(proxy, node):
    with user(node, proxy.port, "app", "+@all") as wire:
        node.ask("ACL SETUSER app resetpass >next")
        with Wire(proxy.port) as late:
            assert late.ask("AUTH app word").startswith(b"-WRONGPASS")
        assert [wire.ask("INCR n") for _ in range(3)] == [b":1\r\n", b":2\r\n", b":3\r\n"]
        assert wire.ask_all("RPUSH l x", "BLPOP l 0", "GET n")[-1] == b"$1\r\n3\r\n"


def test_a_deleted_users_client_is_not_served_as_its_successor(proxy, node):
    with user(node, proxy.port, "again", "+@all") as former:
        former.ask("GET k")
        node.ask("ACL DELUSER again")
        with user(node, proxy.port, "again", "+@all") as later:
            assert [later.ask("GET k") for _ in range(50)] == [b"$-1\r\n"] * 50
            assert former.ask("GET k").startswith(b"-NOAUTH")
            assert former.read() == b""


def test_paused_writes_hold_up_no_read_of_another_client(proxy, node):
    with Wire(proxy.port) as writer, Wire(proxy.port) as reader:
        node.ask("CLIENT PAUSE 60000 WRITE")
        writer.send("SET k v")
        try:
            assert [reader.ask("GET k") for _ in range(3)] == [b"$-1\r\n"] * 3
        finally:
            node.ask("CLIENT UNPAUSE")
        assert writer.read() == OK


def test_reads_behind_a_large_reply_get_theirs(proxy, node):
    node.ask_all([b"SET", b"large", bytes(8 << 20)], "SET small v")
    wires = [Wire(proxy.port) for _ in range(6)]
    for wire, key in zip(wires, ["large", "small", "large"] * 2, strict=True):
        wire.send(f"GET {key}")
    assert [len(wire.read()) >> 20 for wire in wires] == [8, 0, 8] * 2
    for wire in wires:
        assert wire.ask("GET small") == b"$1\r\nv\r\n"
        wire.socket.close()


def test_the_replies_that_a_client_does_not_read_stay_with_the_node(proxy, node):
    node.ask([b"SET", b"page", bytes(1 << 20)])
    with Wire(proxy.port) as wire:
        wire.ask_all(*["GET absent"] * 2_000)
        wire.send(*["GET page"] * 300)
        wait_until(lambda: proxy.metric("buffered_bytes") >= 32 << 20)
        assert max(proxy.metric("buffered_bytes") for _ in range(20)) < 40 << 20
        assert all(len(wire.read()) > 1 << 20 for _ in range(300))


def test_waiters_keep_their_order_and_their_sessions(node, cluster):
    options, taken = ClerkOptions(session_ttl=2, wait_interval=0.1), {}

    def wait(name):
        with BlockingClerk(cluster.servers, options=options) as clerk:
            taken[name] = clerk.blpop("turn")[1]

    threads = [threading.Thread(target=wait, args=[name]) for name in "abc"]
    for count, thread in enumerate(threads, 1):
        thread.start()
        blocked(node, count)
    node.ask("BLPOP other 3")  # longer than a session lives
    node.ask("RPUSH turn 1 2 3")
    for thread in threads:
        thread.join()
    assert taken == {"a": b"1", "b": b"2", "c": b"3"}


@pytest.mark.parametrize("through_the_proxy", [False, True])
def test_a_half_closed_client_gets_what_it_has_popped_and_blocks_no_longer(
    proxy, node, node_port, through_the_proxy
):
    node.ask("RPUSH jobs one")
    with Wire(proxy.port if through_the_proxy else node_port) as wire:
        wire.send("INCR n", "BLPOP jobs 0", "BLPOP jobs 0", "INCR n")
        blocked(node, 1)
        wire.socket.shutdown(socket.SHUT_WR)
        replies = list(iter(wire.read, b""))
    assert replies == [b":1\r\n", b"*2\r\n$4\r\njobs\r\n$3\r\none\r\n", b"*-1\r\n", b":2\r\n"]


def test_a_stopping_proxy_passes_on_what_it_has_popped(cluster, node):
    node.ask("RPUSH jobs one")
    with local_proxy(cluster.servers) as proxy, Wire(proxy.port) as busy, Wire(proxy.port) as idle:
        idle.send("BLPOP other 0")
        blocked(node, 1)
        node.ask("CLIENT PAUSE 60000 WRITE")
        busy.send("BLPOP jobs 0")
        wait_until(lambda: proxy.metric("commands_total") == 2)
        proxy.process.send_signal(signal.SIGTERM)
        assert idle.read() == b""
        node.ask("CLIENT UNPAUSE")
        assert busy.read().endswith(b"one\r\n")
        assert proxy.process.wait(60) == 0


@pytest.mark.extra
def test_a_proxy_that_stops_in_an_outage_waits_to_undo_its_pop(cluster, node):
    node.ask("RPUSH jobs one two")
    with local_proxy(cluster.servers) as proxy, Wire(proxy.port) as wire:
        wire.ask("BLPOP jobs 0")
        cluster.pause(1)
        try:
            wire.send("BLPOP jobs 0")
            wait_until(lambda: proxy.metric("commands_total") == 2)
            proxy.process.send_signal(signal.SIGTERM)
            assert wire.read() == b""
            wait_until(lambda: "event=waiting" in proxy.log.read_text())
        finally:
            cluster.resume(1)
        assert proxy.process.wait(60) == 0
    assert node.ask("LRANGE jobs 0 -1") == b"*1\r\n$3\r\ntwo\r\n"


def test_client_kill_at_the_node_closes_an_idle_client(proxy, node):
    with Wire(proxy.port) as wire:
        node.ask(f"CLIENT KILL ID {wire.ask('CLIENT ID')[1:-2].decode()}")
        assert wire.read() == b""


def test_the_members_are_learned_for_a_user_who_may_not_ask_for_them():
    with LocalCluster(nodes=2, password="secret") as cluster, local_proxy(cluster.servers[:1]) as proxy:
        with Wire(int(cluster.servers[0].rpartition(":")[2])) as admin:
            admin.ask("AUTH secret")
            with user(admin, proxy.port, "few", "+get") as wire:
                wire.ask("GET k")
        wait_until(lambda: proxy.metric("members") == 2)


def test_tls_files_are_read_again_and_sighup_does_not_end_the_proxy(certificates, tmp_path):
    tls, trusted = client_tls(certificates), tmp_path / "trusted.pem"
    shutil.copy(tls.cert, trusted)  # it has not signed the node's certificate
    flags = f"--tls-ca={trusted}", f"--tls-cert={tls.cert}", f"--tls-key={tls.key}", "--insecure"
    with (
        LocalCluster(nodes=1, settings=server_settings(certificates), tls=tls) as cluster,
        local_proxy(cluster.servers, *flags) as proxy,
        Wire(proxy.port) as wire,
    ):
        wire.send("PING")
        proxy.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "event=reloaded" in proxy.log.read_text())
        assert proxy.metric("members") == 0
        shutil.copy(tls.ca, trusted)
        assert wire.read() == b"+PONG\r\n"
