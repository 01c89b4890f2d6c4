"""Runs the production `HomeWatch` on a simulated machine."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from balsadb.protocol.reply import Reply
from balsadb.replica.replica import Replica
from balsadb.server.home_watch import HomeWatch
from balsadb.shards.surroundings import Proposer, Surroundings
from balsadb.sim.env.loop import ProcessLoop


class Watch:
    """Implements `home_watch.Process`, and outlives the machine's processes."""

    def __init__(self, server: Surroundings, close_connections: Callable[[], None]) -> None:
        self.is_abandoned = False
        """What `META` would say."""
        self._server = server
        self._close_connections = close_connections
        self._has_looked: asyncio.Event | None = None

    def begin(self, replica: Replica, loop: ProcessLoop) -> None:
        """Watch home in a new process."""
        self._requests = replica.queues.shards
        self._requests.is_abandoned = self.is_abandoned
        watch = HomeWatch(replica, self, Proposer(replica, self._server), None)
        self._has_looked = watch.has_looked
        loop.create_task(watch.run())

    @property
    def admits_clients(self) -> bool:
        """Tell whether the process has opened its client port."""
        return self._has_looked is None or self._has_looked.is_set()

    async def call(self, address: str, words: Sequence[bytes], seconds: float) -> Reply:
        """Send a command to another server, and return its reply; None without one."""
        reply: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()
        self._server.ask(address, words, seconds, reply.set_result)
        return await reply

    def refusal_changed(self) -> None:
        """Remember that the shard was abandoned, and close all connections."""
        self.is_abandoned = self._requests.is_abandoned
        self._close_connections()
