"""The TLS contexts of one port: loaded from files, tested before use, and reloaded when the files change.

A bad certificate would otherwise only be noticed by clients that can't connect. So it is first tested in an
in-memory handshake, which also yields its expiry time and names.
"""

from __future__ import annotations

import ssl
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from balsadb.daemon.event_log import event_log
from balsadb.daemon.reloading import Reloaded
from balsadb.errors import UsageError
from balsadb.raft.types import NodeId
from balsadb.util import tls
from balsadb.util.printable import printable
from balsadb.util.text_file import check_private
from balsadb.util.validity import Certificate, Validity, date_of, validities

CLIENT_CERTIFICATES: Final = {
    "yes": ssl.CERT_REQUIRED,
    "optional": ssl.CERT_OPTIONAL,
    "no": ssl.CERT_NONE,
}
"""Maps each value of `--tls-client-cert` to its `ssl` verify mode."""


@dataclass(frozen=True)
class Files:
    """The TLS files of a port, and the prefix of their flags (`--tls` or `--peer-tls`) for error messages."""

    cert: str
    key: str
    ca: str | None
    prefix: str = "--tls"

    @property
    def paths(self) -> list[str]:
        """The paths of the certificate, the key and, if given, the CA file."""
        return [path for path in (self.cert, self.key, self.ca) if path is not None]

    def show(self, context: ssl.SSLContext) -> None:
        """Load the certificate and its key into a context."""
        tls.show(context, self.cert, self.key, f"{self.prefix}-cert", f"{self.prefix}-key")

    def trusting_itself(self) -> ssl.SSLContext:
        """Return a client context that trusts this certificate, whichever CA has signed it."""
        return tls.trusting_itself(self.cert, f"{self.prefix}-cert")

    def check_private(self) -> None:
        """Refuse a world-readable key file, and warn about a group-readable one."""
        if warning := check_private(self.key, f"{self.prefix}-key"):
            event_log.caution(warning)


@dataclass(frozen=True)
class _Contexts:
    accepting: ssl.SSLContext
    calling: ssl.SSLContext
    validities: list[Validity]
    """Of the certificate, and then of the CAs."""


class Certificates:
    """The TLS contexts of a port, kept up to date with their files."""

    def __init__(self, files: Files, make: Callable[[], _Contexts], is_optional: bool) -> None:
        self.files = files
        self.is_optional = is_optional
        """True with `--tls-optional`: the port also accepts plaintext."""
        self._contexts: Reloaded[_Contexts] = Reloaded(files.paths, make, self._describe)

    @classmethod
    def of_clients(
        cls, files: Files, client_certificates: str, host: str, is_optional: bool = False
    ) -> Certificates:
        """Load the client port's certificates; `host` is the advertised host. Raises UsageError."""
        return cls(files, lambda: _make_for_clients(files, client_certificates, host), is_optional)

    @classmethod
    def of_peers(cls, files: Files, node: NodeId, is_optional: bool = False) -> Certificates:
        """Load the peer port's certificates, for mutual TLS. Raises UsageError."""
        return cls(files, lambda: _make_for_peers(files, node), is_optional)

    @property
    def accepting(self) -> ssl.SSLContext:
        """The context for inbound connections."""
        return self._contexts.now.accepting

    @property
    def calling(self) -> ssl.SSLContext:
        """The context for outbound connections."""
        return self._contexts.now.calling

    @property
    def expires_s(self) -> float:
        """Expiry time of the certificate, in Unix seconds."""
        return self.validities[0].until_s

    @property
    def validities(self) -> list[Validity]:
        """When the certificate expires, and then when its CAs and the trusted ones do."""
        return self._contexts.now.validities

    def reload(self) -> None:
        """Reload the port's certificate, key and CA files."""
        self._contexts.reload()

    def _describe(self, contexts: _Contexts) -> str:
        end = date_of(contexts.validities[0].until_s)
        return f"{self.files.prefix}-cert {self.files.cert}, valid until {end}"


ANY_NODE = "balsadb://node/any"
"""The URI in the peer certificate of a node with `--name`, whose id may change."""


def node_uri(node: NodeId) -> str:
    """Return the URI that a node's peer certificate must have among its subject alternative names."""
    return f"balsadb://node/{node}"


def names_node(certificate: Certificate | None, node: NodeId) -> bool:
    """Tell whether a CA-verified certificate has the URI of `node`, or that of any node, among its names."""
    names = (certificate or {}).get("subjectAltName", ())
    return ("URI", node_uri(node)) in names or ("URI", ANY_NODE) in names


def names_in(certificate: Certificate | None) -> str:
    """Return the names in a certificate, for an error message."""
    found = [str(value) for _, value in (certificate or {}).get("subjectAltName", ())]
    return printable(", ".join(found)[:200] or "nothing")


def _make_for_clients(files: Files, client_certificates: str, host: str) -> _Contexts:
    files.check_private()
    accepting = tls.listening_context()
    files.show(accepting)
    itself = files.trusting_itself()
    tried = _try(accepting, itself, f"{files.prefix}-cert {files.cert}")
    accepting.verify_mode = CLIENT_CERTIFICATES[client_certificates]
    if files.ca is not None:
        tls.trust(accepting, files.ca, f"{files.prefix}-ca")
    _warn_of_name(files, host)
    calling = _make_calling(files, accepting)
    chain, cas = itself.get_ca_certs(), _find_cas(files, accepting)
    ends = validities(tried, chain, cas, "the client port", verifies=client_certificates == "yes")
    return _Contexts(accepting, calling, ends)


def _make_calling(files: Files, accepting: ssl.SSLContext) -> ssl.SSLContext:
    """Return the context for calling other nodes' client ports, and warn if this node's would refuse it."""
    showing, silent = tls.calling_context(check_name=False), tls.calling_context(check_name=False)
    files.show(showing)
    problems = []
    for calling in showing, silent:  # a certificate for servers only is refused even where none is needed
        tls.trust(calling, files.ca or tls.SYSTEM, f"{files.prefix}-ca")
        try:
            tls.shake_hands(accepting, calling)
            break
        except ssl.SSLError as error:
            problems.append(tls.describe(error))
    else:
        calling = showing
        event_log.caution(
            f"a client with this node's TLS files can't connect to it ({problems[0]}), so nodes can't join "
            "or replace a lost disk; see docs/security.md"
        )
    calling.check_hostname = True
    return calling


def _find_cas(files: Files, trusting: ssl.SSLContext) -> list[Certificate]:
    """Return the trusted CAs, without mere namesakes of the one that has signed this certificate."""
    cas, server = trusting.get_ca_certs(), tls.listening_context()
    files.show(server)
    names = Counter(one["subject"] for one in cas)
    signs = [
        names[one["subject"]] > 1 and tls.has_signed(encoded, server)
        for one, encoded in zip(cas, trusting.get_ca_certs(binary_form=True), strict=True)
    ]
    signers = {one["subject"] for one, does in zip(cas, signs, strict=True) if does}
    return [one for one, does in zip(cas, signs, strict=True) if does or one["subject"] not in signers]


def _make_for_peers(files: Files, node: NodeId) -> _Contexts:
    files.check_private()
    assert files.ca is not None
    accepting, calling = tls.listening_context(), tls.calling_context(check_name=False)
    for context in (accepting, calling):
        context.verify_mode = ssl.CERT_REQUIRED
        tls.trust(context, files.ca, f"{files.prefix}-ca")
        files.show(context)
    what = f"{files.prefix}-cert {files.cert}"
    tried = _try(accepting, calling, what)
    if not node and not names_node(tried, node):
        raise UsageError(
            f"{what} names {names_in(tried)}, but the id of a node with --name may change; it needs the URI "
            f"{ANY_NODE}: balsadb certs init, without --fixed-ids"
        )
    if not names_node(tried, node):
        raise UsageError(
            f"{what} is not that of node {node}: it names {names_in(tried)}, and not {node_uri(node)} "
            "as a URI among its subject's alternative names"
        )
    chain = files.trusting_itself().get_ca_certs()
    return _Contexts(
        accepting, calling, validities(tried, chain, _find_cas(files, accepting), "the peer port")
    )


def _warn_of_name(files: Files, host: str) -> None:
    """Warn if the certificate does not cover the advertised host, since clients would reject it."""
    server, client = tls.listening_context(), files.trusting_itself()
    files.show(server)
    client.check_hostname = True
    try:
        tls.shake_hands(server, client, host)
    except ssl.SSLError as error:
        why = tls.describe(error).partition(": ")[2]
        event_log.caution(
            f"clients that are sent to {host} will refuse {files.prefix}-cert {files.cert}: {why}"
        )


def _try(server: ssl.SSLContext, client: ssl.SSLContext, what: str) -> Certificate:
    """Run a test handshake, and return the certificate that the client saw. Raises UsageError."""
    try:
        return tls.shake_hands(server, client)
    except ssl.SSLCertVerificationError as error:
        raise UsageError(f"{what} is of no use: {error.verify_message}") from None
    except ssl.SSLError as error:
        raise UsageError(f"{what} is of no use: {tls.describe(error)}") from None
