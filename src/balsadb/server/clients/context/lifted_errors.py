"""Tells clients which of their errors end when the operator finishes the cluster's upgrade.

The hint is added as a reply is sent. What sessions store and scripts see is the older release's text.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from msgspec.structs import replace

from balsadb.kv.protocol.features import Features
from balsadb.kv.protocol.reply import ErrorReply, Reply


class Lifted(NamedTuple):
    """An error that a newer feature level avoids."""

    start: bytes
    """How the error's text starts."""
    is_lifted: Callable[[Features], bool]
    cause: bytes
    """What holds until then."""


LIFTED: Final = (
    Lifted(b"ERR script ended because it allocated more", lambda has: has.held_memory, b"garbage counts"),
    Lifted(
        b"ERR Bad data format",
        lambda has: has.cbor_documents,
        b"if this is a JSON document of Redis 8.8 or later, it is refused",
    ),
)


def with_hint(error: ErrorReply, features: Features) -> ErrorReply:
    """Return an error as a client gets it."""
    for lifted in LIFTED:
        if error.text.startswith(lifted.start) and not lifted.is_lifted(features):
            return replace(error, text=b"%b (%b until `balsadb upgrade finish`)" % (error.text, lifted.cause))
    return error


def with_hints(replies: list[Reply], features: Features) -> list[Reply]:
    """Return the replies of a transaction as a client gets them. A session may have the given list."""
    return [with_hint(reply, features) if isinstance(reply, ErrorReply) else reply for reply in replies]
