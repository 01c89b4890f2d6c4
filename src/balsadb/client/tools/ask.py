"""Queries to one specific server without retries, for operator tools that must know who answered."""

from __future__ import annotations

import socket
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Self

from balsadb.client.config.credentials import Credentials
from balsadb.client.config.servers import describe_failure
from balsadb.client.config.tls import TlsSetting, client_context
from balsadb.client.core.call import Address
from balsadb.client.protocol.encoding import Word, encode, to_python
from balsadb.client.protocol.error_classes import ErrorClass, judge
from balsadb.errors import AuthenticationError, CommandError, NoServer, OutcomeUnknown
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.resp.decode import ReplyParser
from balsadb.util.address import format_address

RECEIVE_BYTES = 64 * 1024


class SyncConnection:
    """An authenticated connection to one server, which sends commands in order and never retries.

    Raises `NoServer` if the server is unreachable, `OutcomeUnknown` if no reply comes, `CommandError` for an
    error reply (`AuthenticationError` if the login fails), and `ProtocolError` for a malformed reply.
    """

    def __init__(
        self,
        address: Address,
        timeout: float,
        credentials: Credentials | None = None,
        tls: TlsSetting = None,
    ) -> None:
        """Connect and log in. `tls` is as for a Clerk."""
        self._where = format_address(*address)
        self._parser = ReplyParser()
        self._replies: deque[Reply] = deque()
        deadline = time.monotonic() + timeout
        context = client_context(tls)
        try:
            self._connection = socket.create_connection(address, timeout)
            if context is not None:
                self._connection = context.wrap_socket(self._connection, server_hostname=address[0])
        except OSError as error:
            raise NoServer(f"no server answers at {self._where} ({describe_failure(error)})") from None
        if credentials is not None:
            # Wait for the reply to AUTH, so that no command is sent to a server that rejects the login.
            try:
                self._exchange(credentials.encoded(), deadline)
            except BaseException:
                self.close()
                raise

    def ask(self, command: Sequence[Word], deadline: float) -> Reply:
        """Send a command and return its answer."""
        return self._exchange(encode(*command), deadline)

    def ask_all(self, commands: Sequence[Sequence[Word]], deadline: float) -> list[Any]:
        """Pipeline commands and return their replies, with a `CommandError` in place of each error."""
        with self._explained():
            self._connection.sendall(b"".join([encode(*command) for command in commands]))
        self._wait_for(len(commands), deadline)
        return [to_python(self._replies.popleft()) for _ in commands]

    def receive(self, deadline: float | None = None) -> Reply:
        """Return the next reply. A `deadline` of None waits forever."""
        self._wait_for(1, deadline)
        return self._replies.popleft()

    def _wait_for(self, count: int, deadline: float | None) -> None:
        with self._explained():
            while len(self._replies) < count:
                left = None if deadline is None else max(0.001, deadline - time.monotonic())
                self._connection.settimeout(left)
                piece = self._connection.recv(RECEIVE_BYTES)
                if not piece:
                    raise OutcomeUnknown(f"{self._where} closed the connection without an answer")
                self._replies.extend(self._parser.feed(piece))

    def interrupt(self) -> None:
        """Abort a call in which another thread is blocked."""
        with suppress(OSError):
            # Call `shutdown` of the plain socket class: `SSLSocket.shutdown` would also discard the TLS
            # state, which the blocked thread is using.
            socket.socket.shutdown(self._connection, socket.SHUT_RDWR)

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _exchange(self, data: bytes, deadline: float) -> Reply:
        with self._explained():
            self._connection.sendall(data)
        reply = self.receive(deadline)
        if isinstance(reply, ErrorReply):
            text = reply.text
            kind = AuthenticationError if judge(text) is ErrorClass.NOT_LOGGED_IN else CommandError
            raise kind(text.decode(errors="replace"))
        return reply

    @contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            if is_refusal(error):
                raise NoServer(f"no server answers at {self._where} ({describe_failure(error)})") from None
            raise OutcomeUnknown(f"{self._where} did not answer ({describe_failure(error)})") from None


def ask(
    address: Address,
    command: Sequence[Word],
    timeout: float,
    credentials: Credentials | None = None,
    tls: TlsSetting = None,
) -> Any:
    """Send one command to one server and return its answer, as a `SyncConnection` does."""
    deadline = time.monotonic() + timeout
    with SyncConnection(address, timeout, credentials, tls) as connection:
        return to_python(connection.ask(command, deadline))


def is_refusal(error: OSError) -> bool:
    """Tell whether `error` is a rejected TLS handshake, which TLS 1.3 reports only after connecting."""
    if type(error).__module__ != "ssl":
        return False
    from balsadb.util.tls import REFUSALS

    return getattr(error, "reason", None) in REFUSALS


def parse_info(reply: Any) -> dict[str, str]:
    """Read the lines `name:value` of an answer to INFO."""
    text = reply.decode(errors="replace") if isinstance(reply, bytes) else ""
    return dict(line.split(":", 1) for line in text.splitlines() if ":" in line and not line.startswith("#"))


def pairs(reply: Any) -> dict[str, Any]:
    """Parse a map, which RESP2 sends as a flat list of names and values."""
    if isinstance(reply, dict):
        items = list(reply.items())
    else:
        flat = reply if isinstance(reply, list) else []
        items = list(zip(flat[::2], flat[1::2], strict=False))
    return {name.decode(errors="replace"): value for name, value in items if isinstance(name, bytes)}
