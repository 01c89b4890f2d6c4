"""Fetches a snapshot for a backup from the HTTP port of the first server that provides one."""

from __future__ import annotations

import base64
import shutil
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPSConnection, RemoteDisconnected
from ssl import SSLContext
from typing import Final, NamedTuple
from urllib.parse import urlencode

from balsadb.errors import AuthenticationError, BalsaError, DataError, ProtocolError, StorageError
from balsadb.storage.io.files import OsFiles
from balsadb.storage.state.transfer import Incoming
from balsadb.util.address import format_address, is_loopback, parse_address
from balsadb.util.tls import is_spoken_at
from balsadb.wire.frame import FrameDecoder
from balsadb.wire.transfer import Chunk, Offer

READ_BYTES: Final = 256 * 1024
REASON_BYTES_MAX: Final = 500
_PROBE_SECONDS: Final = 2.0
NO_HTTP_PORT: Final = "no server says that it has an HTTP port which can be reached from here"


class NoState(BalsaError):
    """No server provided a snapshot. The message has the reason of each."""

    def __init__(self, reasons: str, answered: bool) -> None:
        super().__init__(reasons)
        self.answered = answered
        """False if no server could be reached."""


class _Refused(BalsaError):
    """A server answered, but refused to provide a backup."""


class Server(NamedTuple):
    """What a server has said in RAFT STATUS."""

    client_address: str
    """Where it was asked."""
    role: str
    http_address: str


def http_ports(servers: Iterable[Server]) -> list[tuple[str, int]]:
    """Return the HTTP addresses that can be reached from here.

    Followers come first, to spare the leader, and standbys last, since they are far away.
    """
    found: list[tuple[str, int]] = []
    for server in sorted(servers, key=lambda server: (server.role == "standby", server.role == "leader")):
        if server.http_address:
            reached = parse_address(server.client_address)[0]
            host, port = parse_address(server.http_address)
            if is_loopback([(host, port)]) and not is_loopback([(reached, port)]):
                continue
            # Prefer the host name that we connected to, which the server's TLS certificate covers.
            found.append((reached, port))
            if host not in ("0.0.0.0", "::"):
                found.append((host, port))
    return list(dict.fromkeys(found))


@dataclass(frozen=True)
class Fetcher:
    """A client of the servers' HTTP ports."""

    login: tuple[bytes, bytes] | None
    """The user, which is empty for `default`, and the password."""
    tls: SSLContext | None
    seconds: float
    """The network timeout."""
    describe: Callable[[OSError], str]
    """Says why a connection has failed."""
    after_chunk: Callable[[], None] = lambda: None
    """May sleep or raise StorageError."""

    def fetch(self, addresses: Iterable[tuple[str, int]], work: str, shard: str = "") -> tuple[str, str]:
        """Receive a snapshot into `work`; return the server that sent it, and the snapshot's directory.

        With the key of a `shard`, the servers of other shards refuse. Raises NoState.
        """
        failures: dict[str, str] = {}
        answered = False
        for host, port in addresses:
            address = format_address(host, port)
            shutil.rmtree(f"{work}/incoming", ignore_errors=True)
            try:
                self._receive(host, port, work, shard)
                return address, f"{work}/incoming/files"
            except (_Refused, ProtocolError) as error:
                answered = True
                failures[address] = str(error)
            except DataError:
                answered = True
                failures[address] = "what it sent fails its checksum"
            except RemoteDisconnected:
                answered = True
                failures[address] = (
                    "speaks TLS; give --tls-ca FILE"
                    if self.tls is None and is_spoken_at(host, port, _PROBE_SECONDS)
                    else "closed the connection without an answer; is this its HTTP port?"
                )
            except OSError as error:
                if error.filename is not None:
                    # The error comes from a local file, so trying another server would not help.
                    raise
                failures[address] = self.describe(error)
            except HTTPException as error:
                answered = True
                failures[address] = f"the answer broke off ({type(error).__name__})"
        raise NoState("; ".join(f"{address}: {reason}" for address, reason in failures.items()), answered)

    def _headers(self) -> dict[str, str]:
        if self.login is None:
            return {}
        return {"Authorization": "Basic " + base64.b64encode(b":".join(self.login)).decode()}

    def _receive(self, host: str, port: int, work: str, shard: str) -> None:
        """Receive the files of a snapshot into `work`, and verify them."""
        # On loopback, an HTTP port speaks TLS only if clients must show a certificate.
        if self.tls is None or (is_loopback([(host, port)]) and not is_spoken_at(host, port, _PROBE_SECONDS)):
            connection = HTTPConnection(host, port, timeout=self.seconds)
        else:
            connection = HTTPSConnection(host, port, timeout=self.seconds, context=self.tls)
        try:
            path = f"/backup?{urlencode({'shard': shard})}" if shard else "/backup"
            connection.request("POST", path, headers=self._headers())
            response = connection.getresponse()
            if response.status != 200:
                reason = response.read(REASON_BYTES_MAX).decode(errors="replace").strip()
                if response.status == 404:
                    reason = "this is not the HTTP port of a BalsaDB server that makes backups"
                if response.status == 401:
                    raise AuthenticationError(reason or "NOAUTH")
                raise _Refused(reason or f"status {response.status}")
            decoder = FrameDecoder()
            decoder.expect_transfer()
            incoming: Incoming | None = None
            while data := response.read1(READ_BYTES):
                for frame in decoder.feed(data):
                    if isinstance(frame, Offer) and incoming is None:
                        incoming = Incoming(OsFiles(), work, frame)
                    elif isinstance(frame, Chunk) and incoming is not None:
                        incoming.take(frame)
                        self.after_chunk()
                    else:
                        raise ProtocolError("the server sent something else than a state")
            if incoming is None or not incoming.complete:
                raise HTTPException
        finally:
            connection.close()
        try:
            incoming.verify()
        except OSError as error:  # a local disk error, which the caller must not take for a network error
            raise StorageError(f"{work}: could not read or sync: {error.strerror or error}") from error
