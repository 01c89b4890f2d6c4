"""Runs a node's `shards.agent.Agent`, and does its I/O."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from typing import Any, Final

from msgspec.structs import replace

from balsadb.daemon.event_log import event_log
from balsadb.errors import BalsaError, LocalFault, StorageError
from balsadb.kv.state.ownership import Crossings, Ownership, SlotTraffic
from balsadb.kv.store.metadata import StateMetadata
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.replica.applying.touched import Touched
from balsadb.server.clients.commands.listening import may_listen, shard_of_channels
from balsadb.server.clients.net.registry import ClientRegistry
from balsadb.server.home_watch import HomeWatch
from balsadb.server.peers import joining
from balsadb.server.peers.client_ports import ClientPorts
from balsadb.server.peers.snapshots import SnapshotReceiver
from balsadb.server.relay.relay import Relay
from balsadb.server.runtime.checkpoints import CheckpointWriter
from balsadb.server.runtime.data import NodeData
from balsadb.server.runtime.driver import Driver
from balsadb.server.runtime.failure import stop_process
from balsadb.server.runtime.periodic import aligned
from balsadb.shards.agent import Agent
from balsadb.shards.broadcasts import Broadcasts
from balsadb.shards.liveness import Liveness
from balsadb.shards.reports import directory_of
from balsadb.shards.surroundings import Proposer, Rewrite, lineage_of, make_report
from balsadb.storage.directory.split import PreparedSplit

RETRY_SECONDS: Final = 1.0
_SLOTS_MOVED: Final = ErrorReply(b"ELSEWHERE slots of the database have moved to another shard")


class Sharding:
    """Implements `Surroundings` for the agent, and `ShardView` for commands. Idle without shards."""

    def __init__(
        self,
        driver: Driver,
        checkpoints: CheckpointWriter,
        data: NodeData,
        registry: ClientRegistry,
        ports: ClientPorts,
        receiver: SnapshotReceiver,
    ) -> None:
        self._receiver = receiver
        self._replica = driver.replica
        self._driver = driver
        self._checkpoints = checkpoints
        self._directory = data.directory
        self._split = PreparedSplit(data.directory, data.files)
        self._registry = registry
        self._ports = ports
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.Handle | None = None
        self._asking: set[asyncio.Task[None]] = set()
        self._writing: set[asyncio.Task[None]] = set()
        self._before = self.ownership
        self._name: str | None = None
        self.agent = Agent(self._replica, self, self._split.read())
        self.broadcasts = Broadcasts(self._replica)
        self.liveness = Liveness(self)
        self.is_adopted = asyncio.Event()
        """Set when the node must start again, as a member of a new shard."""
        self.is_abandoned = asyncio.Event()
        """Set when the node's data is of no more use, because its shard has begun a new log."""

    def start(self, name: str | None) -> None:
        """Begin to follow the shard map. `name` is the node's `--shard`."""
        self._name = name
        self._begin(self._asking, Relay(self._registry, self._ports, self.wake).run())
        self._replica.queues.shards.on_change = self._hurry
        self.slot_traffic.is_wanted = self._name not in (None, self.ownership.map.itself.name)
        self._hurry()

    async def watch_home(self, join: str | None) -> None:
        """Begin to check that this node may serve, and wait for the first result. `join` is its `--join`."""
        requests = self._replica.queues.shards
        requests.is_home_replaced = self._directory.meta.home_replaced
        requests.is_abandoned = self._directory.meta.abandoned
        watch = HomeWatch(self._replica, self, Proposer(self._replica, self), join)
        self._begin(self._asking, watch.run())
        await watch.has_looked.wait()

    async def stop(self) -> None:
        """End all work, and wait for that on files."""
        self._replica.queues.shards.on_change = lambda: None
        if self._timer is not None:
            self._timer.cancel()
        for task in self._asking:
            task.cancel()
        await asyncio.gather(*self._asking, *self._writing, return_exceptions=True)

    def _hurry(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_soon(self._step)

    def _step(self) -> None:
        seconds: float | None = RETRY_SECONDS
        try:
            self.slot_traffic.is_wanted &= self._name != self.ownership.map.itself.name
            self._send_listeners_away()
            self.broadcasts.look()
            self.liveness.step(self.ownership, int(self._loop.time() * 1000))
            seconds = self.agent.step(int(self._loop.time() * 1000))
            # A copy for a split may be that of a shard which lives on.
            if self._replica.queues.shards.is_abandoned and not self.agent.is_prepared:
                self.is_abandoned.set()
        except Exception as error:
            event_log.unexpected("following the shard map failed and will be tried again", error)
        self._timer = (
            None if seconds is None else self._loop.call_at(aligned(self._loop.time(), seconds), self._step)
        )

    def _send_listeners_away(self) -> None:
        """When keys have moved, flush all client-side caches, and close the listeners that must follow."""
        if self.refusal is not None:
            for connection in self._registry.cut_off.listeners():
                connection.drop()
        before, shards = self._before, self.ownership
        if shards is before:
            return
        lost, narrowed, self._before = shards.foreign & ~before.foreign, shards.narrowed(before), shards
        if not (lost or narrowed):
            return
        self._registry.tracking.tell([Touched(None, self._replica.view.applied_index, None)])
        self.wake()
        for connection in self._registry.cut_off.listeners():
            state, refusal = connection.state, None
            if lost >> state.database & 1:
                refusal = shards.moved(state.database)
            elif narrowed >> state.database & 1 and not may_listen(state, shards):
                refusal = _SLOTS_MOVED
            if refusal is not None:
                if (heir := shard_of_channels(state, shards)) is not None:
                    self._registry.positions.hand_over(state, heir)
                connection.flush()
                if not connection.say_goodbye(refusal.text):
                    connection.discard_and_close()

    # --------------------------------------------------------------- `ShardView`

    @property
    def ownership(self) -> Ownership:
        """The shard map, and the databases that this shard serves."""
        return self._replica.view.shards

    @property
    def crossings(self) -> Crossings:
        """The commands that have used two databases since this node started."""
        return self._replica.machine.state.crossings

    @property
    def slot_traffic(self) -> SlotTraffic:
        """The commands that have used several slots."""
        return self._replica.machine.state.slot_traffic

    @property
    def refusal(self) -> ErrorReply | None:
        """The error for all requests, if other nodes have taken over this one's databases."""
        return self._replica.queues.shards.refusal

    def directory(self) -> Reply:
        """Return the shards as CLERK HELLO lists them."""
        return directory_of(self.ownership.map, self._replica.configuration.cluster_id.hex())

    def lineage(self) -> Reply:
        """Return this shard's id and ancestors as CLERK HELLO lists them."""
        return lineage_of(self._replica)

    def report(self) -> bytes:
        """Return the reply to RAFT SHARDS."""
        return make_report(self._replica, self._receiver.progress, self.agent.standing.describe())

    # ------------------------------------------------------ `home_watch.Process`

    async def call(self, address: str, words: Sequence[bytes], seconds: float) -> Reply:
        """Send a command to a client port, and return its reply."""
        async with asyncio.timeout(seconds):
            return await joining.ask(address, words, self._ports)

    def refusal_changed(self) -> None:
        """Record in `META` why the node serves no data. If there is a reason, close its clients."""
        requests = self._replica.queues.shards
        meta = self._directory.meta
        try:
            self._directory.update_meta(
                replace(meta, home_replaced=requests.is_home_replaced, abandoned=requests.is_abandoned)
            )
        except StorageError as error:
            stop_process(str(error))  # rule W4
        if self.refusal is not None:
            self._registry.cut_off.close_all()

    # ------------------------------------------------------------ `Surroundings`

    def ask(
        self, address: str, words: Sequence[bytes], seconds: float, done: Callable[[Reply], None]
    ) -> None:
        """Send a command to a client port."""
        self._begin(self._asking, self._ask(address, words, seconds, done))

    async def _ask(
        self, address: str, words: Sequence[bytes], seconds: float, done: Callable[[Reply], None]
    ) -> None:
        reply: Reply = None
        with suppress(OSError, BalsaError):  # `balsadb doctor` reports a shard that can't be reached
            reply = await self.call(address, words, seconds)
        self.liveness.note(address, reply is not None, int(self._loop.time() * 1000))
        done(reply)

    def prepare(self, rewrite: Rewrite, done: Callable[[StateMetadata | None], None]) -> None:
        """Copy the newest checkpoint in a worker thread."""
        self._begin(self._writing, self._prepare(rewrite, done))

    async def _prepare(self, rewrite: Rewrite, done: Callable[[StateMetadata | None], None]) -> None:
        child = None
        try:
            child = await asyncio.to_thread(self._split.make, self._checkpoints.store, rewrite)
        except (OSError, LocalFault) as error:
            if await asyncio.to_thread(self._split.read) is not None:
                stop_process(str(error))  # rule W4: the copy is there, and may not be durable
            event_log.say("split-aborted", "warning", message=f"the state could not be copied: {error}")
        done(child)

    def discard(self, done: Callable[[], None]) -> None:
        """Delete the copy in a worker thread."""
        self._begin(self._writing, self._change(self._split.discard, done))

    def adopt(self) -> None:
        """Choose the copy, and set `is_adopted`."""
        self._begin(self._writing, self._change(self._split.choose, self.is_adopted.set))

    async def _change(self, work: Callable[[], None], done: Callable[[], None]) -> None:
        try:
            await asyncio.to_thread(work)
        except LocalFault as error:
            stop_process(str(error))
        done()

    def _begin(self, tasks: set[asyncio.Task[None]], work: Coroutine[Any, Any, None]) -> None:
        task = self._loop.create_task(work, name="shards")
        tasks.add(task)
        task.add_done_callback(tasks.discard)

    def wake(self) -> None:
        """Let the replica run a turn."""
        self._driver.wake()

    def decided(self, shard: str, is_split: bool) -> None:
        """Log the outcome of a split."""
        if is_split:
            event_log.say_always("split", "info", message=f"this node becomes a member of the shard {shard}")
        else:
            event_log.say("split-aborted", "warning", message=f"the split for the shard {shard} was aborted")
