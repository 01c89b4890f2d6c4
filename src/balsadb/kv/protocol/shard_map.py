"""Which shard owns which database, as one shard's log records it (docs/architecture/shards.md).

A database only ever moves from a shard to a new child of it, whose log continues the parent's. So among the
shards that were born with a database, the one with the highest birth index owns it, and two maps merge by
taking the union. The same holds for each hash slot of a *spread* database. A child takes the upper half of
its parent's slots, so a shard keeps its first slot forever, and its range ends where the next one begins.
"""

from __future__ import annotations

import re
from typing import Final

import msgspec
from msgspec.structs import replace

from balsadb.protocol.hash_slots import SLOTS
from balsadb.util.messagepack import Decoder

HOME: Final = "home"
"""The name of the original cluster. It keeps database 0, and orders the changes of users and functions."""
HOME_KEY: Final = "home@0"
SHARDS_MAX: Final = 256
NODES_MAX: Final = 64
"""Limit on the addresses of one shard, and on the newcomers of one parent."""
INDEX_GAP: Final = 10**13
"""More entries than any log has: 30 years at 10,000 a second."""

_NAME: Final = re.compile(r"[a-z0-9][a-z0-9-]{0,39}")
_ADDRESS: Final = re.compile(r"[\w.\-\[\]:%]{1,260}:\d{1,5}", re.ASCII)


class Shard(msgspec.Struct, frozen=True):
    """One Raft group."""

    name: str
    born: int
    """The index of the fence in its parent's log; 0 for home."""
    databases: tuple[int, ...]
    """The databases that it had at its birth."""
    servers: tuple[str, ...] = ()
    """The client addresses of its voters."""
    servers_version: int = 0
    catalog: int = 0
    """The version of the users and functions that it has committed, at least."""
    first_slot: int = 0
    """Above 0 if it was born with only the slots of one database from this one on."""
    divides: bool = False
    """True if the operator lets clients divide commands in that database."""
    restarted: int | msgspec.UnsetType = msgspec.UNSET
    """If it was abandoned, the index at which its new log begins. Otherwise the field is not stored."""

    @property
    def log_start(self) -> int:
        """The index at which its present log begins."""
        return self.born if self.restarted is msgspec.UNSET else self.restarted

    @property
    def key(self) -> str:
        """What identifies the shard, even if two parents have used its name at the same time."""
        return f"{self.name}@{self.born}"


class Newcomer(msgspec.Struct, frozen=True):
    """A node that follows its parent as a learner, to become a member of a new shard."""

    shard: str
    id: int
    peer_address: str
    client_address: str


class Fence(msgspec.Struct, frozen=True):
    """A split that is not decided yet."""

    index: int
    shard: str
    databases: tuple[int, ...]
    nodes: tuple[int, ...]
    prepared: tuple[int, ...] = ()
    """Those of `nodes` that have synced the state at `index`."""
    first_slot: int = 0
    divides: bool = False


class Sweep(msgspec.Struct, frozen=True):
    """A database of which this shard still stores keys of other shards' slots."""

    database: int
    slots: int
    """How many slots its memory limit was meant for."""
    start: bytes = b""
    """No smaller key belongs to another shard."""


class ShardMap(msgspec.Struct, frozen=True):
    """What one shard knows of all. It is empty until the first newcomer joins."""

    family: str = ""
    """Home's cluster id at that time. Only maps of one family merge."""
    own: str = HOME_KEY
    """The key of the shard whose map this is."""
    shards: tuple[Shard, ...] = ()
    """In the order of their birth indexes, so home is the first."""
    newcomers: tuple[Newcomer, ...] = ()
    fence: Fence | None = None
    is_swept: bool = True
    """False while a new shard still has its parent's other databases."""
    sweeps: tuple[Sweep, ...] = ()
    referrals: tuple[tuple[str, str], ...] = ()
    """The names of future shards, each with the key of the shard that its nodes must join instead."""

    def find(self, key: str) -> Shard | None:
        """Return the shard with a key."""
        return next((shard for shard in self.shards if shard.key == key), None)

    def named(self, name: str) -> Shard | None:
        """Return the shard with a name."""
        return next((shard for shard in self.shards if shard.name == name), None)

    @property
    def itself(self) -> Shard:
        """The shard whose map this is."""
        return self.find(self.own) or Shard(HOME, 0, ())

    def ranges(self, database: int) -> list[tuple[range, Shard]]:
        """Return the shards that have slots of a database, each with these, in their order."""
        by_first = {shard.first_slot: shard for shard in self.shards if database in shard.databases}
        starts = [*sorted(by_first), SLOTS]
        return [(range(starts[at], starts[at + 1]), by_first[starts[at]]) for at in range(len(by_first))]

    def owner(self, database: int, slot: int = 0) -> Shard | None:
        """Return the shard that owns a database, or that slot of it; None if the map is empty."""
        return next((shard for slots, shard in self.ranges(database) if slot in slots), None)

    def slots_of(self, shard: Shard, database: int) -> range:
        """Return the slots of a database that a shard owns now."""
        if not self.shards:
            return range(SLOTS)
        return next((slots for slots, one in self.ranges(database) if one.key == shard.key), range(0))

    def stored_slots(self, database: int) -> int:
        """Return the number of slots that this shard's memory limit is for, which falls when a sweep ends."""
        pending = [one.slots for one in self.sweeps if one.database == database]
        return pending[0] if pending else len(self.slots_of(self.itself, database))

    def owned_by(self, shard: Shard) -> tuple[int, ...]:
        """Return the databases of which a shard owns any slot now."""
        return tuple([number for number in shard.databases if self.slots_of(shard, number)])

    def is_spread(self, database: int) -> bool:
        """Tell whether several shards have slots of a database."""
        return any(shard.first_slot and database in shard.databases for shard in self.shards)

    def divides(self, database: int) -> bool:
        """Tell whether clients may divide commands in a database."""
        return any(shard.divides and database in shard.databases for shard in self.shards)

    def is_outdated_by(self, other: ShardMap) -> bool:
        """Tell whether another map shows that this one's log was abandoned (rule D11).

        A shard is also abandoned with its parent, if home did not know of it then.
        """
        own = self.itself
        if other.family != self.family or not own.databases:
            return False
        older = ShardMap(shards=tuple([one for one in other.shards if one.born < own.born]))
        known = other.find(own.key) or older.owner(own.databases[0], own.first_slot)
        return known is not None and known.log_start > own.log_start

    def sweeping(self, before: ShardMap) -> ShardMap:
        """Return a copy with a sweep for each database of which this shard has lost some of the slots."""
        sweeps = {one.database: one for one in self.sweeps}
        owned = self.owned_by(self.itself)
        for number in owned:
            had = len(before.slots_of(before.itself, number))
            if len(self.slots_of(self.itself, number)) < had:
                sweeps[number] = Sweep(number, sweeps[number].slots if number in sweeps else had)
        return replace(self, sweeps=tuple([sweeps[number] for number in owned if number in sweeps]))

    def having(self, shard: Shard) -> ShardMap:
        """Return a copy in which a shard is added or replaced."""
        shards = [*[one for one in self.shards if one.key != shard.key], shard]
        return replace(self, shards=tuple(sorted(shards, key=lambda one: (one.born, one.name))))

    def merged(self, other: ShardMap) -> ShardMap:
        """Return a copy with what another map knows of the shards, except this shard's catalog version."""
        merged = self
        for theirs in other.shards:
            ours = merged.find(theirs.key) or theirs
            newer = max(ours, theirs, key=lambda one: (one.log_start, one.servers_version))
            catalog = ours.catalog if ours.key == self.own else max(ours.catalog, theirs.catalog)
            merged = merged.having(replace(newer, catalog=catalog, divides=ours.divides or theirs.divides))
        return merged


_DECODER: Final = Decoder(ShardMap)


def encode_map(shards: ShardMap) -> bytes:
    """Return the stored form of a map; empty for the empty map."""
    return msgspec.msgpack.encode(shards) if shards.shards else b""


def decode_map(data: bytes) -> ShardMap:
    """Decode the output of `encode_map`. Raises MsgspecError if it is malformed or exceeds a limit."""
    found = _DECODER.decode(data) if data else ShardMap()
    if len(found.shards) > SHARDS_MAX or not all(_is_sound(shard) for shard in found.shards):
        raise msgspec.ValidationError("a shard is malformed, or there are too many")
    return found


def _is_sound(shard: Shard) -> bool:
    numbers = shard.born, shard.log_start, shard.servers_version, shard.catalog
    return (
        is_shard_name(shard.name)
        and all(0 <= number < 2**62 for number in numbers)
        and 0 <= shard.first_slot < (SLOTS if len(shard.databases) == 1 else 1)
        and len(shard.servers) <= NODES_MAX
        and all(is_address(server) for server in shard.servers)
    )


def is_shard_name(text: str) -> bool:
    """Tell whether a shard can have this name."""
    return _NAME.fullmatch(text) is not None


def is_address(text: str) -> bool:
    """Tell whether a text can be HOST:PORT, and has no separator of the replies that list addresses."""
    return _ADDRESS.fullmatch(text) is not None
