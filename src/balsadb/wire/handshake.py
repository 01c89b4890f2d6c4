"""The handshake messages that open a peer connection.

`Hello` is answered by `Welcome` or `Refused`. With a shared secret, a `Challenge` and a `Proof` come in
between, and the answer carries a proof too (`proof.py`).

Fields may be appended to a message but never removed or reordered. Decoders ignore unknown fields, so a newer
node's hello can still be read, and refused for its version with a clear error message. The class names
`Welcome` and `Refused` are part of the protocol, because the proofs cover them.
"""

from __future__ import annotations

from typing import Annotated, TypeAlias

import msgspec
from msgspec import Meta

from balsadb.raft.types import NUMBER_MAX

PROTOCOL_VERSION = 1
"""Version of the frames and of the Raft messages in them. Raised by any change that a node of the former
version would misunderstand."""

MESSAGES = 0
"""Purpose of a connection that carries Raft messages."""
STATE = 1
"""Purpose of a connection that carries one snapshot (`transfer.py`)."""

NO_PROOF = 0
"""Authentication of a connection without a shared secret. Certificates may prove the identity instead."""
SHARED_SECRET = 1
"""Authentication by the HMAC proofs of `proof.py`. A different scheme would get a new number."""

REASON_CHARACTERS_MAX = 500
"""Maximum length of the reason in a `Refused`."""

NodeNumber: TypeAlias = Annotated[int, Meta(ge=1, le=NUMBER_MAX)]
Counter: TypeAlias = Annotated[int, Meta(ge=0, le=NUMBER_MAX)]
Identity: TypeAlias = Annotated[bytes, Meta(max_length=64)]
Digest: TypeAlias = Annotated[bytes, Meta(min_length=32, max_length=32)]
MaybeDigest: TypeAlias = Annotated[bytes, Meta(max_length=32)]
Address: TypeAlias = Annotated[str, Meta(max_length=512)]
Reason: TypeAlias = Annotated[str, Meta(max_length=512)]


class Hello(msgspec.Struct, frozen=True, array_like=True):
    """The first message on a connection, sent by the dialler."""

    protocol_version: Counter
    """`PROTOCOL_VERSION` of the dialler. First, so that every version can read it."""
    cluster_id: Identity
    """Identity of the cluster; empty while the dialler does not know it (rule W5)."""
    cluster_digest: Identity
    """Digest of the dialler's `--cluster`, compared while neither side knows a cluster id."""
    node_id: NodeNumber
    """Node id of the dialler."""
    target_id: NodeNumber
    """Node id that the dialler means to reach."""
    store_id: Identity
    """Identity of the dialler's data directory."""
    boot: Counter
    """How often the dialler has started with this directory."""
    client_address: Address
    """The host:port that the dialler advertises to clients."""
    admitted: bool
    """True once the dialler may vote (rule W5)."""
    purpose: Counter = 0
    """What the connection is for: `MESSAGES` or `STATE`."""
    peer_address: Address = ""
    """host:port at which other servers reach the dialler: a node that lags may not know it yet (rule M1)."""
    authentication: Counter = NO_PROOF
    """How the two sides authenticate: `NO_PROOF` or `SHARED_SECRET`."""
    nonce: MaybeDigest = b""
    """With a shared secret, 32 random bytes that are unique to this connection."""
    batch_format: Counter = 1
    """Newest format of command batches that the dialler reads (rule S4); versions before 2 don't say it."""
    process: Identity = b""
    """16 random bytes per process, to tell apart two processes with the same data directory (rule W5)."""


class Challenge(msgspec.Struct, frozen=True, array_like=True):
    """The reply to `Hello` from a listener that has a shared secret."""

    nonce: Digest
    """32 random bytes that are unique to this connection."""


class Proof(msgspec.Struct, frozen=True, array_like=True):
    """The dialler's reply to a `Challenge`."""

    proof: Digest
    """The result of `proof.caller_proof`."""


class Welcome(msgspec.Struct, frozen=True, array_like=True):
    """Accepts a `Hello`: the dialler may now send messages."""

    node_id: NodeNumber
    """Node id of the listener."""
    store_id: Identity
    """Identity of the listener's data directory."""
    cluster_id: Identity
    """The listener's cluster id; empty while it does not know it."""
    client_address: Address
    """The host:port that the listener advertises to clients."""
    never_met_other: bool
    """True if the listener has never seen another data directory under the dialler's node id (rule W5)."""
    proof: MaybeDigest = b""
    """The result of `proof.answer_proof`; empty without a shared secret."""
    batch_format: Counter = 0
    """Newest batch format that the listener reads; 0 from a version that does not send it."""
    boot: Counter = 0
    process: Identity = b""
    """`boot` and `process` mean the same as in `Hello`, for the listener."""


class Refused(msgspec.Struct, frozen=True, array_like=True):
    """Rejects a `Hello`; the connection closes after it."""

    reason: Reason
    """An error message for the dialler's operator. Truncated to fit when it is encoded."""
    removed_from: Identity = b""
    """The id of the cluster that has permanently excluded the dialler, or empty.

    Either the dialler was removed (rule M1), or the cluster was recovered without it (rule M4).
    """
    proof: MaybeDigest = b""
    """The result of `proof.answer_proof`; empty without a secret or a valid proof from the dialler."""
    copy: bool = False
    """True if another process already runs as the dialler's node, so the dialler must exit (rule W5).

    The proof does not cover this field: an attacker who can forge it in transit can also forge everything
    that follows a `Welcome`.
    """

    def cut(self) -> Refused:
        """Return a copy whose reason fits into a frame."""
        return msgspec.structs.replace(self, reason=self.reason[:REASON_CHARACTERS_MAX])


Greeting: TypeAlias = Hello | Welcome | Refused | Challenge | Proof
