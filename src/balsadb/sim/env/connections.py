"""Simulated TCP: connections deliver bytes in order, but delayed and without preserving write boundaries.

Data lost on a broken link is retransmitted until it gets through. A process that exits closes its
connections. A machine that loses power sends nothing: its peer notices the loss at its next send or keepalive
probe.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, Protocol, cast

from balsadb.raft.types import NO_NODE, Index, NodeId
from balsadb.server.peers.calls import PROBE_SECONDS
from balsadb.server.peers.snapshots import Inbox, SnapshotReceiver, TransferChannel
from balsadb.sim.env.network import Network
from balsadb.sim.views import WorldView
from balsadb.wire.frame import FrameDecoder
from balsadb.wire.transfer import Installed, Transfer

RETRANSMIT_US = 200_000
"""The retransmission timeout."""
DIAL_SECONDS = 1.0
"""The initial retransmission timeout while connecting. It doubles on each attempt."""
DIAL_SECONDS_MAX = 4.0
UNSENT_BYTES_MAX = 2_000
"""High-water mark of the write buffer, above which the protocol is told to pause writing."""


class Host(Protocol):
    """Runs the callbacks of one end of a connection: an event loop, or anything else with `call_soon`."""

    def call_soon(self, callback: Callable[..., object], *args: Any) -> object:
        """Schedule a callback, which runs only if the process is still alive."""
        ...


class End(asyncio.Transport):
    """One end of a connection."""

    def __init__(
        self, connections: Connections, node: NodeId, host: Host, protocol: asyncio.Protocol
    ) -> None:
        super().__init__()
        self.node = node
        self.host = host
        self.protocol = protocol
        self.other: End
        self._connections = connections
        self._unsent: list[bytes] = []
        self._full = False
        """True while the protocol has been told to pause writing."""
        self._carrying = False
        self._reading = True
        self._closing = False
        self._lost = False
        """True once `connection_lost` has been scheduled, or the machine has lost power."""

    # ------------------------------------------------------------ asyncio's transport

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Buffer bytes for sending."""
        if self._closing:
            return
        self._unsent.append(bytes(data))
        if not self._full and self.get_write_buffer_size() > UNSENT_BYTES_MAX:
            self._full = True
            self.protocol.pause_writing()
        self._carry_later(self._connections.draw_delay())

    def get_write_buffer_size(self) -> int:
        """Return the number of bytes not yet sent."""
        return sum(map(len, self._unsent))

    def pause_reading(self) -> None:
        """Stop receiving, so that data queues up at the sender."""
        self._reading = False

    def resume_reading(self) -> None:
        """Resume receiving."""
        self._reading = True

    def is_closing(self) -> bool:
        """Return whether the connection is closing or closed."""
        return self._closing

    def close(self) -> None:
        """Close the connection after sending the buffered data."""
        if not self._closing:
            self._closing = True
            self._carry_later(self._connections.draw_delay())
            self._lose()

    def abort(self) -> None:
        """Close the connection and discard the buffered data."""
        self._unsent.clear()
        self.close()

    # ---------------------------------------------------------------- internals

    def vanish(self) -> None:
        """Disappear without notifying the peer, as on a power loss."""
        self._unsent.clear()
        self._closing = self._lost = True
        self._connections.scheduler.after(PROBE_SECONDS * 1_000_000, self.other._probe)

    def _probe(self) -> None:
        """Send a TCP keepalive probe, which discovers that the peer has vanished."""
        if not self._closing:
            self._closing = True
            self._carry_later(0)

    def reset(self) -> None:
        """Drop the connection because the peer is gone or the network has broken it."""
        self._unsent.clear()
        self._closing = True
        self._lose()

    def _lose(self) -> None:
        if not self._lost:
            self._lost = True
            self._connections.forget(self)
            self.host.call_soon(self.protocol.connection_lost, None)

    def _carry_later(self, delay_us: int) -> None:
        if not self._carrying:
            self._carrying = True
            self._connections.scheduler.after(delay_us, self._carry)

    def _carry(self) -> None:
        """Deliver the buffered data to the peer, or retry later if the link is down."""
        self._carrying = False
        other = self.other
        if not (self._unsent or self._closing):
            return
        if not (other._reading and self._connections.network.passes(self.node, other.node)):
            self._carry_later(RETRANSMIT_US)
            return
        if other._lost:
            self.reset()
            return
        data = b"".join(self._unsent)
        self._unsent.clear()
        if self._full:
            self._full = False
            self.host.call_soon(self.protocol.resume_writing)
        if data:
            other.host.call_soon(other.take, data)
        if self._closing:
            # Queued after the data, so the peer receives the data before the connection closes.
            other.host.call_soon(other.reset)

    def take(self, data: bytes) -> None:
        """Pass received data to the protocol, unless it has closed the connection meanwhile."""
        if not self._closing:
            self.protocol.data_received(data)


class Connections:
    """All connections of a run."""

    def __init__(self, world: WorldView, rng: random.Random) -> None:
        self.scheduler = world.scheduler
        self._world = world
        self._rng = rng
        self._ends: dict[End, None] = {}

    @property
    def network(self) -> Network:
        """The simulated network under the connections."""
        return self._world.network

    def share(self, other: Connections) -> None:
        """Keep one list of the open ends with another group's connections, whose clients call ours too."""
        self._ends = other._ends

    def draw_delay(self) -> int:
        """Return a random one-way delay in microseconds."""
        return self.network.draw_delay(self._rng)

    def connect(
        self,
        here: tuple[NodeId, Host, asyncio.Protocol],
        there: tuple[NodeId, Host, asyncio.Protocol],
    ) -> End:
        """Connect two protocols, each given with its node and host. Return the end at `here`."""
        near, far = End(self, *here), End(self, *there)
        near.other, far.other = far, near
        for end in (far, near):
            self._ends[end] = None
            end.host.call_soon(end.protocol.connection_made, end)
        return near

    async def open(
        self, here: NodeId, there: NodeId, accept: Callable[[], tuple[Host, asyncio.Protocol] | None]
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Connect the running process to another one, as `asyncio.open_connection` does."""
        loop, pause = asyncio.get_running_loop(), DIAL_SECONDS
        await asyncio.sleep(self.draw_delay() / 1e6)
        while not (self.network.passes(here, there) and self.network.passes(there, here)):
            if pause > DIAL_SECONDS_MAX:
                raise TimeoutError
            await asyncio.sleep(pause)
            pause *= 2
        other = accept()
        if other is None:
            raise ConnectionRefusedError
        reader = asyncio.StreamReader(loop=loop)
        protocol = asyncio.StreamReaderProtocol(reader, loop=loop)
        end = self.connect((here, loop, protocol), (there, *other))
        return reader, asyncio.StreamWriter(end, protocol, reader, loop)

    @asynccontextmanager
    async def call(
        self, here: NodeId, there: NodeId, accept: Callable[[], tuple[Host, asyncio.Protocol] | None]
    ) -> AsyncIterator[TransferChannel]:
        """Open a connection for a snapshot transfer between two servers, as `server.peers.calls` does."""
        reader, writer = await self.open(here, there, accept)
        try:
            channel = TransferChannel(reader, writer)
            channel.decoder.expect_transfer()
            yield channel
        finally:
            writer.close()

    def reset(self, a: NodeId, b: NodeId) -> None:
        """Reset all connections between two nodes."""
        for end in [end for end in self._ends if (end.node, end.other.node) in ((a, b), (b, a))]:
            end.reset()

    def lose_replies(self, duration_us: int) -> None:
        """Let all clients' commands arrive, but no reply, and then reset their connections."""
        for end in [end for end in self._ends if end.node == NO_NODE]:
            end.pause_reading()
            self.scheduler.after(duration_us, end.reset)
            self.scheduler.after(duration_us, end.other.reset)

    def ended(self, host: Host, *, silently: bool) -> None:
        """Close all connections of a process. With `silently`, the peers are not notified."""
        for end in [end for end in self._ends if end.host is host]:
            self.forget(end)
            if silently:
                end.vanish()
            else:
                end.close()

    def forget(self, end: End) -> None:
        """Stop tracking one end of a connection, which has closed."""
        self._ends.pop(end, None)


class _WatchedInbox(Inbox):
    acknowledges: Callable[[Index], None]

    def _answer(self, frame: Transfer) -> None:
        if isinstance(frame, Installed):
            self.acknowledges(frame.index)
        super()._answer(frame)


class SnapshotPort(asyncio.Protocol):
    """Passes an incoming snapshot transfer to the snapshot receiver, as `server.peers.connections` does."""

    def __init__(self, receiver: SnapshotReceiver, acknowledges: Callable[[Index], None]) -> None:
        """`acknowledges` is called with the index of each snapshot that this server reports as installed."""
        self._receiver = receiver
        self._acknowledges = acknowledges
        self._decoder = FrameDecoder()
        self._decoder.expect_transfer()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Create the `Inbox`, which handles the frames of this snapshot transfer."""
        assert isinstance(transport, asyncio.Transport)
        self._inbox = _WatchedInbox(self._receiver, transport)
        self._inbox.acknowledges = self._acknowledges

    def data_received(self, data: bytes) -> None:
        """Decode snapshot transfer frames and pass them to the `Inbox`."""
        for frame in self._decoder.feed(data):
            self._inbox.feed(cast(Transfer, frame))

    def connection_lost(self, error: Exception | None) -> None:
        """Tell the snapshot transfer's `Inbox` that the connection is gone."""
        self._inbox.lost()
