"""The expiry times of the certificate and the CAs with which a command connects."""

from __future__ import annotations

import contextlib
import ssl

from balsadb.client.config.tls import from_environment, load_context
from balsadb.util import tls
from balsadb.util.validity import Certificate, Validity, validities


def own_certificates() -> list[Validity]:
    """Return them for the files of the TLS flags, but not for the system's CAs. Raises UsageError."""
    files = from_environment()
    if files is None:
        return []
    cas = [] if files.ca == tls.SYSTEM else load_context(files).get_ca_certs()
    own: Certificate = {}
    if files.cert is not None:
        # Only a handshake makes `ssl` decode a certificate. If that fails, the servers' errors say why.
        server, client = tls.listening_context(), tls.calling_context(check_name=False)
        server.verify_mode = ssl.CERT_REQUIRED
        server.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        tls.trust(server, files.cert, "--tls-cert")
        client.verify_mode = ssl.CERT_NONE
        for context in server, client:
            tls.show(context, files.cert, files.key or files.cert, "--tls-cert", "--tls-key")
        with contextlib.suppress(ssl.SSLError):
            own = tls.shake_hands(server, client)
    return validities(own, (), cas, "this client")
