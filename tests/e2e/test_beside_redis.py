"""Every command that Redis has too, sent to a real Redis and to a node, in RESP2 and in RESP3."""

from __future__ import annotations

import shlex
import socket
from collections.abc import Iterator
from typing import Any

import pytest

from balsadb.kv.commands.table import COMMANDS
from balsadb.resp.decode import encode_command
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from real_redis import free_port, real_redis

DATA = """
SET a 1
SET a 2 GET
SET a 3 NX
SET a 4 XX EX 100
GET a
GET none
APPEND a x
STRLEN a
MGET a none
MSET b 1 c 2
MSETNX b 1 d 2
SETNX b 1
GETSET b 5
GETDEL c
GETDEL none
GETRANGE a 0 0
SUBSTR a 0 0
SETRANGE a 3 y
INCR b
INCRBY b 2
DECR b
DECRBY b 2
INCRBYFLOAT b 1.5
INCR a
SETEX e 100 v
PSETEX e 100000 v
GETEX e PERSIST
EXPIRE e 100
PEXPIRE e 100000
EXPIREAT e 4000000000
EXPIRETIME e
PEXPIREAT e 4000000000000
PEXPIRETIME e
PERSIST e
TTL e
PTTL e
TTL none
EXISTS a b none
MOVE a 1
MOVE a 1
MOVE a 99
EXISTS a
SELECT 1
GET a
SWAPDB 0 1
SWAPDB 0 x
SELECT 0
GET a
SWAPDB 1 0
SELECT 1
MOVE a 0
SELECT 0
TOUCH a
TYPE a
TYPE none
COPY a copied
COPY a copied
COPY none copied
LCS a copied
DUMP none
RESTORE restored 0 x
MEMORY USAGE none
DEL copied
SORT none
SORT_RO none
OBJECT ENCODING b
OBJECT ENCODING none
OBJECT REFCOUNT b
OBJECT IDLETIME none
~ OBJECT HELP
RENAME e f
RENAME none f
RENAMENX f g
UNLINK g
DBSIZE
SCAN 0 MATCH a COUNT 100
KEYS a
DEL a b none
~ RANDOMKEY
RANDOMKEY
FLUSHALL
FLUSHDB
GET
NOSUCH a
WATCH a
SET a 1
MULTI
SET a 2
EXEC
UNWATCH
MULTI
MULTI
WATCH a
SET a 3
GET a
INCR none
GET none
PING
PING x
ECHO x
SELECT 1
GET a
SELECT 99
SELECT 0
EXEC
MULTI
TIME
~ EXEC
MULTI
UNWATCH
EXEC
MULTI
GET
SET a 9
EXEC
EXEC
MULTI
SET a 9
EXEC x
DISCARD
GET a
MULTI
DISCARD x
DISCARD
EXEC x
"""
NODE = """
PING
PING x
PING x y
ECHO x
~ TIME
SELECT 0
SELECT x
~ ROLE
~ HELLO
~ HELLO 2
~ HELLO 3 SETNAME me
HELLO 4
CLIENT GETNAME
CLIENT SETNAME you
CLIENT GETNAME
CLIENT SETNAME "a b"
~ CLIENT ID
~ CLIENT INFO
~ CLIENT LIST
CLIENT LIST ID 999999
CLIENT LIST TYPE pubsub
CLIENT LIST TYPE x
CLIENT NO-EVICT on
CLIENT TRACKINGINFO
CLIENT TRACKING OFF
CLIENT GETREDIR
CLIENT CACHING YES
WAIT 0 1
~ MEMORY HELP
CLIENT REPLY ON
CLIENT REPLY x
CLIENT UNBLOCK 999999
~ CLIENT HELP
CLIENT x
~ COMMAND COUNT
~ COMMAND LIST
COMMAND LIST FILTERBY PATTERN mset
COMMAND INFO nosuch
COMMAND INFO get nosuch rename client|id xinfo|groups memory|usage xgroup|create
~ COMMAND INFO client
~ COMMAND DOCS get client
COMMAND DOCS nosuch
COMMAND GETKEYS MSET a 1 b 2
COMMAND GETKEYSANDFLAGS RENAME a b
~ COMMAND HELP
CONFIG GET save
CONFIG GET nosuch
~ CONFIG GET max*
CONFIG RESETSTAT
~ CONFIG REWRITE
SAVE x
BGSAVE x
BGREWRITEAOF x
~ SHUTDOWN x
CONFIG SET nosuch 1
~ CONFIG HELP
SLOWLOG RESET
SLOWLOG GET 0
~ SLOWLOG LEN
~ SLOWLOG HELP
LATENCY RESET
LATENCY LATEST
LATENCY HISTORY command
~ LATENCY DOCTOR
~ LATENCY HELP
CLIENT KILL ID 999999
CLIENT PAUSE 0 WRITE
CLIENT UNPAUSE
~ INFO
~ INFO server
INFO nosuch
~ ACL CAT string
ACL CAT x
~ ACL GENPASS
ACL WHOAMI
ACL USERS
ACL LIST
ACL GETUSER default
ACL GETUSER nosuch
ACL SETUSER form on nopass ~a* %R~b* -@all +@read
ACL LIST
ACL GETUSER form
ACL DRYRUN form get a
~ ACL DRYRUN form set a b
~ ACL HELP
AUTH form x
~ SET a 1
~ ACL WHOAMI
AUTH default x
ACL WHOAMI
AUTH x
AUTH nosuch x
~ HELLO 3 AUTH default x
~ HELLO 2 AUTH default x
ACL DELUSER form
~ ACL SETUSER form x
RESET
QUIT
"""
CLUSTERED = """
READONLY
READWRITE
CLUSTER KEYSLOT a
CLUSTER COUNTKEYSINSLOT 7
CLUSTER GETKEYSINSLOT 7 10
CLUSTER GETKEYSINSLOT 99999 10
~ CLUSTER INFO
~ CLUSTER MYID
~ CLUSTER NODES
~ CLUSTER SLOTS
~ CLUSTER SHARDS
CLUSTER REPLICAS x
CLUSTER SLAVES x
CLUSTER COUNT-FAILURE-REPORTS x
~ CLUSTER HELP
~ INFO cluster
"""
"""What is behind a tilde differs in its content, and must have the same form."""
TOGETHER = [
    "CLIENT REPLY OFF\nPING\nGET a\nNOSUCH\nSET a 1\nCLIENT REPLY x\nCLIENT REPLY ON\nGET a",
    "CLIENT REPLY SKIP\nPING\nPING 2",
    "CLIENT REPLY SKIP\nGET a\nGET a",
    "CLIENT REPLY SKIP\nCLIENT REPLY SKIP\nPING 1\nPING 2",
    "CLIENT REPLY SKIP\nCLIENT REPLY ON\nPING",
    "CLIENT REPLY OFF\nCLIENT REPLY SKIP\nPING 1\nPING 2\nCLIENT REPLY ON",
    "CLIENT REPLY OFF\nSET a 2\nRESET\nGET a",
    "CLIENT REPLY SKIP\nRESET\nGET a",
    "CLIENT REPLY SKIP\nMULTI\nPING\nSET a 3\nEXEC",
    "CLIENT REPLY OFF\nMULTI\nPING\nSET a 4\nEXEC\nCLIENT REPLY ON\nGET a",
    "CLIENT REPLY OFF\nHELLO 3\nCLIENT REPLY ON\nCLIENT GETNAME",
    "CLIENT REPLY OFF\nAUTH default x\nCLIENT REPLY ON\nACL WHOAMI",
    "CLIENT REPLY SKIP\nACL SETUSER form on\nACL DELUSER form",
    "GET a\nCLIENT REPLY OFF\nGET a\nSET a 5\nCLIENT REPLY ON\nGET a",
]
"""Sent in one piece."""
ELSEWHERE = {"CLIENT|NO-TOUCH", "CLIENT|SETINFO", "OBJECT|FREQ"}
"""Commands that came with Redis 7.2, while Debian has 7.0, and one that Redis answers under few settings."""
ELSEWHERE |= {"MONITOR", "MEMORY|DOCTOR", "MEMORY|STATS", "LATENCY|HISTOGRAM", "ACL|LOG", "LASTSAVE"}
ELSEWHERE |= {"MODULE|LIST", "MODULE|HELP"}
"""And those whose answers are about the server itself."""
GROUPS = {b"string", b"generic", b"server", b"connection", b"cluster", b"transactions"}
"""Whose commands are compared here."""


class Connection:
    """Reads replies as (type, content), so that nothing of their form is lost."""

    def __init__(self, address: tuple[str, int], protocol: int) -> None:
        self.socket = socket.create_connection(address, 10)
        self.file = self.socket.makefile("rb")
        if protocol == 3:
            self.ask(["HELLO", "3"])

    def ask(self, words: list[str]) -> Any:
        self.socket.sendall(encode_command([word.encode() for word in words]))
        return self.read()

    def read(self) -> Any:
        line = self.file.readline()
        kind, rest = line[:1].decode(), line[1:-2]
        if kind in "$=*~%" and rest == b"-1":
            return kind, None
        if kind in "$=":
            return kind, self.file.read(int(rest) + 2)[:-2]
        if kind in "*~":
            return kind, [self.read() for _ in range(int(rest))]
        if kind == "%":
            return kind, [(self.read(), self.read()) for _ in range(int(rest))]
        return kind, rest

    def close(self) -> None:
        self.file.close()
        self.socket.close()

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def form(reply: Any, other: Any) -> Any:
    """Return the types of a reply, of lists and maps as far as the other one has such elements, too."""
    kind, content = reply
    if other[0] != kind or not isinstance(content, list) or not isinstance(other[1], list):
        return kind
    if kind == "%":
        theirs = {name[1]: value for name, value in other[1]}
        shared = [(name[1], form(value, theirs[name[1]])) for name, value in content if name[1] in theirs]
        return kind, sorted(shared), bool(shared) or not (content and theirs)
    return kind, [form(one, another) for one, another in zip(content, other[1], strict=False)]


@pytest.fixture(scope="module")
def node() -> Iterator[tuple[str, int]]:
    with LocalCluster(nodes=1) as cluster:
        yield parse_address(cluster.servers[0])


@pytest.fixture(scope="module")
def redis(tmp_path_factory) -> Iterator[tuple[str, int]]:
    with real_redis(tmp_path_factory.mktemp("redis")) as port:
        yield "127.0.0.1", port


@pytest.fixture(scope="module")
def redis_cluster(tmp_path_factory) -> Iterator[tuple[str, int]]:
    options = ["--cluster-enabled", "yes", "--cluster-port", str(free_port())]
    with real_redis(tmp_path_factory.mktemp("cluster"), *options) as port:
        with Connection(("127.0.0.1", port), 2) as one:
            assert one.ask(["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]) == ("+", b"OK")
            while b"cluster_state:ok" not in one.ask(["CLUSTER", "INFO"])[1]:
                pass
        yield "127.0.0.1", port


def compare(redis: tuple[str, int], node: tuple[str, int], protocol: int, text: str) -> None:
    differences = []
    with Connection(redis, protocol) as theirs, Connection(node, protocol) as ours:
        for line in text.strip().splitlines():
            words = shlex.split(line.removeprefix("~ "))
            expected, found = theirs.ask(words), ours.ask(words)
            if line.startswith("~ "):
                expected, found = form(expected, found), form(found, expected)
            if words[0] == "NOSUCH":  # ours says a little more
                found = found[0], found[1].partition(b"(")[0]
            if found != expected:
                differences.append(f"{line}\n  Redis: {expected}\n  here:  {found}")
    assert not differences, "\n" + "\n".join(differences)


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("text", [DATA, NODE], ids=["data", "node"])
def test_replies_have_the_form_of_redis(redis, node, text, protocol):
    compare(redis, node, protocol, "FLUSHALL" + text)


@pytest.mark.parametrize("protocol", [2, 3])
def test_so_have_those_about_the_cluster(redis_cluster, node, protocol):
    compare(redis_cluster, node, protocol, CLUSTERED)


@pytest.mark.parametrize("text", TOGETHER)
def test_replies_that_a_client_does_not_want_are_left_out_as_by_redis(redis, node, text):
    said = []
    for address in (redis, node):
        with Connection(address, 2) as connection:
            connection.ask(["SET", "a", "0"])
            lines = [*text.splitlines(), "ECHO end"]
            connection.socket.sendall("".join(line + "\r\n" for line in lines).encode())
            replies = [connection.read()]
            while replies[-1] != ("$", b"end"):
                replies.append(connection.read())
        said.append(replies)
    assert said[0] == said[1]


def test_every_command_that_redis_has_is_compared(redis):
    lines = [line.removeprefix("~ ") for line in (DATA + NODE + CLUSTERED).splitlines() if line]
    compared = {line.split()[0] for line in lines} | {"|".join(line.split()[:2]) for line in lines}
    names = set()
    for command in COMMANDS.values():
        if b"." not in command.name and command.group in GROUPS:
            parts = [f"{command.name.decode()}|{sub.name.decode()}" for sub in command.subcommands]
            names |= set(parts or [command.name.decode()])
    with Connection(redis, 2) as connection:
        known = {name for name in names if connection.ask(["COMMAND", "INFO", name])[1][0][1] is not None}
    assert known - compared - ELSEWHERE == set()
    assert len(known) > 80
