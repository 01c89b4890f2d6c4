"""What stands in the state on disk: metadata, records and sessions."""

from __future__ import annotations

import msgspec

from balsadb.errors import LocalFault
from balsadb.kv.apply.acl import Users
from balsadb.kv.state.session_record import NOT_KEPT, CommandRecord
from balsadb.kv.state.sessions import Session, decode_session
from balsadb.kv.store.metadata import (
    STATE_VERSION,
    StateMetadata,
    decode_metadata,
    encode_metadata,
)
from balsadb.kv.store.records import decode_record, encode_record
from balsadb.protocol.reply import OK, ErrorReply, MapReply, NullArray
from fuzz.kit import Target


def _metadata(data: bytes) -> str:
    try:
        found = decode_metadata(data)
    except LocalFault:
        return "metadata refused"
    assert 3 <= found.version <= STATE_VERSION
    assert decode_metadata(encode_metadata(found)) == found
    return "metadata taken"


def _record(data: bytes) -> str:
    try:
        record = decode_record(data)
    except LocalFault:
        return "record refused"
    assert encode_record(record) == data
    return "record taken"


def _session(data: bytes) -> str:
    try:
        session = decode_session(b"id", data)
    except LocalFault:
        return "session refused"
    assert len(session.done) <= len(data)
    return "session taken"


def _users(data: bytes) -> str:
    users = Users()
    try:
        users.load(data)
    except LocalFault:
        return "users refused"
    for user in users:
        users.find(user.name, user.born)
    return "users taken"


_KINDS = (_metadata, _record, _session, _users)


def target(data: bytes) -> str:
    """Read one of them; the first byte says which."""
    return _KINDS[data[0] % len(_KINDS)](data[1:]) if data else "nothing"


def _some_session() -> Session:
    session = Session(b"id", b"nonce", 60_000)
    session.heard_ms, session.heard = 5, (7, 1)
    replies = (
        OK,
        5,
        None,
        b"x",
        [b"a", 1.5],
        ErrorReply(b"ERR x"),
        NullArray(),
        NOT_KEPT,
        MapReply([(b"a", [1])]),
    )
    for number, reply in zip((*range(1, 9), 99), replies, strict=True):
        session.done[number] = CommandRecord(b"c" * 8, reply, 0)
    return session


def _some_users() -> bytes:
    users = Users()
    assert users.change(b"alice", [b"on", b"+@all", b"-config|get", b"~a*", b"%R~b?"], b"salt", 5) is None
    assert users.change(b"bob", [b"nopass", b"+get"], b"salt", 6) is None
    return users.data


SEEDS = (
    b"\0"
    + encode_metadata(
        StateMetadata(
            STATE_VERSION, 9, 2, 10**12, (1, 2, 3), b"conf", ((1, 1, 5), (2, 3, 4)), ((4, b"ab"),), 7, 10**12
        )
    ),
    b"\1" + encode_record((b"value", 9, 3)),
    b"\1" + encode_record((b"value", 9, 3, 10**12)),
    b"\2" + _some_session().encode(),
    b"\3" + _some_users(),
)
TOKENS = (
    *[
        msgspec.msgpack.encode(v)
        for v in (0, 1, 2, 3, -1, 2**63, 2**64 - 1, None, True, 1.5, "x", b"", b"x", [], {})
    ],
    *[
        msgspec.msgpack.encode(v)
        for v in ([0, [0, [0]]], [1, b"x"], [3], [4, 1, 2], [9], [4, 1], [[]], [b"x"])
    ],
    *[
        b"\x91" * 1_500,
        b"\xdd\xff\xff\xff\xff",
        b"\xc6\xff\xff\xff\xff",
        b"\xc1",
        b"\xa2\xff\xfe",
        b"\x80\0\0\0",
    ],
)

TARGET = Target("state_values", target, SEEDS, TOKENS)
