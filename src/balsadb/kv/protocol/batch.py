"""The payload of a COMMANDS entry: one batch of commands of one origin.

    offset  size  field
    0       1     format version
    1       ...   msgpack array: node, boot, sequence, list of argument vectors

A transaction is flat: a header `EXEC <n> [<key> <version> ...]` followed by its n commands, or in a session
`ONCE.EXEC <id> <sequence> <ack> <n> [<key> <version> ...]`. The key and version pairs are the WATCHed keys
with their revisions; the transaction is discarded if one of these keys has changed since (rule S7). Each node
decodes a batch only to apply it: the leader appends a follower's batch without decoding it.

From format 3 on, the version is the feature level, and a last field has the users who sent the commands and
the database that each one starts in (rule S7). Old logs also hold format 2, which has only the users, and
format 1.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import msgspec

from balsadb.errors import UnknownFormat
from balsadb.kv.protocol.batch_types import Batch, Caller, CallerBatch, SelectedBatch
from balsadb.kv.protocol.features import NEWEST

FORMAT_VERSION: Final = NEWEST
"""The newest batch format version that this code can read and write."""
NUMBER_MAX: Final = 2**62
"""Upper bound of a node id, boot number or sequence number."""
SEQUENCE_GAP: Final = 2**20
"""How many batch sequence numbers an origin skips after one of its batches was cut short by the limits of a
log entry. The origin's batches that are still in flight have numbers within this gap, so they are rejected
and can't overtake the commands that did not run (rule S5)."""
EXEC: Final = b"EXEC"
"""The command name in the header that precedes a transaction's commands in a batch."""
ONCE_EXEC: Final = b"ONCE.EXEC"
"""The command name in the header of a transaction that runs exactly once in a session."""


_ENCODER: Final = msgspec.msgpack.Encoder()
_DECODERS: Final[dict[int, msgspec.msgpack.Decoder[Any]]] = {
    1: msgspec.msgpack.Decoder(Batch),
    2: msgspec.msgpack.Decoder(CallerBatch),
    **dict.fromkeys(range(3, NEWEST + 1), msgspec.msgpack.Decoder(SelectedBatch)),
}
_VERSIONS: Final = [bytes([level]) for level in range(NEWEST + 1)]


def encode_batch(
    node: int,
    boot: int,
    sequence: int,
    commands: list[list[bytes]],
    callers: Sequence[Caller] = (),
    level: int = NEWEST,
) -> bytes:
    """Encode a batch in the format of the cluster's feature level."""
    return _VERSIONS[level] + _ENCODER.encode((node, boot, sequence, commands, callers))


def decode_batch(payload: bytes) -> Batch | None:
    """Return the batch of a payload, or None when the payload is malformed (rule S4).

    Raises UnknownFormat when the payload's format version is unknown.
    """
    if not payload:
        return None
    decoder = _DECODERS.get(payload[0])
    if decoder is None:
        raise UnknownFormat(payload[0], FORMAT_VERSION)
    try:
        batch: Batch = decoder.decode(memoryview(payload)[1:])
    except msgspec.MsgspecError:
        return None
    in_range = (
        0 < batch.node <= NUMBER_MAX and 0 <= batch.boot <= NUMBER_MAX and 0 < batch.sequence <= NUMBER_MAX
    )
    return batch if in_range else None
