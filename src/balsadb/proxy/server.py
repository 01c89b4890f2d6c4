"""The proxy's listener, the clients' sockets, and the limits on their buffers."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import random
import resource
import select
import socket
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from math import inf
from ssl import SSLContext
from typing import Final, cast

from balsadb.client.config.tls import Tls, TlsSetting, client_context, load_context
from balsadb.client.core.call import Address, Call
from balsadb.client.core.cluster.cluster_map import ClusterMap
from balsadb.client.core.router import Router
from balsadb.client.transport.aio_sockets import AsyncSockets
from balsadb.daemon import sockets
from balsadb.daemon.event_log import event_log
from balsadb.daemon.reloading import Reloaded
from balsadb.errors import UsageError
from balsadb.proxy import protection
from balsadb.proxy.as_node import BEAT_SECONDS
from balsadb.proxy.client import DRAIN_SECONDS, ProxyClient
from balsadb.proxy.clients import Clients
from balsadb.proxy.config import ProxyConfig
from balsadb.proxy.upstreams import OPTIONS, Upstreams
from balsadb.util.address import format_address, format_addresses, parse_address

INPUT_BYTES_MAX: Final = 64 * 1024 * 1024
"""The proxy stops reading from a client that has this much input waiting."""
UNSENT_BYTES_HIGH: Final = 24 * 1024 * 1024
"""With this many unread bytes a client is congested, and its further commands wait."""
PUSHED_BYTES_MAX: Final = 4 * 1024 * 1024
"""A congested client that gets this many more bytes of messages is closed, since messages can't wait."""
UNSENT_BYTES_MAX: Final = 32 * 1024 * 1024
"""With this many unread bytes, the replies to a client's commands in flight stay with the node."""
PARKED_BYTES_MAX: Final = 512 * 1024 * 1024
"""A client is closed when this many bytes of its replies wait for an earlier reply from a slower shard."""
TOTAL_BYTES_MAX: Final = 1024 * 1024 * 1024
"""Limit on the buffers of all clients, besides the largest. Beyond it the largest clients are closed."""
STUCK_SECONDS: Final = 30.0
"""A client must read something within this time if it is being closed, or can't finish writing otherwise."""
SWEEP_SECONDS: Final = 0.5
STOP_SWEEP_SECONDS: Final = 0.05
CLOSING_SECONDS: Final = 1.0
"""A socket stays half-open for this long after its last reply, unless the client closes it."""
FINISH_SECONDS: Final = 1.0
"""How long a stopping proxy starts the commands that it has received, after `DRAIN_SECONDS`."""
LAST_SECONDS: Final = 2.0
"""How long it then waits for those in flight."""
UNDO_SECONDS: Final = 17.0
"""How long it finally waits for the cluster, to undo pops. Kubernetes allows 30 s for all of these steps."""
SPARE_FILES: Final = 128
"""File descriptors reserved for shared connections, HTTP and the event loop."""


class Proxy:
    """A running proxy; an asynchronous context manager."""

    def __init__(self, config: ProxyConfig) -> None:
        self.config = config
        self.loop = asyncio.get_running_loop()
        self._tls = _watch_files(config.presented_tls)
        self.upstreams = Upstreams(
            config.servers,
            inf if config.for_workers else config.timeout,
            self._tls is not None,
            random.SystemRandom(),
            self.loop.time,
            self._drive,
            replace(OPTIONS, only_with_password=config.needs_password),
            cluster=ClusterMap(
                lambda text: event_log.say("cluster-changed", "warning", message=text),
                lambda text: event_log.say("other-shard", "warning", message=text),
            ),
        )
        self.clients = Clients(self.upstreams, config.for_workers, config.resend_guard, _warn)
        self.connections: dict[ClientSocket, None] = {}
        self.dropped = 0
        """Number of clients that were refused or closed because of a limit."""
        soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        files = 2 * config.max_clients + SPARE_FILES if soft == resource.RLIM_INFINITY else soft
        self.clients_max = min(config.max_clients, (files - SPARE_FILES) // 2)  # each may need two sockets
        self._leader: Address | None = None
        self._stack = contextlib.AsyncExitStack()

    def _drive(self, core: Router, deliver: Callable[[list[Call]], None]) -> AsyncSockets:
        tls = self._tls
        return AsyncSockets(core, None if tls is None else lambda: tls.now, self.loop, deliver)

    def reload(self) -> None:
        """Read the TLS files again. A new connection does that anyway if they have changed."""
        if self._tls is None:
            event_log.say("reloaded", message="the proxy has no files to read")
        else:
            self._tls.reload()

    async def __aenter__(self) -> Proxy:
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(self._drain)
            await protection.check(self.config, self.upstreams)
            stack.callback((await self._listen(stack)).close)
            stack.callback(self.loop.create_task(self._sweep()).cancel)
            stack.callback(self.loop.create_task(self._beat()).cancel)
            self._stack = stack.pop_all()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._stack.aclose()

    async def _listen(self, stack: contextlib.AsyncExitStack) -> asyncio.AbstractServer:
        listen, path = self.config.listen, self.config.socket_path
        try:
            if path is None:
                host, port = parse_address(listen, "--listen")
                server = await self.loop.create_server(lambda: ClientSocket(self), host, port, backlog=1024)
                for listening in server.sockets:
                    sockets.keep_alive(listening)
                return server
            # asyncio replaces an existing socket file, even one that another process listens on.
            with socket.socket(socket.AF_UNIX) as other:
                if other.connect_ex(path) == 0:
                    raise OSError(errno.EADDRINUSE, "in use")
            server = await self.loop.create_unix_server(lambda: ClientSocket(self), path, backlog=1024)
        except OSError as error:
            reason = os.strerror(error.errno) if error.errno and error.errno > 0 else str(error)
            raise UsageError(f"--listen {listen}: {reason.lower()}") from None
        stack.callback(_remove, path)
        return server

    async def _drain(self) -> None:
        """Answer the commands received so far, and close all connections."""
        for step, seconds in (
            (ProxyClient.stop_when_idle, DRAIN_SECONDS),
            (ProxyClient.stop, FINISH_SECONDS),
            (ProxyClient.refuse_queued, LAST_SECONDS),
            (ProxyClient.fail_writes, CLOSING_SECONDS),
        ):
            for connection in list(self.connections):
                step(connection.client)
            await self._until_no_clients(seconds)
        for connection in list(self.connections):
            if connection.client.waits.open_pop() is None:
                connection.abort()
        if pops := sum(one.client.waits.open_pop() is not None for one in self.connections):
            event_log.say("waiting", "warning", reason="popped elements may have to be put back", pops=pops)
            await self._until_no_clients(UNDO_SECONDS)
        for connection in list(self.connections):
            connection.abort()
        self.upstreams.close()
        while self.upstreams.all:  # noqa: ASYNC110  # each ends within the timeout of SESSION CLOSE
            await asyncio.sleep(0.01)

    async def _until_no_clients(self, seconds: float) -> None:
        end = self.loop.time() + seconds
        while self.connections and self.loop.time() < end:
            await asyncio.sleep(STOP_SWEEP_SECONDS)
            self._sweep_clients()

    def _sweep_clients(self) -> None:
        now = self.loop.time()
        for connection in list(self.connections):
            connection.client.sweep(now)

    async def _beat(self) -> None:
        while True:
            await asyncio.sleep(BEAT_SECONDS)
            for connection in list(self.connections):
                connection.client.beat()

    async def _sweep(self) -> None:
        trouble = ""
        while True:
            self.clients.sweep()
            self._sweep_clients()
            self._limit_buffers()
            if self.upstreams.trouble and not trouble:  # a client that waits gets no error to tell why
                event_log.say("waiting", "warning", reason=self.upstreams.trouble)
            trouble = self.upstreams.trouble
            members = self.upstreams.cluster.root.members
            if members and members[0] != self._leader:
                self._leader = members[0]
                event_log.say(
                    "cluster", leader=format_address(*members[0]), members=format_addresses(members)
                )
            await asyncio.sleep(SWEEP_SECONDS)

    def _limit_buffers(self) -> None:
        now = self.loop.time()
        for connection in [one for one in self.connections if one.is_stuck(now)]:
            connection.drop("it does not read its replies")
        sizes: dict[ClientSocket, int] = {}
        for connection in list(self.connections):
            if (parked := connection.client.connection.replies.parked_bytes) > PARKED_BYTES_MAX:
                connection.drop("too many of its replies wait for a slow shard")
            elif size := connection.memory_bytes + parked:
                sizes[connection] = size
        total = sum(sizes.values())
        if total > TOTAL_BYTES_MAX:
            for connection in sorted(sizes, key=sizes.__getitem__, reverse=True):
                total -= sizes[connection]
                if total <= TOTAL_BYTES_MAX:
                    break
                connection.drop("the buffers of all clients are full")


def _watch_files(setting: TlsSetting) -> Reloaded[SSLContext] | None:
    """Return the context for connections to the cluster, which follows its files. Raises UsageError."""
    if isinstance(setting, Tls):
        return Reloaded(setting.files, partial(load_context, setting), lambda _: "the TLS files")
    context = client_context(setting)
    return None if context is None else Reloaded((), lambda: context, lambda _: "the system's CAs")


def _warn(event: str, /, **fields: int | str) -> None:
    event_log.say(event, "warning", **fields)


def _has_unread_end(transport: asyncio.BaseTransport) -> bool:
    """Tell whether the end of the input or a reset has arrived. Only Linux sees it behind unread data."""
    descriptor = transport.get_extra_info("socket").fileno()
    if hasattr(select, "POLLRDHUP"):
        poll = select.poll()
        poll.register(descriptor, select.POLLRDHUP)
        return bool(poll.poll(0))
    connection = socket.socket(fileno=descriptor)
    try:
        return not connection.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
    except OSError as error:
        return not isinstance(error, BlockingIOError)
    finally:
        connection.detach()


def _remove(path: str) -> None:
    with contextlib.suppress(OSError):
        os.unlink(path)


class ClientSocket(asyncio.Protocol):
    """Connects a `ProxyClient` to its socket."""

    _transport: asyncio.Transport

    def __init__(self, proxy: Proxy) -> None:
        self._proxy = proxy
        self.client = ProxyClient(proxy.clients, self)
        self._is_reading = True
        self._has_ended = False
        self._is_lost = False
        self._is_congested = False
        self._pushed_bytes = 0
        """The connection's `pushed_bytes` when the client became congested."""
        self._unsent = 0
        self._read_at = 0.0
        """The last sweep at which the client had read something, or had no need to."""

    @property
    def memory_bytes(self) -> int:
        """Approximate memory of the client's commands and unread replies."""
        return self.client.memory_bytes + (0 if self._is_lost else self._transport.get_write_buffer_size())

    def is_stuck(self, now: float) -> bool:
        """Tell whether the client has read nothing for `STUCK_SECONDS`, although the proxy waits for that."""
        if self._is_lost or not (self.client.is_closed or (self._is_congested and not self._is_reading)):
            self._read_at = now
        elif (unsent := self._transport.get_write_buffer_size()) != self._unsent:
            self._unsent, self._read_at = unsent, now
        return now >= self._read_at + STUCK_SECONDS

    def drop(self, reason: str) -> None:
        """Close the client because of a limit."""
        self._proxy.dropped += 1
        event_log.say("client-closed", "warning", client=sockets.remote(self._transport), reason=reason)
        self.abort()

    def abort(self) -> None:
        """Close the client without sending what is buffered."""
        self._is_lost = True
        self._transport.abort()
        self.client.close()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Admit the client, unless there are too many."""
        self._transport, proxy = cast(asyncio.Transport, transport), self._proxy
        self._transport.set_write_buffer_limits(UNSENT_BYTES_HIGH, UNSENT_BYTES_HIGH // 2)
        self._read_at = proxy.loop.time()
        if len(proxy.connections) < proxy.clients_max:
            proxy.connections[self] = None
        else:
            proxy.dropped += 1
            self.write(b"-ERR max number of clients reached\r\n")
            self.client.close()

    def data_received(self, data: bytes) -> None:
        """Pass input to the client."""
        self.client.feed(data)

    def eof_received(self) -> bool:
        """Keep the socket open for the remaining replies."""
        self._has_ended = True
        self.client.end()
        return not self.client.is_closed

    def connection_lost(self, error: Exception | None) -> None:
        """Let the commands that were received run to their end."""
        self._is_lost = True
        self._congest(False)
        if self.client.is_closed:
            self.close()
        self.client.end(is_gone=True)

    def pause_writing(self) -> None:
        """Stop running the commands of a client that does not read."""
        self._pushed_bytes = self.client.connection.pushed_bytes
        self._congest(True)

    def resume_writing(self) -> None:
        """Run the client's commands again."""
        self._congest(False)
        self._proxy.loop.call_soon(self.client.advance)

    def _congest(self, is_congested: bool) -> None:
        self._is_congested = is_congested
        self.client.hold(is_congested)
        if not is_congested:
            self.client.pause(False)

    def write(self, data: bytes) -> None:
        """Send replies. Messages can't wait for a slow subscriber, so it is closed instead."""
        if self._is_lost or self._transport.is_closing():
            return
        self._transport.write(data)
        if not self._is_congested:
            return
        if self.client.connection.pushed_bytes > self._pushed_bytes + PUSHED_BYTES_MAX:
            self.drop("it does not read its messages")
        elif self._transport.get_write_buffer_size() > UNSENT_BYTES_MAX:
            self.client.pause(True)

    def close(self) -> None:
        """Close the socket once everything has been sent."""
        if self._is_lost:
            self._proxy.connections.pop(self, None)
            return
        policy = self.client.policy
        loop = self._proxy.loop
        if self._has_ended or loop.time() >= policy.answered_at + CLOSING_SECONDS:
            self._transport.close()
            return
        # A write to a closed socket fails. The client would discard its unread replies, and repeat their
        # commands.
        with contextlib.suppress(OSError):
            self._transport.write_eof()
        loop.call_at(policy.answered_at + CLOSING_SECONDS, self._transport.close)

    def has_unread_end(self) -> bool:
        """Tell whether the client has left, although the event loop has not said so yet."""
        return self._transport.is_closing() or _has_unread_end(self._transport)

    def progressed(self) -> None:
        """Pause or resume reading, by the size of the input that waits."""
        reads = self.client.input_bytes < INPUT_BYTES_MAX
        if reads != self._is_reading and not (self._is_lost or self._transport.is_closing()):
            self._is_reading = reads
            (self._transport.resume_reading if reads else self._transport.pause_reading)()
