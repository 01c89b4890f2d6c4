"""Which databases and slots this shard serves (rules D1, D8), and which commands have used several."""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol.shard_map import HOME_KEY, Shard, ShardMap, encode_map
from balsadb.kv.store.databases import DATABASES
from balsadb.protocol.errors import FENCED
from balsadb.protocol.hash_slots import key_slot
from balsadb.protocol.reply import ErrorReply

type Crossings = dict[tuple[bytes, int, int], int]
"""For a command's name and two databases, the log time at which it last used both."""


class SlotTraffic:
    """The commands that this node has seen use several slots, while nodes wait for a new shard."""

    def __init__(self) -> None:
        self.is_wanted = False
        """Set on those nodes, which also see the part of the log from before they joined."""
        self.seen: dict[tuple[bytes, int, bool], int] = {}
        """For a kind of command, its database and whether clients can divide it, the latest log time."""

    def note(self, what: bytes, database: int, is_divisible: bool, time_ms: int) -> None:
        """Record a command."""
        self.seen[what, database, is_divisible] = time_ms


def elsewhere(database: int, owner: Shard) -> ErrorReply:
    """Return the error for a command that was sent to the wrong shard. Our clients parse it."""
    text = (
        f"ELSEWHERE database {database} is in shard {owner.key} at {','.join(owner.servers)}; "
        "connect there or through balsadb proxy; nothing was done"
    )
    return ErrorReply(text.encode(), by_node=True)


class Slots:
    """This shard's part of a spread database."""

    def __init__(self, shards: ShardMap, database: int) -> None:
        owned = shards.slots_of(shards.itself, database)
        self.first: int = owned.start
        self.end: int = owned.stop
        self.word = b"%d-%d" % (self.first, self.end - 1)
        """The range as SLOTS.READ names it."""
        self.unswept = next((one.start for one in shards.sweeps if one.database == database), None)
        """The key from which on some may belong to other shards; None if none does."""
        self._database = database
        self._map = shards

    def has(self, name: bytes) -> bool:
        """Tell whether the slot of a key or shard channel is one of these."""
        return self.first <= key_slot(name) < self.end

    def refuse(self, slot: int) -> ErrorReply | None:
        """Return the error for a command in a slot, unless this shard has that."""
        if self.first <= slot < self.end:
            return None
        owner = self._map.owner(self._database, slot)
        assert owner is not None
        if self._database == 0 and owner.servers:
            host, _, port = owner.servers[0].rpartition(":")
            return ErrorReply(b"MOVED %d %b" % (slot, f"{host.strip('[]')}:{port}".encode()), by_node=True)
        text = (
            f"ELSEWHERE slot {slot} of database {self._database} is in shard {owner.key} at "
            f"{','.join(owner.servers)}; connect through balsadb proxy; nothing was done"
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
        self.slots: list[Slots | None] = [None] * DATABASES
        """For each spread database of which this shard has a part, that part."""
        self.spread = 0
        """A bit for each of those."""
        for number in range(DATABASES):
            owner = shards.owner(number)
            if owner is not None and not shards.slots_of(shards.itself, number):
                self.refusals[number] = elsewhere(number, owner)
                self.foreign |= 1 << number
                continue
            if shards.is_spread(number):
                self.slots[number] = Slots(shards, number)
                self.spread |= 1 << number
            if shards.fence is not None and number in shards.fence.databases:
                self.refusals[number] = FENCED
                self.fenced |= 1 << number
        self.closed = self.foreign | self.fenced | self.spread
        """A bit for each database that no command may use together with another."""
        self.guarded = (1 << DATABASES) - 1 if shards.newcomers else self.closed
        """A bit for each database whose commands `kv.apply.foreign` must see."""
        self.is_child = shards.own != HOME_KEY
        self.relayed = self.spread if shards.itself.first_slot else 0
        """A bit for the spread database whose channels are in another shard, if there is one."""
        self.holds_others = shards.fence is not None or not shards.is_swept
        """True while the store has keys that another shard may have too, so that none may expire."""
        kept = [(one.first, one.end) for one in self.slots if one is not None]
        self.dropped = (self.foreign, kept) if shards.is_swept and not shards.sweeps else None
        """Changes whenever this shard has deleted the keys of others; None while it has some."""
        self.restarts = [one.log_start for one in shards.shards if one.log_start != one.born]
        """Changes whenever a shard is abandoned."""
        catalog = shards.itself.catalog
        self.behind = [] if self.is_child else [one.name for one in shards.shards if one.catalog < catalog]
        """At home, the shards that are not known to have the newest users and functions (rule D6)."""

    def narrowed(self, before: Ownership) -> int:
        """Return a bit for each database of which this shard has lost some slots, and kept others."""
        ends = [[one and one.end for one in ownership.slots] for ownership in (self, before)]
        return sum([1 << at for at in range(DATABASES) if ends[0][at] != ends[1][at]]) & self.spread

    def moved(self, database: int) -> ErrorReply | None:
        """Return the error for a command that concerns a whole shard, such as SUBSCRIBE or CONFIG SET.

        Database 0 is what a client has without SELECT, so it stands for the shard that the client has called.
        """
        return self.refusals[database] if database and self.foreign >> database & 1 else None


UNSPLIT: Final = Ownership(ShardMap())
