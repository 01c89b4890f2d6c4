"""Challenge-response authentication of peers with a shared secret.

    dialler                                    listener
    Hello(authentication=1, nonce)    ->
                                      <-       Challenge(nonce)
    Proof                             ->
                                      <-       Welcome or Refused, with a proof of its own

A proof is an HMAC-SHA256, keyed with the secret, over the handshake so far, both nonces, and the role of the
side that computes it. So a proof can't be replayed: not on another connection (both nonces are fresh), not to
another node or cluster, not for another purpose, and not in the other direction. The dialler proves itself
first, because anyone can connect and must not obtain a proof for offline guessing.

The proofs don't protect later traffic. An attacker who can modify that traffic can wait for the handshake and
then impersonate a peer; only TLS prevents that.

Neither side acts on a message before it is authenticated, not even on a refusal, which could claim that the
node was removed. A node without a secret and a node with one refuse each other, so the longer handshake needs
no separate `PROTOCOL_VERSION`.
"""

from __future__ import annotations

import hashlib
import hmac
from typing import Final

import msgspec

from balsadb.wire.handshake import Hello, Refused, Welcome

NONCE_BYTES: Final = 32
SECRET_BYTES_MIN: Final = 32
"""Minimum length of the shared secret. A shorter one could be guessed offline from one recorded proof.
`openssl rand -hex 32` prints 64 characters."""

_LABEL: Final = b"balsadb peer proof 1"
_HELLO_FIELDS: Final = Hello.__struct_fields__.index("nonce") + 1
"""Number of leading `Hello` fields that a proof covers. A proof also covers the fields of a `Welcome` or
`Refused` that precede `proof`.

Fields that later versions append are not covered, so that older nodes can still verify the proof.
"""


def caller_proof(secret: bytes, hello: Hello, nonce: bytes) -> bytes:
    """Return the HMAC that proves that the dialler knows the secret. `nonce` is the listener's."""
    return _mac(secret, b"caller", hello, nonce, ())


def answer_proof(secret: bytes, hello: Hello, nonce: bytes, answer: Welcome | Refused) -> bytes:
    """Return the HMAC that proves that the listener knows the secret and sent `answer`."""
    fields = msgspec.structs.astuple(answer)
    proved = fields[: type(answer).__struct_fields__.index("proof")]
    return _mac(secret, b"answer", hello, nonce, (type(answer).__name__, *proved))


def equal(one: bytes, other: bytes) -> bool:
    """Compare two proofs in constant time."""
    return hmac.compare_digest(one, other)


def _mac(secret: bytes, direction: bytes, hello: Hello, nonce: bytes, answer: tuple[object, ...]) -> bytes:
    said = (_LABEL, direction, *msgspec.structs.astuple(hello)[:_HELLO_FIELDS], nonce, answer)
    return hmac.new(secret, msgspec.msgpack.encode(said), hashlib.sha256).digest()
