"""What a node tells other nodes, clients and the command line about shards."""

from __future__ import annotations

import msgspec

from balsadb.kv.protocol.shard_map import ShardMap
from balsadb.protocol.reply import Reply

ASK_FOR_REPORT = b"RAFT", b"SHARDS"
ASK_FOR_TRAFFIC = b"RAFT", b"TRAFFIC"
TRACKING = "CLIENT TRACKING"
"""The `Crossing` of a client that gets invalidations for another database than its own."""
NOTIFICATIONS = "keyspace notifications"
"""The `SlotUse` of a subscriber, which would get only those of one shard."""
HOME_REPLACED_REASON = "this shard's home was replaced by another cluster"
HOME_REPLACED_ADVICE = (
    "Use the cluster at home's addresses, and stop this shard's nodes. They keep their data for "
    "balsadb restore DIR DIR ... --without home, and serve again if the old home comes back."
)
ABANDONED_REASON = "this node has the old data of a shard that was abandoned"
ABANDONED_ADVICE = "Started with --shard, it sets that data aside and joins the shard again."


class Standing(msgspec.Struct, frozen=True):
    """What the balancing of leaders needs to know of a node."""

    id: int
    boot: int
    term: int
    is_leader: bool
    is_ready: bool
    """True if a leader could hand over now, or a follower take over."""
    is_pinned: bool
    """True if an operator has named the leader of this term."""
    has_resigned: bool
    """True if the node has lately handed over for an operator, or for a fault such as a slow disk."""


class Report(msgspec.Struct, frozen=True):
    """The reply to RAFT SHARDS: one node's applied state, which may be stale."""

    cluster_id: str
    applied_index: int
    map: ShardMap
    received_bytes: int = 0
    snapshot_bytes: int = 0
    """The size of the snapshot that the node is receiving, if any."""
    former: tuple[str, ...] = ()
    """The ids that the cluster had before its recoveries."""
    ancestors: tuple[str, ...] = ()
    """Those, and the ids of the clusters that it was restored from."""
    is_home_replaced: bool = False
    standing: Standing | None = None
    level: int = 0
    """Its feature level; 0 from release 0.7.0."""

    def is_of(self, family: str) -> bool:
        """Tell whether the node belongs to a family. Home may lack its map after a start or a recovery."""
        return family in ([self.map.family] if self.map.shards else [self.cluster_id, *self.former])


class Crossing(msgspec.Struct, frozen=True):
    """A kind of command, or of message, that has used two databases."""

    what: str
    one: int
    other: int
    seconds_ago: int


class SlotUse(msgspec.Struct, frozen=True):
    """A kind of command, or of client, that has used several slots of a database."""

    what: str
    database: int
    is_divisible: bool
    seconds_ago: int


class PlainClient(msgspec.Struct, frozen=True):
    """A connection that would not follow its database to another shard."""

    address: str
    name: str
    database: int


class Traffic(msgspec.Struct, frozen=True):
    """The reply to RAFT TRAFFIC: what one node has seen that a split could break."""

    crossings: tuple[Crossing, ...]
    clients: tuple[PlainClient, ...]
    slot_uses: tuple[SlotUse, ...] = ()


def read_report(reply: object) -> Report | None:
    """Decode a reply to RAFT SHARDS; None if it is anything else."""
    return _read(reply, Report)


def read_traffic(reply: object) -> Traffic | None:
    """Decode a reply to RAFT TRAFFIC; None if it is anything else."""
    return _read(reply, Traffic)


def _read[T](reply: object, kind: type[T]) -> T | None:
    try:
        return msgspec.json.decode(reply, type=kind) if isinstance(reply, bytes) else None
    except msgspec.MsgspecError, RecursionError, UnicodeDecodeError:
        return None


def directory_of(shards: ShardMap, cluster_id: str) -> Reply:
    """Return the directory of shards that a client gets in the reply to CLERK HELLO.

    It has the id that all shards of this cluster share, this shard's key, and a row for each shard.
    """
    rows: list[Reply] = [
        [one.key.encode(), [*one.databases], ",".join(one.servers).encode(), one.first_slot, int(one.divides)]
        for one in shards.shards
    ]
    return [(shards.family or cluster_id).encode(), shards.own.encode(), rows]
