"""What the last release accepted inside MULTI or in a script is still accepted there."""

from __future__ import annotations

from contextlib import closing

import pytest
import redis

from balsadb.testing import LocalCluster
from compatibility.releases import LAST, serve_of, sources

pytestmark = pytest.mark.long

REFUSALS = ("not allowed", "unknown command", "unknown redis command", "unknown subcommand", "discarded")
CALL = "return redis.call(unpack(ARGV))"


def connect(cluster: LocalCluster) -> closing[redis.Connection]:
    host, _, port = cluster.servers[0].rpartition(":")
    connection = redis.Connection(host=host, port=int(port), socket_timeout=60, protocol=2)
    connection.close = connection.disconnect
    ask(connection, "SADD", "set", 1)
    return closing(connection)


def ask(connection: redis.Connection, *words):
    connection.send_command(*words)
    try:
        return connection.read_response()
    except redis.ResponseError as error:
        return error


def is_refused(reply) -> bool:
    return isinstance(reply, Exception) and any(text in str(reply).lower() for text in REFUSALS)


def calls_of(connection: redis.Connection) -> list[list[bytes]]:
    """Return a call of each command and subcommand of a node, and one that sets each of its settings."""
    calls = []
    for command in ask(connection, "COMMAND"):
        for name, arity, *_ in command[9] or [command]:
            words = name.split(b"|")
            calls.append(words + [b"1"] * (abs(arity) - len(words)))
    settings = ask(connection, "CONFIG", "GET", "*")
    calls += [[b"config", b"set", *pair] for pair in zip(settings[::2], settings[1::2], strict=True)]
    return [call for call in calls if call[0] not in (b"exec", b"discard", b"quit", b"reset")]


def accepted(connection: redis.Connection, calls: list[list[bytes]]) -> set[tuple[str, bytes]]:
    found = set()
    for call in calls:
        ask(connection, "MULTI")
        if ask(connection, *call) == b"QUEUED" and not is_refused(ask(connection, "EXEC")):
            found.add(("MULTI", b" ".join(call)))
        ask(connection, "DISCARD")
        if not is_refused(ask(connection, "EVAL", CALL, 0, *call)):
            found.add(("script", b" ".join(call)))
    return found


@pytest.mark.parametrize("version", [LAST])
def test_all_commands_of_a_release(version, tmp_path):
    release = sources(version, tmp_path)
    with LocalCluster(1, command=serve_of(release)) as cluster, connect(cluster) as older:
        calls = calls_of(older)
        then = accepted(older, calls)
    with LocalCluster(1) as cluster, connect(cluster) as newer:
        now = accepted(newer, calls)
    assert ("MULTI", b"set 1 1") in then
    assert ("MULTI", b"subscribe 1") not in now
    assert not then - now
