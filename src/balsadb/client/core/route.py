"""Decides which shard a core talks to, and what becomes of its session when that changes (rule D4)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from balsadb.client.core.call import Address, Call
from balsadb.client.core.call_queue import CallQueue
from balsadb.client.core.foreign_servers import FOREIGN, OTHER_SHARD
from balsadb.client.core.server_selector import ServerSelector
from balsadb.client.core.session import Session
from balsadb.client.core.topology import Topology
from balsadb.client.protocol.handshake import Handshake, read_hello
from balsadb.errors import CommandError
from balsadb.kv.protocol.reply import ErrorReply

WRONG_SHARD: Final = ErrorReply(OTHER_SHARD.encode())
WRONG_CLUSTER: Final = ErrorReply(FOREIGN.encode())
_WRONG_LOGIN: Final = ErrorReply(b"ELSEWHERE it has rejected the password")
_REMOVED: Final = b"was removed from this cluster"
_REPLACED: Final = "COMPACTED the cluster was restored or replaced: read the keys, and take a new revision"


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
        self, address: Address, members: object, shards: object, current: Topology, refresh: bool
    ) -> Topology | None:
        """Learn from a handshake, and return its server's shard; None if that is refused as foreign."""
        selector, directory = self._selector, current.directory
        if directory.is_foreign(shards):
            elsewhere = directory.members_outside(current) if self._calls.options.discover else []
            if not selector.foreign.admit(address, selector.servers, elsewhere):
                return None
            if isinstance(shards, list) and shards[:1] == [b""]:
                return None  # its cluster is still forming, and would get its id unnoticed
        else:
            selector.foreign.note_own(address)
        return directory.take_hello(members, shards, current, refresh)

    def take_refusal(self, address: Address, text: bytes, current: Topology) -> None:
        """Learn from a node's error that says to try another one."""
        if _REMOVED in text:  # after a recovery, such a node still has the old cluster id
            self._selector.foreign.note_gone(address, is_removed=True)
        current.directory.take_refusal(text)

    def doubt_login(self, call: Call, error: ErrorReply) -> ErrorReply:
        """Return how to treat an error of a server that shows its cluster id only after a login.

        It may be foreign, so a wrong password is final only after as many attempts as there are servers.
        """
        if not error.text.startswith(b"WRONGPASS") or call.losses + 1 >= len(self._selector.servers):
            return error
        call.losses += 1
        return _WRONG_LOGIN

    def check_pins(self, current: Topology) -> None:
        """Fail the queued calls that are pinned to another cluster than the present one."""
        cluster_id = current.directory.cluster_id
        for call in self._calls.queued():
            if (pin := call.command.pin) is not None and not call.done:
                pin.cluster_id = pin.cluster_id or cluster_id
                if pin.cluster_id != cluster_id:
                    self._calls.fail(call, CommandError(_REPLACED))

    def take_members(self, reply: Any, has_tag: bool, current: Topology, is_current: bool) -> None:
        """Learn from the reply to a core's own query. An older connection may belong to another shard."""
        _, members, _, shards = read_hello(reply) if has_tag else [None, reply, None, None]
        if shards is not None or is_current or current is current.directory.root:
            current.directory.take_hello(members, shards, current, True)
