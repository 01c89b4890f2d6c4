"""What the connections of one process have learned about a cluster.

A program has many connections, and uses them one after another. If each had to find out on its own that a
node is silent, the program would wait once per connection.

Threads share a `Topology` without a lock: every update is one assignment.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Callable, Sequence
from math import inf
from typing import Final, NamedTuple

from balsadb.client.core.call import Address
from balsadb.client.core.lineage import Origin, Sightings
from balsadb.client.protocol.history import History
from balsadb.kv.protocol.hash_slots import SLOTS

MEMBERS_MAX: Final = 64
"""A member list longer than this is ignored as implausible."""
AVOID_SECONDS: Final = 10.0
"""How long a silent server is tried last, unless a handshake with it succeeds."""
DOWN_SECONDS: Final = 15.0
"""How long a circuit breaker stays open, unless a probe closes it or keeps it open."""
SHARDS_MAX: Final = 1_024
_DIGITS_MAX: Final = 19
_ELSEWHERE: Final = re.compile(rb"ELSEWHERE database (\d{1,2}) is in shard (\S+) at (\S*);")


class Topology:
    """The members of one shard, its leader, and the servers that have been reached or found silent."""

    def __init__(self, directory: Directory | None = None) -> None:
        self.directory = directory or Directory(self)
        """The topologies of all shards."""
        self.hints = b""
        """The addresses of this shard that another one has last reported."""
        self.members: list[Address] = []
        """The members that a server last reported, the leader first. Replaced, never modified."""
        self.asked_at = -inf
        """When a connection last asked for the members."""
        self.reachable: frozenset[Address] = frozenset()
        """The members whose last handshake succeeded."""
        self.is_failing = False
        """True if a connection has tried all members in vain, since a command last got a final reply."""
        self.silent: dict[Address, float] = {}
        """When each server was last found silent. Replaced, never modified."""
        self.history = History()
        self.sightings = Sightings()
        self.locked: frozenset[Address] | None = None
        """The members that demand a login, of a cluster that is known to need none; else None."""
        self.down_until = -inf
        """Until this time, the calls of clients with a circuit breaker fail at once."""

    def is_minority(self, addresses: frozenset[Address]) -> bool:
        """Tell whether these are the addresses of too few members to speak for the shard."""
        return addresses.issubset(self.members) and 2 * len(addresses) <= len(self.members)

    def end_history(self) -> None:
        """Note that another log has taken the place of this shard's."""
        self.history.is_over = True
        self.history = History()
        self.sightings = Sightings()
        self.members = []
        self.hints = b""

    def learn(self, reply: object) -> None:
        """Take the members from a reply to CLUSTER SLOTS. Any other reply is ignored."""
        members = read_members(reply)
        if members and len(members) <= MEMBERS_MAX:
            self.members = members

    def take_hints(self, hints: bytes) -> None:
        """Add the addresses that another shard reports for this one, if they are news."""
        if hints != self.hints:
            new = [one for one in _read_addresses(hints) if one not in _read_addresses(self.hints)]
            self.hints, self.members = hints, list(dict.fromkeys([*self.members, *new]))[-MEMBERS_MAX:]

    def make_sibling(self) -> Topology:
        """Return an empty topology for another shard."""
        return Topology(self.directory)

    def refresh(self) -> None:
        """Learn what other processes have found out; by default nothing."""

    def reached(self, address: Address) -> None:
        """Record a successful handshake."""
        if address not in self.reachable:
            self.reachable = frozenset([address, *[one for one in self.reachable if one in self.members]])
        if address in self.silent:
            self.silent = {one: at for one, at in self.silent.items() if one != address}

    def set_down_until(self, when: float) -> None:
        """Keep the circuit breaker open until a time."""
        self.down_until = when

    def fell_silent(self, address: Address, now: float) -> None:
        """Record that a server did not answer in time."""
        self.silent = {
            **{one: at for one, at in self.silent.items() if now < at + AVOID_SECONDS},
            address: now,
        }

    def silent_at(self, address: Address, now: float) -> float:
        """Return when a server was found silent; minus infinity if it was not, or too long ago."""
        at = self.silent.get(address, -inf)
        return at if now < at + AVOID_SECONDS else -inf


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
        return list(map(range, self.starts, (*self.starts[1:], SLOTS)))


class Directory:
    """Which shard has which database or slot. Of the shards that were born with one, the youngest has it."""

    def __init__(self, root: Topology) -> None:
        self.root = root
        """The shard at the addresses that the program was given."""
        self.cluster_id = b""
        """The id that all shards share; empty until a server has reported it."""
        self.is_forming = False
        """True while the only nodes that have answered had no id yet."""
        self._shards: dict[bytes, Topology] = {}
        """By key, such as `cache@1234`, whose number is the log index of the shard's birth."""
        self._owners: dict[tuple[int, int], tuple[int, Topology]] = {}
        """By database and first slot."""
        self._dividing: set[int] = set()
        self.spreads: dict[int, Spread] = {}
        """The spread databases. Replaced, never modified."""
        self.log: Callable[[str], object] = lambda message: None
        """Reports a change of the cluster."""

    def owner(self, database: int, slot: int = 0) -> Topology:
        """Return the shard of a database, or of that slot of it."""
        spread = self.spreads.get(database)
        found = self._owners.get((database, 0 if spread is None else spread.start_of(slot)))
        return self.root if found is None else found[1]

    def after(self, topology: Topology) -> Topology:
        """Return the shard that follows another, in a cycle through all."""
        shards = list(self._shards.values())
        return shards[(shards.index(topology) + 1) % len(shards)] if topology in shards else self.root

    def avoid_failing(self, topology: Topology) -> Topology:
        """Return a shard that is not failing, preferably this one; this one if there is none."""
        return next((one for one in (topology, *self._shards.values()) if not one.is_failing), topology)

    def members_outside(self, topology: Topology) -> list[Address]:
        """Return the members of all other shards."""
        return [
            one for shard in list(self._shards.values()) if shard is not topology for one in shard.members
        ]

    def is_foreign(self, origin: Origin) -> bool:
        """Tell whether a node is of another cluster than the known one, or of another history of a shard."""
        if origin.family != self.cluster_id:
            return bool(self.cluster_id)
        known = self.find(origin.shard).history.id
        return bool(known and origin.id) and origin.id != known

    def is_descendant(self, origin: Origin) -> bool:
        """Tell whether a foreign node was restored or recovered from this cluster."""
        if origin.family == self.cluster_id:
            return self.find(origin.shard).history.id in origin.ancestors
        return not origin.ancestors.isdisjoint([self.cluster_id, *self._ids()])

    def move_to(self, origin: Origin) -> None:
        """Accept a foreign node: leave the history of its shard, or of all shards."""
        reason = "answers at every known address"
        if self.is_descendant(origin):
            reason = "was restored or recovered from it"
        is_one_shard = origin.family == self.cluster_id
        shards = [self.find(origin.shard)] if is_one_shard else list(self._shards.values())
        old = shards[0].history.id if is_one_shard else self.cluster_id
        for shard in shards:
            shard.end_history()
        new = origin.id or origin.family
        self.log(f"this client has left cluster {_shown(old)} for cluster {_shown(new)}, which {reason}")

    def note_id(self, origin: Origin) -> None:
        """Learn the id of an own node's shard. A node that is just being split off has its parent's."""
        self.is_forming = not (origin.family or self.cluster_id)
        if not origin.family:
            self.root.asked_at = -inf  # its cluster is still forming, so the next call asks again
        elif origin.id and origin.id not in self._ids():
            self.find(origin.shard).history.id = origin.id

    def _ids(self) -> list[bytes]:
        return [shard.history.id for shard in list(self._shards.values()) if shard.history.id]

    def take_hello(self, members: object, shards: object, asked: Topology, refresh: bool) -> Topology:
        """Learn from the reply to CLERK HELLO, and return the shard of its sender, usually `asked`.

        Members that are known already are replaced only with `refresh`.
        """
        match shards:
            case [bytes(family), bytes(own), list(rows)] if family:
                if family != self.cluster_id:  # the first contact, or the cluster was restored from a backup
                    self.cluster_id, self._shards, self._dividing = family, {own: self.root}, set()
                    self._set_owners({})
                asked = self.find(own)
                for row in rows:
                    match row:
                        case [bytes(key), list(databases), bytes(hints), int(first), int(divides)]:
                            self._dividing.update([one for one in databases if divides and type(one) is int])
                            self._take_shard(key, databases, None if key == own else hints, first % SLOTS)
                self._find_spreads()
        if refresh or not asked.members:
            asked.learn(members)
        return asked

    def take_refusal(self, text: bytes) -> bool:
        """Learn from a node's error; tell whether it says that keys are in another shard."""
        found = _ELSEWHERE.match(text)
        if found is not None:
            self._take_shard(found[2], [int(found[1])], found[3])
        return text.startswith(b"ELSEWHERE ")

    def find(self, key: bytes) -> Topology:
        """Return the shard with a key."""
        return self._shards.get(key) or self._shards.setdefault(key, self.root.make_sibling())

    def _take_shard(
        self, key: bytes, databases: Sequence[object], hints: bytes | None, first: int = 0
    ) -> None:
        number = key.rpartition(b"@")[2]
        if not number.isdigit() or len(number) > _DIGITS_MAX or len(self._shards) > SHARDS_MAX:
            return
        shard, born, owners = self.find(key), int(number), self._owners
        if hints is not None:
            shard.take_hints(hints)
        named = [(one, first) for one in databases if isinstance(one, int)]
        taken = [one for one in named if owners.get(one, (-1, shard))[0] < born]
        if taken:
            self._set_owners(owners | dict.fromkeys(taken, (born, shard)))

    def _set_owners(self, owners: dict[tuple[int, int], tuple[int, Topology]]) -> None:
        before, self._owners = self._owners, owners
        if owners != before:
            self._stir([shard for _, shard in before.values()])

    def _find_spreads(self) -> None:
        starts: dict[int, set[int]] = {}
        for database, first in self._owners:
            if first:
                starts.setdefault(database, {0}).add(first)
        spreads = {one: Spread(tuple(sorted(starts[one])), one in self._dividing) for one in starts}
        if spreads != self.spreads:
            self.spreads = spreads
            self._stir(list(self._shards.values()))

    def _stir(self, shards: list[Topology]) -> None:
        for topology in [self.root, *shards]:
            topology.members = topology.members.copy()  # which makes its cores look up their shard


def _shown(id: bytes) -> str:
    return repr(id[:64])[2:-1]


def _read_addresses(text: bytes) -> list[Address]:
    pairs = [word.rpartition(":") for word in text.decode(errors="replace").split(",")]
    ports = [(host.strip("[]"), int(port)) for host, _, port in pairs if re.fullmatch("[0-9]{1,5}", port)]
    return [(host, port) for host, port in ports if host and 0 < port < 65536]


def read_members(reply: object) -> list[Address]:
    """Return the members' addresses from a reply to CLUSTER SLOTS, the leader first.

    Any other reply gives an empty list, and so does one that describes several shards.
    """
    found: list[Address] = []
    match reply:
        case [[_, _, *nodes]]:
            for node in nodes:
                match node:
                    case [bytes(host), int(port), *_] if host and 0 < port < 65536:
                        found.append((host.decode(errors="replace"), port))
    return found
