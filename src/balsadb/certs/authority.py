"""Makes and reads X.509 certificates. Needs the package `cryptography`."""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from balsadb.errors import UsageError
from balsadb.util.address import is_ip_address

CA_DAYS: Final = 3_650
_BACKDATED: Final = timedelta(days=1)
"""A certificate is valid from this long ago, because the clocks of machines differ."""
_COMMON_NAME_MAX: Final = 64

Names = Sequence[x509.GeneralName]


@dataclass(frozen=True)
class Identity:
    """A certificate with its private key."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey

    @classmethod
    def read(cls, certificate: bytes, key: bytes) -> Identity:
        """Parse both from PEM. Raises ValueError."""
        private = serialization.load_pem_private_key(key, None)
        if not isinstance(private, ec.EllipticCurvePrivateKey):
            raise ValueError("the key is no elliptic curve key")
        return cls(x509.load_pem_x509_certificate(certificate), private)

    @property
    def certificate_pem(self) -> bytes:
        """The certificate as a file."""
        return self.certificate.public_bytes(serialization.Encoding.PEM)

    @property
    def key_pem(self) -> bytes:
        """The key as a file, without a passphrase."""
        encoding, form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
        return self.key.private_bytes(encoding, form, serialization.NoEncryption())

    @property
    def names(self) -> Names:
        """The subject alternative names."""
        extensions = [one.value for one in self.certificate.extensions]
        return [name for one in extensions if isinstance(one, x509.SubjectAlternativeName) for name in one]


def host_names(hosts: Sequence[str]) -> Names:
    """Return the names for host names and IP addresses. Raises UsageError."""
    try:
        return [
            x509.IPAddress(ipaddress.ip_address(host)) if is_ip_address(host) else x509.DNSName(host.lower())
            for host in dict.fromkeys(hosts)
        ]
    except ValueError:
        raise UsageError(f"{', '.join(hosts)}: write a host name in ASCII, as DNS has it") from None


def uri_names(*uris: str) -> Names:
    """Return the names for URIs."""
    return [x509.UniformResourceIdentifier(uri) for uri in uris]


def issue(
    title: str, names: Names, days: int, ca: Identity | None, key: ec.EllipticCurvePrivateKey | None = None
) -> Identity:
    """Return a certificate that `ca` has signed, for `key` or a new one; without `ca`, a new CA."""
    key, now, is_ca = key or ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC), ca is None
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, title[:_COMMON_NAME_MAX])])
    signer = key if ca is None else ca.key
    usage = x509.KeyUsage(not is_ca, False, False, False, False, is_ca, is_ca, False, False)
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject if ca is None else ca.certificate.subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _BACKDATED)
        .not_valid_after(now + timedelta(days=days))
        .add_extension(x509.BasicConstraints(is_ca, 0 if is_ca else None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False
        )
    )
    if not is_ca:
        # A node is a client too, when it dials a peer or joins. A client without names can't be a server.
        purposes = [ExtendedKeyUsageOID.CLIENT_AUTH, *[ExtendedKeyUsageOID.SERVER_AUTH] * bool(names)]
        builder = builder.add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    return Identity(builder.sign(signer, hashes.SHA256()), key)
