"""SLOWLOG, LATENCY and MEMORY: what operators ask when a node is slow."""

from __future__ import annotations

import pytest
from msgspec import structs

from balsadb.raft.types import Configuration
from balsadb.server.clients.commands import ClientState
from balsadb.server.clients.services.slow_log import ENTRIES_LIMIT

MS = 1_000_000


@pytest.fixture
def log(node):
    return node.registry.slow_log


def test_a_slow_command_is_shown_as_redis_shows_it(ask, client, log):
    client.name = b"worker"
    log.add(client, [b"SINTER", b"a", b"b"], 12 * MS)
    log.add(client, [b"GET", b"a"], 9 * MS)
    log.add(client, [b"get", b"b"], 10 * MS)
    assert ask("SLOWLOG", "GET") == [
        [1, 1_700_000_123, 10_000, [b"get", b"b"], b"10.9.9.9:1234", b"worker"],
        [0, 1_700_000_123, 12_000, [b"SINTER", b"a", b"b"], b"10.9.9.9:1234", b"worker"],
    ]
    assert ask("SLOWLOG", "GET", "1") == ask("SLOWLOG", "GET", "-1")[:1]
    assert ask("SLOWLOG", "LEN") == 2
    assert ask("SLOWLOG", "RESET") == "+OK"
    assert ask("SLOWLOG", "LEN") == 0
    log.add(client, [b"GET", b"a"], 10 * MS)
    assert ask("SLOWLOG", "GET")[0][0] == 2  # numbers never come twice: exporters look for new ones


@pytest.mark.parametrize("count", ["-2", "x", "9" * 30])
def test_a_count_that_is_none_is_refused(ask, count):
    assert ask("SLOWLOG", "GET", count) == "-ERR count should be greater than or equal to -1"


def test_long_commands_are_cut(ask, client, log):
    log.add(client, [b"MSET", *[b"x" * 200] * 100], 10 * MS)
    [[*_, words, _, _]] = ask("SLOWLOG", "GET")
    assert (len(words), words[1]) == (32, b"x" * 128 + b"... (72 more bytes)")
    assert words[-1] == b"... (70 more arguments)"


def test_settings_decide_what_is_kept(ask, client, log):
    assert ask("CONFIG", "GET", "slowlog-*") == {
        b"slowlog-log-slower-than": b"10000",
        b"slowlog-max-len": b"128",
    }
    ask("CONFIG", "SET", "slowlog-log-slower-than", "0", "slowlog-max-len", "2")
    for _ in range(3):
        log.add(client, [b"PING"], 5)
    assert ask("SLOWLOG", "LEN") == 2
    ask("CONFIG", "SET", "slowlog-max-len", "1000000")
    for _ in range(ENTRIES_LIMIT + 5):
        log.add(client, [b"PING"], 5)
    assert ask("SLOWLOG", "LEN") == ENTRIES_LIMIT
    ask("SLOWLOG", "RESET")
    ask("CONFIG", "SET", "slowlog-log-slower-than", "-1")
    log.add(client, [b"PING"], 60_000 * MS)
    assert ask("SLOWLOG", "LEN") == 0


@pytest.mark.parametrize(
    ("given", "shown"),
    [
        ("AUTH ada secret", "AUTH (redacted) (redacted)"),
        ("hello 3 auth ada secret setname me", "hello 3 auth (redacted) (redacted) setname me"),
        ("ACL SETUSER ada >secret on", "ACL SETUSER ada (redacted) (redacted)"),
        ("ACL.SETUSER salt ada #hash", "ACL"),
        ("ACL.AS ada 7 0 GET k", "GET k"),
        ("EXEC 2 watched 1-2", "EXEC"),
        ("RAFT.VERSIONS key", "WATCH"),
    ],
)
def test_passwords_and_what_nodes_write_are_left_out(ask, client, log, given, shown):
    log.add(client, given.encode().split(), 10 * MS)
    assert ask("SLOWLOG", "GET")[0][3] == shown.encode().split()


def test_what_is_no_command_may_be_a_password(ask, client, log):
    log.add(client, [b"secret"], 10 * MS)
    log.add(client, [b"GET"], 10 * MS)
    assert ask("SLOWLOG", "LEN") == 0


def test_a_user_sees_no_keys_without_a_right_to_them(ask, node, client, log):
    log.add(client, [b"GET", b"salary"], 10 * MS)
    node.registry.hidden.add(b"salary")
    assert ask("SLOWLOG", "GET")[0][3] == [b"GET", b"(redacted)"]


def test_latency_tells_when_something_took_long(ask, log):
    assert b"latency-monitor-threshold" in ask("LATENCY", "DOCTOR")
    log.latency.add(b"command", 5)
    assert ask("LATENCY", "LATEST") == []
    ask("CONFIG", "SET", "latency-monitor-threshold", "100")
    log.latency.add(b"command", 0.099)
    assert ask("LATENCY", "DOCTOR").startswith(b"Nothing took 100 ms")
    log.latency.add(b"command", 0.5)
    log.latency.add(b"command", 0.2)
    log.latency.add(b"aof-fsync-always", 0.1)
    second = 1_700_000_123
    assert ask("LATENCY", "LATEST") == [
        [b"command", second, 500, 500],
        [b"aof-fsync-always", second, 100, 100],
    ]
    assert ask("LATENCY", "HISTORY", "command") == [[second, 500]]
    assert ask("LATENCY", "HISTORY", "fork") == []
    assert b"500 ms" in ask("LATENCY", "DOCTOR")
    assert ask("LATENCY", "HISTOGRAM") == {}
    assert ask("LATENCY", "RESET", "command", "fork") == 1
    assert ask("LATENCY", "RESET") == 1
    assert ask("LATENCY", "LATEST") == []


def test_memory_says_what_it_is_used_for(ask, node):
    assert ask("MEMORY", "STATS")[b"total.allocated"] == 100 * 2**20
    assert ask("MEMORY", "DOCTOR").startswith(b"80 MiB are held for clients")
    node.memory = lambda: {"budget": 2**30, "budget.used": 100 * 2**20}
    assert ask("MEMORY", "DOCTOR") == (
        b"Nothing takes more memory than it should; the process has 100 MiB of its budget of 1024 MiB.\n"
    )
    node.memory = lambda: {"budget": 2**30, "budget.used": 1000 * 2**20}
    assert ask("MEMORY", "DOCTOR").startswith(b"The process has 1000 MiB of its budget of 1024 MiB, which")


def test_clients_are_closed_by_what_they_are(ask, node, client):
    other = ClientState(9, "10.9.9.9:99", local_address="10.0.0.1:7001", created_ms=node.wall_ms())
    other.user, other.subscribed = b"ada", {0: {b"news": None}}
    node.connections.append(other)
    for words, killed in [
        ("10.9.9.9:99", [9]),
        ("ID 9", [9]),
        ("ID 5", []),  # it is the client itself
        ("ID 5 SKIPME no", [5]),
        ("ADDR 10.9.9.9:1234 SKIPME no", [5]),
        ("LADDR 10.0.0.1:7001", [9]),
        ("LADDR 10.0.0.1:7001 SKIPME NO", [5, 9]),
        ("TYPE pubsub", [9]),
        ("TYPE normal SKIPME no", [5]),
        ("TYPE replica", []),
        ("USER ada", [9]),
        ("MAXAGE 20 SKIPME no", [5]),
        ("USER ada TYPE normal", []),
    ]:
        node.killed = []
        answer = ask("CLIENT", "KILL", *words.split())
        assert answer == ("+OK" if " " not in words else len(killed)), words
        assert node.killed == killed, words


@pytest.mark.parametrize(
    ("words", "refusal"),
    [
        ("KILL 1.2.3.4:5", "No such client"),
        ("KILL ID 0", "client-id should be greater than 0"),
        ("KILL TYPE odd", "Unknown client type 'odd'"),
        ("KILL USER bob", "No such user 'bob'"),
        ("KILL MAXAGE x", "maxage is not an integer or out of range"),
        ("KILL MAXAGE 0", "maxage should be greater than 0"),
        ("KILL SKIPME odd", "syntax error"),
        ("KILL ID 1 SKIPME", "syntax error"),
        ("KILL FOO bar", "syntax error"),
        ("PAUSE x", "timeout is not an integer or out of range"),
        ("PAUSE -1", "timeout is negative"),
        ("PAUSE 0 odd", "CLIENT PAUSE mode must be WRITE or ALL"),
    ],
)
def test_refusals_are_those_of_redis(ask, words, refusal):
    assert ask("CLIENT", *words.split()) == f"-ERR {refusal}"


@pytest.mark.parametrize("mode", ["WRITE", "ALL"])
@pytest.mark.parametrize(
    "members", [Configuration(voters=(1, 2, 3)), Configuration(voters=(1,), learners=(2,))]
)
def test_a_pause_is_refused_where_other_nodes_would_take_writes(ask, node, members, mode):
    node.now = structs.replace(node.now, configuration=members)
    assert ask("CLIENT", "PAUSE", "1000", mode).startswith("-ERR CLIENT PAUSE needs a single node")
    assert not node.registry.pause.active


def test_idle_clients_can_be_closed_from_now_on(ask, node):
    ask("CONFIG", "SET", "timeout", "300")
    assert node.registry.sweeper.idle_ms_max == 300_000
    assert ask("CONFIG", "GET", "timeout", "maxclients") == {b"timeout": b"300", b"maxclients": b"50"}
