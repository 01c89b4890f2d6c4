"""The proxy's end of a connection, in place of `proxy.server.ClientSocket`."""

from __future__ import annotations

from typing import Protocol

from balsadb.protocol.reply import Reply
from balsadb.proxy.client import ProxyClient
from balsadb.proxy.clients import Clients
from balsadb.resp.decode import ReplyParser, encode_command
from balsadb.sim.workloads.proxy.contract import Contract, Transcript


class Peer(Protocol):
    """The client's end."""

    @property
    def is_ending(self) -> bool: ...

    @property
    def is_closed(self) -> bool: ...

    def received(self, replies: list[Reply]) -> None: ...

    def closed(self, may_have_run: bool) -> None: ...


class Connection:
    """Passes a client's actions to a `ProxyClient` and to its `Transcript`, and is its `Output`."""

    def __init__(self, clients: Clients, contract: Contract, peer: Peer) -> None:
        self.clients = clients
        self.transcript = Transcript(contract)
        self.client = ProxyClient(clients, self)
        self._peer = peer
        self._parser = ReplyParser()
        self._is_disconnected = False

    def feed(self, commands: list[list[bytes]], split: float) -> None:
        """Take a pipeline in two pieces. The first has the share `split` of its bytes."""
        if not self._is_disconnected:
            self.transcript.sent(commands)
            data = b"".join(map(encode_command, commands))
            at = int(split * len(data))
            for piece in filter(None, (data[:at], data[at:])):
                self.client.feed(piece)

    def end(self, is_reset: bool) -> None:
        """Take the end of the client's input."""
        if not self._is_disconnected:
            self.transcript.left(is_reset)
        if is_reset:
            self.client.hold(False)
            self.client.pause(False)
        self.client.end(is_reset)

    def congest(self, is_congested: bool) -> None:
        """Act as the proxy does when the client stops reading, or goes on."""
        self.client.hold(is_congested)
        self.client.pause(is_congested)
        self.client.advance()

    def abort(self) -> None:
        """Drop the client, as the proxy does at a limit or at the end of its shutdown."""
        self.transcript.has_given_up = True
        self.client.close()

    # ------------------------------------------------------------------ `proxy.client.Output`

    def write(self, data: bytes) -> None:
        """Check replies, and pass them on."""
        replies = self._parser.feed(data)
        for reply in replies:
            self.transcript.answered(reply, not self._peer.is_closed)
        self._peer.received(replies)

    def close(self) -> None:
        """Disconnect the client."""
        if not self._is_disconnected:
            self._is_disconnected = True
            self.transcript.disconnected()
            self._peer.closed(self.transcript.has_given_up)

    def has_unread_end(self) -> bool:
        """Tell whether the client has closed its end."""
        if self._peer.is_ending:
            self.transcript.left(False)
        return self._peer.is_ending

    def progressed(self) -> None:
        """Do nothing: the input is never large."""
