"""What both ends of a TLS connection need: files into contexts, and failures into words.

Nothing older than TLS 1.2 is spoken, and no context here ever accepts a certificate without checking it. The
callers check the other end's identity: clients by the name of the server, servers by the node id
(`server/peers/trust.py`).
"""

from __future__ import annotations

import socket
import ssl
from typing import Final, NoReturn

from balsadb.errors import UsageError
from balsadb.util.text_file import plain_file

HANDSHAKE_SECONDS_MAX: Final = 5.0
"""A TLS handshake that takes longer is given up."""
SHUTDOWN_SECONDS_MAX: Final = 5.0
"""How long a closing connection waits for the other end to say that it closes, too."""
SYSTEM: Final = "system"
"""Instead of a file of CAs: those that this machine trusts anyway."""

_NO_TLS: Final = frozenset(
    {
        "WRONG_VERSION_NUMBER",
        "HTTP_REQUEST",
        "HTTPS_PROXY_REQUEST",
        "UNKNOWN_PROTOCOL",
        "PACKET_LENGTH_TOO_LONG",
    }
)
_WORDS: Final = {
    **dict.fromkeys(_NO_TLS, "it does not speak TLS"),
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
"""Reasons for which the other end breaks off while it shakes hands: it has taken nothing of what was sent."""


def describe(error: BaseException) -> str:
    """Say in a few words why TLS failed, seen from here; "it" is the other end."""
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
    """Tell whether a port speaks TLS: that is why it closes a plain connection without an answer."""
    context = calling_context()  # which trusts no certificate, so a handshake that gets that far is given up
    try:
        with socket.create_connection((host, port), seconds) as connection:
            context.wrap_socket(connection, server_hostname=host).close()
    except ssl.SSLCertVerificationError:
        return True
    except ssl.SSLError as error:
        return error.reason in REFUSALS  # of our lack of a certificate, or of our version
    except OSError:
        return False
    return True


def listening_context() -> ssl.SSLContext:
    """Return what a server begins with. It shows no certificate and asks for none yet."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    # Renegotiation is a way to make a server work for nothing. Resumed sessions would outlive the
    # certificates with which they began; connections here live long, so a whole handshake each is cheap.
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_TICKET
    context.num_tickets = 0
    return context


def calling_context(*, check_name: bool = True) -> ssl.SSLContext:
    """Return what a client begins with. It demands a certificate and trusts no CA yet.

    Without `check_name` any name will do, and the caller must look at the certificate itself.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.check_hostname = check_name
    return context


def trust(context: ssl.SSLContext, ca: str, what: str) -> None:
    """Trust the CAs in a file. `what` names the setting in the sentence of the UsageError."""
    try:
        if ca == SYSTEM:
            context.load_default_certs()
        else:
            with plain_file(ca, what) as file:
                context.load_verify_locations(file)
    except ssl.SSLError:
        raise UsageError(f"{what} {ca}: there is no certificate in it that can be read (PEM)") from None
    except OSError as error:
        raise UsageError(f"{what} {ca}: {error.strerror or error}") from None


def show(context: ssl.SSLContext, cert: str, key: str, what: str, key_what: str) -> None:
    """Show a certificate, with those between it and its CA, from a file. Raises UsageError."""

    def passphrase() -> NoReturn:
        # Without this OpenSSL would ask at the terminal, and a server stand still.
        raise UsageError(f"{key_what} {key}: the key is encrypted; give it without a passphrase")

    try:
        with plain_file(cert, what) as cert_file, plain_file(key, key_what) as key_file:
            context.load_cert_chain(cert_file, key_file, passphrase)
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            raise UsageError(f"{key_what} {key} is not the key of the certificate {cert}") from None
        raise UsageError(f"{what} {cert} with {key_what} {key}: can't be read as PEM") from None
    except OSError as error:
        raise UsageError(f"{what} {cert} with {key_what} {key}: {error.strerror or error}") from None
