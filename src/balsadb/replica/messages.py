"""The messages between nodes that are not Raft's."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from balsadb.raft.messages import Addressed, Message, Number

CHECKSUM_BYTES_MAX = 16 * 1024
"""Size limit of the checksums in one `ApplyReport`."""
CHANNEL_BYTES_MAX = 64 * 1024
"""Size limit of a name in a `SubscriberReport`. Subscribers of longer names count only on their own node."""
USED_KEYS_MAX = 8_192
"""The most keys in one `KeyUses`."""


class ApplyReport(Addressed, frozen=True, tag=17, kw_only=True):
    """The apply progress and checksums of the sender's state machine (rules S9, S10)."""

    boot: Number
    sequence: Number
    """Numbers the reports within a boot, so that a delayed one is recognized as stale."""
    commit: Number = 0
    applied: Number = 0
    """The sender's applied index."""
    reached: Number = 0
    """The highest index that this process has ever applied; above `applied` after a rollback."""
    returned: Number = 0
    """The sender has given up any permission to apply entries that the log granted it at or before this index
    (`replica/recovery/appliers.py`)."""
    failed: Number = 0
    """Index of the entry at which the sender is stuck because applying it raised; 0 for none."""
    position: Number = 0
    """Position of the failed command within the entry `failed`."""
    verdicts: Number = 0
    """Number of verdicts on the entry `failed` that were in force on the sender when that entry raised."""
    forced: bool = False
    """True if the entry `failed` has not run at all, because an operator named it in `--skip-entry`."""
    diverged: bool = False
    donor: Number = 0
    """The node from which the sender wants a snapshot; 0 for none."""
    checksums: Annotated[bytes, Meta(max_length=CHECKSUM_BYTES_MAX)] = b""
    """The state checksum after each of the newest entries up to `applied`: 4 bytes each, little endian."""
    disk_full: bool = False
    """True if only the reserve is left on the sender's disk (`replica/space/room.py`)."""
    disk_room: Number = 0
    """How many bytes one request may add to the sender's disk; 0 if that is unknown."""
    disk_behind: bool = False
    """True if the sender's unapplied entries take so much of its disk that new writes should wait."""
    is_idle: bool = False
    """True if the sender has answered no client lately (`replica/writes/pacer.py`)."""
    complete_ms: Number = 0
    """A standby has on its disk all writes that were acknowledged before this log time (rule M7)."""


type ChannelCount = tuple[
    Annotated[int, Meta(ge=0, le=2)], Annotated[bytes, Meta(max_length=CHANNEL_BYTES_MAX)], Number
]
"""The kind of a subscription (channel, pattern or shard channel), its name, and its number of subscribers."""


class SubscriberReport(Addressed, frozen=True, tag=18, kw_only=True):
    """Changes in the numbers of the sender's Pub/Sub subscribers. Its `term` is 0."""

    boot: Number
    sequence: Number
    """Numbers the reports to one receiver within a boot, so that a lost one is noticed."""
    fresh: bool = False
    """True if the receiver must forget the counts of earlier reports."""
    missed: bool = False
    """True if the sender has missed a report of the receiver, and asks for all counts again."""
    counts: tuple[ChannelCount, ...] = ()


class KeyUses(Addressed, frozen=True, tag=19):
    """Tells the leader which keys a follower's reads have used, for the eviction policies.

    It is sent only while there is a memory limit.
    """

    names: Annotated[tuple[bytes, ...], Meta(max_length=USED_KEYS_MAX)]
    """Storage keys."""


type PeerMessage = Message | ApplyReport | SubscriberReport | KeyUses
"""All that one node sends to another."""
