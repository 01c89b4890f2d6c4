"""Snapshot transfers to and from nodes that need compacted entries or a repair (rules C4, C5, S10).

A transfer has its own connection, so that heartbeats never queue behind it. It is throttled: after each chunk
the sender sleeps for as long as sending the chunk took. After a broken connection the transfer resumes where
it stopped. The snapshot consists of hard links, and is kept until it is superseded, has been unused for a
while, or is unused on a disk that is low on space.
"""

from __future__ import annotations

import asyncio
import shutil
from collections import deque
from collections.abc import AsyncIterator, Callable, Container
from contextlib import AbstractAsyncContextManager

from balsadb.daemon.event_log import event_log
from balsadb.errors import LocalFault, ProtocolError
from balsadb.kv.apply.stored import load_sessions
from balsadb.kv.state.sessions import Sessions
from balsadb.kv.store.metadata import StateMetadata
from balsadb.raft.types import Index, NodeId
from balsadb.server.runtime.checkpoints import CheckpointWriter
from balsadb.server.runtime.driver import Driver
from balsadb.server.runtime.failure import stop_process
from balsadb.server.runtime.ticker import TICK_SECONDS
from balsadb.storage.state.rocksdb import StateDirectory, StateStore
from balsadb.storage.state.transfer import Incoming, Outgoing
from balsadb.wire.frame import FrameDecoder, encode_transfer
from balsadb.wire.transfer import Chunk, Installed, Offer, Resume, Transfer

ATTEMPTS = 5
"""Connection attempts before a transfer counts as failed. Raft then asks for a new transfer."""
PAUSE_SECONDS = 0.5
"""Pause between connection attempts."""
STEP_SECONDS_MAX = 10.0
"""A transfer without progress for this long has failed."""
RECEIVE_SECONDS_MAX = 30.0
"""A receiver gives the connection up after waiting this long for the next frame."""
INSTALL_SECONDS_MAX = 300.0
"""How long the sender waits, after the last chunk, for the receiver to verify and install the snapshot."""
REST_SECONDS_MAX = 0.1
"""Longest throttling pause after a chunk."""
LATE_SECONDS = 0.002
STEP_CHUNKS_MAX = 16
"""A step takes one more chunk for each `LATE_SECONDS` by which the last pause overran, up to this many."""
READ_BYTES = 64 * 1024
KEEP_SECONDS = 600.0
"""A snapshot that has been unused for this long is removed."""


class TransferChannel:
    """Sends and receives the frames of one snapshot transfer."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.decoder = FrameDecoder(handshake=True)
        self._frames: deque[object] = deque()
        """Frames that were decoded but not yet consumed."""
        self._reader = reader
        self._writer = writer

    async def send(self, frame: Transfer) -> None:
        """Send a frame, and wait for the write buffer to drain."""
        if self._writer.is_closing():
            raise ConnectionResetError("the connection closed in the middle of a transfer")
        self._writer.write(encode_transfer(frame))
        async with asyncio.timeout(STEP_SECONDS_MAX):
            await self._writer.drain()

    async def receive(self, seconds: float) -> object:
        """Wait up to `seconds` for a frame. Raises ProtocolError at the end of the connection."""
        async with asyncio.timeout(seconds):
            while not self._frames:
                data = await self._reader.read(READ_BYTES)
                if not data:
                    raise ProtocolError("the connection closed in the middle of a transfer")
                self._frames += self.decoder.feed(data)
        return self._frames.popleft()


class SnapshotSender:
    """Sends snapshots to followers, at most one transfer per follower at a time."""

    def __init__(
        self,
        driver: Driver,
        checkpoints: CheckpointWriter,
        members: Container[NodeId],
        call: Callable[[NodeId], AbstractAsyncContextManager[TransferChannel]],
        copy: Callable[[StateStore, Index], Outgoing],
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        """`call` connects to another member; `copy` creates a snapshot and runs in a thread."""
        self._driver = driver
        self._checkpoints = checkpoints
        self._members = members
        self._call = call
        self._make_copy = copy
        self._loop = loop
        self._tasks: dict[NodeId, asyncio.Task[None]] = {}
        self.progress: dict[NodeId, tuple[int, int]] = {}
        """Bytes transferred and total bytes, for each follower that is being sent a snapshot."""
        self.sent_bytes = 0
        """Snapshot bytes sent since startup."""
        self.begun = 0
        """Transfers begun since startup."""
        self.on_offer: Callable[[], None] = lambda: None
        """Called before a snapshot is offered."""
        self._copy: Outgoing | None = None
        """The newest snapshot."""
        self._copied: StateStore | None = None
        """The RocksDB store that `_copy` was taken from. If that store has since been replaced, `_copy` may
        hold a diverged state and is not sent again."""
        self._copies: dict[NodeId, Outgoing] = {}
        """The snapshot that each follower is being sent."""
        self._copying = asyncio.Lock()
        self._forgetting: asyncio.TimerHandle | None = None
        self._removal: asyncio.Future[None] | None = None
        """The removal of an unused snapshot, whose directory the next one may take."""

    def send(self, follower: NodeId, least: Index) -> None:
        """Start sending a snapshot to a follower; the replica is notified when the transfer ends.

        `least` is the minimum log index of the snapshot. This node's state has already reached that index.
        """
        if follower not in self._members:  # the follower has just been removed
            self._driver.replica.snapshot_ended(follower, 0)
            return
        if follower not in self._tasks:
            self._tasks[follower] = self._loop.create_task(
                self._send(follower, least), name=f"state-{follower}"
            )

    async def stop(self) -> None:
        """Cancel all transfers."""
        tasks = list(self._tasks.values())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        if self._forgetting is not None:
            self._forgetting.cancel()
        if self._copy is not None:
            self._copy.remove()

    async def _send(self, follower: NodeId, least: Index) -> None:
        index: Index = 0
        began = self._loop.time()
        try:
            copy = await self._current_copy(follower, least)
            offer = copy.offer
            self.begun += 1
            self.on_offer()
            event_log.say(
                "state-sending", peer=follower, index=offer.index, term=offer.term, bytes=offer.length
            )
            for attempt in range(ATTEMPTS):
                if attempt:
                    await asyncio.sleep(PAUSE_SECONDS)
                try:
                    index = await self._attempt(follower, copy)
                    seconds = round(self._loop.time() - began, 3)
                    event_log.say("state-sent", peer=follower, goes_on_from=index, seconds=seconds)
                    break
                except (OSError, ProtocolError, TimeoutError) as error:
                    problem = f"the snapshot could not be sent: {str(error) or 'timed out'}"
                    event_log.say(
                        "state-not-sent", "warning", peer=follower, attempt=attempt + 1, message=problem
                    )
        except (LocalFault, OSError) as error:
            event_log.say("state-not-sent", "error", peer=follower, message=str(error))
        finally:
            # Always tell the replica that the transfer has ended, or Raft would wait forever and the log
            # would never be compacted. Remove the transfer's task first, because the replica may ask for a
            # new transfer at once.
            self._tasks.pop(follower, None)
            self.progress.pop(follower, None)
            self._let_go(self._copies.pop(follower, None))
            self._driver.replica.snapshot_ended(follower, index)
            self._driver.wake()
            self._forget_later()

    async def _current_copy(self, follower: NodeId, least: Index) -> Outgoing:
        """Return a snapshot from which the follower can catch up with this node's log.

        The log entries after that snapshot are kept from compaction (rule C5).
        """
        replica = self._driver.replica
        async with self._copying:
            if self._copy is not None and not self._copies and self._copy.pinned_bytes():
                # After many deletions, a new snapshot may fit where the follower has refused this one.
                self.discard(2 * self._checkpoints.store.usage().state)
            if self._removal is not None:
                await self._removal
                self._removal = None
            copy = self._copy
            is_ours = self._copied is self._checkpoints.store
            if copy is None or not is_ours or copy.offer.index < max(least, replica.view.first_index - 1):
                self._copy, self._copied = None, self._checkpoints.store
                self._let_go(copy)
                index = replica.snapshot_index
                # Stop log compaction before taking the snapshot. The snapshot will include at least the last
                # durable checkpoint, and the log still has all entries after that checkpoint.
                replica.sending(follower, index, 0)
                copy = self._copy = await asyncio.to_thread(self._make_copy, self._checkpoints.store, index)
            replica.sending(follower, copy.offer.index, copy.offer.length)
            self._copies[follower] = copy
            return copy

    def _let_go(self, copy: Outgoing | None) -> None:
        """Delete a superseded snapshot, unless it is still being sent to another follower."""
        if copy is not None and copy not in (self._copy, *self._copies.values()):
            self._loop.run_in_executor(None, copy.remove)

    def _forget_later(self) -> None:
        if self._forgetting is not None:
            self._forgetting.cancel()
        self._forgetting = self._loop.call_later(KEEP_SECONDS, self.release)

    def release(self) -> None:
        """Delete the outgoing snapshot, unless a transfer uses it."""
        if not self._tasks and self._copy is not None:
            copy, self._copy = self._copy, None
            self._removal = self._loop.run_in_executor(None, copy.remove)

    def discard(self, pinned_max: int = 0) -> None:
        """Abort all transfers and delete the snapshot, if it pins over `pinned_max` bytes of obsolete files.

        Raft then asks for new transfers, whose snapshot shares its files with the state.
        """
        if self._copy is None or (self._removal is not None and not self._removal.done()):
            return
        if max(copy.pinned_bytes() for copy in (self._copy, *self._copies.values())) <= pinned_max:
            return
        for follower in self._copies:
            problem = "the transfer restarts, because its snapshot kept obsolete files on a full disk"
            event_log.say("state-not-sent", "warning", peer=follower, message=problem)
            self._tasks[follower].cancel()
        aborted = [self._tasks[follower] for follower in self._copies]
        self._removal = self._loop.create_task(self._remove_after(aborted), name="state-removal")

    async def _remove_after(self, aborted: list[asyncio.Task[None]]) -> None:
        await asyncio.gather(*aborted, return_exceptions=True)
        copy, self._copy = self._copy, None
        if copy is not None:
            await asyncio.to_thread(copy.remove)

    async def _attempt(self, follower: NodeId, copy: Outgoing) -> Index:
        """Send the missing chunks over one connection; return the log index that the follower has reached."""
        async with self._call(follower) as channel:
            await channel.send(copy.offer)
            answer = await channel.receive(STEP_SECONDS_MAX)
            if isinstance(answer, Installed):
                return answer.index
            if not isinstance(answer, Resume):
                raise ProtocolError("the answer to an offer is neither a position nor an index")
            await self._stream(follower, channel, copy, answer)
            end = await channel.receive(INSTALL_SECONDS_MAX)
            if not isinstance(end, Installed):
                raise ProtocolError("a transfer ends with something else than an index")
            return end.index

    async def _stream(
        self, follower: NodeId, channel: TransferChannel, copy: Outgoing, place: Resume
    ) -> None:
        length = copy.offer.length
        there = sum(file.length for file in copy.offer.files[: place.file]) + place.offset
        self.progress[follower] = there, length
        async for chunk in paced_chunks(copy, place.file, place.offset, self._loop):
            await channel.send(chunk)
            there += len(chunk.data)
            self.sent_bytes += len(chunk.data)
            self.progress[follower] = there, length


async def paced_chunks(
    copy: Outgoing, file: int, offset: int, loop: asyncio.AbstractEventLoop
) -> AsyncIterator[Chunk]:
    """Yield a snapshot's chunks from a position on, resting for as long as reading and sending them took.

    On a busy node each step waits for several turns of the event loop, so it takes more chunks there.
    """
    count = 1
    for number in range(file, len(copy.offer.files)):
        is_complete = False
        while not is_complete:
            began = loop.time()
            for chunk in await asyncio.to_thread(_read_chunks, copy, number, offset, count):
                yield chunk
                offset += len(chunk.data)
                is_complete = offset >= copy.offer.files[number].length or not chunk.data
            rest = min(loop.time() - began, REST_SECONDS_MAX)
            due = loop.time() + rest
            await asyncio.sleep(rest)
            count = min(1 + int(max(0.0, loop.time() - due) / LATE_SECONDS), STEP_CHUNKS_MAX)
        offset = 0


def _read_chunks(copy: Outgoing, file: int, offset: int, count: int) -> list[Chunk]:
    """Read up to `count` chunks of a file, and at least one."""
    chunks: list[Chunk] = []
    for _ in range(count):
        chunks.append(chunk := copy.chunk(file, offset))
        offset += len(chunk.data)
        if offset >= copy.offer.files[file].length or not chunk.data:
            break
    return chunks


class SnapshotReceiver:
    """Receives and installs snapshots, one at a time."""

    def __init__(
        self,
        driver: Driver,
        checkpoints: CheckpointWriter,
        directory: StateDirectory,
        incoming: Callable[[Offer], Incoming],
    ) -> None:
        """`incoming` starts or resumes receiving an offered snapshot; it runs in a thread."""
        self._driver = driver
        self._checkpoints = checkpoints
        self._directory = directory
        self._begin_incoming = incoming
        self.on_offer: Callable[[], None] = lambda: None
        """Called before `incoming` decides whether an offered snapshot fits."""
        self._incoming: Incoming | None = None
        self._owner: Inbox | None = None
        self._files = asyncio.Lock()
        """Held while a thread works on the received files. A new transfer must wait for it, because the
        thread of an abandoned transfer may still be writing, or an install be removing all other states."""
        self._installing = False
        self._ended = 0
        """Transfers ended since startup."""

    @property
    def progress(self) -> tuple[int, int] | None:
        """Bytes received and total bytes of the incoming snapshot; None if there is none."""
        incoming = self._incoming
        if incoming is None:
            return None
        place, files = incoming.resume, incoming.offer.files
        return sum(file.length for file in files[: place.file]) + place.offset, incoming.offer.length

    async def begin(self, owner: Inbox, offer: Offer) -> Transfer:
        """Reply to a snapshot offer with the position to resume from, and abort any earlier transfer.

        If this node does not need the snapshot, the reply is `Installed` with its applied index.
        """
        if self._has(offer):
            return Installed(self._driver.replica.view.applied_index)
        self._check_use(offer)
        if self._installing:
            raise ProtocolError("a snapshot is being installed")
        if self._owner is not None:
            self._owner.close()
        self._owner, self._incoming = owner, None
        self.on_offer()
        async with self._files:
            incoming = await asyncio.to_thread(self._begin_incoming, offer)
        if self._owner is not owner:
            raise ProtocolError("another transfer has begun")
        self._incoming = incoming
        place = incoming.resume
        event_log.say(
            "state-receiving", index=offer.index, term=offer.term, bytes=offer.length, file=place.file
        )
        return place

    async def take(self, owner: Inbox, chunk: Chunk) -> Installed | None:
        """Store a chunk, and install the snapshot after the last one."""
        async with self._files:
            incoming = self._of(owner)
            await asyncio.to_thread(incoming.take, chunk)
        return await self.finish(owner) if incoming.complete else None

    async def finish(self, owner: Inbox) -> Installed:
        """Verify the received snapshot and install it in place of the current state."""
        replica = self._driver.replica
        async with self._files:
            incoming = self._of(owner)
            await asyncio.to_thread(incoming.verify)
        while self._of(owner) and not replica.begin_install(incoming.offer.index):
            if self._has(incoming.offer):
                async with self._files:
                    if self._owner is owner:
                        await asyncio.to_thread(incoming.drop)
                return Installed(replica.view.applied_index)
            self._check_use(incoming.offer)
            await asyncio.sleep(TICK_SECONDS)
        # From here nothing is applied until the install is done, and a failure stops the process: the state
        # on disk and the state in memory must not differ.
        self._incoming, self._installing = None, True
        try:
            if replica.gate.diverged:
                path = await asyncio.to_thread(
                    self._directory.set_aside, self._checkpoints.store, replica.snapshot_index
                )
                event_log.say("state-kept", "warning", path=path, message="the diverged state is kept aside")
            store = await asyncio.to_thread(incoming.put_in_place, self._directory)
            old = self._install(store, *await asyncio.to_thread(_read, store))
        except (LocalFault, OSError) as error:
            stop_process(str(error))
        self._installing = False
        offer = incoming.offer
        event_log.say("state-installed", index=offer.index, term=offer.term, bytes=offer.length)
        async with self._files:
            await asyncio.to_thread(old.close)
            await asyncio.to_thread(self._directory.clean)
        return Installed(offer.index)

    def _has(self, offer: Offer) -> bool:
        """Tell whether the offered snapshot is unnecessary: its index is applied and no repair is due."""
        replica = self._driver.replica
        return not replica.view.is_behind(offer.index)

    def _check_use(self, offer: Offer) -> None:
        """Raise ProtocolError if the offered snapshot is too old to repair this node or continue its log."""
        if not self._driver.replica.view.wants_snapshot(offer.index):
            raise ProtocolError("the snapshot is older than the beginning of the log")

    def _of(self, owner: Inbox) -> Incoming:
        """Return the transfer of the connection `owner`. Raises ProtocolError if a newer one replaced it."""
        if self._owner is not owner or self._incoming is None:
            raise ProtocolError("another transfer has begun")
        return self._incoming

    def _install(self, store: StateStore, metadata: StateMetadata, sessions: Sessions) -> StateStore:
        old, self._checkpoints.store = self._checkpoints.store, store
        if not self._driver.replica.install(store, metadata, sessions):
            stop_process("the state was replaced while this node went on by itself; start it again")
        self._checkpoints.begin_anew()
        self._driver.wake()
        return old

    def left(self, owner: Inbox) -> None:
        """Forget the current transfer if it belongs to `owner`, whose connection has ended."""
        if self._owner is owner:
            self._owner = self._incoming = None
            self._ended += 1

    async def remove_abandoned(self, path: str) -> None:
        """Delete a partial snapshot at `path` whenever no sender has resumed it for `KEEP_SECONDS`."""
        while True:
            ended = self._ended
            await asyncio.sleep(KEEP_SECONDS)
            async with self._files:
                if self._owner is None and self._ended == ended:
                    await asyncio.to_thread(shutil.rmtree, path, True)


def _read(store: StateStore) -> tuple[StateMetadata, Sessions]:
    """Load a state's metadata and all its client sessions, which is slow when there are many."""
    metadata = store.metadata
    assert metadata is not None
    return metadata, load_sessions(store, metadata)


class Inbox:
    """The receiving end of one transfer's connection. Handles its frames in order and sends the replies."""

    FRAMES_MAX = 8
    """Maximum number of queued frames; beyond it, reading from the connection is paused."""

    def __init__(self, receiver: SnapshotReceiver, transport: asyncio.Transport) -> None:
        self._receiver = receiver
        self._transport = transport
        self._frames: asyncio.Queue[Transfer] = asyncio.Queue()
        self._task = asyncio.get_running_loop().create_task(self._run(), name="state-inbox")

    def feed(self, frame: Transfer) -> None:
        """Queue a received frame, and pause reading if too many are queued."""
        self._frames.put_nowait(frame)
        if self._frames.qsize() > self.FRAMES_MAX:
            self._transport.pause_reading()

    def close(self) -> None:
        """End the connection."""
        self._transport.abort()

    def lost(self) -> None:
        """Note that the connection is gone; a snapshot installation that has begun continues."""
        self._frames.put_nowait(Installed(0))

    async def _run(self) -> None:
        try:
            while True:
                async with asyncio.timeout(RECEIVE_SECONDS_MAX):
                    frame = await self._frames.get()
                if self._frames.qsize() <= self.FRAMES_MAX and not self._transport.is_closing():
                    self._transport.resume_reading()
                answer: Transfer | None
                match frame:
                    case Offer():
                        answer = await self._receiver.begin(self, frame)
                        if isinstance(answer, Resume) and answer.file == len(frame.files):
                            self._answer(answer)
                            answer = await self._receiver.finish(self)
                    case Chunk():
                        answer = await self._receiver.take(self, frame)
                    case _:
                        return
                if answer is not None:
                    self._answer(answer)
        except (LocalFault, ProtocolError, OSError) as error:
            why = f"a snapshot transfer ended: {str(error) or 'timed out'}"
            event_log.say("state-not-received", "warning", message=why)
        finally:
            self._receiver.left(self)
            self._transport.close()

    def _answer(self, frame: Transfer) -> None:
        if not self._transport.is_closing():
            self._transport.write(encode_transfer(frame))
