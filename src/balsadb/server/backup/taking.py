"""Snapshots for backups: the server side of `balsadb backup`, scheduled backups and dashboard downloads.

A backup contains every write acknowledged before the request, so it is a linearizable read: wait for a read
index, make a durable checkpoint, then snapshot the RocksDB files with hard links. The files are streamed
unchanged, in the frames of a snapshot transfer; the receiver verifies them and builds the backup. A serving
node thus sorts and encodes nothing, and throttles itself by sleeping after each chunk for as long as reading
and sending that chunk took.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import sys
import tempfile
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress
from typing import Final

import msgspec

from balsadb.errors import LocalFault
from balsadb.protocol.reply import ErrorReply
from balsadb.raft.types import Index
from balsadb.server.auth.credentials import Credentials
from balsadb.server.clients.services.read_barrier import ReadBarrier
from balsadb.server.peers.snapshots import paced_chunks
from balsadb.server.runtime.checkpoints import CheckpointWriter
from balsadb.server.runtime.driver import Driver
from balsadb.server.runtime.ticker import TICK_SECONDS
from balsadb.server.tls.certificates import Files
from balsadb.storage.backup.saved import Outcome
from balsadb.storage.state.transfer import Outgoing
from balsadb.wire.frame import encode_transfer

CHECKPOINT_SECONDS_MAX: Final = 60.0
"""How long a durable checkpoint may take before a backup is refused."""
FILE_PIECE_BYTES: Final = 256 * 1024
STALL_SECONDS_MAX: Final = 300.0
"""A backup subprocess that makes no progress for this long counts as hung. The limit exceeds the time that
the subprocess may spend retrying one request to an object store."""
END_SECONDS: Final = 1.0
"""Grace period after SIGTERM, and again after SIGKILL: a hung subprocess must not delay shutdown."""


class Unavailable(Exception):
    """A backup can't be taken now; the message says why."""


class Hung(Unavailable):
    """The backup subprocess was killed because it made no progress."""


class NodeLogin(msgspec.Struct, frozen=True):
    """What the backup subprocess needs to reach other shards as this node does."""

    password: bytes
    tls: Files | None
    is_tls_optional: bool


class Backups:
    """Provides snapshots for backups, one at a time."""

    def __init__(
        self, driver: Driver, checkpoints: CheckpointWriter, directory: str, credentials: Credentials
    ) -> None:
        """`directory` is where the snapshot's hard links are created."""
        self._driver = driver
        self._checkpoints = checkpoints
        self._directory = directory
        self._credentials = credentials
        self.busy = False

    @property
    def is_in_child(self) -> bool:
        """True if this node belongs to another shard than home."""
        return self._driver.replica.view.shards.is_child

    def login_at_shards(self) -> NodeLogin | None:
        """Return what `run_process` needs; None without shards. Call it after `copy`, for a split between."""
        if len(self._driver.replica.view.shards.map.shards) < 2:
            return None
        password, tls = b"".join(self._credentials.client_ports.login[1:]), self._credentials.certificates
        return (
            NodeLogin(password, None, False)
            if tls is None
            else NodeLogin(password, tls.files, tls.is_optional)
        )

    async def stream(self, shard: str = "") -> AsyncGenerator[bytes]:
        """Yield an `Offer` frame, then the chunks of all files of the snapshot. `shard` is the key wanted.

        Raises Unavailable. If no backup can be taken now, that happens before the first frame.
        """
        if shard and shard != (shards := self._driver.replica.view.shards.map).own:
            raise Unavailable(f"it is a node of the shard {shards.itself.name}")
        async with self.copy() as copy:
            yield encode_transfer(copy.offer)
            async for chunk in paced_chunks(copy, 0, 0, asyncio.get_running_loop()):
                yield encode_transfer(chunk)

    async def file(self) -> AsyncGenerator[bytes]:
        """Yield the bytes of a backup file for `balsadb restore`. Raises Unavailable like `stream`."""
        replica = self._driver.replica
        cluster = replica.configuration.cluster_id.hex()[:8]
        async with self.copy() as copy:
            directory = await asyncio.to_thread(tempfile.mkdtemp, dir=os.path.dirname(self._directory))
            try:
                where = directory, cluster, "1", str(replica.view.id)
                saved = await run_process("save", copy.path, *where, login=self.login_at_shards())
                with await asyncio.to_thread(open, saved.path, "rb") as file:
                    while piece := await asyncio.to_thread(file.read, FILE_PIECE_BYTES):
                        yield piece
            finally:
                await asyncio.to_thread(shutil.rmtree, directory, ignore_errors=True)

    @asynccontextmanager
    async def copy(self) -> AsyncGenerator[Outgoing]:
        """Take a snapshot that includes every acknowledged write, and delete it when the context exits.

        Raises Unavailable.
        """
        if self.busy:
            raise Unavailable("another backup of this node is in progress")
        self.busy = True
        copy: Outgoing | None = None
        try:
            index = await self._barrier()
            await self._checkpoint(index)
            copy = await asyncio.to_thread(Outgoing.make, self._checkpoints.store, self._directory)
            yield copy
        except (LocalFault, OSError) as error:
            raise Unavailable(str(error)) from error
        finally:
            try:
                if copy is not None:
                    await asyncio.to_thread(copy.remove)
            finally:
                self.busy = False

    async def _barrier(self) -> Index:
        """Wait until this node has applied every write acknowledged by any node; return the applied index."""
        replica = self._driver.replica
        answer: asyncio.Future[ErrorReply | None] = asyncio.get_running_loop().create_future()
        inquiry = ReadBarrier(lambda refusal: None if answer.done() else answer.set_result(refusal))
        replica.submit(inquiry.request)
        self._driver.wake()
        if (refusal := await answer) is not None:
            raise Unavailable(refusal.text.decode(errors="replace"))
        return replica.view.applied_index

    async def _checkpoint(self, index: Index) -> None:
        """Wait until a durable checkpoint covers log entry `index`, requesting one if needed."""
        replica = self._driver.replica
        if replica.snapshot_index < index:
            replica.take_snapshot()
            self._driver.wake()
        deadline = asyncio.get_running_loop().time() + CHECKPOINT_SECONDS_MAX
        # Poll, because no event signals that a checkpoint is complete.
        while replica.snapshot_index < index:
            if asyncio.get_running_loop().time() > deadline:
                raise Unavailable("the state could not be written in time")
            await asyncio.sleep(TICK_SECONDS)


async def run_process(
    *words: str, stall_seconds: float = STALL_SECONDS_MAX, login: NodeLogin | None = None
) -> Outcome:
    """Run `storage.backup.saved` in a subprocess, or with a `login` `of_shards`, and return its result.

    It may take any time, as long as it makes progress. Raises Unavailable.
    """
    module = "balsadb.storage.backup.saved" if login is None else "balsadb.server.backup.of_shards"
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", module, *words),
        stdin=asyncio.subprocess.DEVNULL if login is None else asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
    )
    if process.stdin is not None:  # every user of the machine can read a process' arguments
        process.stdin.write(msgspec.json.encode(login))
        process.stdin.close()
    assert process.stdout is not None
    said = b""
    try:
        while piece := await asyncio.wait_for(process.stdout.read(FILE_PIECE_BYTES), stall_seconds):
            said = (said + piece).lstrip()
        await asyncio.wait_for(process.wait(), stall_seconds)
    except TimeoutError:
        raise Hung("a backup made no progress and was ended; its disk, mount or bucket hangs") from None
    finally:
        await _end(process)
    try:
        outcome = msgspec.json.decode(said, type=Outcome)
    except msgspec.MsgspecError:
        raise Unavailable(f"the process that writes backups ended with status {process.returncode}") from None
    if outcome.problem:
        raise Unavailable(outcome.problem)
    return outcome


async def _end(process: asyncio.subprocess.Process) -> None:
    """Terminate a subprocess whose result is no longer needed."""
    if process.returncode is not None:
        return
    try:
        with suppress(ProcessLookupError, TimeoutError):
            process.terminate()
            await asyncio.wait_for(process.communicate(), END_SECONDS)
    finally:
        with suppress(ProcessLookupError, TimeoutError):
            process.kill()
            await asyncio.wait_for(process.communicate(), END_SECONDS)
