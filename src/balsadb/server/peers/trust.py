"""Mutual authentication of the servers of a cluster.

There are two methods. Either is sufficient; if both are configured, a peer must pass both:

* **Certificates** (TLS both ways). Every node presents one signed by the cluster's own CA. Its subject
  alternative names must include the node's id as a URI, such as `balsadb://node/3`.
* **A shared secret**, which both prove to know without revealing it (`wire/proof.py`).

If neither is configured, a password that clients need is the secret (`ImplicitSecrets`).

TLS is turned on node by node. So a node that gets its first certificate also talks to peers that only prove
the secret, until it has reached every member with TLS. From then on it does so only with `--tls-optional`.

`admission.py` then decides whether the authenticated node is a member. A removed node is refused even with
valid credentials, and its id is never reused. So removing a node also revokes its certificate.
"""

from __future__ import annotations

import asyncio
import secrets
import ssl
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

import msgspec

from balsadb.daemon.event_log import event_log
from balsadb.daemon.reloading import Reloaded
from balsadb.errors import ProtocolError, UsageError
from balsadb.raft.types import NodeId
from balsadb.server.tls.certificates import Certificates, names_in, names_node, node_uri
from balsadb.server.tls.dialling import dial
from balsadb.util import tls
from balsadb.util.text_file import read_secret
from balsadb.util.tls import HANDSHAKE_SECONDS_MAX, SHUTDOWN_SECONDS_MAX
from balsadb.util.validity import Certificate
from balsadb.wire.handshake import (
    SHARED_SECRET,
    Challenge,
    Hello,
    Proof,
    Refused,
    Welcome,
)
from balsadb.wire.proof import NONCE_BYTES, SECRET_BYTES_MIN, answer_proof, caller_proof, equal

SECRETS_MAX: Final = 8
"""Maximum number of secrets in the file. Rotation needs two."""


class Untrusted(ProtocolError):
    """The other side could not prove its identity, or does not accept ours."""


class Secrets:
    """The file of shared secrets, one per line. This node authenticates with the first, and accepts all.

    This allows rotation without downtime: add the new secret after the old one on every node, then move it to
    the top on every node, then remove the old one.
    """

    def __init__(self, path: str) -> None:
        """Read the secrets from `path`. Raises UsageError if the file is unreadable or invalid."""
        self._secrets: Reloaded[tuple[bytes, ...]] = Reloaded(
            [path],
            lambda: _read_secrets(path),
            lambda found: f"--peer-secret-file {path} ({len(found)} in it)",
        )

    @property
    def own(self) -> tuple[bytes, ...]:
        """The secrets with which this node authenticates."""
        return self._secrets.now[:1]

    @property
    def believed(self) -> tuple[bytes, ...]:
        """All secrets that are accepted from other nodes."""
        return self._secrets.now

    def reload(self) -> None:
        """Reread the file of shared secrets."""
        self._secrets.reload()


class ImplicitSecrets:
    """Secrets that guard a peer port on loopback, for which the settings name none.

    A node proves all of them, since either line of a password file may be the one that a peer lacks.
    """

    def __init__(self, read: Callable[[], tuple[bytes, ...]]) -> None:
        self._read = read

    @property
    def own(self) -> tuple[bytes, ...]:
        """The secrets with which this node authenticates, and which it accepts."""
        return self._read()

    believed = own

    def reload(self) -> None:
        """Do nothing: the passwords follow their own file."""


def _read_secrets(path: str) -> tuple[bytes, ...]:
    what = "--peer-secret-file"
    data = read_secret(path, what, event_log.caution).encode()
    found = tuple(line.strip() for line in data.splitlines() if line.strip())
    if not found or len(found) > SECRETS_MAX:
        raise UsageError(
            f"{what} {path} must hold 1 to {SECRETS_MAX} secrets, one a line; it has {len(found)}"
        )
    if any(len(secret) < SECRET_BYTES_MIN for secret in found):
        raise UsageError(
            f"{what} {path}: a secret has fewer than {SECRET_BYTES_MIN} characters; "
            "make one with: openssl rand -hex 32"
        )
    return found


class PeerTrust:
    """The credentials that this node presents to other servers and requires of them."""

    def __init__(
        self, certificates: Certificates | None = None, secrets: Secrets | ImplicitSecrets | None = None
    ) -> None:
        """Without `certificates` and `secrets`, peers are not authenticated: for private networks only."""
        self.certificates = certificates
        self.secrets = secrets
        self.refusals: Counter[str] = Counter()
        """Number of failed peer authentications, by cause: tls, identity or secret."""
        self._on_turned_on: Callable[[], None] | None = None
        self.is_upgraded: Callable[[], bool] = lambda: False
        """Tells whether the cluster is known to be at feature level 8."""

    @property
    def needs_proof(self) -> bool:
        """Tell whether a peer must prove a secret. Nodes below feature level 8 know no implicit ones."""
        return isinstance(self.secrets, Secrets) or (self.secrets is not None and self.is_upgraded())

    def turn_on(self, done: Callable[[], None]) -> None:
        """Accept peers without TLS until `turned_on`, which calls `done`."""
        self._on_turned_on = done

    def turned_on(self) -> None:
        """Note that every member has been reached with TLS."""
        done, self._on_turned_on = self._on_turned_on, None
        if done is not None:
            done()

    def takes_plaintext(self) -> bool:
        """Tell whether a peer may do without TLS."""
        return self.certificates is None or self.certificates.is_optional or self._on_turned_on is not None

    async def dial[T](self, connect: Callable[[Mapping[str, Any]], Awaitable[T]]) -> T:
        """Call `connect` with the TLS keyword arguments for `create_connection`, if the peer needs any."""
        return await dial(connect, self._calling(), or_plaintext=self.takes_plaintext())

    def _calling(self) -> dict[str, Any]:
        if self.certificates is None:
            return {}
        return {
            "ssl": self.certificates.calling,
            "ssl_handshake_timeout": HANDSHAKE_SECONDS_MAX,
            "ssl_shutdown_timeout": SHUTDOWN_SECONDS_MAX,
        }

    def reload(self) -> None:
        """Reload the peer certificates and the shared secrets from their files."""
        for one in (self.certificates, self.secrets):
            if one is not None:
                one.reload()

    def refuse(self, kind: str, sentence: str) -> None:
        """Count a failed authentication, and log the reason."""
        self.refusals[kind] += 1
        event_log.say("peer-closed", "warning", message=sentence)

    def objection(self, node: NodeId, certificate: Certificate | None) -> str | None:
        """Return why the certificate does not identify `node`; None if it does or none is needed."""
        if (
            (certificate is None and self.takes_plaintext())
            or self.certificates is None
            or names_node(certificate, node)
        ):
            return None
        return f"the certificate names {names_in(certificate)}, and not {node_uri(node)}"

    def check_target(self, node: NodeId, certificate: Certificate | None) -> None:
        """Check the identity of the node that was reached. Raises Untrusted."""
        if problem := self.objection(node, certificate):
            self.refusals["identity"] += 1
            raise Untrusted(f"at the address of node {node} {problem}")

    def describe_failure(self, error: ssl.SSLError) -> str:
        """Count a TLS failure of an outbound connection, and describe it."""
        self.refusals["tls"] += 1
        return tls.describe(error)


class Introduction:
    """The dialling side of the handshake. Pass each received frame to `take`."""

    def __init__(self, trust: PeerTrust, hello: Hello) -> None:
        self._trust = trust
        self._secrets = () if trust.secrets is None else trust.secrets.own
        self._nonce: bytes | None = None
        """The listener's nonce, once its challenge has arrived."""
        if self._secrets:
            nonce = secrets.token_bytes(NONCE_BYTES)
            hello = msgspec.structs.replace(hello, authentication=SHARED_SECRET, nonce=nonce)
        self.hello = hello

    def take(self, greeting: object) -> Proof | Welcome | Refused:
        """Handle a frame from the listener; return the `Proof` to send next, or its `Welcome` or `Refused`.

        Raises Untrusted if the other side fails to authenticate, and ProtocolError on an unexpected frame.
        """
        if isinstance(greeting, Challenge) and self._nonce is None:
            if not self._secrets:
                raise self._untrusted("it asks for the proof of a shared secret (--peer-secret-file)")
            self._nonce = greeting.nonce
            return Proof(*(caller_proof(one, self.hello, greeting.nonce) for one in self._secrets))
        if not isinstance(greeting, Welcome | Refused):
            raise ProtocolError("the answer to a hello is no welcome")
        if not self._trust.needs_proof or self._is_proved(greeting):
            return greeting
        if isinstance(greeting, Refused):
            # Don't act on an unauthenticated refusal: an attacker could claim that we were removed.
            raise self._untrusted(f"it refuses us, and proves nothing: {greeting.reason}")
        raise self._untrusted("it does not prove that it knows the shared secret (--peer-secret-file)")

    def _is_proved(self, answer: Welcome | Refused) -> bool:
        nonce = self._nonce
        return nonce is not None and any(
            equal(answer.proof, answer_proof(secret, self.hello, nonce, answer)) for secret in self._secrets
        )

    def _untrusted(self, sentence: str) -> Untrusted:
        self._trust.refusals["secret"] += 1
        return Untrusted(sentence)


class Reception:
    """The listening side of the handshake. Pass each received frame to `take`.

    A hello has no effect until its sender is authenticated.
    """

    def __init__(
        self,
        trust: PeerTrust,
        answer: Callable[[Hello], Welcome | Refused],
        certificate: Certificate | None,
    ) -> None:
        """`answer` accepts or refuses an authenticated hello; `certificate` is the connecting peer's."""
        self._trust = trust
        self._answer = answer
        self._certificate = certificate
        self.hello: Hello | None = None
        self._nonce: bytes | None = None
        """The nonce of our challenge; valid for a single proof."""

    def take(self, greeting: object) -> Challenge | Welcome | Refused:
        """Return the frame to send in response. Raises ProtocolError on an unexpected frame."""
        if isinstance(greeting, Hello) and self.hello is None:
            self.hello = greeting
            return self._hear(greeting)
        if isinstance(greeting, Proof) and self.hello is not None and self._nonce is not None:
            nonce, self._nonce = self._nonce, None
            return self._examine(self.hello, greeting, nonce)
        raise ProtocolError("a peer sent a frame out of place")

    def _hear(self, hello: Hello) -> Challenge | Welcome | Refused:
        problem = self._trust.objection(hello.node_id, self._certificate)
        if problem is not None:
            return self._refuse("identity", hello, problem)
        if self._trust.secrets and hello.authentication == SHARED_SECRET and len(hello.nonce) == NONCE_BYTES:
            self._nonce = secrets.token_bytes(NONCE_BYTES)
            return Challenge(self._nonce)
        if not self._trust.needs_proof:
            return self._answer(hello)
        return self._refuse("secret", hello, "a proof of the shared secret is needed (--peer-secret-file)")

    def _examine(self, hello: Hello, proof: Proof, nonce: bytes) -> Welcome | Refused:
        assert self._trust.secrets is not None
        for secret in self._trust.secrets.believed:
            right = caller_proof(secret, hello, nonce)
            if equal(proof.proof, right) or equal(proof.second, right):
                answer = self._answer(hello)
                if isinstance(answer, Refused):
                    answer = answer.cut()
                sealed = answer_proof(secret, hello, nonce, answer)
                return msgspec.structs.replace(answer, proof=sealed)
        what = (
            "shared secrets"
            if isinstance(self._trust.secrets, Secrets)
            else "passwords, or need a shared secret"
        )
        return self._refuse("secret", hello, f"the two nodes have different {what}")

    def _refuse(self, kind: str, hello: Hello, problem: str) -> Refused:
        self._trust.refusals[kind] += 1
        return Refused(f"node {hello.node_id} is not believed: {problem}")


def certificate_of(transport: asyncio.BaseTransport | asyncio.StreamWriter) -> Mapping[str, Any] | None:
    """Return the other side's decoded TLS certificate; None without TLS."""
    return transport.get_extra_info("peercert")  # type: ignore[no-any-return]
