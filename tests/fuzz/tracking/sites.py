"""Where a run takes place: on a simulated cluster with the real client port, or on a Redis."""

from __future__ import annotations

import random
import select
import socket
import time
from types import SimpleNamespace

from balsadb.kv.state.ownership import UNSPLIT
from balsadb.server.clients.context.settings import Settings
from balsadb.server.clients.net.connection import ClientConnection
from balsadb.server.clients.net.registry import ClientRegistry
from balsadb.sim.faults import FaultPlan
from balsadb.sim.world import World
from server.client_rig import Transport

PATIENCE_SECONDS = 60


class Simulated:
    """A cluster without faults. The seed decides what a turn has together, and which reads are long."""

    def __init__(self, seed: int) -> None:
        rng = random.Random(f"cluster of {seed}")
        plan = FaultPlan(
            nodes=rng.choice((1, 3, 3)),
            proxy_only=True,
            election_ticks=20,
            leases=rng.random() < 0.3,
            long_reads=rng.choice((0.01, 0.3)),
            scaled_limits=rng.random() < 0.3,
        )
        self._world = World(seed, plan)
        self._servers = list(self._world.servers.values())
        for server in self._servers:
            server.start()
        self._registries = [_open_port(server) for server in self._servers]
        self.wait(lambda: all(server.replica.machine.level == plan.level for server in self._servers))

    def connect(self, node: int) -> _SimulatedSocket:
        place = node % len(self._servers)
        return _SimulatedSocket(self._servers[place], self._registries[place])

    def limit_table(self, keys: int) -> None:
        for registry in self._registries:
            registry.tracking.limit(keys)

    def pause(self, microseconds: int) -> None:
        self._world.scheduler.run(self._world.scheduler.now_us + microseconds)

    def let_expire(self) -> None:
        self.pause(300_000)

    def wait(self, condition) -> None:
        scheduler = self._world.scheduler
        assert condition() or scheduler.run(scheduler.now_us + PATIENCE_SECONDS * 10**6, condition)

    def close(self) -> None:
        for server in self._servers:
            server.abandon_command()


def _open_port(server) -> ClientRegistry:
    replica = server.replica
    view = SimpleNamespace(
        settings=Settings(),
        level=server._world.plan.level,
        shards=SimpleNamespace(ownership=UNSPLIT),
        is_crowded=False,
        may_batch=replica.view.may_batch,
    )
    clock = SimpleNamespace(monotonic_ms=server.monotonic_ms, wall_ms=server.wall_ms, wall_us=None)
    view.registry = ClientRegistry(server._driver, view, clock, 100)
    view.registry.slow_log.choose(-1)
    return view.registry


class _SimulatedSocket:
    def __init__(self, server, registry: ClientRegistry) -> None:
        self._loop = server._loop
        self._transport = Transport("127.0.0.1", 1 << 40)
        self._connection = self._transport.protocol = ClientConnection(registry)
        self._loop.enter(self._connection.connection_made, self._transport)

    def use_resp3(self) -> list[list[bytes]]:
        """Return the commands that this takes: none, since HELLO needs a whole node."""
        self._connection.state.resp3 = True
        return []

    def send(self, data: bytes) -> None:
        self._loop.call_soon(self._connection.data_received, data)

    def receive(self) -> bytes:
        assert not self._transport.closed
        data = bytes(self._transport.sent)
        self._transport.sent.clear()
        return data


class OnRedis:
    """A running Redis, which the run empties."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._sockets: list[socket.socket] = []

    def connect(self, node: int) -> _RealSocket:
        self._sockets.append(socket.create_connection(("127.0.0.1", self._port), PATIENCE_SECONDS))
        self._sockets[-1].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return _RealSocket(self._sockets[-1])

    def limit_table(self, keys: int) -> None:
        """Do nothing: Redis evicts other keys than a node."""

    def pause(self, microseconds: int) -> None:
        """Do nothing: sending takes about as long."""

    def let_expire(self) -> None:
        """Wait until the keys have expired. The next read of them tells their clients."""
        time.sleep(0.01)

    def wait(self, condition) -> None:
        while not condition():
            assert select.select(self._sockets, [], [], PATIENCE_SECONDS)[0]

    def close(self) -> None:
        for one in self._sockets:
            one.close()


class _RealSocket:
    def __init__(self, connected: socket.socket) -> None:
        self._socket = connected
        self.send = connected.sendall

    def use_resp3(self) -> list[list[bytes]]:
        return [[b"HELLO", b"3"]]

    def receive(self) -> bytes:
        data = b""
        while select.select([self._socket], [], [], 0)[0]:
            data += (more := self._socket.recv(1 << 16))
            assert more, "Redis has closed a connection"
        return data
