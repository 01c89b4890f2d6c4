"""A client's TLS settings, and the `SSLContext` made from them.

    Clerk(servers, tls=Tls(ca="ca.pem"))                    verify the servers against this CA
    Clerk(servers, tls=Tls("ca.pem", "me.pem", "me.key"))   also present a client certificate
    Clerk(servers)                                          use BALSADB_TLS_CA, _CERT and _KEY
    Clerk(servers, tls=False)                               no TLS, even if those variables are set

A server's certificate must match the host name or IP address that it is reached by. There is no fallback to
plaintext.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING, Final

from balsadb.errors import UsageError
from balsadb.util.text_file import stamps

if TYPE_CHECKING:
    from ssl import SSLContext

CA_VARIABLE: Final = "BALSADB_TLS_CA"
CERT_VARIABLE: Final = "BALSADB_TLS_CERT"
KEY_VARIABLE: Final = "BALSADB_TLS_KEY"
SYSTEM: Final = "system"
"""In place of a file with CAs: those that the system trusts."""
_READ_BYTES: Final = 256 * 1024


@dataclass(frozen=True)
class Tls:
    """TLS settings of a Clerk: paths of PEM files."""

    ca: str = SYSTEM
    """The CA certificates that servers are verified against; `system` uses the system's trust store."""
    cert: str | None = None
    """The client certificate, for servers that require one."""
    key: str | None = None
    """The private key of `cert`, if it is in a separate file."""

    @property
    def files(self) -> list[str]:
        """The paths that are given."""
        return [path for path in (self.ca, self.cert, self.key) if path is not None]


type TlsSetting = "Tls | SSLContext | bool | None"
"""The `tls` argument of a Clerk.

A `Tls`, an `SSLContext`, True for the system's CAs, False for no TLS, or None to follow the environment.
"""


def client_context(setting: TlsSetting = None) -> SSLContext | None:
    """Return the `SSLContext` for connections to servers, or None for plaintext. Raises UsageError."""
    if setting is None:
        setting = from_environment()
    if setting is None or setting is False:
        return None
    if setting is True:
        setting = Tls()
    if isinstance(setting, Tls):
        return _cached(setting, stamps(setting.files))
    if not hasattr(setting, "wrap_bio"):
        raise UsageError(f"tls: {setting!r} is neither Tls(ca=...) nor an SSLContext, True or False")
    return setting


def client_contexts(setting: TlsSetting = None) -> Callable[[], SSLContext] | None:
    """Return a function that gives the context for a new connection; None for plaintext. Raises UsageError.

    It takes up renewed files. While they are unusable, it keeps the former context.
    """
    fixed = setting if setting is not None else from_environment() or False
    first = client_context(fixed)
    if first is None:
        return None
    context = first

    def current() -> SSLContext:
        nonlocal context
        with suppress(UsageError):
            context = client_context(fixed) or context
        return context

    return current


def from_environment(environment: Mapping[str, str] = os.environ) -> Tls | None:
    """Return the settings in the BALSADB_TLS_* variables, or None if they are unset."""
    ca, cert, key = (environment.get(name) or None for name in (CA_VARIABLE, CERT_VARIABLE, KEY_VARIABLE))
    if key is not None and cert is None:
        raise UsageError("--tls-key is of no use without --tls-cert")
    return None if ca is None and cert is None else Tls(ca or SYSTEM, cert, key)


class TlsClient:
    """The client side of a TLS connection. It encrypts and decrypts bytes, and leaves I/O to its caller."""

    def __init__(self, context: SSLContext, host: str) -> None:
        """Prepare a connection. `host` is the name that the server's certificate must match."""
        import ssl

        self._want_read = ssl.SSLWantReadError
        self._end = ssl.SSLZeroReturnError
        self._context, self._host = context, host
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        self.begun = False
        """True once the handshake has begun."""
        self.done = False
        """True once the handshake is complete."""
        self.ended = False
        """True once the peer has closed the TLS stream."""

    def fresh(self) -> TlsClient:
        """Return a fresh `TlsClient` for another connection to the same host."""
        return TlsClient(self._context, self._host)

    def begin(self) -> bytes:
        """Begin the handshake; returns what is to be sent."""
        self.begun = True
        return self._shake_hands()

    def send(self, data: bytes) -> bytes:
        """Encrypt `data`, and return the bytes to send."""
        self._tls.write(data)
        return self._outgoing.read()

    def receive(self, data: bytes) -> tuple[bytes, bytes]:
        """Process received bytes. Return the decrypted data, and the bytes to send in response.

        Raises `ssl.SSLError`.
        """
        self._incoming.write(data)
        if not self.done:
            answer = self._shake_hands()
            if not self.done:
                return b"", answer
        else:
            answer = b""
        pieces = []
        try:
            while piece := self._tls.read(_READ_BYTES):
                pieces.append(piece)
            self.ended = True
        except self._want_read:
            pass
        except self._end:
            self.ended = True
        return b"".join(pieces), answer + self._outgoing.read()

    def _shake_hands(self) -> bytes:
        with suppress(self._want_read):
            self._tls.do_handshake()
            self.done = True
        return self._outgoing.read()


def load_context(setting: Tls) -> SSLContext:
    """Make a context from the present content of the files. Raises UsageError."""
    from balsadb.util import tls  # imported late, because `ssl` is slow to import

    context = tls.calling_context()
    tls.trust(context, setting.ca, "--tls-ca")
    if setting.cert is not None:
        tls.show(context, setting.cert, setting.key or setting.cert, "--tls-cert", "--tls-key")
    return context


@lru_cache(maxsize=8)
def _cached(setting: Tls, _stamps: object) -> SSLContext:
    return load_context(setting)
