"""A node's data directory: opens and checks its identity (`META`), state and log before the node starts."""

from __future__ import annotations

import contextlib
import hashlib
import os
import random
import secrets
from collections.abc import Awaitable

from balsadb.daemon.event_log import event_log
from balsadb.errors import DataError, UsageError
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.shard_map import ShardMap
from balsadb.kv.store.existence_filter import ExistenceFilter
from balsadb.raft.configuration import decode_configuration
from balsadb.raft.entry import payload_of
from balsadb.raft.node import Node as RaftNode
from balsadb.raft.options import LEASE_MS, READ_RETRY_TICKS, Options
from balsadb.raft.types import Configuration, Member, Millis, NodeId
from balsadb.replica.cluster.identity import OLD_META, later_start
from balsadb.replica.limits import ReplicaOptions, staggered
from balsadb.replica.replica import Replica
from balsadb.server.config import ServeConfig
from balsadb.server.runtime.ticker import TICK_MS
from balsadb.storage.directory.datadir import DataDirectory, check_permissions
from balsadb.storage.directory.opening import open_log
from balsadb.storage.directory.search_files import SearchDirectory
from balsadb.storage.io.files import OsFiles
from balsadb.storage.io.sharing import DiskShare, top_directory
from balsadb.storage.state.rocksdb import StateDirectory
from balsadb.storage.state.transfer import Incoming
from balsadb.storage.wal.log import WalOptions
from balsadb.wire.transfer import Offer

FILL_REST_SECONDS = 0.01
"""Pause between two steps of preallocating the next WAL segment."""


class NodeData:
    """The open data directory of one node."""

    def __init__(self, config: ServeConfig, stack: contextlib.AsyncExitStack) -> None:
        """Open the data directory. `stack` will close everything except the RocksDB store.

        Raises DataError if the directory is damaged, and UsageError if it does not match the configuration.
        """
        _check_purpose(config)
        self._config = config
        files = self.files = OsFiles()
        self.directory = DataDirectory.open(config.data_dir, files, config.id, config.cluster_text)
        stack.callback(self.directory.close)
        self._share = DiskShare(top_directory(config.data_dir))
        stack.callback(self._share.close)
        if warning := check_permissions(config.data_dir):
            event_log.caution(warning)
        segment_bytes = min(64 * 1024 * 1024, config.snapshot_log_bytes // 4)
        self.states = StateDirectory(
            files, self.directory.state_path, config.block_cache_bytes, is_guarded=True
        )
        current = self.states.current()
        self.states.clean()
        self.store = self.states.open(current.path)
        self._state = self.store.metadata
        try:
            self.wal, self._recovered = open_log(
                files,
                self.directory.wal_path,
                self.directory.meta.store_id,
                WalOptions(segment_bytes=segment_bytes, fill_rest_seconds=FILL_REST_SECONDS),
                self._state,
                current.installed,
            )
            self._check_boot()
            self._check_state()
        except BaseException:
            self.store.close()
            raise
        stack.callback(self.wal.close)
        self.search_files = SearchDirectory(self.directory.search_path)
        stack.callback(self.search_files.close)

    async def await_or_close[T](self, step: Awaitable[T]) -> T:
        """Await a step of the start. If it fails, close the store, so that this process can start again."""
        try:
            return await step
        except BaseException:
            self.store.close()
            raise

    @property
    def cluster_digest(self) -> bytes:
        """A hash of the initial members and the restored backup, which all founders of a cluster share."""
        beginning = f"{self._config.cluster_text}\0{self.directory.meta.restored.hex()}"
        return hashlib.sha256(beginning.encode()).digest()[:16]

    def count_sharers(self, shards: ShardMap) -> int:
        """Return the number of nodes that divide the free space. A cluster without shards takes no part."""
        self._share.look(self._config.shard is not None or len(shards.shards) > 1 or bool(shards.newcomers))
        return self._share.sharers

    def receive(self, offer: Offer) -> Incoming:
        """Start or resume receiving a snapshot, if it fits into this node's part of the free space."""
        return Incoming(self.files, self.directory.group_path, offer, self._share.sharers)

    def _check_boot(self) -> None:
        """Refuse a `META` file that is older than the state: its boot counter would be reused (rule P2)."""
        origins = () if self._state is None else self._state.origins
        boot = next((boot for node, boot, _ in origins if node == self._config.id), 0)
        if boot >= self.directory.meta.boot:
            path = f"{self.directory.path}/META"
            raise DataError(path, None, later_start(boot, self.directory.meta.boot), OLD_META)

    def _check_state(self) -> None:
        """Warn if entries are missing between the state's last index and the log's first (rule W5).

        Raise DataError instead if there is no other node from which to fetch a snapshot.
        """
        index = 0 if self._state is None else self._state.index
        if index >= self._recovered.first_index - 1:
            return
        problem = f"the state ends at entry {index} and the log begins at {self._recovered.first_index}"
        # In a single-node cluster that no other node ever joined, no node can send a snapshot.
        if len(self._config.cluster) == 1 and not self.directory.meta.met:
            raise DataError(self.states.path, None, problem, "Put the state back: no other node has it")
        event_log.say("state-lost", "warning", message=f"{problem}; fetching the state from the other nodes")

    def find_members(self) -> tuple[Configuration, tuple[NodeId, ...]] | None:
        """Return the membership in effect before the log's first entry, and the ids of all possible origins.

        A node that joined later does not know the initial members. As a placeholder it uses the current
        members without itself, until the log or a snapshot brings the real configuration. Until then any
        former member may be the origin of an entry (rule P5).

        Return None at the first start of a joining node, whose data directory names no member yet.
        """
        config, state = self._config, self._state
        if config.cluster:
            members = tuple(Member(node, address) for node, address in sorted(config.cluster.items()))
            inherited = self.directory.meta.inherited
            initial = Configuration(tuple(sorted(config.cluster)), members=members, inherited=inherited)
            return initial, initial.voters
        known = payload_of(self._recovered.memberships[-1]) if self._recovered.memberships else b""
        if not known and state is not None:
            known = state.configuration
        if not known:
            return None
        newest = decode_configuration(known)
        ever = tuple(sorted({*newest.everyone(), *newest.removed}))
        others = tuple(node for node in newest.voters if node != config.id)
        return Configuration(voters=others, members=newest.members, cluster_id=newest.cluster_id), ever

    def make_replica(self, initial: Configuration, ever: tuple[NodeId, ...], wall_ms: Millis) -> Replica:
        """Create the replica from the recovered data, with the members that `find_members` returned."""
        config, meta, state = self._config, self.directory.meta, self._state
        if state is not None and state.configuration:
            initial = decode_configuration(state.configuration)
        raft = RaftNode(
            config.id,
            initial,
            self._recovered,
            _raft_options(config),
            random.Random(secrets.randbits(64)),
            wall_ms,
            applied=0 if state is None else state.index,
            boot=meta.boot,
        )
        options = ReplicaOptions(
            request_timeout_ms=config.request_timeout_ms,
            resend_ms=config.election_timeout_ms,
            release_bytes=config.snapshot_log_bytes // 2,
            skip_entry=config.skip_entry,
            trust_node=config.trust_node,
            cluster_settings=config.cluster_settings,
            shares_limits=config.service_nodes > 1,
            finishes_upgrades=config.auto_finish_upgrades,
            eviction_bytes_max=config.fixed_cache_bytes // 2,
        )
        presence = ExistenceFilter(config.presence_bytes, secrets.token_bytes(16))
        machine = StateMachine(
            ever, self.store, state, config.record_cache_bytes, presence, read_seed=secrets.randbits(64)
        )
        machine.state.search_cache.bytes_max = config.vector_cache_bytes
        machine.state.search_cache.files = self.search_files
        return Replica(
            raft,
            machine,
            meta.boot,
            staggered(options, config.id),
            store_id=meta.store_id,
            client_address=config.advertise,
            fresh_cluster_id=secrets.token_bytes(16),
            log_bytes=max(0, self.wal.bytes - config.snapshot_log_bytes // 2),
        )


def _check_purpose(config: ServeConfig) -> None:
    """Refuse `--shards`, and a new data directory if neither `--cluster` nor `--join` is given."""
    if config.shards:
        raise UsageError("a Node is one node, and only balsadb serve runs --shards; give each Node a --shard")
    if not (config.cluster or config.join or os.path.exists(os.path.join(config.data_dir, "META"))):
        raise UsageError(
            f"{config.data_dir} is new; say with --cluster which cluster begins, or with --join which one "
            "this node joins"
        )


def _raft_options(config: ServeConfig) -> Options:
    election_ticks = max(1, round(config.election_timeout_ms / TICK_MS))
    return Options(
        election_ticks=election_ticks,
        heartbeat_ticks=max(1, round(config.heartbeat_ms / TICK_MS)),
        # A retry discards the response to the earlier request, so it must not come within a round trip.
        read_retry_ticks=max(READ_RETRY_TICKS, election_ticks // 5),
        lease_ms=LEASE_MS,
    )
