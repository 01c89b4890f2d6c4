"""Tracks the servers, picks the next one to try and when, and describes failures to reach them.

A Clerk starts with the configured servers and discovers the other members, so it keeps working even when all
the original ones have been replaced. A configured address is trusted more than a discovered one, since it may
go through a proxy or NAT. A configured address is dropped only if the cluster once listed it as a member and
no longer does.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from typing import Final

from balsadb.client.core.call import Address, ClerkOptions, Random
from balsadb.client.core.lineage import FOREIGN, OTHER_SHARD
from balsadb.client.core.topology import Topology
from balsadb.errors import UsageError
from balsadb.util.address import format_addresses

GUIDE_ROUNDS: Final = 6
"""After this many rounds of failures, which outlast a restart, each further one asks another shard."""


class Failure:
    """Why a server could not be reached."""

    __slots__ = ("lasting", "reason")

    def __init__(self, reason: str, lasting: bool) -> None:
        self.reason = reason
        self.lasting = lasting


class ServerSelector:
    """A Clerk's list of servers, which decides the next one to connect to and the backoff."""

    def __init__(
        self, given: Sequence[Address], options: ClerkOptions, random: Random, topology: Topology
    ) -> None:
        if not given:
            raise UsageError("a Clerk needs at least one server")
        self.paused_until = -inf
        """End of the current backoff; no connection is attempted before this time."""
        self._options = options
        self._random = random
        self.begin(given, topology, ())

    def begin(self, given: Sequence[Address], topology: Topology, guides: Sequence[Address]) -> None:
        """Start again, with the servers of one shard. If all fail, `guides` may know of others."""
        self.given = list(dict.fromkeys(given))
        self.servers = list(self.given)
        """All servers, the configured ones first."""
        self.candidate = self.servers[0]
        """The server to try next."""
        self._guides = guides
        self._guide: Address | None = None  # the guide that is due
        self.leader: Address | None = None
        """The leader that `take_leader` has last taken."""
        # `_unreachable`, `_answering` and `_tried` are cleared when a command gets a final reply.
        self._unreachable: dict[Address, Failure] = {}  # the latest connection failure, by server
        self._answering: set[Address] = set()  # servers that have replied, even if only with an error
        # Servers that failed to connect since the last successful connection.
        self._tried: set[Address] = set()
        self.to_check: list[Address] = []
        """Servers of other shards to try next, since one of them may show that the cluster still exists."""
        self._topology = topology
        self._silences = 0  # failures since `succeeded` in which a server did not answer
        self._failures = 0  # failed attempts on any server since `succeeded`; determines the backoff
        self._members: set[Address] = set()  # addresses that the cluster has listed as members

    def failed(self, address: Address, now: float, again: bool = False) -> None:
        """Move on to the next server, or retry this one if `again`. Back off once all have failed in turn."""
        servers = self.servers
        if again and address in servers:
            self.candidate = address
        elif address in servers:
            self.candidate = servers[(servers.index(address) + 1) % len(servers)]
        elif self.to_check:
            return  # the other shards' servers are tried without a backoff between them
        self._failures += 1
        rounds, rest = divmod(self._failures, len(servers))
        if rest == 0:
            options = self._options
            longest = min(options.backoff_max, options.backoff_min * 2 ** min(max(rounds, 1) - 1, 20))
            self.paused_until = now + longest * self._random.uniform(0.5, 1.0)
            self._topology.is_failing = True
            if self._guides and rounds >= GUIDE_ROUNDS and address in servers:
                self._guide = self._guides[rounds % len(self._guides)]

    @property
    def has_failed_round(self) -> bool:
        """Tell whether all servers have failed in turn."""
        return self._failures >= len(self.servers)

    def choose(self, now: float) -> Address:
        """Return the server to connect to. Those found silent come last, until all have failed in turn."""
        if self.to_check:
            return self.to_check.pop()
        guide, self._guide = self._guide, None
        if guide is not None:
            return guide
        if self._topology.silent and self._failures < len(self.servers):
            self.candidate = min(self.in_turn(), key=lambda one: self._topology.silent_at(one, now))
        return self.candidate

    def may_move_to(self, leader: Address, now: float) -> bool:
        """Tell whether the leader is one of the servers, and is not silent."""
        if self.has_failed_round and leader in self._unreachable:
            return False  # a node that keeps naming a dead leader would keep the later servers from a turn
        return leader in self.servers and not self.is_suspect(leader, now)

    def take_leader(self, leader: Address) -> bool:
        """Make the leader the next server, unless its reported address may be out of this client's reach."""
        if leader not in self.given and leader not in self._topology.reachable:
            return False
        self.candidate = self.leader = leader
        return True

    def fell_silent(self, address: Address, now: float) -> None:
        """Record that a server did not answer in time."""
        self._silences += 1
        self._topology.fell_silent(address, now)

    def patience(self) -> float:
        """Return how long a server that sends heartbeats may be silent.

        If every server in turn is silent, the cause may be the network, or a command that pauses each of
        them. So the limit doubles with each round.
        """
        options = self._options
        seconds = options.heartbeat_timeout or options.answer_timeout
        if self._silences:
            longer: float = seconds * 2 ** min(self._silences // len(self.servers), 20)
            return max(seconds, min(longer, options.answer_timeout))
        return seconds

    def handshake_timeout(self) -> float:
        """Return how long a new connection may stay silent. It is short if there is another server to try."""
        is_last = self._options.fail_fast or len(self.servers) == 1
        return self._options.answer_timeout if is_last else self.patience()

    def is_suspect(self, address: Address, now: float) -> bool:
        """Tell whether a connection has lately found a server silent."""
        return self._topology.silent_at(address, now) > -inf

    def succeeded(self) -> None:
        """Reset the backoff, because a command got a final reply."""
        self._failures = self._silences = 0
        if self._topology.sightings.found:
            self._topology.sightings.found.clear()
        if self._answering:
            self._answering.clear()
            self._unreachable.clear()
            self._tried.clear()
            self._topology.is_failing = False

    def not_reached(self, address: Address, reason: str, lasting: bool, now: float) -> None:
        """Record a failure to connect. `lasting` marks one likely to persist, such as a wrong port."""
        self._unreachable[address] = Failure(reason, lasting)
        self._answering.discard(address)
        if reason not in (OTHER_SHARD, FOREIGN):
            self._topology.sightings.note_gone(address, now)
        if reason == FOREIGN:
            self._tried.discard(address)  # the next round may use it, so no call may fail fast
        else:
            self._tried.add(address)

    def reached(self, address: Address) -> None:
        """Record a successful connection to a server."""
        self._topology.reached(address)
        self._unreachable.pop(address, None)
        self._tried.clear()

    def heard(self, address: Address) -> None:
        """Record that a server has sent data."""
        self._answering.add(address)

    def in_turn(self) -> list[Address]:
        """Return all servers, in the order in which they would be tried now."""
        at = self.servers.index(self.candidate)
        return [*self.servers[at:], *self.servers[:at]]

    def reset_attempts(self) -> None:
        """Require every server to be tried again before the cluster counts as unreachable."""
        self._tried.clear()

    def is_out_of_reach(self, lasting: bool = False) -> bool:
        """Tell whether connecting has failed for every server; with `lasting`, in a way likely to persist."""
        return all(
            one in self._tried and (self._unreachable[one].lasting or not lasting) for one in self.servers
        )

    def describe(self) -> str:
        """Return the error message for when no server is reachable."""
        reasons = dict.fromkeys(failure.reason for failure in self._unreachable.values()) or ["no answer"]
        return f"no server answers at {format_addresses(self.servers)} ({'; '.join(reasons)})"

    def describe_minority(self) -> str:
        """Return an error message if only a minority of the servers is reachable, else an empty string."""
        down = [one for one in self.servers if one in self._unreachable]
        total, left = len(self.servers), len(self.servers) - len(down)
        if not left or 2 * left > total:
            return ""
        known = "only" if left == len(self._answering) else "at most"
        verb = "answers" if left == 1 else "answer"
        reasons = "; ".join(dict.fromkeys(self._unreachable[one].reason for one in down))
        where = f"{format_addresses(down)}: {reasons}"
        return (
            f"{known} {left} of {total} servers {verb} ({where}), which is no majority; "
            "balsadb doctor says what to do"
        )

    def learn(self, members: Sequence[Address]) -> None:
        """Update the server list from the members that a server reported."""
        self._members.update(members)
        now_members = set(members)
        stay = [a for a in self.given if a in now_members or a not in self._members]
        servers = stay + [a for a in dict.fromkeys(members) if a not in stay]
        self._members = now_members | (self._members & set(self.given))
        if servers != self.servers:
            self.servers = servers
            if self.candidate not in servers:
                self.candidate = servers[0]
