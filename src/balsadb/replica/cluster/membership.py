"""Who the members are as of the applied log, and whether this node is one of them (rule P5)."""

from __future__ import annotations

from balsadb.errors import LocalFault
from balsadb.protocol.reply import ErrorReply
from balsadb.raft.types import Configuration, NodeId
from balsadb.replica.cluster.identity import exchanged
from balsadb.replica.requests.refusals import NOT_YET, removed_refusal


class Membership:
    """The members as one node knows them."""

    def __init__(
        self, node: NodeId, configuration: Configuration, store_id: bytes, client_address: str
    ) -> None:
        self._node = node
        self.configuration = configuration
        """The configuration of the newest applied MEMBERSHIP entry; at startup, of the newest committed one.
        Never an uncommitted configuration, which could still be truncated."""
        self.identities: dict[NodeId, tuple[bytes, str]] = {node: (store_id, client_address)}
        """Each node's (store id, client address). The driver adds those of peers, from their `Hello`."""
        self.removed = False
        """True once this node knows that it was removed, after which it refuses all requests."""
        self.outside: ErrorReply | None = None if node in configuration.everyone() else NOT_YET
        """The error reply for clients while this node is not yet, or no longer, a member."""
        self._reported: Configuration | None = None
        """The latest configuration at the last `take_change`; None if anything else has changed since."""

    def take_change(self, latest: Configuration) -> bool:
        """Tell whether the `latest` or applied configuration, or `removed`, is new since the last call."""
        if latest is self._reported:
            return False
        self._reported = latest
        return True

    def take(self, configuration: Configuration) -> None:
        """Switch to an applied configuration. Raises LocalFault if it has another store id for this node."""
        self.configuration = configuration
        self._reported = None
        if self.removed:
            return
        # Absence from the configuration means "not yet a member": a joining node replays configurations that
        # predate it. A removal is recorded by `leave`.
        self.outside = None if self._node in configuration.everyone() else NOT_YET
        reason = exchanged(configuration, self._node, self.identities[self._node][0])
        if reason is not None:
            raise LocalFault(reason)

    def leave(self) -> ErrorReply:
        """Record that this node was removed, and return the error reply that its clients get from now on."""
        self.removed = True
        self._reported = None
        self.outside = refusal = removed_refusal(self._node)
        return refusal
