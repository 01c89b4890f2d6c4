"""What the connections of one process have learned about a cluster.

A program has many connections, and uses them one after another. If each had to find out on its own that a
node is silent, the program would wait once per connection.

Threads share a `Topology` without a lock: every update is one assignment.
"""

from __future__ import annotations

from math import inf
from typing import Final

from balsadb.client.core.call import Address

MEMBERS_MAX: Final = 64
"""A member list longer than this is ignored as implausible."""
AVOID_SECONDS: Final = 10.0
"""How long a silent server is tried last, unless a handshake with it succeeds."""


class Topology:
    """The members of a cluster, its leader, and the servers that have been reached or found silent."""

    def __init__(self) -> None:
        self.members: list[Address] = []
        """The members that a server last reported, the leader first. Replaced, never modified."""
        self.asked_at = -inf
        """When a connection last asked for the members."""
        self.reachable: frozenset[Address] = frozenset()
        """The members whose last handshake succeeded."""
        self.silent: dict[Address, float] = {}
        """When each server was last found silent. Replaced, never modified."""

    def learn(self, reply: object) -> None:
        """Take the members from a reply to CLUSTER SLOTS. Any other reply is ignored."""
        members = read_members(reply)
        if members and len(members) <= MEMBERS_MAX:
            self.members = members

    def reached(self, address: Address) -> None:
        """Record a successful handshake."""
        if address not in self.reachable:
            self.reachable = frozenset([address, *[one for one in self.reachable if one in self.members]])
        if address in self.silent:
            self.silent = {one: at for one, at in self.silent.items() if one != address}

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


def read_members(reply: object) -> list[Address]:
    """Return the members' addresses from a reply to CLUSTER SLOTS, the leader first.

    Any other reply gives an empty list.
    """
    found: list[Address] = []
    match reply:
        case [[_, _, *nodes], *_]:
            for node in nodes:
                match node:
                    case [bytes(host), int(port), *_] if host and 0 < port < 65536:
                        found.append((host.decode(errors="replace"), port))
    return found
