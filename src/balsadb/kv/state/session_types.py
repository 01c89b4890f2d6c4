"""The form of a session on disk and in digests."""

from __future__ import annotations

from typing import Any

import msgspec


class StoredSession(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A session as it is stored. The session id is not a field, because it is the key on disk."""

    nonce: bytes
    ttl_ms: int
    heard_ms: int
    heard_index: int
    heard_position: int
    floor: int
    done: list[list[Any]]
    """For each executed command: sequence number, checksum, and the reply if it was kept."""
    owner: bytes = b""
