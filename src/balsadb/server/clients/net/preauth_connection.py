"""A connection that has to log in first, on a node whose clients need a password.

It is a separate protocol object with small limits. After the login it is replaced by a `ClientConnection`, so
authentication adds no cost to later commands. Commands are parsed one at a time, because commands pipelined
after a successful AUTH are no longer subject to these limits.
"""

from __future__ import annotations

import asyncio
from typing import Final, cast

from balsadb.kv.commands.table import lookup
from balsadb.protocol.reply import ErrorReply
from balsadb.resp.encode import encode_reply
from balsadb.resp.parser import CommandParser
from balsadb.server.auth.logins import FAILURES_PER_CONNECTION_MAX, Attempt, Logins
from balsadb.server.auth.passwords import NO_USER, WRONG_PASSWORD
from balsadb.server.clients.commands.connection import TOO_MANY_CLIENTS, logged_in
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.login import Login
from balsadb.server.clients.dispatch.acl_gate import AuthGate
from balsadb.server.clients.net.connection import ClientConnection
from balsadb.server.clients.net.registry import ClientRegistry

LOGIN_SECONDS_MAX: Final = 10.0
"""A client that has not logged in this long after connecting is closed."""
REFUSED_SECONDS_MAX: Final = 0.5
"""Time that a rejected connection gets to close before it is aborted. Meanwhile it does not count against the
limit on unauthenticated connections."""
ARGUMENTS_MAX: Final = 10
COMMAND_BYTES_MAX: Final = 16 * 1024
"""Size limit of one command before the login; beyond it the connection is closed. Redis applies the same
limit to each argument."""
INPUT_BYTES_MAX: Final = 1024 * 1024
"""Limit on all input before the login."""
PIECE_BYTES_MAX: Final = 16 * 1024
"""Size of one socket read before the login. Reading pauses during a password check, so this bounds the
buffered input of each of the thousands of clients that may be waiting for a check."""
OUTPUT_BYTES_MAX: Final = 64 * 1024
"""Limit on all replies before the login."""

_PIECE: Final = bytearray(PIECE_BYTES_MAX)
"""The read buffer that all unauthenticated connections share. Its content is copied out after every read."""
_TOO_LONG: Final = {
    # Maps parser errors to the wording that Redis uses when an unauthenticated client exceeds a limit.
    b"Protocol error: invalid multibulk length": b"unauthenticated multibulk length",
    b"Protocol error: invalid bulk length": b"unauthenticated bulk length",
}


class LoginConnection(asyncio.BufferedProtocol):
    """The protocol object of a client until it has logged in."""

    __slots__ = (
        "_at",
        "_attempt",
        "_closing",
        "_data",
        "_eof",
        "_gate",
        "_logins",
        "_looping",
        "_parser",
        "_received",
        "_registry",
        "_sent",
        "_state",
        "_timer",
        "_transport",
        "checking",
    )

    def __init__(self, registry: ClientRegistry, logins: Logins) -> None:
        self._registry = registry
        self._logins = logins
        self._state = ClientState(0)
        self._gate = AuthGate(self._state, registry.counts)
        self._parser = CommandParser(ARGUMENTS_MAX, COMMAND_BYTES_MAX, COMMAND_BYTES_MAX)
        self._data = b""
        """Input not fully parsed yet; the next command starts at `_at`."""
        self._at = 0
        self._received = self._sent = 0
        """Total bytes received from the client (`_received`) and sent to it (`_sent`)."""
        self._eof = False
        """True when the client has closed its sending side."""
        self._looping = False
        """True inside `_take_commands`, so that a password check that completes synchronously does not
        re-enter it."""
        self.checking = False
        """True while a password is being checked; no input is parsed meanwhile."""
        self._attempt: Attempt | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._transport: asyncio.Transport | None = None
        """None once the connection has ended or was handed over to a `ClientConnection`."""
        self._closing: asyncio.Transport | None = None
        """The transport while it is closing. A TLS shutdown waits for the client, so meanwhile the login
        timeout and the limit on unauthenticated connections still apply."""

    # ------------------------------------------------------- asyncio callbacks

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start the login timeout, or reject the connection if a connection limit is reached."""
        self._transport = cast(asyncio.Transport, transport)
        self._state.user = NO_USER
        if self._registry.is_closed:
            self.drop()
            return
        if not self._registry.preauth.add(self, self._registry.room > 0):
            self._transport.write(encode_reply(TOO_MANY_CLIENTS, False))
            self._transport.close()
            self._closing, self._transport = self._transport, None
            self._timer = asyncio.get_running_loop().call_later(REFUSED_SECONDS_MAX, self.drop)
            return
        self._timer = asyncio.get_running_loop().call_later(LOGIN_SECONDS_MAX, self.drop)

    def connection_lost(self, exc: Exception | None) -> None:
        """Unregister the closed connection, and cancel its password check and login timeout."""
        self._release()

    def drop(self) -> None:
        """Close the connection at once, discarding unsent replies."""
        transport = self._transport or self._closing
        if transport is not None:
            transport.abort()
        self._release()

    def _release(self) -> None:
        self._transport = self._closing = None
        self._data, self._at = b"", 0
        self._registry.preauth.discard(self)
        if self._attempt is not None:
            self._attempt.cancel()
        if self._timer is not None:
            self._timer.cancel()

    def eof_received(self) -> bool:
        """Answer the commands already received before closing."""
        self._eof = True
        # Returning True asks for a half-close, which TLS does not support; uvloop would log an error.
        transport = self._transport
        return self.checking and transport is not None and transport.get_extra_info("ssl_object") is None

    def get_buffer(self, sizehint: int) -> bytearray:
        """Return the buffer for the next read."""
        return _PIECE

    def buffer_updated(self, nbytes: int) -> None:
        """Process the bytes that were read into the shared buffer."""
        self.data_received(bytes(memoryview(_PIECE)[:nbytes]))

    def data_received(self, data: bytes) -> None:
        """Process a chunk of input."""
        self._received += len(data)
        self._registry.counts.reads += 1
        self._registry.counts.input_bytes += len(data)
        if self._transport is None:
            return
        if self._received > INPUT_BYTES_MAX:
            self.drop()
            return
        self._data, self._at = (self._data[self._at :] + data if self._data else data), 0
        self._process()

    # ----------------------------------------------------------------- commands

    def _process(self) -> None:
        """Process commands until a password has to be checked or the input is used up."""
        if not self._looping:
            self._looping = True
            self._take_commands()
            self._looping = False

    def _take_commands(self) -> None:
        parser = self._parser
        while self._transport is not None and not self.checking:
            command, self._at = parser.feed_one(self._data, self._at)
            if parser.error is not None:
                self._refuse_input()
            elif command is None:
                self._data, self._at = b"", 0
                if self._eof:
                    self._end()
                return
            elif len(command) > ARGUMENTS_MAX or sum(map(len, command)) > COMMAND_BYTES_MAX:
                self._end(b"-ERR %b\r\n" % b"Protocol error: unauthenticated inline request")
            else:
                self._take(command)

    def _take(self, command: list[bytes]) -> None:
        self._registry.scheduler.commands_processed += 1
        group = self._gate.dispatch([command])
        for _, literal in group.literals:
            self._write(literal)
        if group.closing:
            self._end()
        elif isinstance(group.special, Login):
            self._check(group.special)

    def _refuse_input(self) -> None:
        error = self._parser.error
        assert error is not None
        # A client that speaks HTTP gets no error reply.
        self._end(b"" if self._parser.hostile else b"-ERR %b\r\n" % _as_in_redis(error))

    def _write(self, reply: bytes) -> None:
        if self._transport is None or self._transport.is_closing():
            return
        self._sent += len(reply)
        if self._sent > OUTPUT_BYTES_MAX:
            self.drop()
        else:
            self._registry.counts.sent(len(reply))
            self._transport.write(reply)

    def _end(self, last_reply: bytes = b"") -> None:
        """Close after the written replies are sent. The login timeout bounds how long that may take."""
        if last_reply:
            self._write(last_reply)
        if self._transport is not None:
            self._transport.close()
            self._closing, self._transport = self._transport, None
            self._data, self._at = b"", 0

    # ------------------------------------------------------------------- log-in

    def _check(self, login: Login) -> None:
        """Start a password check, and pause reading until it completes."""
        transport = self._transport
        if transport is None:
            return
        self.checking = True
        transport.pause_reading()
        host = (transport.get_extra_info("peername") or ("",))[0]
        self._attempt = self._logins.log_in(
            str(host), login.user, login.password, lambda refusal: self._checked(login, refusal)
        )

    def _checked(self, login: Login, refusal: ErrorReply | None) -> None:
        """Handle the result of a password check. May be called before `_check` returns."""
        transport = self._transport
        if transport is None:
            return
        if refusal is None and self._registry.admits(login.user):
            self._upgrade(transport, login)
            return
        refusal = refusal or TOO_MANY_CLIENTS
        self.checking = False
        self._registry.counts.refused(lookup(login.argv[0]), refusal)
        self._write(encode_reply(refusal, False))
        if refusal is WRONG_PASSWORD:
            self._registry.introduce(self._state, transport)
            self._registry.deny_login(self._state, login)
            self._state.failed_logins += 1
            if self._state.failed_logins >= FAILURES_PER_CONNECTION_MAX:
                self._end()
        if self._transport is not None:
            transport.resume_reading()
            self._process()

    def _upgrade(self, transport: asyncio.Transport, login: Login) -> None:
        """Hand the transport and the remaining input to a new `ClientConnection`."""
        if transport.is_closing():
            # Don't hand over the transport of a client that has disconnected: the new protocol object would
            # never get `connection_lost`.
            self._release()
            return
        data = self._data[self._at :]
        self._release()
        client = ClientConnection(self._registry)
        transport.set_protocol(cast(asyncio.BaseProtocol, client))
        client.connection_made(transport)
        if transport.is_closing():
            return
        state = client.state
        reply = logged_in(state, self._registry.view, login)
        encoded = encode_reply(reply, state.resp3)
        self._registry.counts.sent(len(encoded))
        transport.write(encoded)
        client.user_changed()
        transport.resume_reading()
        if data:
            self._registry.counts.input_bytes -= len(data)  # the new protocol object counts them again
            client.data_received(data)
        if self._eof:
            client.eof_received()


def _as_in_redis(error: bytes) -> bytes:
    """Return a parser error, with Redis' wording if the cause is a limit for unauthenticated clients."""
    words = _TOO_LONG.get(error)
    return error if words is None else b"Protocol error: " + words
