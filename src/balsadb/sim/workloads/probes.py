"""The requests with which a run checks that a healed server serves, and reads the final values."""

from __future__ import annotations

from collections.abc import Sequence

from balsadb.kv.apply.acl import DEFAULT
from balsadb.protocol.wrappers import RUN_AS
from balsadb.raft.types import NodeId
from balsadb.replica.requests.request import Command, ConnectionOrder, Request, RequestKind


def signed(command: Command, database: int) -> Command:
    """Return a read as the state machine takes it for a database."""
    return [RUN_AS, DEFAULT, b"0", b"%d" % database, *command] if database else command


def make_probes(node: NodeId, keys: Sequence[bytes], database: int) -> tuple[Request, Request]:
    """Return a write followed by reads of all keys, and a read on its own, which takes another code path."""
    commands = [signed([b"GET", key], database) for key in keys]
    reads = [(1, command) for command in commands]
    writes = [[b"SET", b"{%b}probe" % keys[0] if database else b"probe", b"%d" % node]]
    write = Request(ConnectionOrder(None), RequestKind.WRITE, writes, reads, len(reads) + 1, 1)
    write.asker = (DEFAULT, 0, database) if database else None
    return write, Request(ConnectionOrder(None), RequestKind.READ, commands[:1], [], 1, 1)
