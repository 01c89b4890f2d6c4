"""The metadata of a checkpoint: its log position, and all replicated state except keys and sessions."""

from __future__ import annotations

from typing import Final

import msgspec

from balsadb.errors import LocalFault
from balsadb.kv.protocol.features import NEWEST, OLDEST_SERVED
from balsadb.kv.store.usage import PlainUsage
from balsadb.lua import Kept
from balsadb.util.messagepack import Decoder

_VERSION_ABOVE_LEVEL: Final = 3
"""From feature level 3 on, each feature level has its own state format version, which is so much higher."""
STATE_VERSION: Final = NEWEST + _VERSION_ABOVE_LEVEL
"""Newest version of the on-disk state format. A node that finds an unknown version stops with an error
message."""
_OLDEST_VERSION: Final = 3
"""The state format version of release 0.1.0."""


class StateMetadata(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """All replicated state besides the keys and sessions, as of `index` (rule C2)."""

    version: int
    index: int
    """Applied index. The checkpoint's keys are the state right after this entry."""
    term: int
    """Term of the entry at `index`."""
    log_time_ms: int
    """Log time at `index`. A node that leads after installing a snapshot must not stamp an earlier time."""
    members: tuple[int, ...]
    """Current voters and learners, sorted."""
    configuration: bytes
    """The current configuration, encoded as in its log entry; empty before the first MEMBERSHIP entry."""
    origins: tuple[tuple[int, int, int], ...]
    """(node, boot, sequence number) of the last applied batch of each origin, sorted by node (rule P2)."""
    digests: tuple[tuple[int, bytes], ...]
    """(index, hex digest) of the digests that can still be queried, ascending (rule S8)."""
    keys: int = 0
    """Number of records: the keys of all databases, and the pages of collections."""
    term_time_ms: int = 0
    """Log time of the first entry of `term`. Every session lives at least one TTL from then on (rule S6)."""
    users: bytes = b""
    """All users as `kv.apply.acl` encodes them; empty if there has never been a user besides `default`."""
    level: int = 0
    """The feature level (`kv.protocol.features`); 0 until the cluster first raises it."""
    databases: tuple[tuple[int, int, int], ...] = ()
    """(generation, key count, page count) of each database. The key count of generation 0 is not kept here
    (`Databases.keys`)."""
    births: int = 0
    """The last id allocated to a collection or a generation (`Databases`)."""
    scripts: tuple[tuple[bytes, bool], ...] = ()
    """The cached scripts: each one's source, and whether it was added by SCRIPT LOAD."""
    ahead_ms: int = 0
    """How far log time is ahead of wall-clock time (rule S6)."""
    libraries: tuple[Kept, ...] = ()
    """The libraries of FUNCTION LOAD."""
    events: int = 0
    """Enabled classes of keyspace notifications (`kv.protocol.event_classes`)."""
    kinds: tuple[tuple[int, ...], ...] = ()
    """How many collections of each type each database has."""
    checksum: int = 0
    """Running checksum of the changes made by all entries since feature level 4 (`kv.state.checksum`)."""
    appliers: bytes = b""
    """The encoded list of the processes that may apply entries (`replica.recovery.appliers`)."""
    expiry_paused_ms: int = 0
    """Log time until which active expiry is paused because it raised an exception (rule S9)."""
    settings: tuple[tuple[bytes, bytes], ...] = ()
    """(name, value) of each cluster-wide setting that was set (`kv.state.cluster_settings`)."""
    usage: PlainUsage | None = None
    """The size of each database and its number of keys with a TTL; None if they were never counted."""
    shards: bytes = b""
    """The encoded shard map (`kv.protocol.shard_map`). From here on, trailing empty fields are not stored."""
    removals: bytes = b""
    """The encoded trace of removed keys (`kv.state.removals`)."""
    pruning: tuple[bytes | None, int, int] | None = None
    """`unpruned`, `expiry_entries` and `extended_ttls` of `Databases`; None before the first pass."""


_DECODER: Final = Decoder(StateMetadata)
_FIELDS_WITHOUT_SHARDS: Final = StateMetadata.__struct_fields__.index("shards")


def decode_metadata(data: bytes) -> StateMetadata:
    """Decode stored metadata. Raises LocalFault if it is corrupt or has an unknown version."""
    try:
        found = _DECODER.decode(data)
    except msgspec.MsgspecError as error:
        raise LocalFault(f"the state's metadata can't be read: {error}") from error
    if not _OLDEST_VERSION <= found.version <= STATE_VERSION:
        raise LocalFault(
            f"the state on disk has version {found.version} and this BalsaDB reads version {STATE_VERSION}. "
            "Start the BalsaDB that wrote it."
        )
    return found


def encode_metadata(metadata: StateMetadata) -> bytes:
    """Encode metadata for a checkpoint."""
    fields = list(msgspec.structs.astuple(metadata))
    while len(fields) > _FIELDS_WITHOUT_SHARDS and not fields[-1]:
        fields.pop()
    return msgspec.msgpack.encode(fields)


def state_version(level: int) -> int:
    """Return the format version in which a state of this feature level is written."""
    return max(level, OLDEST_SERVED) + _VERSION_ABOVE_LEVEL
