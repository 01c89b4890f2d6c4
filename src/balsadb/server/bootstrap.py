"""Decides under which id a node with `--name` or `--shard` starts, and when it must give up its data.

| the data directory | the peers | the node |
|---|---|---|
| has an identity | | starts under that id |
| is empty | have a leader | gets a new id, and replaces the former member of its name |
| is empty | have none, or don't answer | starts as an initial member, with its place in `--peers` as its id |

The last row can't found a second cluster: an initial member votes only after all the others have confirmed
that they never knew another directory for its id (rule W5). If the peers turn out to have a cluster that
refuses the directory, or has removed its id, the node sets the directory aside and starts empty. A node with
`--standby` or `--shard` is never an initial member; it waits for its cluster, or for `balsadb shard abandon`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any, Final

from msgspec.structs import replace

from balsadb.daemon import systemd
from balsadb.daemon.event_log import event_log
from balsadb.errors import UsageError
from balsadb.raft.types import Member
from balsadb.server.auth import protection
from balsadb.server.auth.credentials import Credentials
from balsadb.server.config import ServeConfig, parse_members
from balsadb.server.node import Node
from balsadb.server.peers.discovery import Discovery
from balsadb.server.preflight import preflight
from balsadb.shards.reports import ABANDONED_REASON
from balsadb.storage.directory import former
from balsadb.storage.directory.first_state import has_first_state, take_first_state
from balsadb.storage.directory.meta import Meta
from balsadb.storage.io.files import InUseError, OsFiles

LOOK_SECONDS: Final = 1.0
REFUSED_LOOKS: Final = 5
"""For how many looks in a row the peers must have a leader that this node does not hear. One is not enough,
since the last initial member to connect is in that state for a moment."""
ADVICE_LOOKS: Final = 10
"""After how many looks at a cluster without a leader the log says what to do. An election is shorter."""
TAKEN_OVER: Final = (
    "a standby has taken over, so this node stays out, and keeps its data. To let it join, empty its data "
    "directory; see docs/standby.md"
)
"""As a voter far from the new leader, it would slow the writes, and stop them whenever the link fails."""
IN_USE: Final = (
    "another process, such as balsadb shard abandon, uses the data directory; waiting until it has finished"
)


class Bootstrap:
    """The identity of one named node."""

    def __init__(self, config: ServeConfig) -> None:
        """Raise UsageError for wrong credentials, before the node asks for any membership change."""
        protection.check(config, warn=False)
        # No node has the id 0, so only a certificate for any id passes.
        credentials = Credentials(replace(config, id=config.id if config.shard else 0))
        self._trust = credentials.trust
        self._config, self._files = config, OsFiles()
        self._discovery = Discovery(config, credentials.client_ports)
        self._has_claimed = False
        """True if the node got its id at this start."""

    async def identify(self) -> ServeConfig:
        """Return the settings with the id and the initial members under which the node starts.

        A new node may wait for its cluster without limit, so systemd is told why meanwhile.
        """
        reporting = asyncio.create_task(systemd.report(lambda: self._discovery.waits_for), name="systemd")
        try:
            while True:
                try:
                    return await self._identify()
                except InUseError:
                    if self._config.shard is None:
                        raise
                    self._discovery.tell(IN_USE)
                await asyncio.sleep(LOOK_SECONDS / 4)
        finally:
            reporting.cancel()

    async def _identify(self) -> ServeConfig:
        config = self._config
        meta = former.read_identity(config.data_dir, self._files)
        self._has_claimed = False
        if config.shard is not None:
            return await self._identify_in_shard(config.shard, meta)
        if meta is not None:
            cluster = parse_members(meta.cluster_text)
            if (address := cluster.get(meta.node_id, config.peer_address)) != config.peer_address:
                raise UsageError(
                    f"{config.data_dir} is the data of the node at {address}, not at {config.peer_address}; "
                    "correct --name, --peer-listen or --data-dir"
                )
            if meta.admitted or meta.joined or meta.restored or cluster == config.cluster:
                return replace(config, id=meta.node_id, cluster=cluster)
            self.set_aside("--peers has changed before the cluster began")
        view = await self._discovery.look()
        if (view is None or not view.serves) and not config.standby:
            return config
        await preflight(config, self._files)
        self._trust.reload()
        node, server = await self._discovery.claim(self._trust)
        self._has_claimed = True
        return replace(config, id=node, cluster={}, join=server)

    async def _identify_in_shard(self, shard: str, meta: Meta | None) -> ServeConfig:
        config = self._config
        if meta is not None and not meta.joined:
            raise UsageError(
                f"{config.data_dir} is the data of a node of home; correct --data-dir or omit --shard"
            )
        self._files.make_directories(config.data_dir)
        if meta is None and not self._has_first_state():
            await preflight(config, self._files)
            self._trust.reload()
            claim = await _unless(self._discovery.claim(self._trust), self._await_first_state())
            if claim is not None:
                self._has_claimed = True
                return replace(config, id=claim[0])
        if meta is not None and not self._has_first_state():
            return replace(config, id=config.id or meta.node_id)
        voter = Member(config.id or 1, config.peer_address, config.advertise)
        take_first_state(config.data_dir, self._files, shard, voter)
        return replace(config, id=voter.id)

    def _has_first_state(self) -> bool:
        return has_first_state(self._config.data_dir, self._files)

    async def _await_first_state(self) -> None:
        while not self._has_first_state():  # noqa: ASYNC110
            await asyncio.sleep(LOOK_SECONDS / 4)

    async def watch(self, node: Node) -> str:
        """Wait until the cluster rejects the node's data directory, and return why."""
        is_abandoned = node.shards.is_abandoned
        reason = await _unless(self._watch_removal(node), is_abandoned.wait())
        if reason is not None and not node.replica.queues.shards.is_abandoned:
            return reason
        await is_abandoned.wait()
        return ABANDONED_REASON

    async def _watch_removal(self, node: Node) -> str | None:
        """Return why the node is no member and must join again, or None if that will never be so.

        A node that is removed while it serves, or after it has asked to be added, was removed on purpose. It
        stays out until its next start, or for `--rejoin-after`.
        """
        if not self._has_claimed and (reason := await self._watch_start(node)):
            return reason
        while self._is_newcomer(node):
            await asyncio.sleep(LOOK_SECONDS / 4)
            if node.replica.removed and not node.shards.agent.is_prepared:
                view = await self._discovery.look()
                if view is not None and self._discovery.is_referred(
                    view, node.replica.configuration.cluster_id
                ):
                    return "this node must join another shard, which has the slots that it is to take"
                if view is not None and self._config.rejoin_after_ms:
                    break
                await asyncio.sleep(LOOK_SECONDS)
        if not self._config.rejoin_after_ms:
            return None
        while not node.replica.removed:  # noqa: ASYNC110
            await asyncio.sleep(LOOK_SECONDS)
        await asyncio.sleep(self._config.rejoin_after_ms / 1000)
        return await self._watch_start(node)

    def _is_newcomer(self, node: Node) -> bool:
        return self._config.shard not in (None, node.shards.ownership.map.itself.name)

    async def _watch_start(self, node: Node) -> str | None:
        """Return why the cluster rejects the node's data directory, or None once the node serves."""
        replica, refused, leaderless = node.replica, 0, 0
        while not replica.view.eligible or node.unready() is not None:
            await asyncio.sleep(LOOK_SECONDS)
            view = await self._discovery.look()
            if view is None or node.shards.agent.is_prepared:  # its parent removes a node of a new shard
                continue
            is_unproven = bool(node.config.cluster) and not replica.view.eligible and not replica.view.leader
            refused = refused + 1 if is_unproven and view.serves else 0
            leaderless = leaderless + 1 if is_unproven and not view.serves else 0
            if leaderless == ADVICE_LOOKS:
                self._discovery.tell_no_leader(view)
            if refused == REFUSED_LOOKS:
                return "the cluster began without this data directory"
            is_ours = view.cluster_id == replica.configuration.cluster_id
            is_referred = self._discovery.is_referred(
                view, replica.configuration.cluster_id or view.cluster_id
            )
            is_removed = replica.removed or (is_ours and node.config.id in view.removed)
            if not is_ours and not view.voters.isdisjoint(replica.configuration.standbys) and is_removed:
                self._discovery.tell(TAKEN_OVER)
            elif view.serves and (is_removed or (is_referred and self._is_newcomer(node))):
                return f"node {node.config.id} was removed from the cluster"
        return None

    def set_aside(self, reason: str) -> None:
        """Empty the data directory of a stopped node."""
        path = former.set_aside(self._config.data_dir, self._files)
        kept = f". The old data is in {path}, which may be deleted" if path else ""
        event_log.say_always("data-set-aside", "warning", message=f"{reason}; starting empty{kept}")


async def _unless[T](work: Coroutine[Any, Any, T], interruption: Coroutine[Any, Any, object]) -> T | None:
    """Return the result of `work`, or cancel it and return None if `interruption` ends first."""
    working = asyncio.create_task(work)
    interrupting = asyncio.create_task(interruption)
    try:
        await asyncio.wait([working, interrupting], return_when=asyncio.FIRST_COMPLETED)
        if working.done():
            return working.result()
        interrupting.result()
        return None
    finally:
        working.cancel()
        interrupting.cancel()
