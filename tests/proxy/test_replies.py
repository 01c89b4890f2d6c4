"""Through the proxy a client gets the same bytes as from a node."""

import re
import socket
import time

import pytest

from balsadb.client.failover import routes
from balsadb.client.protocol.encoding import NODE_READS, READS
from balsadb.kv.apply.runners import INSIDE
from balsadb.kv.commands.table import COMMANDS
from kit.waiting import wait_until
from proxy.wire import Wire, encoded

pytestmark = pytest.mark.slow

CONVERSATIONS = {
    "reads and writes": "SET a 1; GET a; INCR a; GET a; get a; DEL a; GET a; HSET h f v; HGETALL h; KEYS h*",
    "errors": "NOPE x; GET; SET a; LPUSH l x; INCR l; EXEC; DISCARD; CLIENT NOPE; CLIENT; SELECT; AUTH;"
    "BLPOP l",
    "resp3": "HELLO 3; HSET h f v; HGETALL h; GET no; ZADD z 1.5 m; ZSCORE z m; HELLO 4; GET no; HELLO 2;"
    "GET no",
    "select": "SET a 0; SELECT 3; GET a; SET a 3; SELECT 99999; SELECT x; GET a; SELECT 0; GET a",
    "select on its own connection": "CLIENT SETNAME n; SELECT 3; SET a 3; CLIENT GETNAME; SELECT 0; GET a",
    "transaction": "MULTI; SET a 1; INCR a; LPUSH a x; PING; GET a; EXEC; MULTI; GET a; EXEC; MULTI; EXEC",
    "local commands in a transaction": "MULTI; SET a 1; INFO keyspace; ACL WHOAMI; CLIENT GETNAME; EXEC;"
    "MULTI; COMMAND COUNT; CLUSTER KEYSLOT a; EXEC",
    "aborted transaction": "MULTI; SET a 1; NOPE; GET; EXEC; GET a; MULTI; SET a 1; EXEC x; GET a",
    "nested transaction": "MULTI; MULTI; WATCH a; SET a 1; EXEC; MULTI; SUBSCRIBE c; HELLO 3; EXEC; GET no",
    "discard": "MULTI; SET a 1; DISCARD; GET a; MULTI; DISCARD; MULTI; SET a 1; RESET; GET a; UNWATCH",
    "select in a transaction": "MULTI; SELECT 2; SET a 2; EXEC; GET a; SELECT 0; GET a",
    "watch": "WATCH a; SET a 1; MULTI; SET b 1; EXEC; WATCH a; GET a; MULTI; SET b 2; EXEC; GET b",
    "unwatch": "WATCH a; SET a 1; UNWATCH; MULTI; INCR a; EXEC; WATCH a; INCR a; MULTI; DISCARD; MULTI;"
    "INCR a; EXEC",
    "blocking": "RPUSH l 1 2; BLPOP l 0; BLMOVE l m LEFT LEFT 0; BLPOP l 0.05; BLPOP l -1; BRPOP m 1;"
    "WAIT 0 0",
    "streams": "XADD s 1-1 f v; XREAD STREAMS s 0; XREAD BLOCK 20 STREAMS s t $ $; SET k v;"
    "XREAD BLOCK 9 STREAMS k $",
    "scripts": 'EVAL \'return {1,{2,false},redis.call("INCR","a")}\' 0; EVALSHA 00 0; EVAL \'error("x")\' 0',
    "subscribing": "SET a 1; SUBSCRIBE a b; PSUBSCRIBE p*; GET a; SET a 2; MULTI; PING; UNSUBSCRIBE;"
    "UNSUBSCRIBE;"
    "PUNSUBSCRIBE p*; INCR a; SSUBSCRIBE s; SUNSUBSCRIBE; SUBSCRIBE; GET a",
    "subscribing in resp3": "HELLO 3; SUBSCRIBE a b; INCR a; PING; UNSUBSCRIBE a; UNSUBSCRIBE; GET a",
    "a list that looks like a message": "RPUSH l message a b; SUBSCRIBE c; UNSUBSCRIBE; LRANGE l 0 -1",
    "suppressed replies": "CLIENT REPLY OFF; INCR a; MULTI; INCR a; EXEC; BLPOP l 0.01; CLIENT REPLY ON;"
    "GET a;"
    "CLIENT REPLY SKIP; INCR a; INCR a; CLIENT REPLY SKIP; MULTI; INCR a; EXEC; CLIENT REPLY NOPE",
    "reset": "HELLO 3; SELECT 1; SET a 1; CLIENT SETNAME n; SUBSCRIBE c; RESET; GET a; CLIENT GETNAME",
    "administration": "CONFIG GET databases; ACL WHOAMI; CLIENT UNPAUSE; CLIENT SETINFO LIB-NAME 'a b';"
    "SLOWLOG RESET",
}


def converse(port, commands, pipelined):
    with Wire(port) as wire:
        wire.ask("FLUSHALL")
        for command in [encoded(*commands)] if pipelined else map(encoded, commands):
            wire.socket.sendall(command)
            time.sleep(0 if pipelined else 0.01)
        wire.send("QUIT")
        return [re.sub(rb"(?<=\$2\r\nid\r\n):\d+", b"", reply) for reply in iter(wire.read, b"")]


@pytest.mark.parametrize("pipelined", [True, False])
@pytest.mark.parametrize("name", CONVERSATIONS)
def test_a_conversation_goes_as_with_a_node(proxy, node_port, name, pipelined):
    commands = CONVERSATIONS[name].split(";")
    assert converse(proxy.port, commands, pipelined) == converse(node_port, commands, True)


def test_a_select_that_fails_in_a_transaction_does_not_undo_the_one_before_it(proxy, node_port):
    commands = ["MULTI", "SELECT 2", "SET a 2", "SELECT 16", "SELECT x", "EXEC", "GET a"]
    for port in node_port, proxy.port:
        assert converse(port, commands, True)[-2] == b"$1\r\n2\r\n"


def test_a_transaction_is_answered_command_by_command(proxy):
    with Wire(proxy.port) as wire, Wire(proxy.port) as other:
        assert wire.ask("MULTI") == b"+OK\r\n"
        assert wire.ask("SET a 1") == b"+QUEUED\r\n"
        assert other.ask("GET a") == b"$-1\r\n"
        assert wire.ask("GET").startswith(b"-ERR wrong number")
        assert wire.ask("EXEC").startswith(b"-EXECABORT")


def test_a_long_pipeline_is_written_before_it_is_read(proxy):
    with Wire(proxy.port) as wire:
        replies = wire.ask_all(*[[b"INCR", b"n"], [b"GET", b"n"]] * 3_000)
    assert replies[::2] == [b":%d\r\n" % n for n in range(1, 3_001)]
    assert [reply.split()[1] for reply in replies[1::2]] == [b"%d" % n for n in range(1, 3_001)]


def test_clients_share_connections_for_single_quick_commands_only(proxy):
    wait_until(lambda: proxy.metric("dedicated_connections") == 0)
    wires = [Wire(proxy.port) for _ in range(20)]
    for wire in wires:
        assert [wire.ask(command)[:1] for command in ("PING", "INCR n", "GET n")] == [b"+", b":", b"$"]
    assert proxy.metric("dedicated_connections") == 0
    wires[0].ask("LRANGE l 0 -1")
    wires[1].ask_all("INCR n", "INCR n")
    assert proxy.metric("dedicated_connections") == 2
    for wire in wires:
        wire.socket.close()
    wait_until(lambda: proxy.metric("dedicated_connections") == proxy.metric("clients") == 0)


def test_a_blocked_client_holds_up_no_other_and_pops_nothing_after_it_has_gone(proxy):
    with Wire(proxy.port) as other:
        with Wire(proxy.port) as wire:
            wire.send("BLPOP l 0")
            wait_until(lambda: b"blocked_clients:1" in other.ask("INFO clients"))
        wait_until(lambda: b"blocked_clients:0" in other.ask("INFO clients"))
        assert other.ask_all("RPUSH l x", "LLEN l") == [b":1\r\n"] * 2


def test_client_unblock_ends_a_wait(proxy):
    with Wire(proxy.port) as wire, Wire(proxy.port) as other:
        id = wire.ask("CLIENT ID")[1:-2].decode()
        wire.send("BLPOP l 0")
        wait_until(lambda: other.ask(f"CLIENT UNBLOCK {id}") == b":1\r\n")
        assert wire.read() == b"*-1\r\n"


def test_commands_run_although_their_client_has_gone(proxy):
    with Wire(proxy.port) as wire:
        wire.send(*["INCR n"] * 500, "SELECT 0", "INCR n")
    with Wire(proxy.port) as wire:
        wait_until(lambda: wire.ask("GET n") == b"$3\r\n501\r\n")


def test_a_half_closed_client_gets_its_replies(proxy):
    with Wire(proxy.port) as wire:
        wire.socket.sendall(b"SET a 1\r\nGET a\r\n")
        wire.socket.shutdown(socket.SHUT_WR)
        assert list(iter(wire.read, b"")) == [b"+OK\r\n", b"$1\r\n1\r\n"]


@pytest.mark.parametrize(
    ("data", "replies"),
    [
        (b"PING\r\n*1\r\n:1\r\n", [b"+PONG\r\n", b"-ERR Protocol error: expected '$', got ':'\r\n"]),
        (b"POST / HTTP/1.1\r\nHost: x\r\n\r\nSET a 1\r\n", []),
    ],
)
def test_bad_input_closes_the_connection(proxy, data, replies):
    with Wire(proxy.port) as wire:
        wire.socket.sendall(data)
        assert list(iter(wire.read, b"")) == replies
    with Wire(proxy.port) as wire:
        assert wire.ask("EXISTS a") == b":0\r\n"


def test_a_subscriber_that_does_not_read_is_closed(proxy):
    before = proxy.metric("dropped_clients_total")
    with Wire(proxy.port) as subscriber, Wire(proxy.port) as publisher:
        subscriber.ask("SUBSCRIBE c")
        for _ in range(60):
            publisher.ask([b"PUBLISH", b"c", bytes(1 << 20)])
        wait_until(lambda: proxy.metric("dropped_clients_total") == before + 1)


def test_commands_wait_while_their_client_does_not_read(proxy):
    with Wire(proxy.port) as wire, Wire(proxy.port) as other:
        wire.ask([b"SET", b"big", bytes(1 << 20)])
        wire.ask("GET big")
        wire.send(*["GET big"] * 200, "SET done 1")
        wait_until(lambda: proxy.metric("buffered_bytes") >= 20 << 20)  # commands wait from 24 MiB on
        time.sleep(0.3)
        assert proxy.metric("buffered_bytes") < 70 << 20
        assert other.ask("EXISTS done") == b":0\r\n"
        assert [len(wire.read()) > 1 << 20 for _ in range(201)] == [True] * 200 + [False]


def test_the_routes_agree_with_the_commands_of_a_node():
    for name, command in COMMANDS.items():
        route = routes.route_of([name])
        if route in (routes.QUICK_READ, routes.QUICK_WRITE, routes.WRITE) and not command.is_internal:
            assert name in INSIDE, name
            assert not command.waits, name
        if route in (routes.QUICK_READ, routes.READ, routes.QUICK_ASK, routes.ASK):
            assert name in READS, name
    for name, reads in {**NODE_READS, b"CLIENT": routes.ON_OTHERS}.items():
        assert reads <= {one.name for one in COMMANDS[name].subcommands}
