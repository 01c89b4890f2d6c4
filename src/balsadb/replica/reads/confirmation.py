"""A node's part in reads that the client confirms, by asking followers for their term (rule R10)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from balsadb.protocol.reply import Reply, Status
from balsadb.raft.node import Node
from balsadb.raft.quorum import is_quorum_of
from balsadb.raft.roles import Leader
from balsadb.raft.types import Configuration, NodeId

ASKERS_MAX: Final = 8
ASKERS_MS: Final = 10
BUSY_MS: Final = 100
"""If more connections ask a follower within `ASKERS_MS`, their reads had better share the leader's rounds.
The follower says so for this long."""
SILENT_HEARTBEATS: Final = 6
"""A follower is not offered if it has missed this many heartbeats."""

_HEADER_ARGUMENTS: Final = 4


def unwrap(commands: list[list[bytes]]) -> list[bytes] | None:
    """Take the header off a leading `CLERK READ term followers command ...`. Return it if that is alone.

    A client sends it on an idle connection, but its next commands may arrive in the same piece.
    """
    argv = commands[0]
    if argv[0] != b"CLERK" or len(argv) <= _HEADER_ARGUMENTS or argv[1] != b"READ":
        return None
    commands[0] = argv[_HEADER_ARGUMENTS:]
    return argv[:_HEADER_ARGUMENTS] if len(commands) == 1 else None


class ClientConfirmation:
    """Offers quorums and checks them on the leader, and answers for a follower."""

    def __init__(self, node: Node) -> None:
        self._core = node.core
        self._leader: Leader | None = None
        self._configuration: Configuration | None = None
        self._header: list[bytes] = []
        """The latest header that has sufficed, for that leader and configuration."""
        self._askers: set[int] = set()
        self._count_until_ms = 0
        self._busy_until_ms = 0

    def _term(self) -> bytes:
        """Return the current term, with the id of the cluster whose term it is."""
        return b"%b/%d" % (self._core.configuration.cluster_id.hex().encode(), self._core.term)

    def _is_quorum(self, followers: list[NodeId]) -> bool:
        core = self._core
        return is_quorum_of(core.halves, [core.id, *followers])

    def offer(self, addresses: Mapping[NodeId, bytes]) -> Reply:
        """Return the last part of CLERK HELLO: the term, ids and addresses of each set, the best first."""
        core = self._core
        leader = core.state
        if not isinstance(leader, Leader) or core.promise.leases_on or self._is_quorum([]):
            return []
        recent = core.now - SILENT_HEARTBEATS * core.options.heartbeat_ticks
        heard = [peer for peer in leader.peers if peer.votes and peer.heard > recent and peer.id in addresses]
        nodes = [peer.id for peer in sorted(heard, key=lambda peer: peer.spared)]
        sets: list[Reply] = []
        for first in range(len(nodes)):
            chosen: list[NodeId] = []
            for node in nodes[first:] + nodes[:first]:
                chosen = sorted([*chosen, node])
                if self._is_quorum(chosen):
                    ids = b",".join([b"%d" % one for one in chosen])
                    sets.append([self._term(), ids, b",".join([addresses[one] for one in chosen])])
                    break
        return sets

    def suffices(self, header: list[bytes]) -> bool:
        """Tell whether this node leads, and the followers that a CLERK READ names can confirm that."""
        core = self._core
        leader = core.state
        if not isinstance(leader, Leader) or core.log.commit_index < leader.first_index:
            return False
        if leader is self._leader and core.configuration is self._configuration and header == self._header:
            return True
        named = header[3].split(b",", len(leader.peers))
        asked = [peer.id for peer in leader.peers if b"%d" % peer.id in named]
        if header[2] != self._term() or not self._is_quorum(asked):
            return False
        self._leader, self._configuration, self._header = leader, core.configuration, header
        return True

    def tell_term(self, connection: int, now_ms: int) -> Reply:
        """Answer CLERK TERM, unless this node may have forgotten a vote."""
        if not self._core.may_acknowledge():
            return Status(b"unknown")
        if now_ms >= self._count_until_ms:
            self._count_until_ms = now_ms + ASKERS_MS
            self._askers.clear()
        self._askers.add(connection)
        if len(self._askers) > ASKERS_MAX:
            self._busy_until_ms = now_ms + BUSY_MS
        load = b"busy" if now_ms < self._busy_until_ms else b"idle"
        return Status(b"%b %d %b" % (self._term(), self._core.id, load))
