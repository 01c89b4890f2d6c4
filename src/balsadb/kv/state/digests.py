"""Digests: hashes of all replicated state, for comparing replicas (rule S8)."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import Final

import msgspec

from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.limits import DIGESTS_KEPT
from balsadb.protocol.reply import Reply

_ENCODER: Final = msgspec.msgpack.Encoder()
_CHUNK_BYTES: Final = 64 * 1024
"""Records are buffered up to this size, so that one hash call covers many of them."""
_UNIT_BYTES: Final = 1_024
"""Hashing this many bytes counts as one unit of work."""


def hash_state(header: tuple[object, ...], items: Iterable[tuple[bytes, object]], meter: WorkMeter) -> bytes:
    """Return the hex digest of a state: `header` is its metadata, `items` its sorted keys and sessions."""
    digest = hashlib.blake2b(_ENCODER.encode(header), digest_size=32)
    chunk = bytearray()
    for item in items:
        _ENCODER.encode_into(item, chunk, len(chunk))
        if len(chunk) >= _CHUNK_BYTES:
            with memoryview(chunk) as view:
                for start in range(0, len(view), 2 * _CHUNK_BYTES):  # hash a long value piece by piece
                    meter.add(2 * _CHUNK_BYTES // _UNIT_BYTES)
                    digest.update(view[start : start + 2 * _CHUNK_BYTES])
            chunk.clear()
    digest.update(chunk)
    return digest.hexdigest().encode("ascii")


class Digests:
    """The most recent digests by log index, and the replies that are waiting for one.

    A digest covers its whole entry, including commands after RAFT.DIGEST in the same batch, so the reply is
    filled in only when the entry has been applied.
    """

    __slots__ = ("_waiting", "in_background", "kept", "local")

    def __init__(self) -> None:
        self.kept: dict[int, bytes] = {}
        """Hex digests by log index, ascending. They are replicated state, so each digest also hashes the
        earlier ones that are kept."""
        self.local: dict[int, bytes] = {}
        """Digests of large states that this process computes in the background, by log index. A digest is
        empty until it is finished. Not replicated."""
        self.in_background: list[list[Reply]] = []
        """The last entry's RAFT.DIGEST replies that wait for a digest to be computed in the background."""
        self._waiting: list[list[Reply]] = []

    def load(self, kept: Iterable[tuple[int, bytes]]) -> None:
        """Replace the stored digests with `kept`, and drop the RAFT DIGEST replies that await a digest."""
        self.kept, self._waiting, self.in_background = dict(kept), [], []

    def request(self, index: int, in_background: bool) -> Reply:
        """Return the reply `[index, digest]`, whose digest is filled in after the entry is applied."""
        reply: list[Reply] = [index, None]
        (self.in_background if in_background else self._waiting).append(reply)
        return reply

    @property
    def wanted(self) -> bool:
        """Tell whether a reply is waiting for the digest of the entry being applied."""
        return bool(self._waiting)

    def fulfil(self, index: int, digest: bytes) -> None:
        """Put a digest into the waiting replies, and store it. Only the newest `DIGESTS_KEPT` are kept."""
        for reply in self._waiting:
            reply[1] = digest
        self._waiting.clear()
        self.kept[index] = digest
        while len(self.kept) > DIGESTS_KEPT:
            del self.kept[next(iter(self.kept))]
