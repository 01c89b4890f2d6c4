"""A session as it stands on disk and in digests."""

from __future__ import annotations

from typing import Any

import msgspec


class StoredSession(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """All of a session but its id, which is its key."""

    nonce: bytes
    ttl_ms: int
    heard_ms: int
    heard_index: int
    heard_position: int
    floor: int
    done: list[list[Any]]
    """Sequence number, checksum, and the reply if it was kept."""
    owner: bytes = b""
