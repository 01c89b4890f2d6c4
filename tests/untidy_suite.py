"""A user's tests that clean up nothing. `test_pytest_plugin.py` runs them, in this order."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from balsadb import AuthenticationError, BlockingClerk, CommandError
from balsadb.client.config.credentials import make_credentials
from balsadb.client.tools.ask import SyncConnection, ask, pairs, parse_info
from balsadb.util.address import parse_address

SECONDS = 60
LIBRARY = "#!lua name={0}\nredis.register_function('{0}', function() return 1 end)"
SHA = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"  # of `return 1`
CHANGED = {
    "notify-keyspace-events": "AKE",
    "script-max-steps": "5000000",
    "maxmemory-db3": "1000000",
    "maxmemory-policy-db3": "allkeys-lru",
    "maxmemory-policy": "allkeys-lru",
    "slowlog-log-slower-than": "0",
    "hash-max-ziplist-entries": "7",
    "hz": "30",
    "timeout": "500",
}
LEFT = []
"""Keeps connections open."""


def at(server, *command, login=None):
    return ask(parse_address(server), command, SECONDS, login and make_credentials(*login), False)


def opened(server, *command):
    LEFT.append(connection := SyncConnection(parse_address(server), SECONDS, tls=False))
    connection.ask(command, time.monotonic() + SECONDS)


def wait_until(condition):
    deadline = time.monotonic() + SECONDS
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def state(server):
    at(server, "DBSIZE")
    return {
        "settings": pairs(at(server, "CONFIG", "GET", *CHANGED, "maxmemory")),
        "users": at(server, "ACL", "LIST"),
        "functions": at(server, "FUNCTION", "LIST"),
        "scripts": at(server, "SCRIPT", "EXISTS", SHA),
        "denials": at(server, "ACL", "LOG"),
        "echoes": [entry for entry in at(server, "SLOWLOG", "GET", -1) if entry[3][0] == b"ECHO"],
        "calls": parse_info(at(server, "INFO", "commandstats")).get("cmdstat_echo"),
        "members": [pairs(member)["id"] for member in at(server, "RAFT", "MEMBERS")],
    }


@pytest.fixture(scope="module")
def prepared(balsadb_cluster):
    """Set up what all tests share, and return each node's state."""
    first = balsadb_cluster.servers[0]
    at(first, "CONFIG", "SET", "hz", 20, "maxmemory", "1gb")
    for user in "shop", "mail":
        at(first, "ACL", "SETUSER", user, "on", ">secret", "~shop:*", "&news", "+get")
    at(first, "FUNCTION", "LOAD", LIBRARY.format("shared"))
    opened(first, "SUBSCRIBE", "shared")
    return {server: state(server) for server in balsadb_cluster.servers}


@pytest.fixture(autouse=True)
def servers(prepared, balsadb_cluster):
    """Check before each test that nothing is left of the previous one."""
    for server, expected in prepared.items():
        for part, found in state(server).items():
            assert found == expected[part], (server, part)
    return balsadb_cluster.servers


def test_settings_users_scripts_and_logs(servers):
    for server in servers:
        at(server, "CONFIG", "SET", *(word for pair in CHANGED.items() for word in pair))
        at(server, "ECHO", "slow")
    first = servers[0]
    at(first, "ACL", "SETUSER", "new", "on", "nopass")
    at(first, "ACL", "SETUSER", "shop", "resetpass", ">other", "+set")
    at(first, "ACL", "DELUSER", "mail")
    with pytest.raises(CommandError, match="NOPERM"):
        at(first, "GET", "k", login=("new", "any"))
    assert at(first, "SCRIPT", "LOAD", "return 1") == SHA.encode()
    at(first, "FUNCTION", "DELETE", "shared")
    at(first, "FUNCTION", "LOAD", LIBRARY.format("new"))
    at(first, "SET", "k", "v")
    at(first, "CONFIG", "SET", "maxmemory", 1)


def test_connections(servers, balsadb_url):
    assert at(servers[1], "GET", "shop:k", login=("shop", "secret")) is None
    opened(servers[0], "SUBSCRIBE", "left")
    opened(servers[1], "MONITOR")
    LEFT.append(ThreadPoolExecutor().submit(BlockingClerk(servers[2]).blpop, "jobs", 5 * SECONDS))
    wait_until(
        lambda: any(parse_info(at(one, "INFO", "clients"))["blocked_clients"] == "1" for one in servers)
    )


def test_only_the_shared_subscriber_is_left(servers):
    assert LEFT[-1].result(SECONDS) is None
    assert at(servers[0], "PUBSUB", "CHANNELS") == [b"shared"]
    assert b"flags=O" not in at(servers[1], "CLIENT", "LIST")


def test_wrong_passwords(servers):
    def guess(number):
        with pytest.raises((AuthenticationError, CommandError)):
            at(servers[2], "PING", login=("mail", f"guess {number}"))

    with ThreadPoolExecutor(6) as threads:
        list(threads.map(guess, range(12)))


def test_the_right_password_and_then_no_majority(servers, balsadb_cluster):
    assert at(servers[2], "GET", "shop:k", login=("mail", "secret")) is None
    balsadb_cluster.kill(1)
    balsadb_cluster.pause(2)


def test_a_member_is_removed(servers, balsadb_cluster):
    leader = balsadb_cluster.wait_leader()
    at(servers[leader - 1], "RAFT", "REMOVE", leader % 3 + 1)


def test_a_member_joins_with_other_settings(balsadb_cluster):
    balsadb_cluster.settings["max-clients"] = 50
    balsadb_cluster.join(4)
    balsadb_cluster.wait_ready()


def test_the_cluster_is_whole(balsadb_cluster):
    assert (len(balsadb_cluster.running), balsadb_cluster.settings) == (3, {})
