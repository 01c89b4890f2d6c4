"""The drive loop: the only place where clients, peers, disk and time meet.

Every event (client input, a peer's frame, a finished sync, a tick) is passed to the replica at once and wakes
the driver. At the end of that iteration of the event loop, the driver runs one *turn*: the replica returns
its effects, and the driver performs them. So everything that arrived in one iteration shares one payload, one
WAL write, one frame per peer and one socket write per client.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final, Protocol

from balsadb.daemon.event_log import event_log
from balsadb.errors import EntriesLost, ProtocolError
from balsadb.protocol.reply import Publication
from balsadb.raft.messages import Append, Propose
from balsadb.raft.types import Index, NodeId
from balsadb.replica.applying.touched import Touched
from balsadb.replica.effects import Effects
from balsadb.replica.messages import PeerMessage, SubscriberReport
from balsadb.replica.recovery.incidents import Incident
from balsadb.replica.replica import Replica
from balsadb.replica.requests.request import Request
from balsadb.server.runtime.checkpoints import CheckpointWriter
from balsadb.server.runtime.clock import Clocks
from balsadb.server.runtime.disk import Log, LogDisk
from balsadb.server.runtime.failure import stop_for
from balsadb.server.runtime.log_io import Disk, LogIO
from balsadb.server.runtime.state_io import StateIO
from balsadb.server.runtime.ticker import Ticker
from balsadb.storage.wal.log import WalWrite

_SUBSCRIBER_REPORT: Final = SubscriberReport  # a local alias saves a lookup per message, even under mypyc

_BULKY: Final[tuple[type, ...]] = (Append, Propose)

SLICE_SECONDS: Final = 0.005
"""Commands are suspended once a turn has taken this long (rule B4)."""


class Clients(Protocol):
    """Receives what a turn has for the clients of this node, in the order of these methods."""

    def drop_subscribers(self) -> None:
        """Let subscribers notice that this node has missed Pub/Sub messages."""
        ...

    def publish(self, messages: Sequence[Publication]) -> None:
        """Deliver Pub/Sub messages, and count their receivers for the replies to PUBLISH."""
        ...

    def finished(self, requests: list[Request]) -> None:
        """Take answered requests."""
        ...

    def flush(self) -> None:
        """Send what is ready. Every turn calls this."""
        ...


class Sender(Protocol):
    """Sends Raft messages to other nodes."""

    def send(self, target: NodeId, messages: list[PeerMessage]) -> None:
        """Send messages to a node, or drop them when they can't be sent (rule B1)."""
        ...


class Driver:
    """Runs a replica on an event loop. The simulator passes in a simulated clock, disk and loop."""

    def __init__(
        self,
        replica: Replica,
        wal: Log,
        clock: Clocks,
        loop: asyncio.AbstractEventLoop,
        disk: Callable[[Log, asyncio.AbstractEventLoop, Callable[[WalWrite], None]], Disk] = LogDisk,
    ) -> None:
        self.replica = replica
        self.peers: Sender | None = None
        self.clients: Clients | None = None
        self.log = LogIO(replica, wal, clock, loop, disk, self.wake)
        self.state = StateIO(replica, clock, loop, self.wake)
        self.ticker = Ticker(replica, loop, self.wake, self.log.note_end)
        self.on_subscribers: Callable[[SubscriberReport], None] = _ignore
        """Called with each report of another node's subscribers."""
        self.on_peer_lost: Callable[[NodeId], None] = _ignore
        """Called when the last connection from another node has closed."""
        self.on_touched: Callable[[Sequence[Touched], Sequence[Request]], None] = _ignore
        """Called before `Clients.finished` with the turn's key changes and answered requests."""
        self.on_configuration: Callable[[], None] = _ignore
        """Called when the latest or the applied configuration changes, and when this node is removed."""
        self.on_incidents: Callable[[Sequence[Incident]], None] = _ignore
        """Called with failed entries and divergences between nodes."""
        self.on_snapshot: Callable[[NodeId, Index], None] = _ignore
        """Called with a follower that needs a snapshot, and the minimum index of that snapshot."""
        self.on_measure: Callable[[float], None] = _ignore
        """Called at the end of a turn with its start time, by `perf_counter`."""
        self._checkpoints: CheckpointWriter | None = None
        self._clock = clock
        self._loop = loop
        self._turn_began = 0.0
        replica.slices.seconds = clock.seconds
        replica.slices.is_over = self._is_slice_over
        self._awake = False
        """True while a turn is due."""
        self._deciding = False
        """True if the next turn must run the replica; False if it only has to flush the clients."""
        self._turning = False
        """True during a turn. `wake` then only sets flags, and the next turn is scheduled when the current
        one ends."""
        self._called = False
        """True while a timer is set to run a turn that the replica asked for with `Effects.soon`."""
        self._stopped = False

    @property
    def is_scheduled(self) -> bool:
        """Tell whether the replica will get a turn without any further input or tick."""
        return self._deciding or self._called

    def attach(self, checkpoints: CheckpointWriter) -> None:
        """Have `checkpoints` write the replica's checkpoints, and remove the WAL segments that they cover."""
        self._checkpoints = checkpoints
        self.log.on_collect = checkpoints.collect

    def start(self) -> None:
        """Begin to tick and to run turns."""
        self.log.disk.start()
        self.ticker.start()
        self.wake()

    async def stop(self) -> None:
        """Stop running turns, after the write in flight has finished."""
        self._stopped = True
        self.ticker.stop()
        self.state.stop()
        await self.log.stop()

    def wake(self) -> None:
        """Schedule a turn for after the event loop has read from all ready sockets."""
        self._deciding = True
        if not self._awake:
            self.wake_to_end()

    def wake_to_end(self) -> None:
        """Schedule only the last phase of a turn, which sends replies to clients."""
        if not self._awake:
            self._awake = True
            if not self._turning:
                self._loop.call_soon(self._turn)

    def receive(self, messages: Sequence[PeerMessage]) -> None:
        """Deliver a peer's messages. A malformed one raises ProtocolError and has no effect."""
        self.replica.tell_time(self._clock.monotonic_ms(), self._clock.wall_ms())
        try:
            if self.ticker.is_resting:
                self.ticker.catch_up(self.replica.now_ms, self.replica.wall_ms)
            for message in messages:
                if type(message) is _SUBSCRIBER_REPORT:
                    self.on_subscribers(message)
                else:
                    self.replica.step(message)
        except ProtocolError:
            raise  # a malformed message closes its connection, but does not stop this node
        except EntriesLost as lost:
            self.log.note_loss(lost.index)
            stop_for(lost)
        except Exception as error:
            stop_for(error)
        if self.replica.has_work:
            self.wake()
        elif self.ticker.is_resting and not self._awake:
            self.ticker.plan()

    def _on_call(self) -> None:
        self._called = False
        self.wake()

    # ---------------------------------------------------------------- the turn

    def _turn(self) -> None:
        self._awake = False
        if self._stopped:
            return
        self._turning = True
        try:
            began = self._turn_began = self._clock.seconds()
            if self.ticker.is_resting:
                self.ticker.catch_up(self._clock.monotonic_ms(), self._clock.wall_ms())
            prefetch = self._decide().prefetch if self._deciding else None
            if self.clients is not None:
                self.clients.flush()
            # The replies have left, so what follows delays none of them.
            if prefetch is not None:
                self.state.prefetch(prefetch)
            if self.ticker.is_resting:
                self.ticker.plan()
            self.on_measure(began)
            if not self._awake and self._checkpoints is not None:
                self._checkpoints.pause()
        finally:
            self._turning = False
            if self._awake:
                self._loop.call_soon(self._turn)

    def _is_slice_over(self) -> bool:
        return self._clock.seconds() - self._turn_began >= SLICE_SECONDS

    def _decide(self) -> Effects:
        """Run one turn of the replica, and perform its effects except for the prefetch."""
        self._deciding = False
        if not self.log.is_idle:
            self.log.disk.let_begin()
        now_ms = self._clock.monotonic_ms()
        wall_ms = self._clock.wall_ms()
        replica = self.replica
        try:
            if self.ticker.is_due:
                self.ticker.run(now_ms, wall_ms)
            effects = replica.turn(now_ms, wall_ms, self.log.is_idle)
        except Exception as error:
            # An exception here means a broken invariant or corrupt data, so the node must stop. Exceptions
            # raised by commands are handled earlier and don't get here (rule S9).
            stop_for(error)
        if effects.messages:
            self._send(effects.messages)
        if effects.write is not None:
            self.log.write(effects.write)
        self._start_background_work(effects)
        if effects.touched:
            self.on_touched(effects.touched, effects.finished)
        if self.clients is not None:
            _deliver(effects, self.clients)
        if effects.again:
            self.wake()
        elif effects.soon and not self._called:
            self._called = True
            self._loop.call_later(replica.options.return_ms_max / 1000, self._on_call)
        return effects

    def _start_background_work(self, effects: Effects) -> None:
        for fetch in effects.fetches:
            self.log.fetch(fetch)
        if effects.reconfigured:
            self.on_configuration()
        if effects.incidents:
            self.on_incidents(effects.incidents)
        if effects.logged:
            _log_script_lines(effects.logged)
        if effects.rolled_back and self._checkpoints is not None:
            self._checkpoints.begin_anew()
        if effects.checkpoints and self._checkpoints is not None:
            self._checkpoints.add(effects.checkpoints)
        for follower, least in effects.snapshots:
            self.on_snapshot(follower, least)
        if effects.computation is not None:
            self.state.compute(effects.computation)

    def _send(self, messages: list[PeerMessage]) -> None:
        """Send each peer its messages of this turn in one frame, but for a run of appends or proposals.

        A peer hears nothing until a frame is complete, and on a slow link such a run outlasts its patience.
        """
        if self.peers is None:
            return
        if len(messages) == 1:
            self.peers.send(messages[0].target, messages)
            return
        by_target: dict[NodeId, list[PeerMessage]] = {}
        for message in messages:
            batch = by_target.get(message.target)
            if batch is None:
                by_target[message.target] = [message]
            elif type(message) is type(batch[-1]) and isinstance(message, _BULKY):
                self.peers.send(message.target, batch)
                by_target[message.target] = [message]
            else:
                batch.append(message)
        for target, batch in by_target.items():
            self.peers.send(target, batch)


def _deliver(effects: Effects, clients: Clients) -> None:
    if effects.missed:
        clients.drop_subscribers()
    if effects.published:
        clients.publish(effects.published)
    if effects.finished:
        clients.finished(effects.finished)


def _log_script_lines(lines: Sequence[tuple[int, bytes]]) -> None:
    for level, text in lines:
        event_log.say("script", "warning" if level > 2 else "info", text=text.decode(errors="replace"))


def _ignore(*_: object) -> None:
    """Do nothing; the default for callbacks."""
