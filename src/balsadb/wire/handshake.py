"""The handshake messages that open a peer connection.

`Hello` is answered by `Welcome` or `Refused`. With a shared secret, a `Challenge` and a `Proof` come in
between, and the answer carries a proof too (`proof.py`).

Fields may be appended to a message but never removed or reordered. Decoders ignore unknown fields, so a newer
node's hello can still be read, and refused for its version with a clear error message. The class names
`Welcome` and `Refused` are part of the protocol, because the proofs cover them.
"""

from __future__ import annotations

from typing import Annotated

import msgspec
from msgspec import Meta

from balsadb.raft.types import NUMBER_MAX

PROTOCOL_VERSION = 1
"""Version of the frame format and the Raft messages. Increment it for any change that a node of the previous
version would misunderstand."""

MESSAGES = 0
"""The `Hello.purpose` of a connection that carries Raft messages."""
STATE = 1
"""The `Hello.purpose` of a connection that carries one snapshot (`transfer.py`)."""
NO_STORE = bytes(16)
"""The `Hello.store_id` of a new node that only checks that it would be let in."""

NO_PROOF = 0
"""The `Hello.authentication` without a shared secret. TLS certificates may authenticate the peer instead."""
SHARED_SECRET = 1
"""Authentication by the HMAC proofs of `proof.py`. A different scheme would get a new number."""

REASON_CHARACTERS_MAX = 500
"""Maximum length of the reason in a `Refused`."""

type NodeNumber = Annotated[int, Meta(ge=1, le=NUMBER_MAX)]
type Counter = Annotated[int, Meta(ge=0, le=NUMBER_MAX)]
type Identity = Annotated[bytes, Meta(max_length=64)]
type Digest = Annotated[bytes, Meta(min_length=32, max_length=32)]
type MaybeDigest = Annotated[bytes, Meta(max_length=32)]
type Address = Annotated[str, Meta(max_length=512)]
type Reason = Annotated[str, Meta(max_length=512)]


class Hello(msgspec.Struct, frozen=True, array_like=True):
    """The first message on a connection, sent by the dialler."""

    protocol_version: Counter
    """The dialler's `PROTOCOL_VERSION`. It is the first field, so that every version can read it."""
    cluster_id: Identity
    """Identity of the cluster; empty while the dialler does not know it (rule W5)."""
    cluster_digest: Identity
    """Hash of the dialler's `--cluster` flag and of the checksum of the backup it was restored from, if any.
    Unless both sides know a cluster id, the listener refuses a dialler whose hash differs from its own."""
    node_id: NodeNumber
    """Node id of the dialler."""
    target_id: NodeNumber
    """Node id that the dialler means to reach."""
    store_id: Identity
    """Identity of the dialler's data directory, or `NO_STORE`."""
    boot: Counter
    """How often the dialler has started with this directory."""
    client_address: Address
    """The host:port that the dialler advertises to clients."""
    admitted: bool
    """True once the dialler may vote (rule W5)."""
    purpose: Counter = 0
    """What the connection is for: `MESSAGES` or `STATE`."""
    peer_address: Address = ""
    """The host:port at which peers reach the dialler. A listener with an outdated list of members may not
    know this address yet (rule M1)."""
    authentication: Counter = NO_PROOF
    """How the two sides authenticate: `NO_PROOF` or `SHARED_SECRET`."""
    nonce: MaybeDigest = b""
    """With a shared secret, 32 random bytes that are unique to this connection."""
    batch_format: Counter = 1
    """The highest feature level, and so batch format, that the dialler supports (rule S4)."""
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
    second: MaybeDigest = b""
    """The same for the other password, while the secret is a password that is being changed."""


class Welcome(msgspec.Struct, frozen=True, array_like=True):
    """Accepts a `Hello`: the dialler may now send messages."""

    node_id: NodeNumber
    """Node id of the listener."""
    store_id: Identity
    """Identity of the listener's data directory."""
    cluster_id: Identity
    """The listener's cluster id; empty if the listener does not know it yet."""
    client_address: Address
    """The host:port that the listener advertises to clients."""
    never_met_other: bool
    """True if the listener has never seen another data directory under the dialler's node id (rule W5)."""
    proof: MaybeDigest = b""
    """The result of `proof.answer_proof`; empty without a shared secret."""
    batch_format: Counter = 0
    """The highest feature level that the listener supports."""
    boot: Counter = 0
    process: Identity = b""
    """`boot` and `process` mean the same as in `Hello`, for the listener."""


class Refused(msgspec.Struct, frozen=True, array_like=True):
    """Rejects a `Hello`; the connection closes after it."""

    reason: Reason
    """An error message for the dialler's operator. Truncated to fit when it is encoded."""
    removed_from: Identity = b""
    """The id of the cluster that has permanently excluded the dialler; empty for any other refusal.

    Either the dialler was removed (rule M1), or the cluster was recovered without it (rule M4).
    """
    proof: MaybeDigest = b""
    """The result of `proof.answer_proof`; empty if there is no shared secret or the dialler's proof
    failed."""
    copy: bool = False
    """True if another process already runs as the dialler's node, so the dialler must exit (rule W5).

    `proof` does not cover this field. That adds no risk: an attacker who can forge the field in transit can
    also forge everything that follows a `Welcome`.
    """

    def cut(self) -> Refused:
        """Return a copy with the reason truncated to fit in a frame."""
        return msgspec.structs.replace(self, reason=self.reason[:REASON_CHARACTERS_MAX])


type Greeting = Hello | Welcome | Refused | Challenge | Proof
