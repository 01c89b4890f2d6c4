"""Logs membership changes, and peer connections that were established or lost.

The check runs once per turn, so shorter-lived changes are missed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Set

from balsadb.raft.core import Core
from balsadb.raft.types import NodeId
from balsadb.server.telemetry.event_log import event_log


class ChangeReporter:
    """Watches one node's members and its connections to them."""

    def __init__(
        self,
        core: Core,
        connected: Callable[[], Set[NodeId]],
        addresses: Mapping[NodeId, tuple[str, int]],
        say: Callable[..., None] = event_log.say,
        is_parting: Callable[[NodeId], bool] = lambda node: False,
    ) -> None:
        """`connected` returns the peers that this node is connected to; `addresses` maps ids to addresses.

        `is_parting` tells whether a split separates a peer from this node.
        """
        self._is_parting = is_parting
        self._core = core
        self._connected = connected
        self._addresses = addresses
        self._say = say
        self._configuration = core.configuration
        self._links: Set[NodeId] = frozenset()

    def look(self) -> None:
        """Log what has changed since the last call."""
        if self._core.configuration is not self._configuration:
            self._members()
        if (links := self._connected()) is not self._links:
            for node in sorted(links - self._links):
                host, port = self._addresses.get(node, ("", 0))
                self._say("peer-connected", peer=node, host=host or None, port=port or None)
            for node in sorted(self._links - links):
                self._say("peer-lost", "info" if self._is_parting(node) else "warning", peer=node)
            self._links = links

    def _members(self) -> None:
        old, self._configuration = self._configuration, self._core.configuration
        new = self._configuration

        def groups(of: object) -> list[object]:
            return [getattr(of, name) for name in ("voters", "outgoing", "learners", "removed", "cluster_id")]

        if groups(old) == groups(new):
            return  # the members and their roles are unchanged
        self._say(
            "members",
            voters=new.voters,
            outgoing_voters=new.outgoing or None,
            learners=new.learners or None,
            removed=new.removed or None,
            cluster_id=new.cluster_id.hex() or None,
            index=self._core.configurations.index,
        )
