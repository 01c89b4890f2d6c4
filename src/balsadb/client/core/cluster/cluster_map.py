"""What the clients of one process have learned about a cluster.

A program has many connections, and uses them one after another. If each had to find out on its own that a
node is silent, the program would wait once per connection.

Threads share a map without a lock: every update is one assignment.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable
from itertools import count
from math import inf
from typing import Final, NamedTuple

from balsadb.client.core.call import Address
from balsadb.client.core.cluster.follower_use import FollowerUse
from balsadb.client.core.cluster.hello import Hello, Origin, ShardRow
from balsadb.client.core.cluster.lineage import Sightings
from balsadb.client.core.cluster.unanswered import Unanswered
from balsadb.client.protocol.history import History
from balsadb.protocol.hash_slots import SLOTS

MEMBERS_MAX: Final = 64
"""A member list longer than this is ignored as implausible."""
AVOID_SECONDS: Final = 10.0
"""How long a silent server is tried last, unless a handshake with it succeeds."""
DOWN_SECONDS: Final = 15.0
"""How long a circuit breaker stays open, unless a probe closes it or keeps it open."""
SHARDS_MAX: Final = 1_024
_DIGITS_MAX: Final = 19


class Shard:
    """The map's entry for one shard."""

    def __init__(self) -> None:
        self.members: list[Address] = []
        """The members that a server last reported, the leader first. Replaced, never modified."""
        self.hints: list[Address] = []
        """The addresses of this shard that another one has last reported."""
        self.asked_at = -inf
        """When a client last asked for the members."""
        self.reachable: frozenset[Address] = frozenset()
        """The members whose last handshake succeeded."""
        self.is_failing = False
        """True if a client has tried all members in vain, since a command last got a final reply."""
        self.history = History()
        self.log_start = 0
        """The highest `Origin.log_start` that one of its nodes has reported."""
        self.sightings = Sightings()
        self.locked: frozenset[Address] | None = None
        """The members that demand a login, of a cluster that is known to need none; else None."""
        self.follower_use = FollowerUse()
        self.down_until = -inf
        """Until this time, the calls of clients with a circuit breaker fail at once."""

    def is_minority(self, addresses: frozenset[Address]) -> bool:
        """Tell whether these are the addresses of too few members to speak for the shard."""
        return addresses.issubset(self.members) and 2 * len(addresses) <= len(self.members)

    def needs_no_login(self) -> None:
        """Record a handshake that has succeeded without a login."""
        self.locked = frozenset()

    def doubt_lock(self, address: Address) -> bool:
        """Tell whether a server that demands a login may be foreign, since this shard has needed none."""
        locked = self.locked
        if locked is not None:
            locked |= {address}
            self.locked = locked if self.is_minority(locked) else None
        return self.locked is not None

    def open_breaker(self, now: float) -> None:
        """Record that a call or a probe has timed out."""
        self.down_until = now + DOWN_SECONDS

    def close_breaker(self) -> None:
        """Let calls try the shard again."""
        self.down_until = -inf

    def end_history(self, version: int) -> None:
        """Note that another log has taken the place of this shard's, at a version of the map."""
        self.history.is_over = True
        self.history = History(version)
        self.sightings = Sightings()
        self.members = []
        self.hints = []


class Spread(NamedTuple):
    """How a database's slots are divided among shards."""

    starts: tuple[int, ...]
    """The first slot of each shard, ascending."""
    divides: bool
    """True if the operator lets clients divide commands."""

    def start_of(self, slot: int) -> int:
        """Return the first slot of the shard that has a slot."""
        return self.starts[bisect_right(self.starts, slot) - 1]

    def ranges(self) -> list[range]:
        """Return the slots of each shard."""
        return list(map(range, self.starts, (*self.starts[1:], SLOTS), strict=False))


class ClusterMap:
    """Which shard has which database or slot, where its members are, and which servers are silent."""

    def __init__(
        self, log: Callable[[str], object] = lambda message: None, warn: Callable[[str], object] | None = None
    ) -> None:
        """`log` reports a change of the cluster, and without `warn` also a reply of an unexpected shard."""
        self.version = 0
        """Changes with all news of members or owners, so that clients look up their server again."""
        self.replacements = 0
        """How often the cluster or a shard was left for another, such as a restored one."""
        self.root = Shard()
        """The shard at the addresses that the program was given."""
        self.cluster_id = b""
        """The id that all shards share; empty until a server has reported it."""
        self.spreads: dict[int, Spread] = {}
        """The spread databases. Replaced, never modified."""
        self.silent: dict[Address, float] = {}
        """When each server was last found silent. Replaced, never modified."""
        self.unanswered = Unanswered()
        self._log = log
        self._warn: Callable[[str], object] | None = warn or log
        self._versions = count(1)
        self._shards: dict[bytes, Shard] = {}
        self._owners: dict[tuple[int, int], tuple[int, Shard]] = {}
        """By database and first slot, the youngest shard that was born with it, after the birth's index."""
        self._dividing: set[int] = set()

    # ------------------------------------------------------------------ shards

    def owner(self, database: int, slot: int = 0) -> Shard:
        """Return the shard of a database, or of that slot of it."""
        spread = self.spreads.get(database)
        found = self._owners.get((database, 0 if spread is None else spread.start_of(slot)))
        return self.root if found is None else found[1]

    def any_shard(self, shard: Shard, has_failed: bool) -> Shard:
        """Return a shard that is not failing: preferably this one, or the next one if it `has_failed`."""
        shards = list(self._shards.values())
        if has_failed:
            shard = shards[(shards.index(shard) + 1) % len(shards)] if shard in shards else self.root
        return next((one for one in (shard, *shards) if not one.is_failing), shard)

    def find(self, key: bytes) -> Shard:
        """Return the shard with a key."""
        return self._shards.get(key) or self._shards.setdefault(key, Shard())

    def warn_once(self, message: str) -> None:
        """Report the first reply that comes from another shard than the program may expect."""
        warn = self._warn
        self._warn = None
        if warn is not None:
            warn(message)

    def home_members(self) -> list[Address]:
        """Return the members of the first shard, at whose addresses a backup is restored."""
        return next((shard.members for key, shard in list(self._shards.items()) if key.endswith(b"@0")), [])

    def members_outside(self, shard: Shard) -> list[Address]:
        """Return the members of all other shards."""
        return [one for other in list(self._shards.values()) if other is not shard for one in other.members]

    def learn(self, hello: Hello, asked: Shard, refresh: bool) -> Shard:
        """Learn from a node of this cluster, and return its shard, which usually is `asked`.

        Members that are known already are replaced only with `refresh`.
        """
        origin = hello.origin
        if origin is not None and origin.family:
            if origin.family != self.cluster_id:  # the first contact, or the client has changed its cluster
                self._shards = {origin.shard: self.root}
                self.root.log_start = 0
                self._owners = {}
                self._dividing = set()
                self.cluster_id = origin.family
                self._changed()
            asked = self.find(origin.shard)
            asked.log_start = max(asked.log_start, origin.log_start)
            for row in hello.shards:
                self.learn_shard(row, row.key != origin.shard)
            self._find_spreads()
            if origin.id and origin.id not in self._ids():  # a node that is being split off has its parent's
                asked.history.id = origin.id
        if (refresh or not asked.members) and 0 < len(hello.members) <= MEMBERS_MAX:
            asked.members = hello.members
            self.unanswered.forget(hello.members[0])
            self._changed()
        return asked

    def learn_shard(self, row: ShardRow, with_addresses: bool = True) -> None:
        """Learn what a node says about one shard."""
        number = row.key.rpartition(b"@")[2]
        if not number.isdigit() or len(number) > _DIGITS_MAX or len(self._shards) > SHARDS_MAX:
            return
        shard = self.find(row.key)
        if row.divides:
            self._dividing.update(row.databases)
        if shard.is_failing:  # the members may be from a stale node, which has reported after the hints
            shard.hints = [one for one in shard.hints if one in shard.members]
        if with_addresses and row.addresses != shard.hints:
            new = [one for one in row.addresses[-MEMBERS_MAX:] if one not in shard.hints]
            shard.members = list(dict.fromkeys([*shard.members, *new]))[-MEMBERS_MAX:]
            shard.hints = row.addresses
            self._changed()
        born = int(number)
        named = [(one, row.first_slot) for one in row.databases]
        taken = [one for one in named if self._owners.get(one, (-1, shard))[0] < born]
        if taken:
            self._owners = self._owners | dict.fromkeys(taken, (born, shard))
            self._changed()

    def _find_spreads(self) -> None:
        starts: dict[int, set[int]] = {}
        for database, first in self._owners:
            if first:
                starts.setdefault(database, {0}).add(first)
        spreads = {one: Spread(tuple(sorted(starts[one])), one in self._dividing) for one in starts}
        if spreads != self.spreads:
            self.spreads = spreads
            self._changed()

    def _changed(self) -> None:
        self.version = next(self._versions)  # unlike `+= 1`, this gives no two threads the same number

    # ------------------------------------------------------------------ servers

    def reached(self, address: Address, shard: Shard) -> None:
        """Record a successful handshake."""
        if address not in shard.reachable:
            shard.reachable = frozenset([address, *[one for one in shard.reachable if one in shard.members]])
        self.unanswered.forget(address)
        if address in self.silent:
            self.silent = {one: at for one, at in self.silent.items() if one != address}

    def fell_silent(self, address: Address, now: float) -> None:
        """Record that a server did not answer in time."""
        recent = {one: at for one, at in self.silent.items() if now < at + AVOID_SECONDS}
        self.silent = {**recent, address: now}

    def silent_at(self, address: Address, now: float) -> float:
        """Return when a server was found silent; minus infinity if it was not, or too long ago."""
        at = self.silent.get(address, -inf)
        return at if now < at + AVOID_SECONDS else -inf

    # ------------------------------------------------------------------ other clusters (`lineage.py`)

    def is_foreign(self, origin: Origin) -> bool:
        """Tell whether a node is of another cluster than the known one, or of another history of a shard."""
        if origin.family != self.cluster_id:
            return bool(self.cluster_id)
        known = self.find(origin.shard).history.id
        return bool(known and origin.id) and origin.id != known

    def compare_logs(self, origin: Origin) -> int:
        """Return a positive number if a node's log is newer than its shard's known one; negative if older."""
        if origin.family != self.cluster_id or not origin.log_start:
            return 0
        known = self.find(origin.shard).log_start
        return origin.log_start - known if known else 0

    def is_descendant(self, origin: Origin) -> bool:
        """Tell whether a foreign node was restored or recovered from this cluster."""
        if origin.family == self.cluster_id:
            return self.find(origin.shard).history.id in origin.ancestors
        return not origin.ancestors.isdisjoint([self.cluster_id, *self._ids()])

    def move_to(self, origin: Origin) -> None:
        """Accept a foreign node: leave the history of its shard, or of all shards."""
        reason = "answers at every known address"
        if self.compare_logs(origin):
            reason = "has replaced the abandoned shard"
        elif self.is_descendant(origin):
            reason = "was restored or recovered from it"
        is_one_shard = origin.family == self.cluster_id
        shards = [self.find(origin.shard)] if is_one_shard else list(self._shards.values())
        old = shards[0].history.id if is_one_shard else self.cluster_id
        for shard in shards:
            shard.end_history(next(self._versions))
        self.replacements += 1
        self._changed()
        new = origin.id or origin.family
        self._log(f"this client has left cluster {_shown(old)} for cluster {_shown(new)}, which {reason}")

    def _ids(self) -> list[bytes]:
        return [shard.history.id for shard in list(self._shards.values()) if shard.history.id]


def _shown(id: bytes) -> str:
    return repr(id[:64])[2:-1]
