"""The messages that a stream remembers for idempotent producers (XADD IDMP), in two more trees.

A message is identified by a *token*: a hash of its producer id, followed by a hash of its idempotent id. The
first tree maps tokens to entry ids. The second has each token twice: by entry id, for expiry, and by producer
and entry id, for the limit per producer.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Final

from balsadb.kv.store.work_meter import UNIT_BYTES, WorkMeter
from balsadb.kv.types.btree import ABSENT
from balsadb.kv.types.streams import LAST, Stream, split_id

DEFAULT_SECONDS: Final = 100
DEFAULT_SIZE: Final = 100
"""By default, a message is remembered for `DEFAULT_SECONDS`, and at most `DEFAULT_SIZE` for each producer."""
_HASH_BYTES: Final = 16
_BY_ID: Final = b"i"
_BY_PRODUCER: Final = b"p"
"""`_BY_ID` and `_BY_PRODUCER` are the key prefixes in the second tree."""
_EXPIRED_AT_ONCE: Final = 4
"""The most expired messages that are removed with each new one."""


def _hashed(meter: WorkMeter, *words: bytes) -> bytes:
    found = blake2b(digest_size=_HASH_BYTES)
    for word in words:
        meter.add(1 + len(word) // UNIT_BYTES)
        found.update(b"%d:" % len(word))
        found.update(word)
    return found.digest()


def token_of(meter: WorkMeter, producer: bytes, message: bytes, fields: list[bytes]) -> bytes:
    """Return a message's token. Without the idempotent id `message`, its fields count, in any order."""
    if message:
        return _hashed(meter, producer) + _hashed(meter, message)
    total = 0
    for at in range(0, len(fields), 2):
        total += int.from_bytes(_hashed(meter, fields[at], fields[at + 1]), "big")
    return _hashed(meter, producer) + _hashed(meter, b"", b"%d" % total)


def _is_expired(id: bytes, seconds: int, date_ms: int) -> bool:
    return split_id(id)[0] + seconds * 1_000 <= date_ms


def find_message(stream: Stream, token: bytes, date_ms: int) -> bytes | None:
    """Return the id of the entry that a message has added, if the stream still remembers it."""
    settings = stream.idempotence
    if settings is None:
        return None
    id = stream.producer_trees()[0].get(token)
    return None if id is ABSENT or _is_expired(id, settings[0], date_ms) else bytes(id)


def remember(stream: Stream, token: bytes, id: bytes, date_ms: int) -> None:
    """Remember that a message has added the entry `id`, and forget old messages."""
    seconds, size = stream.idempotence or (DEFAULT_SECONDS, DEFAULT_SIZE)
    if stream.idempotence is None:
        stream.reset_idempotence(seconds, size)
    ids, order = stream.producer_trees()
    for _ in range(min(_EXPIRED_AT_ONCE, len(ids))):
        key, oldest = order.at(0)
        if not _is_expired(key[len(_BY_ID) :], seconds, date_ms):
            break
        _forget(stream, oldest)
    _forget(stream, token)
    if (other := order.get(_BY_ID + id)) is not ABSENT:  # after XSETID, an id can be used again
        _forget(stream, other)
    producer = _BY_PRODUCER + token[:_HASH_BYTES]
    first = order.rank(producer)
    if order.rank(producer + LAST + b"\0") - first >= size:
        _forget(stream, order.at(first)[1])
    ids.put(token, id)
    order.put(_BY_ID + id, token)
    order.put(producer + id, token)


def _forget(stream: Stream, token: bytes) -> None:
    ids, order = stream.producer_trees()
    id = ids.pop(token)
    if id is not ABSENT:
        order.pop(_BY_ID + id)
        order.pop(_BY_PRODUCER + token[:_HASH_BYTES] + id)
