"""The CBOR of a document of Redis 8.8: it is refused, or becomes a text that JSON.SET accepts."""

from __future__ import annotations

from balsadb.kv.documents.text import Codec
from balsadb.kv.rdb.cbor import to_json
from balsadb.kv.rdb.reader import BadPayloadError
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.errors import CommandFailed
from fuzz.kit import Target
from kv.cbor_documents import CBOR, head, tagged

ITEMS_MAX = 500
BYTES_MAX = 2_000


def target(data: bytes) -> str:
    """Convert an item within small limits, and parse the text."""
    try:
        text = to_json(data, WorkMeter(), ITEMS_MAX, BYTES_MAX)
    except (BadPayloadError, CommandFailed) as error:
        return str(error)[:14]
    assert len(text) <= BYTES_MAX
    return type(Codec(WorkMeter()).parse(text)).__name__


TAGS = (2, 3, 41, *range(64, 88), 65_536)
SEEDS = (
    CBOR,
    bytes.fromhex("bf7f6161ff9f01d8455f4101430002 00ffff6162fb3fb999999999999aff"),
    b"\x81" * 127 + b"\x80",
    *(tagged(tag, bytes(range(48, 64))) for tag in TAGS),
)
TOKENS = (
    *(head(6, tag) for tag in TAGS),
    *(bytes([major << 5 | low]) for major in range(8) for low in (0, 1, 24, 25, 27, 31)),
    b"\xff" * 8,
    b"\x7f\xff",
    b"\xed\xa0\x80",
)

TARGET = Target("cbor_items", target, SEEDS, TOKENS)
