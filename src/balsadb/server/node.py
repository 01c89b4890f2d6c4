"""A whole server: opens the data directory, wires the parts, listens, and stops cleanly.

async with Node(config):
    await stop.wait()
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from types import TracebackType
from typing import Self

from balsadb.daemon.event_log import event_log
from balsadb.errors import UsageError
from balsadb.kv.state.cluster_settings import ClusterSettings
from balsadb.raft.types import NO_NODE, NodeId
from balsadb.replica.replica import Replica
from balsadb.server.auth import protection
from balsadb.server.auth.accounts import Accounts
from balsadb.server.auth.credentials import Credentials, warn_of_unused
from balsadb.server.auth.logins import Logins
from balsadb.server.backup.schedule import BackupSchedule, Report, read_report
from balsadb.server.backup.taking import Backups
from balsadb.server.clients.commands.sentinel import MasterWatch
from balsadb.server.clients.commands.view import NodeStatus
from balsadb.server.clients.context.settings import Settings
from balsadb.server.clients.net.listener import Listener
from balsadb.server.clients.net.registry import ClientRegistry
from balsadb.server.config import ServeConfig, complete_config
from balsadb.server.http.port import HttpPort
from balsadb.server.peers import entering, joining
from balsadb.server.peers.addresses import AddressBook
from balsadb.server.peers.admission import Admission
from balsadb.server.peers.calls import Calls
from balsadb.server.peers.connections import Peers
from balsadb.server.peers.rollout import turn_on_peer_tls
from balsadb.server.peers.snapshots import SnapshotReceiver, SnapshotSender
from balsadb.server.peers.trust import PeerTrust
from balsadb.server.preflight import listen, reserve_descriptors
from balsadb.server.runtime.cache_loan import CacheLoan
from balsadb.server.runtime.checkpoints import CheckpointWriter
from balsadb.server.runtime.clock import Clock
from balsadb.server.runtime.data import NodeData
from balsadb.server.runtime.disk_guard import DiskGuard
from balsadb.server.runtime.driver import Driver
from balsadb.server.runtime.memory import freeze_long_work, owns_process, tune_garbage_collector
from balsadb.server.runtime.process_memory import ProcessMemory
from balsadb.server.runtime.ticker import TICK_SECONDS
from balsadb.server.sharding import Sharding
from balsadb.server.status.introspection import Introspection
from balsadb.server.status.parts import Parts
from balsadb.server.status.readiness import why_unready
from balsadb.server.status.report import make_report
from balsadb.server.telemetry.incidents import Incidents
from balsadb.server.tls.certificates import Certificates
from balsadb.storage.state.transfer import INCOMING, Outgoing
from balsadb.util.address import parse_address
from balsadb.version import __version__

DRAIN_SECONDS_MAX = 2.0
"""How long a stopping node waits for requests in flight."""


class Node:
    """One BalsaDB server inside the running event loop."""

    def __init__(self, config: ServeConfig) -> None:
        config = complete_config(config)
        self.config = config
        self.settings = Settings()
        """The Redis settings that have no effect here and are stored only for CONFIG GET."""
        self.http_address: str | None = None
        """The address of the HTTP port, once it is open."""
        self._clock = Clock()
        self.incidents = Incidents(self._clock.monotonic_ms)
        """Commands that raised an exception, and divergences between nodes."""
        self._last_leader: NodeId = NO_NODE
        self._master_names = tuple(name.encode() for name in config.master_names)
        self._sentinel_port = parse_address(config.sentinel_listen)[1] if config.sentinel_listen else 0
        self._master_watch = MasterWatch()
        self._told_removed = False
        self._run_id = secrets.token_hex(20)
        self._book = AddressBook(config.id, config.dial)
        self._stack = contextlib.AsyncExitStack()

    # ------------------------------------------------------------------- start

    async def __aenter__(self) -> Self:
        """Open the data directory and start to serve. This raises the process's soft limit on open files.

        Raises DataError when the directory can't be trusted, UsageError when it does not fit the
        configuration or an address is taken.
        """
        async with contextlib.AsyncExitStack() as stack:
            await self._start(stack)
            self._stack = stack.pop_all()
        return self

    async def _start(self, stack: contextlib.AsyncExitStack) -> None:
        config = self.config
        event_log.begin(config.id, config.log_format)
        self._started_ms = self._clock.monotonic_ms()
        protection.check(config)
        clients_max = reserve_descriptors(config)
        self._load_credentials(stack)
        self._data = data = NodeData(config, stack)
        turn_on_peer_tls(self.credentials.trust, data.directory, data.files)
        found = None
        members = data.find_members()
        ports = self.credentials.client_ports
        if members is None:
            found = await data.await_or_close(entering.find_cluster(config, ports))
            members = found.configuration, found.ever
        self.replica = data.make_replica(*members, self._clock.wall_ms())
        self._admission = Admission(self.replica, data.directory, data.cluster_digest, config.peer_address)
        self._logins.accounts.serve(self.replica)
        self._make_driver(stack)
        self._registry = ClientRegistry(
            self._driver,
            self,
            self._clock,
            clients_max,
            config.max_clients_per_address,
            config.client_idle_ms,
            self._logins,
        )
        self._listener = Listener(self._registry, self.certificates, self.credentials.expiry.presented)
        self._update_addresses()
        receiver = await self._make_peers(stack)
        self._guard_disk(stack, receiver)
        self._watch(stack, receiver)
        self._follow_shards(stack, receiver)
        await self._serve(stack)
        if found is not None:
            entering.ask_in(stack, self.replica, found, config, self._calls.introduce, ports)
        _tell_start(self, data.directory.meta.cluster_id)
        if owns_process.is_set():
            tune_garbage_collector()

    def _make_driver(self, stack: contextlib.AsyncExitStack) -> None:
        """Create the checkpoint writer and the driver, which runs the replica and writes its log."""
        config, data, loop = self.config, self._data, asyncio.get_running_loop()
        self._driver = Driver(self.replica, data.wal, self._clock, loop)
        self._driver.on_configuration = self._configuration_changed
        self._admission.configuration_changed()
        self._checkpoints = CheckpointWriter(
            self.replica,
            data.wal,
            data.store,
            config.snapshot_log_bytes // 2,
            loop,
            self._driver.wake,
        )
        stack.push_async_callback(self._close_state)
        self._driver.attach(self._checkpoints)
        self._driver.on_incidents = self.incidents.take
        pace = self.replica.store.disk = self._driver.state.pace
        pace.has_long_records = lambda: self._checkpoints.store.has_long_records
        if owns_process.is_set():
            self._driver.ticker.on_long_work = freeze_long_work

    def _guard_disk(self, stack: contextlib.AsyncExitStack, receiver: SnapshotReceiver) -> None:
        """Start to watch the free space, before anything is written."""
        outgoing = f"{self._data.directory.outgoing_path}/backup"
        self._backups = Backups(self._driver, self._checkpoints, outgoing, self.credentials)
        self._disk_guard = DiskGuard(
            self.replica,
            self._data.wal,
            self._checkpoints,
            lambda: self._backups.busy or bool(self._sender.progress) or receiver.progress is not None,
            self._sender.release,
            self._sender.discard,
            self._driver.wake,
            self._data.count_sharers,
            self._data.search_files,
        )
        # If both ends of a transfer share a disk, each must have counted the other by then.
        self._sender.on_offer = receiver.on_offer = self._disk_guard.look
        self._checkpoints.on_added = self._disk_guard.look
        self._disk_guard.start()
        stack.callback(self._disk_guard.stop)

    async def _make_peers(self, stack: contextlib.AsyncExitStack) -> SnapshotReceiver:
        """Create the peer connections and the snapshot sender and receiver."""
        data, loop = self._data, asyncio.get_running_loop()
        receiver = SnapshotReceiver(self._driver, self._checkpoints, data.states, data.receive)
        removing = receiver.remove_abandoned(f"{data.directory.group_path}/{INCOMING}")
        stack.push_async_callback(_end, loop.create_task(removing, name="abandoned-state"))
        trust = self.credentials.trust
        view = self.replica.view
        trust.is_upgraded = lambda: self.replica.view.features.implicit_secrets
        self._peers = Peers(
            self._driver, self._admission, self._book, receiver, trust, lambda: view.shards.map
        )
        self._calls = Calls(self._admission.hello, self._book.known, trust)
        self._sender = SnapshotSender(
            self._driver,
            self._checkpoints,
            self._book.known,
            self._calls.call,
            lambda store, index: Outgoing.make(store, f"{data.directory.outgoing_path}/{index}"),
            loop,
        )
        self._driver.on_snapshot = self._sender.send
        return receiver

    async def _serve(self, stack: contextlib.AsyncExitStack) -> None:
        """Start the driver, and open the ports."""
        config, backups = self.config, self._backups
        self._driver.start()
        stack.push_async_callback(self._driver.stop)
        await listen(self._peers.start, config.peer_listen, "--peer-listen", config)
        stack.push_async_callback(self._peers.stop)
        stack.push_async_callback(self._sender.stop)
        await self.shards.watch_home(config.join)
        await listen(self._listener.start, config.listen, "--listen", config)
        stack.callback(self._listener.close)
        if (sentinel := config.sentinel_listen) is not None:
            await listen(self._listener.start, sentinel, "--sentinel-listen", config)
        if config.unix_socket is not None:
            try:
                await self._listener.start_unix(config.unix_socket, config.unix_socket_mode)
            except OSError as error:
                raise UsageError(f"--unix-socket {config.unix_socket}: {error.strerror or error}") from None
        stack.push_async_callback(self._drain)
        port = HttpPort(config, self._introspection, self._logins, backups, self.unready)
        self.http_address = await port.open(stack)
        if config.backup_dir is not None:
            self._schedule_backups(stack, config.backup_dir, backups)

    def _load_credentials(self, stack: contextlib.AsyncExitStack) -> None:
        """Read passwords and certificates, before any port is opened, so that a bad file fails early."""
        credentials = self.credentials = Credentials(self.config)
        warn_of_unused(self.config, credentials.passwords)
        credentials.expiry.looking.start()
        stack.callback(credentials.expiry.looking.stop)
        self._logins = Logins(Accounts(credentials.passwords))
        stack.callback(self._logins.close)

    def _watch(self, stack: contextlib.AsyncExitStack, receiver: SnapshotReceiver) -> None:
        budget = self.replica.machine.state.budget
        memory = ProcessMemory(
            budget,
            self.config.memory_bytes,
            lambda: self._registry.buffers.total_bytes,
            self.config.service_nodes,
        )
        memory.start()
        stack.callback(memory.stop)
        # In another program, the memory is the program's, and its garbage collector would visit the cache.
        if not self.config.cache_bytes and owns_process.is_set():
            fixed, seconds = self.config.fixed_cache_bytes, self._clock.seconds
            loan = CacheLoan(self.replica.store, budget, fixed, lambda: memory.own_bytes, seconds)
            blocks = self.config.block_cache_bytes
            loan.keep_blocks = lambda keeps: self._checkpoints.store.block_cache.set_capacity(keeps * blocks)
            self._driver.ticker.on_tick = loan.tick
        self._introspection = Introspection(
            Parts(
                self,
                self._driver,
                self.replica,
                self._data.wal,
                self._checkpoints,
                self._listener,
                self._registry,
                self._peers,
                self._sender,
                receiver,
                self._clock,
                self._book.known,
                self.incidents,
                self._disk_guard,
                self.config.fixed_cache_bytes,
                self.credentials,
                memory,
            )
        )
        self._introspection.leadership.on_leader = self._tell_master
        self._introspection.start()
        stack.callback(self._introspection.stop)

    def _tell_master(self) -> None:
        self._registry.subscriptions.publish(self._master_watch.switched(self.status()))

    def _follow_shards(self, stack: contextlib.AsyncExitStack, receiver: SnapshotReceiver) -> None:
        ports = self.credentials.client_ports
        self.shards = Sharding(self._driver, self._checkpoints, self._data, self._registry, ports, receiver)
        self.shards.start(self.config.shard)
        stack.push_async_callback(self.shards.stop)

    @property
    def certificates(self) -> Certificates | None:
        """The TLS contexts of the client port, once the node has started."""
        return self.credentials.certificates

    @property
    def trust(self) -> PeerTrust:
        """The credentials between servers, once the node has started."""
        return self.credentials.trust

    def reload(self) -> None:
        """Reload certificates, secrets and passwords from their files, whether or not they changed."""
        self.credentials.reload()

    def _update_addresses(self) -> None:
        replica = self.replica
        for configuration in (replica.configuration, replica.view.latest_configuration):
            self._book.learn(configuration)
        self._book.forget(replica.view.gone)

    def _configuration_changed(self) -> None:
        self._admission.configuration_changed()
        self._update_addresses()
        self._peers.follow(alone=self.replica.removed)
        if self.replica.removed and not (self._told_removed or self.replica.queues.shards.is_abandoned):
            self._told_removed = True
            sentence = (
                "this node was removed from its cluster, refuses all requests, and can be stopped for good"
            )
            event_log.say("removed", "warning", message=sentence)

    async def _close_state(self) -> None:
        await self._checkpoints.stop()
        # Closing RocksDB flushes its memtables, which is slow.
        await asyncio.to_thread(self._checkpoints.store.close)

    def _schedule_backups(self, stack: contextlib.AsyncExitStack, directory: str, backups: Backups) -> None:
        schedule = BackupSchedule(
            backups,
            self._clock,
            self.status,
            partial(_ask_for_backups, self.replica, self.credentials),
            directory,
            self.config.backup_every_ms,
            self.config.backup_keep,
        )
        self._introspection.backup_schedule = schedule
        task = asyncio.create_task(_run_schedule(schedule, self._introspection, self.config), name="backups")
        stack.push_async_callback(_end, task)

    # -------------------------------------------------------------------- stop

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Drain the requests in flight, then close everything in reverse order of startup."""
        await self._stack.aclose()

    async def _drain(self) -> None:
        self._introspection.stopping = True
        self._listener.stop_accepting()
        if self.shards.is_adopted.is_set():  # clients reconnect, but would pass an error on to their program
            return
        deadline = self._clock.monotonic_ms() + int(DRAIN_SECONDS_MAX * 1000)
        if self.replica.transfer() != NO_NODE:
            self._driver.wake()
            while self.replica.view.is_leader and self._clock.monotonic_ms() < deadline:  # noqa: ASYNC110
                await asyncio.sleep(TICK_SECONDS)
        # Poll: the drive loop does not signal when the last request has finished.
        while not self.replica.idle and self._clock.monotonic_ms() < deadline:  # noqa: ASYNC110
            await asyncio.sleep(TICK_SECONDS)
        self._registry.finished(self.replica.stop())

    # ------------------------------------------------------ NodeView for commands

    def status(self) -> NodeStatus:
        """Return the node's current status."""
        raft, machine, replica = self.replica.node, self.replica.machine, self.replica
        if raft.leader:
            self._last_leader = raft.leader
        return NodeStatus(
            id=raft.id,
            role=raft.role.value,
            term=raft.term,
            leader=raft.leader,
            last_leader=self._last_leader,
            configuration=replica.configuration,
            client_address=self.config.advertise,
            peer_address=self.config.peer_address,
            http_address=self.http_address or "",
            master_names=self._master_names,
            sentinel_port=self._sentinel_port,
            cluster_enabled=self.config.cluster_enabled,
            unix_socket=(self.config.unix_socket or "", self.config.unix_socket_mode),
            matched=raft.matches(),
            standby_lags=replica.repair.reports.standbys.lags(self._clock.monotonic_ms(), self.wall_ms()),
            commit_index=raft.commit_index,
            applied_index=machine.applied_index,
            first_index=raft.first_index,
            last_index=raft.last_index,
            last_term=raft.log.last_term,
            durable_index=raft.durable_index,
            cluster_id=replica.configuration.cluster_id.hex(),
            connected=self._peers.connected,
            loading=replica.loading,
            ready=(unready := self.unready()) is None,
            unready=unready,
            admitted=raft.eligible,
            snapshot_index=self.replica.snapshot_index,
            keys=machine.statistics.keys_about,
            programs=machine.statistics.programs,
            keys_by_database=machine.statistics.keys_by_database,
            expiring_by_database=machine.statistics.expiring_by_database,
            bytes_by_database=tuple(machine.databases.sizes) if machine.databases.counts_bytes else (),
            is_measuring=machine.databases.unmeasured is not None,
            keys_by_type=machine.statistics.keys_by_type,
            log_time_ms=machine.log_time_ms,
            alarms=machine.alarms,
            copies=self._admission.copies.found(self._clock.monotonic_ms()),
            uptime_ms=self._clock.monotonic_ms() - self._started_ms,
            run_id=self._run_id,
            boot=replica.boot,
            stale_ms=replica.stale_ms(self._clock.monotonic_ms()),
            stale_limit_ms=replica.options.stale_read_ms,
            connections_received=self._registry.connections_received,
            commands_processed=self._registry.scheduler.commands_processed,
        )

    def figures(self) -> Mapping[str, int | str | tuple[int, ...]]:
        """Return the latency, size and disk usage metrics that RAFT STATUS shows."""
        return self._introspection.figures()

    def memory(self) -> Mapping[str, int]:
        """Return the node's memory usage by category."""
        return self._introspection.memory()

    def report(self, whole: bool) -> bytes:
        """Return what another node's dashboard shows of this one."""
        return make_report(self._introspection, whole)

    def tallies(self) -> Mapping[str, int]:
        """Return the counters that INFO shows."""
        return self._introspection.tallies()

    def silent_ms(self) -> Mapping[NodeId, int | None]:
        """Return the time since each other member was last seen."""
        return self._introspection.silent_ms()

    @property
    def registry(self) -> ClientRegistry:
        """All client connections."""
        return self._registry

    @property
    def level(self) -> int:
        """The cluster's feature level."""
        return self.replica.view.features.level

    @property
    def is_crowded(self) -> bool:
        """Whether the node has too many long reads to take more of them between writes."""
        return self.replica.long_reads.is_crowded

    def may_batch(self, argv: list[bytes]) -> bool:
        """Tell whether a script may share a request with the commands that follow it."""
        return self.replica.view.may_batch(argv)

    @property
    def events(self) -> int:
        """The classes of keyspace notifications that are enabled."""
        return self.replica.view.event_classes

    @property
    def cluster_settings(self) -> ClusterSettings:
        """The settings that CONFIG SET changes for the whole cluster."""
        return self.replica.view.settings

    @property
    def waited_keys(self) -> tuple[int, int]:
        """Two counts: the keys that commands are blocked on, and those whose deletion would unblock one."""
        return self.replica.queues.waited_keys

    @property
    def waiting(self) -> int:
        """The number of blocked commands."""
        return self.replica.queues.waiting

    def take_snapshot(self) -> None:
        """Make a durable checkpoint soon."""
        self.replica.take_snapshot()
        self._driver.wake()

    def take_backup(self) -> bool:
        """Start a backup soon, if this node takes scheduled ones."""
        if (schedule := self._introspection.backup_schedule) is not None:
            schedule.requested.set()
        return schedule is not None

    def keys(self) -> Iterable[bytes]:
        """Iterate over the keys of the applied state."""
        return self.replica.view.statistics.keys()

    def wall_ms(self) -> int:
        """Return the wall clock in milliseconds since the Unix epoch."""
        return self._clock.wall_ms()

    def wall_us(self) -> int:
        """Return the wall clock in microseconds since the Unix epoch."""
        return self._clock.wall_us()

    def unready(self) -> str | None:
        """Say why this node can't serve now, or None when it can."""
        return self.credentials.expiry.expired or why_unready(self.replica, self._clock.monotonic_ms())


def _tell_start(node: Node, cluster_id: bytes) -> None:
    config, log = node.config, node.replica.node.log
    event_log.say(
        "started",
        version=__version__,
        boot=node.replica.boot,
        listen=config.listen,
        peer_listen=config.peer_listen,
        http_listen=node.http_address,
        sentinel_listen=config.sentinel_listen,
        unix_socket=config.unix_socket,
        advertise=config.advertise,
        data_dir=config.data_dir,
        cluster_id=cluster_id.hex() or None,
        term=node.replica.node.term,
        first_index=log.base_index + 1,
        last_index=log.last_index,
        snapshot_index=node.replica.snapshot_index,
    )
    if config.standby and node.replica.view.latest_configuration.is_voter(config.id):
        event_log.caution("this node votes: --standby takes effect only when a node joins")


async def _run_schedule(schedule: BackupSchedule, introspection: Introspection, config: ServeConfig) -> None:
    """Take scheduled backups, unless the node belongs to another shard than home, or waits to."""
    if config.shard is None:
        await schedule.run()
    introspection.backup_schedule = None
    event_log.caution("--backup-dir is not used here: the nodes of home that have it back up all shards")


async def _ask_for_backups(replica: Replica, credentials: Credentials) -> Sequence[Report]:
    """Return the other members' backup reports, omitting members that take no backups or don't reply."""
    questions = [
        joining.ask(member.client_address, [b"RAFT", b"STATUS"], credentials.client_ports)
        for member in replica.configuration.members
        if member.id != replica.view.id and member.client_address
    ]
    answers = await asyncio.gather(*questions, return_exceptions=True)
    return [report for answer in answers if (report := read_report(answer)) is not None]


async def _end(task: asyncio.Task[None]) -> None:
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await task
