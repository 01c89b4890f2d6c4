"""The form of a session on disk and in digests."""

from __future__ import annotations

from typing import Any

import msgspec


class StoredSession(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A session without its id, which is its storage key."""

    nonce: bytes
    ttl_ms: int
    heard_ms: int
    heard_index: int
    heard_position: int
    floor: int
    done: list[list[Any]]
    """For each executed command: sequence number, checksum, and the reply if it was kept."""
    owner: bytes = b""
