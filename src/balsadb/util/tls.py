"""TLS helpers for both ends of a connection: loading contexts and describing failures.

Nothing older than TLS 1.2 is spoken, and no context here ever accepts a certificate without checking it. The
callers check the other end's identity: clients by the name of the server, servers by the node id
(`server/peers/trust.py`).
"""

from __future__ import annotations

import os
import socket
import ssl
from collections.abc import Mapping
from typing import Any, Final, NoReturn

from balsadb.errors import UsageError

HANDSHAKE_SECONDS_MAX: Final = 5.0
"""A TLS handshake that takes longer is given up."""
SHUTDOWN_SECONDS_MAX: Final = 5.0
"""How long a closing connection waits for the peer's close_notify."""
SYSTEM: Final = "system"
"""The CA setting that selects the system's trust store instead of a file."""

_FLIGHTS_MAX: Final = 8
_NO_CHECK_TIME: Final = 0x200000
"""OpenSSL's X509_V_FLAG_NO_CHECK_TIME, for which `ssl` has no name."""

NO_TLS: Final = frozenset(
    {
        "WRONG_VERSION_NUMBER",
        "HTTP_REQUEST",
        "HTTPS_PROXY_REQUEST",
        "UNKNOWN_PROTOCOL",
        "PACKET_LENGTH_TOO_LONG",
    }
)
_WORDS: Final = {
    **dict.fromkeys(NO_TLS, "it does not speak TLS"),
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "it has shown no certificate",
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": "it asks for a certificate",
    "SSLV3_ALERT_HANDSHAKE_FAILURE": "it asks for a certificate, or there is no cipher that both know",
    "TLSV1_ALERT_UNKNOWN_CA": "it refuses our certificate: it does not know the CA",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "it refuses our certificate: expired",
    "SSLV3_ALERT_CERTIFICATE_REVOKED": "it refuses our certificate: revoked",
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN": "it refuses our certificate",
    "SSLV3_ALERT_BAD_CERTIFICATE": "it refuses our certificate",
    "SSLV3_ALERT_UNSUPPORTED_CERTIFICATE": "it refuses our certificate: made for another purpose",
    "TLSV1_ALERT_PROTOCOL_VERSION": "it speaks no version of TLS that we do",
    "UNSUPPORTED_PROTOCOL": "it speaks no version of TLS from 1.2 on",
    "NO_SHARED_CIPHER": "there is no cipher that both know",
    "UNEXPECTED_EOF_WHILE_READING": "it closed the connection in the middle of TLS",
}
REFUSALS: Final = frozenset(name for name in _WORDS if "_ALERT_" in name)
"""TLS alerts that mean that the peer aborted the handshake and has processed no application data."""


def describe(error: BaseException) -> str:
    """Describe a TLS failure in a few words. In the returned text, "it" means the peer."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is refused: {error.verify_message.rstrip('.')}"
    if isinstance(error, ssl.SSLError):
        reason = error.reason or "no reason is known"
        return _WORDS.get(reason) or f"TLS fails: {reason.lower().replace('_', ' ')}"
    if isinstance(error, ConnectionAbortedError):
        return "the TLS handshake took too long"
    if isinstance(error, OSError):
        return "it closed the connection during the TLS handshake"
    return str(error)


def is_spoken_at(host: str, port: int, seconds: float) -> bool:
    """Probe whether a port speaks TLS, which would explain why it silently closed a plain connection."""
    # This context trusts no CA, so a handshake with a TLS server fails at certificate verification.
    context = calling_context()
    try:
        with socket.create_connection((host, port), seconds) as connection:
            context.wrap_socket(connection, server_hostname=host).close()
    except ssl.SSLCertVerificationError:
        return True
    except ssl.SSLError as error:
        # A TLS alert: the server rejected our TLS version or requires a client certificate.
        return error.reason in REFUSALS
    except OSError:
        return False
    return True


def listening_context() -> ssl.SSLContext:
    """Return a base server context, which has no certificate yet and requests no client certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    # Renegotiation is a denial-of-service vector, and resumed sessions would outlive their certificates.
    # Connections are long-lived, so a full handshake for each is cheap.
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_TICKET
    context.num_tickets = 0
    return context


def calling_context(*, check_name: bool = True) -> ssl.SSLContext:
    """Return a base client context, which requires a server certificate and trusts no CA yet.

    Without `check_name`, any host name is accepted and the caller must check the certificate's identity.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.check_hostname = check_name
    return context


def trust(context: ssl.SSLContext, ca: str, what: str) -> None:
    """Load trusted CAs from a file. `what` names the setting in the message of the UsageError."""
    try:
        if ca == SYSTEM:
            context.load_default_certs()
        else:
            context.load_verify_locations(ca)
    except ssl.SSLError:
        raise UsageError(
            f"{what} {ca}: there is no certificate in it that can be read (PEM in UTF-8)"
        ) from None
    except OSError as error:
        raise UsageError(f"{what} {ca}: {error.strerror or error}") from None


def show(context: ssl.SSLContext, cert: str, key: str, what: str, key_what: str) -> None:
    """Load the certificate chain and private key that this end presents. Raises UsageError."""

    def passphrase() -> NoReturn:
        # Without this callback, OpenSSL would hang at a terminal prompt for an encrypted key's passphrase.
        raise UsageError(f"{key_what} {key}: the key is encrypted; give it without a passphrase")

    try:
        context.load_cert_chain(cert, key, passphrase)
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            raise UsageError(f"{key_what} {key} is not the key of the certificate {cert}") from None
        raise UsageError(f"{what} {cert} with {key_what} {key}: can't be read as PEM in UTF-8") from None
    except OSError as error:
        has_cert = os.access(cert, os.R_OK) and not os.path.isdir(cert)  # OpenSSL does not name the file
        failed = f"{key_what} {key}" if has_cert else f"{what} {cert}"
        raise UsageError(f"{failed}: {error.strerror or error}") from None


def trusting_itself(cert: str, what: str) -> ssl.SSLContext:
    """Return a client context that trusts exactly the certificates in a file, whoever has signed them."""
    context = calling_context(check_name=False)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    trust(context, cert, what)
    return context


def has_signed(ca: bytes, server: ssl.SSLContext) -> bool:
    """Tell whether a server's certificate goes back to a CA, given in DER, even if either has expired."""
    client = calling_context(check_name=False)
    client.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN | _NO_CHECK_TIME
    client.load_verify_locations(cadata=ca)
    try:
        shake_hands(server, client)
    except ssl.SSLError:
        return False
    return True


def shake_hands(server: ssl.SSLContext, client: ssl.SSLContext, host: str | None = None) -> Mapping[str, Any]:
    """Run a handshake in memory; return the client's certificate, or else the server's. Raises SSLError."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    calling = client.wrap_bio(to_client, to_server, server_hostname=host)
    answering = server.wrap_bio(to_server, to_client, server_side=True)
    waiting = [calling, answering]
    for _ in range(_FLIGHTS_MAX):
        for end in list(waiting):
            try:
                end.do_handshake()
            except ssl.SSLWantReadError:
                continue
            waiting.remove(end)
    assert not waiting, "a handshake in memory takes three flights"
    return answering.getpeercert() or calling.getpeercert() or {}
