"""Connections between the servers of a cluster.

Each node dials every other node, and sends messages only over the connections that it dialled. So two nodes
share two connections, one per direction. When the connection from the leader closes, a follower concludes at
once that the leader's process is gone (rule M3).

Sending never blocks: when a connection is down or full, messages are dropped, because Raft and the origins of
proposals retransmit what is needed (rule B1). Receiving never stops.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Callable
from functools import partial
from typing import Final, cast

from balsadb.daemon import sockets
from balsadb.daemon.event_log import Level, event_log
from balsadb.errors import ProtocolError
from balsadb.kv.protocol.shard_map import ShardMap
from balsadb.raft.types import NodeId
from balsadb.replica.messages import PeerMessage
from balsadb.server.peers import names
from balsadb.server.peers.addresses import AddressBook
from balsadb.server.peers.admission import Admission
from balsadb.server.peers.snapshots import Inbox, SnapshotReceiver
from balsadb.server.peers.trust import Introduction, PeerTrust, Reception, Untrusted, certificate_of
from balsadb.server.runtime.driver import Driver
from balsadb.server.tls.listener import TlsListener
from balsadb.shards.parting import is_between_parent_and_child
from balsadb.util.address import format_address
from balsadb.wire.frame import (
    Challenge,
    FrameDecoder,
    Hello,
    Proof,
    Refused,
    Welcome,
    encode_handshake,
    encode_messages,
)
from balsadb.wire.handshake import STATE
from balsadb.wire.transfer import Transfer

OUTBOX_BYTES_MAX: Final = 32 * 1024 * 1024
"""Limit on the unsent bytes for one peer. Beyond it, further messages to that peer are dropped."""
UNAUTHENTICATED_MAX: Final = 32
"""Number of inbound connections allowed in addition to two per peer.

At the limit, the oldest connection without a completed handshake is closed, or the newest connection if all
have completed theirs. So unauthenticated connections neither exhaust descriptors nor lock out members.
"""
BACKLOG: Final = 128
"""The listen backlog of the peer port."""
CONNECT_SECONDS_MAX: Final = 2.0
"""Connect timeout. A new attempt reaches a recovered peer sooner than the kernel's exponential backoff
would."""
UNACKNOWLEDGED_MS_MAX: Final = 2_000
"""A connection is closed and reopened when sent data stays unacknowledged for this long."""
HELLO_SECONDS_MAX: Final = 5.0
"""A connection without a finished handshake is closed after this."""
REDIAL_SECONDS_MIN: Final = 0.02
REDIAL_SECONDS_MAX: Final = 0.25
"""Maximum pause between attempts to reach a peer. The pause doubles, starting from `REDIAL_SECONDS_MIN`."""
REFUSED_SECONDS: Final = 1.0
"""Pause before dialling again after a peer has refused the handshake."""
FAREWELL_SECONDS: Final = 2.0
"""How long the connections to a removed node stay open, so that the node learns of its removal."""
GROUP: Final = 0
"""The Raft group id that every frame carries. There is only one group."""


class _Outbound(asyncio.Protocol):
    """A connection that this node dialled. It sends `Hello`, receives `Welcome`, then only sends messages."""

    def __init__(self, hello: Hello, trust: PeerTrust) -> None:
        self._introduction = Introduction(trust, hello)
        self._decoder = FrameDecoder(handshake=True)
        self.transport: asyncio.Transport | None = None
        self.answer: asyncio.Future[Welcome | Refused] = asyncio.get_running_loop().create_future()
        self.closed: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def greet(self) -> None:
        """Send the hello, after the peer's certificate has been verified."""
        assert self.transport is not None
        self.transport.write(encode_handshake(self._introduction.hello))

    def data_received(self, data: bytes) -> None:
        assert self.transport is not None
        try:
            for frame in self._decoder.feed(data):
                if self.answer.done():
                    raise ProtocolError("a peer sent more than its answer on our connection")
                said = self._introduction.take(frame)
                if isinstance(said, Proof):
                    self._decoder.expect_greeting()
                    self.transport.write(encode_handshake(said))
                else:
                    self.answer.set_result(said)
        except ProtocolError as error:
            self._fail(error)

    def _fail(self, error: Exception) -> None:
        if not self.answer.done():
            self.answer.set_exception(error)
        if self.transport is not None:
            self.transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        if not self.answer.done():
            # With TLS 1.3, a rejected client certificate only shows when the connection closes.
            broken = exc if isinstance(exc, ssl.SSLError) else None
            self.answer.set_exception(broken or ConnectionResetError("closed before an answer"))
            # Mark the exception as retrieved, or asyncio logs it if `answer` is never awaited.
            self.answer.exception()
        if not self.closed.done():
            self.closed.set_result(None)


class _Inbound(asyncio.Protocol):
    """A connection that a peer dialled. It receives `Hello`, sends `Welcome`, then only receives messages."""

    def __init__(self, peers: Peers) -> None:
        self._peers = peers
        self._decoder = FrameDecoder(handshake=True)
        self._reception: Reception | None = None
        self._timer: asyncio.TimerHandle | None = None
        self.transport: asyncio.Transport | None = None
        self.node: NodeId = 0
        """The node at the other end; 0 before its hello was accepted."""
        self._inbox: Inbox | None = None
        """Receives the frames if this connection carries a snapshot."""

    @property
    def greeted(self) -> bool:
        """True once this node has accepted the peer's `Hello`."""
        return bool(self.node) or self._inbox is not None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        peers = self._peers
        if peers.is_stopping:  # the event loop accepted it before the port was closed
            self.transport.abort()
            return
        self._reception = Reception(
            peers.trust, lambda hello: peers.admission.answer(hello), certificate_of(transport)
        )
        self._timer = asyncio.get_running_loop().call_later(HELLO_SECONDS_MAX, self.transport.abort)
        self._peers.inbound[self] = None
        self._peers.make_room()

    def data_received(self, data: bytes) -> None:
        assert self.transport is not None
        self._peers.received_bytes += len(data)
        try:
            for frame in self._decoder.feed(data):
                if isinstance(frame, tuple):
                    self._peers.driver.receive(frame)
                elif self._inbox is not None and isinstance(frame, Transfer):
                    self._inbox.feed(frame)
                else:
                    self._greet(frame)
        except ProtocolError as error:
            event_log.say("peer-closed", "warning", remote=sockets.remote(self.transport), message=str(error))
            self.transport.abort()

    def _greet(self, frame: object) -> None:
        assert self.transport is not None
        assert self._reception is not None
        answer = self._reception.take(frame)
        hello = self._reception.hello
        assert hello is not None
        self.transport.write(encode_handshake(answer))
        if isinstance(answer, Challenge):
            self._decoder.expect_greeting()
            return
        if isinstance(answer, Refused):
            remote, level = sockets.remote(self.transport), self._peers.level_of(answer.reason)
            event_log.say("peer-refused", level, peer=hello.node_id, remote=remote, message=answer.reason)
            self.transport.close()
            return
        if self._timer is not None:
            self._timer.cancel()
        if hello.purpose == STATE:
            # `self.node` stays 0 for a snapshot connection, so that closing it does not count as losing the
            # peer.
            self._inbox = Inbox(self._peers.receiver, self.transport)
            self._decoder.expect_transfer()
            return
        self.node = hello.node_id
        self._decoder.expect(source=hello.node_id, target=hello.target_id)
        self._peers.replace(self)
        self._peers.called_by(hello, has_tls=certificate_of(self.transport) is not None)

    def connection_lost(self, exc: Exception | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if self._inbox is not None:
            self._inbox.lost()
        self._peers.inbound.pop(self, None)
        if self.node and not any(other.node == self.node for other in self._peers.inbound):
            self._peers.lost(self.node)


class Peers:
    """All connections of one node to and from the other members."""

    def __init__(
        self,
        driver: Driver,
        admission: Admission,
        book: AddressBook,
        receiver: SnapshotReceiver,
        trust: PeerTrust | None = None,
        shards: Callable[[], ShardMap] = ShardMap,
    ) -> None:
        self._shards = shards
        self.driver = driver
        self.trust = trust or PeerTrust()
        self.receiver = receiver
        self.admission = admission
        self.inbound: dict[_Inbound, None] = {}
        """Connections that were made to us, the oldest first."""
        self.dropped_messages = 0
        self.received_bytes = self.sent_bytes = 0
        """Bytes from all inbound connections, and of the messages that were sent."""
        self.connected: frozenset[NodeId] = frozenset()
        """Peers that messages can be sent to now; replaced by a new set on every change."""
        self._book = book
        self._addresses = book.known
        """The address of each other member; changed by `follow`."""
        self._links: dict[NodeId, asyncio.Transport] = {}
        self._diallers: dict[NodeId, asyncio.Task[None]] = {}
        self._attempts: dict[NodeId, asyncio.Timeout] = {}
        """The attempts to connect that are in progress. `called_by` gives one a short deadline."""
        self._nudges: dict[NodeId, asyncio.Event] = {}
        """One event per node. Setting it ends the pause before the next attempt to dial that node."""
        self._server: asyncio.Server | TlsListener | None = None
        self.is_stopping = False
        self._alone = False
        driver.peers = self
        admission.on_doubt = self._renew

    async def start(self, host: str, port: int) -> None:
        """Listen for peers and begin to dial them. Raises OSError when the address is taken."""
        loop = asyncio.get_running_loop()
        if self.trust.certificates is None:
            self._server = await loop.create_server(lambda: _Inbound(self), host, port, backlog=BACKLOG)
        else:
            self._server = TlsListener(
                self.trust.certificates,
                lambda: _Inbound(self),
                lambda: UNAUTHENTICATED_MAX,
                lambda why: self.trust.refuse("tls", why),
                takes_plaintext=self.trust.takes_plaintext,
            )
            await self._server.start(host, port, BACKLOG)
        for listening in self._server.sockets:
            sockets.keep_alive(listening)
        self.follow()

    def follow(self, *, alone: bool = False) -> None:
        """Dial new members, and disconnect removed ones after a grace period.

        `alone` means that this node itself was removed, and disconnects from all members.
        """
        if self._server is None or self.is_stopping:
            return
        self._alone = alone
        loop = asyncio.get_running_loop()
        gone = set(self._diallers) - (set() if alone else set(self._addresses))
        for node in sorted(set(self._addresses) - set(self._diallers) - gone):
            self._diallers[node] = loop.create_task(self._dial(node), name=f"dial-{node}")
        for node in gone:
            loop.call_later(FAREWELL_SECONDS, self._let_go, node)
        self._note_tls()

    def _note_tls(self) -> None:
        """Stop accepting peers without TLS once all members have it."""
        if all(node in self._links and certificate_of(self._links[node]) for node in self._addresses):
            self.trust.turned_on()

    def called_by(self, hello: Hello, *, has_tls: bool = False) -> None:
        """Note an inbound hello, and dial that node back at once.

        The caller's address is taken from the `Hello` if it is unknown: this node's log may lag behind the
        entry that added the caller, and this node must be able to reply anyway (rule M1).
        """
        node = hello.node_id
        if self._book.called(node, hello.peer_address):
            self.follow(alone=self._alone)
        # The network works again, so don't wait until the kernel retransmits, which can take seconds.
        link, attempt = self._links.get(node), self._attempts.get(node)
        if link is not None and not link.is_closing() and sockets.is_stalled(link.get_extra_info("socket")):
            link.abort()
        elif link is not None and has_tls and certificate_of(link) is None:
            link.abort()  # the peer got its certificate between our attempts with and without TLS
        elif attempt is not None and attempt.when() is None:
            attempt.reschedule(asyncio.get_running_loop().time() + REDIAL_SECONDS_MAX)
        # Wake the task that dials this peer. Create its wake-up event if that task has not started yet.
        self._nudges.setdefault(node, asyncio.Event()).set()

    def _let_go(self, node: NodeId) -> None:
        dialler = self._diallers.get(node)
        if dialler is None or (node in self._addresses and not self._alone):
            return
        del self._diallers[node]
        self._nudges.pop(node, None)
        dialler.cancel()
        for peer in self.inbound:
            if peer.node == node and peer.transport is not None:
                peer.transport.close()

    async def stop(self) -> None:
        """Close all connections."""
        self.is_stopping = True
        if self._server is not None:
            self._server.close()
        tasks = list(self._diallers.values())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        for transport in [*self._links.values(), *[peer.transport for peer in self.inbound]]:
            if transport is not None:
                transport.abort()

    def replace(self, newest: _Inbound) -> None:
        """Close the earlier inbound connections from the node of `newest`; they may be half-open."""
        for other in list(self.inbound):
            if other is not newest and other.node == newest.node and other.transport is not None:
                other.transport.abort()

    def _renew(self, node: NodeId) -> None:
        """Reconnect to a node to see which process answers, because a second process has used its id."""
        link = self._links.get(node)
        if link is not None:
            link.abort()

    def make_room(self) -> None:
        """Close one inbound connection if the limit is exceeded."""
        if len(self.inbound) > 2 * len(self._addresses) + UNAUTHENTICATED_MAX:
            victim = next((peer for peer in self.inbound if not peer.greeted), list(self.inbound)[-1])
            if victim.transport is not None:
                victim.transport.abort()

    def send(self, target: NodeId, messages: list[PeerMessage]) -> None:
        """Send messages in one frame, or drop them if the peer is disconnected or slow (rule B1)."""
        link = self._links.get(target)
        # A broken connection stays in `_links` for a moment, and writing to it would raise.
        if link is None or link.is_closing() or link.get_write_buffer_size() > OUTBOX_BYTES_MAX:
            self.dropped_messages += len(messages)
            return
        frame = encode_messages(messages, GROUP)
        self.sent_bytes += len(frame)
        link.write(frame)

    def level_of(self, refusal: str) -> Level:
        """Return the level at which a refused handshake is logged. Every split causes some."""
        return "info" if is_between_parent_and_child(self._shards(), refusal) else "warning"

    def lost(self, node: NodeId) -> None:
        """Report that the last connection from `node` has closed, for fast failover (rule M3)."""
        if not self.is_stopping:
            self.driver.replica.peer_lost(node)
            self.driver.on_peer_lost(node)
            self.driver.wake()

    # ----------------------------------------------------------------- dialling

    async def _dial(self, node: NodeId) -> None:
        """Keep an outbound connection to `node` open, reconnecting whenever it fails."""
        pause = REDIAL_SECONDS_MIN
        last_reason: str | None = None
        nudge = self._nudges.setdefault(node, asyncio.Event())
        me, known = self.driver.replica.view.id, self.driver.replica.view.latest_configuration
        if me not in known.everyone() and me not in known.removed:
            await nudge.wait()  # a joining node does not dial a peer before that peer has dialled it
        while not self.is_stopping:  # `is_stopping` ends this task even if an error masks its cancellation
            nudge.clear()
            try:
                reason = await self._connect(node)
                pause = REDIAL_SECONDS_MIN if reason is None else REFUSED_SECONDS
            except socket.gaierror as error:
                nameless = f"the name in {self._where(node)} has no address"
                # The DNS error text may vary between attempts. Keep the first text, so that the failure is
                # logged only once.
                said = last_reason is not None and last_reason.startswith(nameless)
                reason = last_reason if said else f"{nameless} ({error.strerror or error})"
                pause = min(pause * 2, REDIAL_SECONDS_MAX)
            except ssl.SSLError as error:
                reason = self.trust.describe_failure(error)
                pause = REFUSED_SECONDS
            except ProtocolError as error:
                reason = str(error)
                pause = (
                    REFUSED_SECONDS if isinstance(error, Untrusted) else min(pause * 2, REDIAL_SECONDS_MAX)
                )
            except OSError, TimeoutError:
                # Connection errors are expected while the peer is down, so they are not logged.
                reason = last_reason
                pause = min(pause * 2, REDIAL_SECONDS_MAX)
            except Exception as error:  # this task must survive, or the peer is never dialled again
                event_log.unexpected(f"the connection to node {node} failed and is retried", error)
                reason, pause = last_reason, REFUSED_SECONDS
            if reason and reason != last_reason:
                event_log.say("peer-unusable", self.level_of(reason), peer=node, message=reason)
            last_reason = reason
            # Avoid `asyncio.wait_for`: it swallows a cancellation if the event is set at the same time.
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    await nudge.wait()

    def _where(self, node: NodeId) -> str:
        return format_address(*self._addresses[node]) if node in self._addresses else f"node {node}'s address"

    async def _connect(self, node: NodeId) -> str | None:
        """Connect, shake hands and wait until the connection closes. Return why it was refused, or None."""
        if node not in self._addresses:
            return None  # the node has just been removed
        loop = asyncio.get_running_loop()
        host, port = self._addresses[node]
        make = partial(_Outbound, self.admission.hello(node), self.trust)
        try:
            async with asyncio.timeout(None) as self._attempts[node]:
                transport, protocol = await self.trust.dial(
                    lambda tls: names.connect(
                        host,
                        port,
                        CONNECT_SECONDS_MAX,
                        lambda to, at: loop.create_connection(make, to, at, **tls),
                    )
                )
        finally:
            self._attempts.pop(node, None)
        sockets.check_open(transport)
        sockets.give_up_after(transport.get_extra_info("socket"), UNACKNOWLEDGED_MS_MAX)
        try:
            self.trust.check_target(node, certificate_of(transport))
            protocol.greet()
            async with asyncio.timeout(HELLO_SECONDS_MAX):
                answer = await protocol.answer
        except BaseException:
            transport.abort()
            raise
        if isinstance(answer, Refused):
            reason: str | None = self.admission.refused(answer)
        else:
            reason = self.admission.welcomed(node, answer)
        if reason is not None:
            transport.abort()
            return reason
        self._links[node] = transport
        self.connected = frozenset(self._links)
        self._note_tls()
        self.driver.replica.peer_up(node)
        self.driver.wake()
        try:
            await protocol.closed
        finally:
            del self._links[node]
            self.connected = frozenset(self._links)
            self.admission.copies.left(node)
            transport.abort()
        return None
