"""One client's position on the map of the cluster: its shard, the server to try next, and when.

A client starts with the configured servers and discovers the other members, so it keeps working even when all
the original ones have been replaced. A configured address is trusted more than a discovered one, since it may
go through a proxy or NAT. It is dropped only if the cluster once listed it as a member and no longer does.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from typing import Final

from balsadb.client.core.call import Address
from balsadb.client.core.cluster.cluster_map import ClusterMap, Shard
from balsadb.client.core.cluster.failures import Failure, Failures
from balsadb.client.core.cluster.hello import Hello, Origin
from balsadb.client.core.context import Context
from balsadb.errors import UsageError

FAILOVER_ROUNDS: Final = 16
"""A failover ends before all servers have failed this many times."""
GUIDE_ROUNDS: Final = 6
"""After this many rounds of failures, which outlast a restart, each further one asks another shard."""


class Cursor:
    """Follows a database to its shard (rule D4), and goes round that shard's servers."""

    def __init__(self, context: Context, cluster: ClusterMap, configured: Sequence[Address]) -> None:
        if not configured:
            raise UsageError("a Clerk needs at least one server")
        self.cluster = cluster
        self.database = 0
        self.slot = 0
        """Decides the shard in a spread database."""
        self.paused_until = -inf
        """End of the current backoff; no connection is attempted before this time."""
        self.has_contact = False
        """True once a server has replied, or has named this shard."""
        self._context = context
        self._unanswered = cluster.unanswered
        self.configured = configured
        self._suits_any_shard = False
        self._enter(cluster.root, configured)

    def _enter(self, shard: Shard, given: Sequence[Address]) -> None:
        """Start again, with the servers of one shard."""
        self.shard = shard
        self._given = list(dict.fromkeys(given))
        self.servers = list(self._given)
        """All servers, the given ones first."""
        self.leader: Address | None = None
        """The leader that `take_leader` has last taken."""
        self.failures = Failures()
        self._removed_leader: Address | None = None  # the named leader, if it has said that it was removed
        self._candidate = self.servers[0]
        self._guides_asked = 0
        self._guide: Address | None = None  # the guide that is due
        self._to_check: list[Address] = []  # servers of other shards, which may show that the cluster exists
        self._listed: set[Address] = set()  # addresses that the cluster has listed as members
        self._attempts = 0  # failed attempts since `succeeded`, which determine the backoff
        self._silences = 0  # those in which a server did not answer
        self.patience = self._find_patience()
        """How long a server that sends heartbeats may be silent."""

    # ------------------------------------------------------------------ which shard

    def aim(self, database: int, slot: int) -> bool:
        """Choose the database and the slot to follow; tell whether another shard has them."""
        self.database = database
        self.slot = slot
        return self.cluster.owner(database, slot) is not self.shard

    def allow_any_shard(self, allows: bool) -> None:
        """Go to any shard that works, or follow the database again."""
        self._suits_any_shard = allows

    def change_shard(self) -> bool:
        """Go to the shard that the map names, and tell whether that is another one."""
        cluster = self.cluster
        if self._suits_any_shard:
            wanted = cluster.any_shard(self.shard, self._has_failed_round())
        else:
            wanted = cluster.owner(self.database, self.slot)
        if wanted is self.shard:
            return False
        if wanted is cluster.root or not (wanted.members and self._context.options.discover):
            self._enter(wanted, self.configured)
        else:
            self._enter(wanted, wanted.members)
        self.has_contact = True  # the nodes of a new shard restart, and refuse connections meanwhile
        return True

    def admit(self, address: Address, hello: Hello, refresh: bool) -> Shard | None:
        """Learn from a handshake, and return its server's shard; None if that is refused as foreign."""
        if hello.origin is not None and self.cluster.is_foreign(hello.origin):
            if not self._may_change_cluster(address, hello.origin):
                return None
            self.cluster.move_to(hello.origin)
        self._to_check = []
        self.shard.sightings.note_own(address, self._context.now)
        return self.cluster.learn(hello, self.shard, refresh)

    def _may_change_cluster(self, address: Address, origin: Origin) -> bool:
        cluster = self.cluster
        shard = self.shard
        if order := cluster.compare_logs(origin):
            return order > 0  # rule D11
        is_one_shard = origin.family == cluster.cluster_id
        other = origin.id if is_one_shard else origin.family
        shard.sightings.note_foreign(address, other, self._context.now)
        if not other or (is_one_shard and cluster.find(origin.shard) is not shard):
            return False  # its cluster is still forming, or the decision is that of another shard's clients
        is_descendant = cluster.is_descendant(origin)
        if shard.sightings.obstacles(self.servers, other, is_descendant):
            return False
        outside = [] if is_one_shard else cluster.members_outside(shard)
        known = [*shard.members, *outside] if self._context.options.discover else []
        obstacles = shard.sightings.obstacles(known, other, is_descendant)
        if address not in obstacles:
            self._to_check = obstacles
        return not obstacles

    # ------------------------------------------------------------------ which server

    def next_server(self) -> Address:
        """Return the server to connect to. Those found silent come last, until all have failed in turn."""
        if self._to_check:
            return self._to_check.pop()
        guide = self._guide
        if guide is not None:
            self._guide = None
            return guide
        if (self.cluster.silent or self._unanswered.waits) and not self._has_failed_round():
            at = self.servers.index(self._candidate)
            self._candidate = min(self.servers[at:] + self.servers[:at], key=self._avoided_since)
        return self._candidate

    def _avoided_since(self, address: Address) -> float:
        return max(self.silent_at(address), self._unanswered.silent_at(address))

    def prefer(self, address: Address) -> None:
        """Try this server next, unless it has left the list."""
        if address in self.servers:
            self._candidate = address

    def may_move_to(self, leader: Address) -> bool:
        """Tell whether the leader is one of the servers, and is not silent."""
        if self._has_failed_round() and leader in self.failures.reasons:
            return False  # a node that keeps naming a dead leader would keep the later servers from a turn
        if leader == self._removed_leader:
            return False  # the nodes from before a recovery keep naming it too
        return leader in self.servers and not self.is_suspect(leader)

    def knows(self, address: Address) -> bool:
        """Tell whether an address is configured or has worked. A reported one may be out of reach."""
        return address in self._given or address in self.shard.reachable

    def take_leader(self, leader: Address) -> bool:
        """Make the leader the next server, unless its reported address may be out of this client's reach."""
        if not self.knows(leader):
            return False
        self._candidate = leader
        self.leader = leader
        return True

    def take_members(self, members: Sequence[Address]) -> None:
        """Update the servers from the members that the map has."""
        stay = [one for one in self._given if one in members or one not in self._listed]
        self.servers = stay + [one for one in dict.fromkeys(members) if one not in stay]
        self._listed = set(members) | (self._listed & set(self._given))
        self.patience = self._find_patience()
        if self._candidate not in self.servers:
            self._candidate = self.servers[0]

    def refresh_at(self) -> float:
        """Return from when on the next call also asks for the members."""
        options = self._context.options
        return (
            self.shard.asked_at + options.leader_interval
            if options.prefer_leader or options.discover
            else inf
        )

    def claim_refresh(self) -> bool:
        """Tell whether this client is to ask for the members now, on behalf of all in its process."""
        if self._context.now < self.refresh_at():
            return False
        self.shard.asked_at = self._context.now
        return True

    def refresh(self, hello: Hello) -> None:
        """Learn from the answer."""
        if hello.origin is None or not self.cluster.is_foreign(hello.origin):
            self.cluster.learn(hello, self.shard, True)

    # ------------------------------------------------------------------ how attempts end

    def heard(self, address: Address) -> None:
        """Record that a server has sent data."""
        self.has_contact = True
        self.failures.answering.add(address)

    def reached(self, address: Address) -> None:
        """Record a successful handshake."""
        self.cluster.reached(address, self.shard)
        self.failures.reached(address)

    def not_reached(self, address: Address, failure: Failure, reason: str) -> None:
        """Record a failure to connect."""
        self.failures.note(address, failure, reason)
        if failure in (Failure.TEMPORARY, Failure.LASTING):
            self.shard.sightings.note_gone(address, self._context.now)

    def removed(self, address: Address) -> None:
        """Record that a server has refused a command because it is no member any more."""
        self.shard.sightings.note_removed(address)
        if address in self.shard.members[:1]:
            self._removed_leader = address

    def succeeded(self, address: Address) -> None:
        """Reset the backoff, because a command got a final reply from a server."""
        self._attempts = 0
        if self._unanswered.waits:
            self._unanswered.forget(address)
        if self._silences:
            self._silences = 0
            self.patience = self._find_patience()
        if self.shard.sightings.found:
            self.shard.sightings.found.clear()
        if self.failures.answering:
            self.failures = Failures()
            self.shard.is_failing = False
            self._removed_leader = None

    def failed(self, address: Address, again: bool) -> None:
        """Move on to the next server, or retry this one if `again`. Back off once all have failed in turn."""
        servers = self.servers
        self.shard.asked_at = -inf
        if address in servers:
            self._candidate = address if again else servers[(servers.index(address) + 1) % len(servers)]
        elif self._to_check:
            return  # the other shards' servers are tried without a backoff between them
        self._attempts += 1
        rounds, rest = divmod(self._attempts, len(servers))
        if rest == 0:
            options = self._context.options
            longest = min(options.backoff_max, options.backoff_min * 2 ** min(rounds - 1, 20))
            if rounds > FAILOVER_ROUNDS:
                longest = max(longest, self._context.late_backoff)
            self.paused_until = self._context.now + longest * self._context.random.uniform(0.5, 1.0)
            self.shard.is_failing = True
            if rounds >= GUIDE_ROUNDS and address in servers:
                self._choose_guide()

    def _choose_guide(self) -> None:
        """Ask a server of another shard next, which may know of new addresses, or of a restore."""
        configured = [] if self.shard is self.cluster.root else self.configured
        home = self.cluster.home_members() if self._context.options.discover else []
        guides = [one for one in dict.fromkeys([*configured, *home]) if one not in self.servers]
        if guides:
            self._guide = guides[self._guides_asked % len(guides)]
            self._guides_asked += 1

    @property
    def has_failed(self) -> bool:
        """Tell whether an attempt has failed since a command last got a final reply."""
        return self._attempts > 0

    def _has_failed_round(self) -> bool:
        return self._attempts >= len(self.servers)

    # ------------------------------------------------------------------ silence

    def fell_silent(self, address: Address) -> None:
        """Record that a server did not answer in time."""
        self._silences += 1
        self.patience = self._find_patience()
        self.cluster.fell_silent(address, self._context.now)

    def waited_in_vain(self, address: Address, since: float) -> None:
        """Record that the client has given up on a handshake, to which the server has sent nothing."""
        if self._unanswered.add(address, since, self._context.now, self.handshake_timeout()):
            self.cluster.fell_silent(address, self._context.now)

    def silent_at(self, address: Address) -> float:
        """Return when any connection has last found a server silent; minus infinity if none has lately."""
        return self.cluster.silent_at(address, self._context.now)

    def is_suspect(self, address: Address) -> bool:
        """Tell whether a connection has lately found a server silent."""
        return self.silent_at(address) > -inf

    def handshake_timeout(self) -> float:
        """Return how long a new connection may stay silent. It is short if there is another server to try."""
        options = self._context.options
        return options.answer_timeout if options.fail_fast or len(self.servers) == 1 else self.patience

    def _find_patience(self) -> float:
        # If every server in turn is silent, the cause may be the network, or a command that pauses each of
        # them. So the limit doubles with each round.
        options = self._context.options
        seconds = options.heartbeat_timeout or options.answer_timeout
        longer: float = seconds * 2 ** min(self._silences // len(self.servers), 20)
        return max(seconds, min(longer, options.answer_timeout))
