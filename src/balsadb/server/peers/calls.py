"""One-off peer connections: to send a snapshot, or to authenticate this node before it joins."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Final

from balsadb.daemon import sockets
from balsadb.errors import ProtocolError
from balsadb.raft.types import NodeId
from balsadb.server.peers import names
from balsadb.server.peers.snapshots import STEP_SECONDS_MAX, TransferChannel
from balsadb.server.peers.trust import Introduction, PeerTrust, Untrusted, certificate_of
from balsadb.wire.frame import Hello, Proof, Refused, encode_handshake
from balsadb.wire.handshake import STATE

PROBE_SECONDS: Final = 5
"""TCP keepalive idle time and interval.

The connection is idle while a follower installs a snapshot; without probes the sender would not notice that
the follower lost power.
"""


class Calls:
    """Opens connections to other servers, separate from those that carry Raft messages."""

    def __init__(
        self,
        hello: Callable[[NodeId, int], Hello],
        addresses: Mapping[NodeId, tuple[str, int]],
        trust: PeerTrust,
    ) -> None:
        """`hello` builds the handshake's first message from its target and its purpose."""
        self._hello = hello
        self._addresses = addresses
        self._trust = trust

    @contextlib.asynccontextmanager
    async def call(self, node: NodeId) -> AsyncIterator[TransferChannel]:
        """Connect to another server and complete the handshake."""
        host, port = self._addresses.get(node, ("", 0))
        if not host:
            raise ProtocolError("it is not a member any more")
        reader, writer = await self._trust.dial(
            lambda tls: names.connect(
                host, port, STEP_SECONDS_MAX, lambda to, at: asyncio.open_connection(to, at, **tls)
            )
        )
        try:
            sockets.check_open(writer.transport)
            sockets.keep_alive(writer.get_extra_info("socket"), PROBE_SECONDS, PROBE_SECONDS)
            self._trust.check_target(node, certificate_of(writer))
            channel = TransferChannel(reader, writer)
            await self._greet(node, channel, writer)
            yield channel
        finally:
            writer.close()

    async def _greet(self, node: NodeId, channel: TransferChannel, writer: asyncio.StreamWriter) -> None:
        """Run the handshake. Raises ProtocolError if it is refused."""
        introduction = Introduction(self._trust, self._hello(node, STATE))
        writer.write(encode_handshake(introduction.hello))
        answer = introduction.take(await channel.receive(STEP_SECONDS_MAX))
        if isinstance(answer, Proof):
            channel.decoder.expect_greeting()
            sockets.check_open(writer.transport)
            writer.write(encode_handshake(answer))
            answer = introduction.take(await channel.receive(STEP_SECONDS_MAX))
        if isinstance(answer, Refused):
            raise ProtocolError(answer.reason)
        channel.decoder.expect_transfer()

    async def introduce(self) -> None:
        """Check that some other server accepts this node's handshake. If none does, raise the last error."""
        failure: Exception = ProtocolError("no other server is known")
        for node in list(self._addresses):
            try:
                async with self.call(node):
                    return
            except ssl.SSLError as error:
                failure = Untrusted(self._trust.describe_failure(error))
            except (OSError, ProtocolError, TimeoutError) as error:
                failure = error
        raise failure
