"""Whether the states of some shards have each database and slot exactly once (rule D7)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import reduce
from typing import NamedTuple

from balsadb.errors import UsageError
from balsadb.kv.protocol.shard_map import Shard, ShardMap
from balsadb.kv.store.databases import DATABASES
from balsadb.storage.backup.merged import MergedState
from balsadb.storage.backup.parts import MissingShard, Part


class Lack(NamedTuple):
    """A shard of which a state is needed, or a newer one."""

    shard: Shard
    problem: str


class Coverage:
    """Ignores a state from before its shard was abandoned, and the map of that state."""

    def __init__(self, parts: Collection[Part], without: Mapping[str, str]) -> None:
        """`without` has the names of the shards to leave out, each with its `MissingShard.reason`."""
        stale = [part for part in parts if any(part.map.is_outdated_by(other.map) for other in parts)]
        current = sorted([part for part in parts if part not in stale], key=lambda part: part.shard.born)
        self._stale = {part.shard.key for part in stale}
        self._without = without
        self._parts = [part for part in current if part.shard.name not in without]
        self.known = reduce(ShardMap.merged, [part.map for part in current])

    def find_lack(self) -> Lack | None:
        """Return what is needed next; None once each slot has one owner, or is left out."""
        for number, slot, shard, owners in self._ranges():
            what = f"slot {slot} of " * self.known.is_spread(number) + f"database {number}"
            if len(owners) > 1:
                # `balsadb recover` has lost a split, of which the parent soon learns again.
                both = f"the shards {owners[0].name} and {owners[1].name}"
                return Lack(self.known.find(owners[0].key) or owners[0], f"{both} both have {what}")
            if not owners and shard.name not in self._without:
                if shard.key in self._stale:
                    return Lack(shard, f"the data of the shard {shard.name} is from before it was abandoned")
                return Lack(shard, f"the shard {shard.name}, which has {what}, is missing")
        return None

    def merge(self) -> MergedState:
        """Return the merged state, once nothing is lacking. Raises UsageError for a wrong `without`."""
        check_names(self._without, self.known)
        if not self._parts:
            raise UsageError("--without leaves no shard")
        absent = {shard.key: shard for _, _, shard, owners in self._ranges() if not owners}
        missing = [
            MissingShard(
                shard.name, self.known.owned_by(shard), shard.log_start, self._without.get(shard.name, "")
            )
            for shard in absent.values()
        ]
        return MergedState(self._parts, missing)

    def _ranges(self) -> Iterator[tuple[int, int, Shard, list[Shard]]]:
        """Yield each range's database, first slot and shard, and the shards whose states own it."""
        for number in range(DATABASES):
            for slots, shard in self.known.ranges(number):
                owners = [part.shard for part in self._parts if slots.start in part.slots(number)]
                yield number, slots.start, shard, owners


def check_names(without: Iterable[str], known: ShardMap) -> None:
    """Raise UsageError unless each name is that of a shard."""
    for name in without:
        if len(known.shards) < 2:
            raise UsageError(f"--without {name}: this cluster has no shards")
        if known.named(name) is None:
            raise UsageError(
                f"--without {name}: the shards are {', '.join(one.name for one in known.shards)}"
            )
