"""Logs changes of the members, the feature level and the peer connections, and overridden settings.

The checks run periodically, so shorter-lived changes are missed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Set

from balsadb.daemon.event_log import event_log
from balsadb.kv.protocol.features import NEWEST, OLDEST_SERVED, first_release
from balsadb.kv.state.cluster_settings import ClusterSettings
from balsadb.kv.state.observations import Observations
from balsadb.raft.core import Core
from balsadb.raft.types import NodeId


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
            standbys=new.standbys or None,
            removed=new.removed or None,
            cluster_id=new.cluster_id.hex() or None,
            index=self._core.configurations.index,
        )


class LevelReporter:
    """Logs that an upgrade waits to be finished, and that it was."""

    def __init__(self, say: Callable[..., None] = event_log.say) -> None:
        self._say = say
        self._level = 0

    def look(self, level: int, is_ready: Callable[[], bool]) -> None:
        """Log the feature level if it is held, or was before. That of an unready node may be outdated."""
        if level == self._level or not is_ready():
            return
        if level == OLDEST_SERVED:
            message = (
                f"the upgrade is not finished: nodes can go back to {first_release(level)} "
                "until balsadb upgrade finish"
            )
            self._say("upgrade", feature_level=level, supported_level=NEWEST, message=message)
        elif self._level == OLDEST_SERVED:
            message = f"the upgrade is finished: all nodes need {first_release(level)} or later"
            self._say("upgrade", feature_level=level, supported_level=NEWEST, message=message)
        self._level = level


def report_overrides(observed: Observations, settings: ClusterSettings) -> None:
    """Warn once about the settings of single databases that have kept a CONFIG SET from ending eviction."""
    found = [pair for pair in observed.overrides.items() if settings.shown[pair[0]] != pair[1]]
    observed.overrides.clear()
    if found:
        words = b" ".join(word for pair in found for word in pair).decode()
        message = (
            "keys can still be evicted, because a database's own settings override maxmemory and "
            f"maxmemory-policy. If you don't want that, run: CONFIG SET {words}"
        )
        event_log.say("still-evicting", "warning", message=message)
