"""What a state says besides its keys: of which entry it is, and everything else that is replicated."""

from __future__ import annotations

from typing import Final

import msgspec

from balsadb.errors import LocalFault
from balsadb.kv.protocol.features import ROBUST
from balsadb.lua import Kept
from balsadb.util.messagepack import Decoder

STATE_VERSION: Final = 7
"""Newest version of everything in a checkpoint. One that is not known stops the node with a sentence."""
STATE_VERSION_WITHOUT_ROBUST: Final = 6
"""The same where the members have not agreed on `features.ROBUST` yet; older nodes can read that."""
STATE_VERSION_WITHOUT_TYPES: Final = 4
"""The same where the members have not agreed on `features.TYPES` either."""
STATE_VERSION_WITHOUT_USERS: Final = 3
"""The same where there has never been a user besides `default` either."""


class StateMetadata(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """All replicated state besides the keys, as of `index` (rule C2)."""

    version: int
    index: int
    """Applied index; the keys of the same checkpoint are those right after this entry."""
    term: int
    """Term of that entry."""
    log_time_ms: int
    """Log time there: a node that leads after an install must not stamp less."""
    members: tuple[int, ...]
    """Voters and learners in force, sorted."""
    configuration: bytes
    """The configuration in force as its entry carried it; empty before the first MEMBERSHIP entry."""
    origins: tuple[tuple[int, int, int], ...]
    """(node, boot, last sequence), by node (rule P2)."""
    digests: tuple[tuple[int, bytes], ...]
    """(index, hex digest) of the digests that can still be asked for, ascending (rule S8)."""
    keys: int = 0
    """Number of keys."""
    term_time_ms: int = 0
    """Log time of the first entry of `term`: sessions live at least one ttl from then on (rule S6)."""
    users: bytes = b""
    """All users as `kv.apply.acl` encodes them; empty while there has never been one."""
    level: int = 0
    """The feature level (`kv.protocol.features`); 0 where older nodes must be able to read this."""
    databases: tuple[tuple[int, int, int], ...] = ()
    """(generation, keys, pages) of each database; for keys of generation 0 see `Databases`."""
    births: int = 0
    """Number of the collection that got pages last, and of the generation that began last."""
    scripts: tuple[tuple[bytes, bool], ...] = ()
    """Scripts as `Scripts.plain` returns them."""
    ahead_ms: int = 0
    """How far log time is ahead of the true time (rule S6)."""
    libraries: tuple[Kept, ...] = ()
    """Libraries of functions."""
    events: int = 0
    """Classes of keyspace events that clients want to hear of (`kv.protocol.event_classes`)."""
    kinds: tuple[tuple[int, ...], ...] = ()
    """How many collections of each kind each database has."""
    checksum: int = 0
    """Of the effects of all entries since feature level 4 (`kv.state.checksum`)."""
    appliers: bytes = b""
    """The newest appliers as their entry carried them (`replica.appliers`); empty before the first."""
    expiry_paused_ms: int = 0
    """Until which log time nothing that is due is removed, because that has raised (rule S9)."""


_DECODER: Final = Decoder(StateMetadata)
_FIELDS_WITHOUT_ROBUST: Final = StateMetadata.__struct_fields__.index("checksum")


def decode_bookkeeping(data: bytes) -> StateMetadata:
    """Return what `encode_bookkeeping` encoded. Raises LocalFault for anything else."""
    try:
        found = _DECODER.decode(data)
    except msgspec.MsgspecError as error:
        raise LocalFault(f"the state's bookkeeping can't be read: {error}") from error
    if not STATE_VERSION_WITHOUT_USERS <= found.version <= STATE_VERSION:
        raise LocalFault(
            f"the state on disk has version {found.version} and this BalsaDB reads version {STATE_VERSION}. "
            "Start the BalsaDB that wrote it."
        )
    return found


def encode_bookkeeping(bookkeeping: StateMetadata) -> bytes:
    """Return the bookkeeping as it stands in a checkpoint."""
    if bookkeeping.version < STATE_VERSION:
        return msgspec.msgpack.encode(msgspec.structs.astuple(bookkeeping)[:_FIELDS_WITHOUT_ROBUST])
    return msgspec.msgpack.encode(bookkeeping)


def version_of(users: bytes, level: int) -> int:
    """Return which version a state has: the oldest that says everything."""
    if level:
        return STATE_VERSION if level >= ROBUST else STATE_VERSION_WITHOUT_ROBUST
    return STATE_VERSION_WITHOUT_TYPES if users else STATE_VERSION_WITHOUT_USERS
