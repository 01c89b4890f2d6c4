"""A registry without sockets and without a replica, for tests of what clients can make a node do."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace

from balsadb.kv.state.cluster_settings import DEFAULT_SETTINGS
from balsadb.kv.state.ownership import UNSPLIT
from balsadb.protocol.reply import Reply
from balsadb.raft.types import Configuration
from balsadb.replica.requests.request import Request
from balsadb.replica.share import Share
from balsadb.server.clients.context.settings import Settings
from balsadb.server.clients.net.connection import ClientConnection
from balsadb.server.clients.net.heartbeats import HEARTBEAT_MS
from balsadb.server.clients.net.registry import ClientRegistry
from balsadb.server.runtime.clock import Clock


class Transport:
    """A socket whose other end reads nothing until it is told to, beyond what the kernel takes."""

    def __init__(self, address: str, kernel_bytes: int) -> None:
        self.protocol: ClientConnection
        self.sent = bytearray()
        self.unread = 0
        self.paused = False
        self.reading = True
        self.closed = False
        self._address = address
        self._kernel_bytes = kernel_bytes

    def set_write_buffer_limits(self, high: int) -> None:
        self._high = high

    def get_extra_info(self, name: str) -> tuple[str, int] | None:
        return (self._address, 5) if name in ("peername", "sockname") else None

    def write(self, data: bytes) -> None:
        assert not self.closed
        self.sent += data
        self.unread += len(data)
        if self.get_write_buffer_size() > self._high and not self.paused:
            self.paused = True
            self.protocol.pause_writing()

    def read(self, size: int) -> None:
        self.unread = max(0, self.unread - size)
        if self.paused and self.get_write_buffer_size() <= self._high // 4:
            self.paused = False
            self.protocol.resume_writing()

    def read_all(self) -> None:
        self.read(self.unread)

    def get_write_buffer_size(self) -> int:
        return max(0, self.unread - self._kernel_bytes)

    def pause_reading(self) -> None:
        self.reading = False

    def resume_reading(self) -> None:
        self.reading = True

    def close(self) -> None:
        self.closed = True

    abort = close

    def is_closing(self) -> bool:
        return self.closed


class Rig:
    """A registry over a replica that only keeps what it is asked for."""

    def __init__(self, clients_max: int = 10_000, **bounds: int) -> None:
        self.requests: list = []
        self.replica = SimpleNamespace(
            submit=self._submit, requests=SimpleNamespace(held_bytes=0), now_ms=1, wall_ms=1
        )
        self.replica.view, self.replica.boot = SimpleNamespace(id=1, settings=DEFAULT_SETTINGS), 1
        self.replica.track = self.replica.listen = bool
        self.replica.time_commands = lambda stopwatch: None
        self.replica.long_reads = SimpleNamespace(queue=SimpleNamespace(orders=list), share=Share())
        self.replica.rest = SimpleNamespace(is_on=False)
        self.wakes = 0
        self.settings = Settings()
        self.events = 0
        self.cluster_settings = DEFAULT_SETTINGS
        self.shards = SimpleNamespace(ownership=UNSPLIT)
        self.is_crowded = False
        self.may_batch = lambda argv: False
        driver = SimpleNamespace(replica=self.replica, wake=self._wake, wake_to_end=self._wake)
        driver.ticker = SimpleNamespace()
        self.registry = ClientRegistry(driver, self, Clock(), clients_max, **bounds)

    def _submit(self, request, now_ms) -> None:
        request.order.held_bytes += request.size
        self.requests.append(request)

    def _wake(self) -> None:
        self.wakes += 1

    def connect(
        self, address: str = "127.0.0.1", kernel_bytes: int = 0
    ) -> tuple[ClientConnection, Transport]:
        connection, transport = ClientConnection(self.registry), Transport(address, kernel_bytes)
        transport.protocol = connection
        connection.connection_made(transport)
        return connection, transport

    def status(self) -> SimpleNamespace:
        """Return the node's status, as far as commands about connections look at it."""
        members = Configuration(voters=(1,))
        return SimpleNamespace(
            id=1, role="leader", leader=1, last_leader=1, configuration=members, sentinel_port=0
        )

    def answer(self, reply: Reply | Callable[[], Reply]) -> None:
        """Give every open request this reply to each of its commands, and end the turn."""
        self.turn(lambda request, at: reply() if callable(reply) else reply)

    def turn(self, reply: Callable[[Request, int], Reply]) -> None:
        """Answer every open request, place by place, and end the turn."""
        answered, self.requests = self.requests, []
        for request in answered:
            assert request.answers > 0
            request.replies = [reply(request, at) for at in range(request.answers)]
            request.order.held_bytes -= request.size
        self.registry.finished(answered)
        self.registry.flush()

    def beat(self) -> None:
        """Let the interval between two heartbeats pass."""
        self.replica.now_ms += HEARTBEAT_MS
        self.registry.heartbeats.sweep(self.replica.now_ms)

    def pass_time(self, milliseconds: int) -> None:
        """Let time pass, and the registry look for stuck or idle clients."""
        self.replica.now_ms += milliseconds
        self.registry.sweeper.sweep(self.registry.sweeper.to_check())
