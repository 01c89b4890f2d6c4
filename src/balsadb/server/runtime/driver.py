"""The drive loop: the only place where clients, peers, disk and time meet.

Every event (client input, a peer's frame, a finished sync, a tick) is passed to the replica at once and wakes
the driver. At the end of that iteration of the event loop, the driver runs one *turn*: the replica returns
its effects, and the driver performs them. So everything that arrived in one iteration shares one payload, one
WAL write, one frame per peer and one socket write per client.
"""

from __future__ import annotations

import asyncio
import contextlib
import traceback
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NoReturn, Protocol

from balsadb.errors import BalsaError, EntriesLost, ProtocolError, StorageError
from balsadb.kv.protocol.reply import Publication
from balsadb.kv.store.checkpoint import Checkpoint
from balsadb.kv.store.records import Record
from balsadb.raft.ready import Fetch, WriteBatch
from balsadb.raft.types import Configuration, Entry, Index, NodeId
from balsadb.replica.applying.prefetch import Prefetch
from balsadb.replica.applying.touched import Touched
from balsadb.replica.messages import PeerMessage, SubscriberReport
from balsadb.replica.reads.job import Computation
from balsadb.replica.recovery.incidents import Incident
from balsadb.replica.replica import Replica
from balsadb.replica.requests.request import Request
from balsadb.server.runtime.disk import Log, LogDisk
from balsadb.server.runtime.failure import stop_process
from balsadb.server.runtime.record_reader import is_short, read_rest, read_some
from balsadb.server.runtime.ticker import Ticker
from balsadb.server.telemetry.event_log import event_log
from balsadb.storage.wal.log import WalWrite

_SUBSCRIBER_REPORT: Final = SubscriberReport  # a local alias saves a lookup per message, even under mypyc

SLICE_SECONDS: Final = 0.005
"""Commands are suspended once a turn has taken this long (rule B4)."""
FETCH_BYTES_MAX: Final = 4 * 1024 * 1024
"""Bytes of entries read back from the WAL at a time (rule B2)."""


READ_SECONDS_MAX: Final = 0.0002
READ_KEY_SECONDS_MAX: Final = 0.00003
"""A prefetch on the event loop may take `READ_SECONDS_MAX`, plus this much per key. A slower prefetch is
assumed to have missed the OS page cache."""
READ_BACKOFF_FACTOR: Final = 30
"""After a slow prefetch, later prefetches run in a thread for this many times as long as the slow one took.

This bounds the share of time for which the loop blocks on the disk.
"""


class Clocks(Protocol):
    """The clocks of a machine (`server.runtime.clock`)."""

    def monotonic_ms(self) -> int:
        """Return monotonic milliseconds."""
        ...

    def wall_ms(self) -> int:
        """Return milliseconds since the Unix epoch."""
        ...

    def seconds(self) -> float:
        """Return a high-resolution monotonic time in seconds, for measuring short durations."""
        ...


class Disk(Protocol):
    """Writes and syncs the WAL in the background, one write at a time (`server.runtime.disk`)."""

    def start(self) -> None:
        """Start accepting writes."""
        ...

    def submit(self, write: WalWrite) -> None:
        """Queue a write. Only one may be in flight."""
        ...

    def let_begin(self) -> None:
        """Block briefly until the newest write's sync has begun, so that it overlaps with the next turn."""
        ...

    async def stop(self) -> None:
        """Finish the write in flight, and stop."""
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
        self.on_finished: Callable[[list[Request]], None] = _ignore
        self.on_missed: Callable[[], None] = _nothing
        """Called when this node has missed Pub/Sub messages, before any later messages are delivered."""
        self.on_published: Callable[[Sequence[Publication]], None] = _ignore
        self.on_subscribers: Callable[[SubscriberReport], None] = _ignore
        """Called with each report of another node's subscribers."""
        self.on_touched: Callable[[Sequence[Touched]], None] = _ignore
        """Called with the key changes for client-side caching, after `on_finished`."""
        self.on_turn_end: Callable[[], None] = _nothing
        self.on_configuration: Callable[[], None] = _nothing
        """Called when the latest or the applied configuration changes, and when this node is removed."""
        self.on_wait: Callable[[], None] = _nothing
        """Called after a turn if no other turn is due. Background work done then does not delay clients."""
        self.on_incidents: Callable[[Sequence[Incident]], None] = _ignore
        """Called with failed entries and divergences between nodes."""
        self.on_rolled_back: Callable[[], None] = _nothing
        """Called after the state was rolled back to the last checkpoint, which drops all records from
        memory."""
        self.on_checkpoints: Callable[[Sequence[Checkpoint]], None] = _ignore
        """Called with the checkpoints that must be written."""
        self.on_snapshot: Callable[[NodeId, Index], None] = _ignore
        """Called with a follower that needs a snapshot, and the minimum index of that snapshot."""
        self.on_collect: Callable[[], None] = _nothing
        """Called when WAL segments may have become obsolete."""
        self.has_long_records: Callable[[], bool] = _never
        """Tells whether the state has records so long that no prefetch may run on the event loop."""
        self.on_measure: Callable[[float], None] = _ignore
        """Called at the end of a turn with its start time, by `perf_counter`."""
        self.on_synced: Callable[[float], None] = _ignore
        """Called with the seconds from the start of a WAL write until the loop learned that it is durable."""
        self.turns = 0
        self.ticker = Ticker(replica, loop, self.wake, self._note_end)
        self._wal = wal
        self._clock = clock
        self._loop = loop
        self._disk = disk(wal, loop, self._written)
        self._disk_idle = True
        self._turn_began = 0.0
        replica.slices.seconds = clock.seconds
        replica.slices.is_over = self._is_slice_over
        self._write_began = 0.0
        self._write_took = 0.0
        self._cold: Prefetch | None = None
        """The keys that the current turn wants prefetched."""
        self._read_from = 0.0
        """Until this time, prefetches run in a worker thread instead of on the event loop."""
        self._preparing = False
        self._noting = False
        self._awake = False
        """True while a turn is due."""
        self._deciding = False
        """True if the next turn must run the replica; False if it only has to call `on_turn_end`."""
        self._turning = False
        """True during a turn. `wake` then only sets flags, and the next turn is scheduled when the current
        one ends."""
        self._called = False
        """True while a timer is set to run a turn that the replica asked for with `Effects.soon`."""
        self._stopped = False
        self._applied: Configuration | None = None
        self._known: Configuration | None = None
        self._removed = False
        """The replica's `removed` flag at the last call of `on_configuration`. `_applied` and `_known` are
        the applied and the latest configuration at that call."""

    @property
    def write_seconds(self) -> float:
        """Duration of the last WAL write or of the one in flight, whichever is longer."""
        under_way = 0.0 if self._disk_idle else self._clock.seconds() - self._write_began
        return max(self._write_took, under_way)

    def start(self) -> None:
        """Begin to tick and to run turns."""
        self._disk.start()
        self.ticker.start()
        self.wake()

    async def stop(self) -> None:
        """Stop running turns, after the write in flight has finished."""
        self._stopped = True
        self.ticker.stop()
        await self._disk.stop()
        if self._wal.end_due:
            await self._loop.run_in_executor(None, self._wal.note_end)

    def wake(self) -> None:
        """Schedule a turn for after the event loop has read from all ready sockets."""
        self._deciding = True
        if not self._awake:
            self.wake_to_end()

    def wake_to_end(self) -> None:
        """Schedule only the last phase of a turn (`on_turn_end`), which sends replies to clients."""
        if not self._awake:
            self._awake = True
            if not self._turning:
                self._loop.call_soon(self._turn)

    def receive(self, messages: Sequence[PeerMessage]) -> None:
        """Deliver a peer's messages. A malformed one raises ProtocolError and has no effect."""
        self.replica.tell_time(self._clock.monotonic_ms(), self._clock.wall_ms())
        try:
            for message in messages:
                if type(message) is _SUBSCRIBER_REPORT:
                    self.on_subscribers(message)
                else:
                    self.replica.step(message)
        except ProtocolError:
            raise  # a malformed message closes its connection, but does not stop this node
        except EntriesLost as lost:
            with contextlib.suppress(StorageError):
                # This node has lost log entries that it had acknowledged. Record the last such index, so that
                # after a restart the node does not vote before it hears from a leader.
                self._wal.note_end(lost.index)
            _stop(lost)
        except Exception as error:
            _stop(error)
        if self.replica.has_work:
            self.wake()

    # -------------------------------------------------------------------- time

    def _on_call(self) -> None:
        self._called = False
        self.wake()

    # ---------------------------------------------------------------- the turn

    def _turn(self) -> None:
        self._turning = True
        try:
            self._take_turn()
            if not self._awake:
                self.on_wait()
        finally:
            self._turning = False
            if self._awake:
                self._loop.call_soon(self._turn)

    def _take_turn(self) -> None:
        self._awake = False
        if self._stopped:
            return
        began = self._turn_began = self._clock.seconds()
        self.turns += 1
        if self._deciding:
            self._deciding = False
            if not self._disk_idle:
                self._disk.let_begin()
            self._decide()
        self.on_turn_end()
        if self._cold is not None:  # prefetch only now, so that this turn's replies don't wait for the disk
            cold, self._cold = self._cold, None
            self._prefetch(cold)
        self.on_measure(began)  # record the turn's metrics last, so that they delay no other work

    def _is_slice_over(self) -> bool:
        return self._clock.seconds() - self._turn_began >= SLICE_SECONDS

    def _decide(self) -> None:
        """Run one turn of the replica, and perform the effects that it returns."""
        now_ms, wall_ms = self._clock.monotonic_ms(), self._clock.wall_ms()
        replica = self.replica
        try:
            if self.ticker.is_due:
                self.ticker.run(now_ms, wall_ms)
            effects = replica.turn(now_ms, wall_ms, self._disk_idle)
        except Exception as error:
            # An exception here means a broken invariant or corrupt data, so the node must stop. Exceptions
            # raised by commands are handled earlier and don't get here (rule S9).
            _stop(error)
        if effects.messages:
            self._send(effects.messages)
        if effects.write is not None:
            self._write(effects.write)
        for fetch in effects.fetches:
            self._fetch(fetch)
        members = replica.membership
        known = replica.view.latest_configuration
        if (
            members.configuration is not self._applied
            or known is not self._known
            or members.removed != self._removed
        ):
            self._applied = members.configuration
            self._known = known
            self._removed = members.removed
            self.on_configuration()
        if effects.incidents:
            self.on_incidents(effects.incidents)
        if effects.rolled_back:
            self.on_rolled_back()
        if effects.checkpoints:
            self.on_checkpoints(effects.checkpoints)
        for follower, least in effects.snapshots:
            self.on_snapshot(follower, least)
        self._cold = effects.prefetch
        if effects.computation is not None:
            self._compute(effects.computation)
        if effects.missed:
            self.on_missed()
        if effects.published:
            # Deliver Pub/Sub messages before calling `on_finished`, because the reply to PUBLISH is the
            # number of receivers.
            self.on_published(effects.published)
        if effects.finished:
            self.on_finished(effects.finished)
        if effects.touched:
            self.on_touched(effects.touched)
        if effects.logged:
            _log_script_lines(effects.logged)
        if effects.again:
            self.wake()
        elif effects.soon and not self._called:
            self._called = True
            self._loop.call_later(replica.options.return_ms_max / 1000, self._on_call)

    def _send(self, messages: list[PeerMessage]) -> None:
        """Send each peer its messages of this turn in one frame."""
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
            else:
                batch.append(message)
        for target, batch in by_target.items():
            self.peers.send(target, batch)

    # ---------------------------------------------------------------- the disk

    def _write(self, batch: WriteBatch) -> None:
        self._disk_idle = False
        self._write_began = self._clock.seconds()
        try:
            write = self._wal.plan(batch)
            self._disk.submit(write)
        except Exception as error:
            _stop(error)

    def _written(self, write: WalWrite) -> None:
        self._write_took = took = self._clock.seconds() - self._write_began
        try:
            self._wal.complete(write)
            self.replica.persisted(write.number)
        except Exception as error:
            _stop(error)
        self._disk_idle = True
        if not self._preparing and self._wal.prepare_due:
            self._preparing = True
            self._loop.run_in_executor(None, self._wal.prepare).add_done_callback(self._prepared)
        if self._wal.collect_due:
            self.on_collect()
        if self.replica.has_work:
            self.wake()
        self.on_synced(took)

    def _note_end(self) -> None:
        """Save the WAL's end position in a worker thread, so that a lost tail can be detected (rule W5)."""
        if self._wal.end_due and not self._noting:
            self._noting = True
            self._loop.run_in_executor(None, self._wal.note_end).add_done_callback(self._noted)

    def _noted(self, done: asyncio.Future[None]) -> None:
        self._noting = False
        self._expect(done, "how far the write-ahead log reaches can't be noted")

    def _prepared(self, done: asyncio.Future[None]) -> None:
        self._preparing = False
        self._expect(done, "the next file of the write-ahead log can't be made")

    def _expect(self, done: asyncio.Future[None], otherwise: str) -> None:
        """Stop the process if a worker thread failed. Errors during shutdown are expected and ignored."""
        if done.cancelled():
            return
        try:
            done.result()
        except Exception as error:
            if not self._stopped:
                stop_process(f"{otherwise}: {error}")

    def _prefetch(self, prefetch: Prefetch) -> None:
        """Read keys from disk: on the loop while that is fast, otherwise in a worker thread (rule R5)."""
        seconds = self._clock.seconds
        began = seconds()
        records: list[Record | None] = []
        if began >= self._read_from and is_short(prefetch) and not self.has_long_records():
            patience = READ_SECONDS_MAX + READ_KEY_SECONDS_MAX * len(prefetch.keys)
            try:
                while not (done := read_some(prefetch, records)) and seconds() - began < patience:
                    pass
            except Exception as error:
                _stop(error)
            took = seconds() - began
            if took > patience:
                self._read_from = began + READ_BACKOFF_FACTOR * took
            if done:
                self.replica.prefetched(prefetch, records)
                self.wake()
                return
        future = self._loop.run_in_executor(None, partial(read_rest, prefetch, records))
        future.add_done_callback(partial(self._prefetched, prefetch))

    def _prefetched(self, prefetch: Prefetch, done: asyncio.Future[list[Record | None]]) -> None:
        if self._stopped:
            return
        if not self.replica.awaits(prefetch):
            # Ignore the prefetch's result or error: the state that it read from has since been replaced, and
            # perhaps closed.
            done.exception()
            return
        try:
            self.replica.prefetched(prefetch, done.result())
        except Exception as error:
            _stop(error)
        self.wake()

    def _compute(self, computation: Computation) -> None:
        future = self._loop.run_in_executor(None, computation.run)
        future.add_done_callback(partial(self._computed, computation))

    def _computed(self, computation: Computation, done: asyncio.Future[None]) -> None:
        computation.is_finished = True
        if not self._stopped:
            self.wake()

    def _fetch(self, fetch: Fetch) -> None:
        future = self._loop.run_in_executor(None, self._wal.read, fetch.first, fetch.last, FETCH_BYTES_MAX)
        future.add_done_callback(partial(self._fetched, fetch))

    def _fetched(self, fetch: Fetch, done: asyncio.Future[list[Entry]]) -> None:
        if self._stopped:
            return
        try:
            self.replica.fetched(fetch, tuple(done.result()))
        except Exception as error:
            _stop(error)
        self.wake()


def _log_script_lines(lines: Sequence[tuple[int, bytes]]) -> None:
    for level, text in lines:
        event_log.say("script", "warning" if level > 2 else "info", text=text.decode(errors="replace"))


def _stop(error: Exception) -> NoReturn:
    """Stop the process with the error's message, or with a traceback if the error is unexpected."""
    foreseen = isinstance(error, BalsaError)
    stop_process(str(error) if foreseen else "".join(traceback.format_exception(error)).rstrip())


def _ignore(*_: object) -> None:
    """Do nothing; the default for callbacks with arguments."""


def _never() -> bool:
    return False


def _nothing() -> None:
    """Do nothing; the default for callbacks without arguments."""
