"""A whole client connection, from its bytes to its replies, over a replica that answers everything with OK.

This is where the parser, the sorting of commands, MULTI and the commands about the connection meet. Whatever
is sent, each command gets exactly one reply, in its place, and an error of the protocol is the last word.
"""

from __future__ import annotations

import hiredis

from balsadb.protocol.reply import OK, Reply
from balsadb.replica.requests.request import Request
from balsadb.resp.decode import encode_command
from balsadb.resp.parser import CommandParser
from balsadb.server.clients.dispatch import command_group
from fuzz.kit import Target, cuttings
from server.client_rig import Rig

TURNS_MAX = 10_000
LISTENING = (b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE", b"UNSUBSCRIBE", b"PUNSUBSCRIBE", b"SUNSUBSCRIBE")
"""These answer once for each channel."""
_UNTOUCHED = (
    b"INFO",
    b"COMMAND",
    b"TIME",
    b"CLIENT",
    b"CONFIG",
    b"CLUSTER",
    b"RAFT",
    b"ROLE",
    b"PUBSUB",
    *LISTENING,
)
"""Answered by the node about itself; what they say is tested with the commands, and takes a whole node."""


def _reply(request: Request, at: int) -> Reply:
    return [b"1:0"] if _is_watch(request, at) else OK


def _is_watch(request: Request, at: int) -> bool:
    """Tell whether an answer is that of a WATCH of one key, which stands at the end of its group."""
    last = request.commands[-1] if request.commands else request.reads[-1][1]
    if request.reads and request.reads[-1][1][0] == b"RAFT.VERSIONS":
        last = request.reads[-1][1]
    return at == request.answers - 1 and last[0] == b"RAFT.VERSIONS" and len(last) == 2


def talk(groups: list[bytes]) -> bytes:
    """Send pieces one after the other and the end of input; return what is answered."""
    node = Rig(clients_max=10)
    connection, transport = node.connect(kernel_bytes=2**60)  # the other end reads at once
    for group in groups:
        waited = 0
        while not transport.reading and not transport.closed:
            node.turn(_reply)
            waited += 1
            assert waited < TURNS_MAX, "a connection is never read again"
        if transport.closed:
            break
        connection.data_received(group)
        node.turn(_reply)
    connection.eof_received()
    for _ in range(TURNS_MAX):
        if transport.closed:
            break
        node.turn(_reply)
    assert transport.closed, "a connection stays open after the end of its input"
    connection.connection_lost(None)
    assert node.registry.buffers.total_bytes == 0
    assert not node.requests
    return bytes(transport.sent)


def target(data: bytes) -> str:
    """Count replies, and compare what is said in one group and in several."""
    parser = CommandParser()
    commands = parser.feed(data)
    names = [argv[0].upper() for argv in commands]
    if any(name in _UNTOUCHED for name in names):
        return "left out"
    if any(name == b"WATCH" and len(argv) != 2 for name, argv in zip(names, commands, strict=True)):
        return "left out"
    command_group.LOCAL_NS_MAX, before = (
        10**12,
        command_group.LOCAL_NS_MAX,
    )  # how long something takes is chance
    try:
        said = talk([data])
        for groups in cuttings(data):
            assert talk(groups) == said, groups
    finally:
        command_group.LOCAL_NS_MAX = before
    reader = hiredis.Reader(replyError=str)
    reader.feed(said)
    replies = []
    while (reply := reader.gets()) is not False:
        replies.append(reply)
    assert not reader.has_data()
    quits = names.index(b"QUIT") + 1 if b"QUIT" in names else None
    if quits is not None and len(commands[quits - 1]) == 1:
        assert len(replies) <= len(commands)
        return "quit"
    if quits is None:
        failed = parser.error is not None and not parser.hostile
        assert len(replies) == len(commands) + failed
        if failed:
            assert str(replies[-1]).startswith("ERR Protocol error")
    return "error" if parser.error is not None else "answered" if commands else "nothing"


SEEDS = (
    encode_command([b"SET", b"k", b"v"]) + encode_command([b"GET", b"k"]),
    b"MULTI\r\nSET a 1\r\nGET a\r\nEXEC\r\nPING\r\n",
    b"WATCH k\r\nMULTI\r\nINCR k\r\nEXEC\r\nUNWATCH\r\n",
    b"MULTI\r\nNONSENSE\r\nEXEC\r\nDISCARD\r\nMULTI\r\nMULTI\r\nDISCARD\r\n",
    b"GET a\r\nREADONLY\r\nGET b\r\nREADWRITE\r\nRESET\r\nECHO x\r\n",
    b"ONCE id 1 1 SET k v\r\nMULTI\r\nSET k v\r\nONCE id 2 1 EXEC\r\n",
    b"SET k v\r\nQUIT\r\nPING\r\n",
    b"SET k\r\n*1\r\n$-5\r\n",
    b"RANDOMKEY\r\nKEYS *\r\nSCAN 0\r\nDBSIZE\r\n",
    b"HELLO 3\r\nGET k\r\nHELLO 2\r\nHELLO 9\r\nSELECT 1\r\nAUTH x\r\n",
)
TOKENS = (
    *[
        word + b"\r\n"
        for word in (b"MULTI", b"EXEC", b"DISCARD", b"WATCH k", b"UNWATCH", b"PING", b"QUIT", b"RESET")
    ],
    *[
        b"GET k\r\n",
        b"SET k v\r\n",
        b"MGET a b\r\n",
        b"DEL a\r\n",
        b"READONLY\r\n",
        b"READWRITE\r\n",
        b"HELLO 3\r\n",
    ],
    *[
        b"ONCE i 1 1 EXEC\r\n",
        b"ONCE i 1 1 SET a b\r\n",
        b'ECHO "a\\r\\nb"\r\n',
        b"NO\r\n",
        b"SET\r\n",
        b"KEYS *\r\n",
    ],
    *[
        b"*1\r\n$5\r\nMULTI\r\n",
        b"*1\r\n$4\r\nEXEC\r\n",
        b"*0\r\n",
        b"\r\n",
        b"*2\r\n",
        b"$3\r\nGET\r\n",
        b"*1\r\n:1\r\n",
    ],
)

TARGET = Target("client_connections", target, SEEDS, TOKENS)
