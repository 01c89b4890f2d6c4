"""Every type of reply is weighed, and what replicas must agree on stays as it is."""

from __future__ import annotations

from typing import get_args, get_origin

import pytest

from balsadb.kv.protocol.reply_size import held_bytes, reply_bytes, value_bytes
from balsadb.protocol.limits import Limits
from balsadb.protocol.reply import (
    Blocked,
    ByProtocol,
    ErrorReply,
    KeyedReply,
    MapReply,
    MultiReply,
    NullArray,
    Pairs,
    Publication,
    PublishCount,
    Push,
    Reply,
    SetReply,
    Status,
    Streamed,
    Verbatim,
)
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.server.clients.net.reply_weight import unread_bytes
from kv.conftest import Fed
from kv.old_batches import LEVELS

LONG = b"x" * 1_000
SIZES: list[tuple[Reply, int, int, int]] = [
    (LONG, 1_000, 1_016, 1_016),
    (1, 0, 16, 16),
    (1.5, 0, 16, 16),
    (True, 0, 16, 16),
    (None, 0, 16, 16),
    (NullArray(), 0, 16, 16),
    (Blocked(0, None, (1, 0)), 0, 16, 16),
    (Streamed([], 1, iter([[LONG]])), 0, 16, 16),
    (Status(LONG), 0, 1_016, 1_016),
    (ErrorReply(LONG), 0, 1_016, 1_016),
    (Verbatim(LONG), 0, 1_016, 1_016),
    (PublishCount(Publication(b"ch", LONG, False)), 0, 16, 1_018),
    ([LONG, [LONG, None]], 2_000, 2_080, 1_080),
    (SetReply([LONG]), 1_000, 1_032, 1_032),
    (Push([LONG]), 1_000, 1_032, 1_032),
    (MultiReply([LONG]), 1_000, 1_032, 1_032),
    (MapReply([(b"k", LONG)]), 1_001, 1_049, 1_049),
    (Pairs([(LONG, 1.0)]), 1_000, 1_048, 1_048),
    (KeyedReply([(b"k", [LONG])]), 1_001, 1_065, 1_065),
    (ByProtocol(LONG, [LONG]), 1_000, 1_032, 1_032),
]
"""A reply with the bytes of its values, what it counts for in a session, and what it keeps in memory."""


def test_every_type_of_reply_has_a_row():
    assert {type(reply) for reply, *_ in SIZES} == {
        get_origin(kind) or kind for kind in get_args(Reply.__value__)
    }


@pytest.mark.parametrize(("reply", "values", "counted", "held"), SIZES, ids=lambda one: type(one).__name__)
def test_a_reply_is_weighed(reply, values, counted, held):
    assert (value_bytes(reply), reply_bytes(reply), held_bytes(reply, set())) == (values, counted, held)


def test_an_unread_reply_of_xread_counts_with_its_entries(fed):
    fed.do([b"XADD", b"s", b"1-1", b"field", LONG])
    request = Request(ConnectionOrder(), RequestKind.READ, [], [], 1, 1)
    request.replies = [fed.machine.read(b"XREAD STREAMS s 0".split())]
    assert unread_bytes([request])[0] > len(LONG)


@pytest.mark.parametrize("level", LEVELS)
def test_empty_items_count_in_a_transaction_from_level_4_on(level):
    fed = Fed(level)
    fed.machine._space.features.limits = Limits(reply_bytes=10_000)
    fed.do([b"RPUSH", b"l", *[b""] * 100])
    [reply] = fed.batch("EXEC 10", *["LRANGE l 0 -1"] * 10)
    assert isinstance(reply, str) == (level >= 4)
