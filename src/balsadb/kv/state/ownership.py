"""Which databases this shard serves (rule D1), and which commands have used several."""

from __future__ import annotations

from typing import Final, TypeAlias

from balsadb.kv.protocol.errors import FENCED
from balsadb.kv.protocol.reply import ErrorReply
from balsadb.kv.protocol.shard_map import HOME_KEY, Shard, ShardMap, encode_map
from balsadb.kv.store.databases import DATABASES

Crossings: TypeAlias = dict[tuple[bytes, int, int], int]
"""For a command's name and two databases, the log time at which it last used both."""


def elsewhere(database: int, owner: Shard) -> ErrorReply:
    """Return the error for a command that was sent to the wrong shard. Our clients parse it."""
    text = (
        f"ELSEWHERE database {database} is in shard {owner.key} at {','.join(owner.servers)}; "
        "connect there or through balsadb proxy; nothing was done"
    )
    return ErrorReply(text.encode(), by_node=True)


class Ownership:
    """A `ShardMap`, with what commands need of it. Immutable."""

    def __init__(self, shards: ShardMap) -> None:
        self.map = shards
        self.data = encode_map(shards)
        """What checkpoints store."""
        self.refusals: list[ErrorReply | None] = [None] * DATABASES
        """The error for the commands of each database; None if it is served."""
        self.foreign = 0
        """A bit for each database of another shard."""
        self.fenced = 0
        """A bit for each database of an undecided split."""
        for number in range(DATABASES):
            owner = shards.owner(number)
            if owner is not None and owner.key != shards.own:
                self.refusals[number] = elsewhere(number, owner)
                self.foreign |= 1 << number
            elif shards.fence is not None and number in shards.fence.databases:
                self.refusals[number] = FENCED
                self.fenced |= 1 << number
        self.closed = self.foreign | self.fenced
        self.is_child = shards.own != HOME_KEY
        self.holds_others = shards.fence is not None or not shards.is_swept
        """True while the store has keys that another shard may have too, so that none may expire."""
        catalog = shards.itself.catalog
        self.behind = [] if self.is_child else [one.name for one in shards.shards if one.catalog < catalog]
        """At home, the shards that are not known to have the newest users and functions (rule D6)."""

    def moved(self, database: int) -> ErrorReply | None:
        """Return the error for a command that concerns a whole shard, such as SUBSCRIBE or CONFIG SET.

        Database 0 is what a client has without SELECT, so it stands for the shard that the client has called.
        """
        return self.refusals[database] if database and self.foreign >> database & 1 else None


UNSPLIT: Final = Ownership(ShardMap())
