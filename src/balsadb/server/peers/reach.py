"""When this node last saw each other member.

A leader gets messages from every member several times a second. A follower gets messages only from the
leader, so it counts any other member as seen while it has a connection to that member.
"""

from __future__ import annotations

from collections.abc import Callable, Set

from balsadb.raft.core import Core
from balsadb.raft.roles import Follower, Leader
from balsadb.raft.types import Millis, NodeId


class Reach:
    """Records when the other nodes were last connected. Updated once a second and on every query."""

    def __init__(self, core: Core, connected: Callable[[], Set[NodeId]], tick_ms: Millis) -> None:
        """`connected` tells which other nodes this one has a connection to."""
        self._core = core
        self._connected = connected
        self._tick_ms = tick_ms
        self._seen: dict[NodeId, Millis] = {}

    def look(self, now_ms: Millis) -> None:
        """Update the last-seen time of every connected member. `now_ms` is monotonic."""
        ages = self._ages()
        connected = self._connected()
        everyone = self._core.configuration.everyone()
        for node in everyone:
            if node in connected:
                seen = now_ms - ages.get(node, 0) * self._tick_ms
                self._seen[node] = max(seen, self._seen.get(node, seen))
        for node in set(self._seen) - set(everyone):
            del self._seen[node]

    def silent_ms(self, now_ms: Millis) -> dict[NodeId, Millis | None]:
        """Return the time since each other member was last seen; None for one not seen since startup."""
        self.look(now_ms)
        return {
            node: max(0, now_ms - self._seen[node]) if node in self._seen else None
            for node in self._core.configuration.everyone()
            if node != self._core.id
        }

    def _ages(self) -> dict[NodeId, int]:
        """Return the ticks since the last message from each follower, or, on a follower, from the leader."""
        state = self._core.state
        if isinstance(state, Leader):
            return {peer.id: self._core.now - peer.heard for peer in state.peers}
        if isinstance(state, Follower) and state.leader:
            return {state.leader: state.elapsed}
        return {}
