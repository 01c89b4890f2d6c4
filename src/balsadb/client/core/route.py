"""Decides which shard a core talks to, and what becomes of its session when that changes (rule D4)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from balsadb.client.core.call import Address, Call
from balsadb.client.core.call_queue import CallQueue
from balsadb.client.core.lineage import FOREIGN, OTHER_SHARD, Origin, read_origin
from balsadb.client.core.server_selector import ServerSelector
from balsadb.client.core.session import Session
from balsadb.client.core.topology import Topology
from balsadb.client.protocol.handshake import Handshake, read_hello
from balsadb.kv.protocol.reply import ErrorReply

WRONG_SHARD: Final = ErrorReply(OTHER_SHARD.encode())
WRONG_CLUSTER: Final = ErrorReply(FOREIGN.encode())
_WRONG_LOGIN: Final = ErrorReply(b"ELSEWHERE it has rejected the password")
_REMOVED: Final = b"was removed from this cluster"


class Route:
    """A core follows its database. Without shards, it never leaves the first topology."""

    def __init__(
        self, given: Sequence[Address], database: int, selector: ServerSelector, calls: CallQueue
    ) -> None:
        self.is_free = False
        """Set for a command that any shard can answer, until the next `select`."""
        self.slot = 0
        """Decides the shard in a spread database."""
        self._given = given
        self._database = database
        self._selector = selector
        self._calls = calls
        self._sessions: dict[Topology, Session | None] = {}
        """The idle sessions in other shards, for a client that selects a database there again."""

    def select(self, handshake: Handshake, current: Topology) -> bool:
        """Note the connection's database and slot; tell whether another shard has them."""
        self._database, self.is_free = handshake.database, False
        return self.choose_slot(handshake.slot, current)

    def choose_slot(self, slot: int, current: Topology) -> bool:
        """Note the slot alone; tell whether another shard has it."""
        self.slot = slot
        return current.directory.owner(self._database, slot) is not current

    def follow(self, current: Topology) -> Topology:
        """Return the shard to talk to. If that is another one, switch the servers and the session."""
        directory = current.directory
        wanted = directory.owner(self._database, self.slot)
        if self.is_free:
            has_failed = self._selector.has_failed_round
            wanted = directory.avoid_failing(directory.after(current) if has_failed else current)
        if wanted is current:
            return current
        if wanted is directory.root or not (wanted.members and self._calls.options.discover):
            self._selector.begin(self._given, wanted, ())
        else:
            self._selector.begin(wanted.members, wanted, self._given)
        # A session with unanswered writes goes along: their shard was split, and the child has inherited it.
        session = self._calls.session
        if session is None or (session.id and session.is_idle):
            self._sessions[current], other = session, self._sessions.pop(wanted, None)
            self._calls.session = None if other is None or other.is_over else other
        return wanted

    def take_greeting(
        self, address: Address, hello: list[Any], current: Topology, refresh: bool, now: float
    ) -> Topology | None:
        """Learn from a handshake, and return its server's shard; None if that is refused as foreign."""
        _, members, _, shards, lineage = hello
        directory = current.directory
        origin = read_origin(shards, lineage)
        if origin is not None and directory.is_foreign(origin):
            if not self._may_move_to(address, origin, current, now):
                return None
            directory.move_to(origin)
        self._selector.to_check = []
        current.sightings.note_own(address, now)
        shard = directory.take_hello(members, shards, current, refresh)
        if origin is not None:
            directory.note_id(origin)
        return shard

    def _may_move_to(self, address: Address, origin: Origin, current: Topology, now: float) -> bool:
        directory = current.directory
        discovers = self._calls.options.discover
        is_one_shard = origin.family == directory.cluster_id
        cluster = origin.id if is_one_shard else origin.family
        current.sightings.note_foreign(address, cluster, now)
        if not cluster or (is_one_shard and directory.find(origin.shard) is not current):
            return False  # its cluster is still forming, or the decision is that of another shard's clients
        is_descendant = directory.is_descendant(origin)
        if current.sightings.obstacles(self._selector.servers, cluster, is_descendant):
            return False
        others = [] if is_one_shard else directory.members_outside(current)
        others = [*current.members, *others] if discovers else []
        obstacles = current.sightings.obstacles(others, cluster, is_descendant)
        if address not in obstacles:
            self._selector.to_check = obstacles
        return not obstacles

    def take_refusal(self, address: Address, text: bytes, current: Topology) -> None:
        """Learn from a node's error that says to try another one."""
        if _REMOVED in text:  # after a recovery, such a node still has the old cluster id
            current.sightings.note_removed(address)
        current.directory.take_refusal(text)

    def doubt_login(self, call: Call, error: ErrorReply) -> ErrorReply:
        """Return how to treat an error of a server that shows its cluster id only after a login.

        It may be foreign, so a wrong password is final only after as many attempts as there are servers.
        """
        if not error.text.startswith(b"WRONGPASS") or call.losses + 1 >= len(self._selector.servers):
            return error
        call.losses += 1
        return _WRONG_LOGIN

    def doubt_lock(self, address: Address, current: Topology) -> bool:
        """Tell whether a server that demands a login may be foreign, since this cluster has needed none."""
        if current.locked is not None:
            locked = current.locked | {address}
            current.locked = locked if current.is_minority(locked) else None
        return current.locked is not None

    def take_members(self, reply: Any, has_tag: bool, current: Topology, is_current: bool) -> None:
        """Learn from the reply to a core's own query. An older connection may belong to another shard."""
        _, members, _, shards, lineage = read_hello(reply) if has_tag else [None, reply, None, None, None]
        origin = read_origin(shards, lineage)
        if origin is not None and current.directory.is_foreign(origin):
            return
        if shards is not None or is_current or current is current.directory.root:
            current.directory.take_hello(members, shards, current, True)
        if origin is not None:
            current.directory.note_id(origin)
