"""Until when certificates and their CAs are valid, for the warnings of nodes and of `balsadb doctor`."""

from __future__ import annotations

import datetime
import ssl
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from balsadb.util.printable import printable

type Certificate = Mapping[str, Any]
"""A certificate as `ssl` decodes it; empty if there is none."""

EXPIRED: Final = " expired on "
DAY_SECONDS: Final = 86_400
WARNING_SECONDS: Final = 28 * DAY_SECONDS
"""How long before an expiry the warnings begin. cert-manager renews 30 days before, and causes none."""


class Validity(NamedTuple):
    """When one certificate expires."""

    what: str
    until_s: float
    is_ca: bool = False
    is_needed: bool = True
    """False for a trusted CA without which some connections still succeed."""

    def matters(self, now_s: float) -> bool:
        """Tell whether to report on it. A CA file may keep expired CAs that nothing depends on."""
        return self.is_needed or now_s < self.until_s

    def describe(self, now_s: float) -> str:
        """Return a sentence with the date."""
        return self.what + (EXPIRED if self.until_s <= now_s else " expires on ") + date_of(self.until_s)


def validities(
    own: Certificate, chain: Sequence[Certificate], cas: Sequence[Certificate], of: str, verifies: bool = True
) -> list[Validity]:
    """Describe a certificate, the CAs that are sent with it, and the trusted `cas`; `of` names the owner.

    `verifies` means that no connection succeeds without one of the `cas`.
    """
    # Of several certificates of one CA, the one that is valid longest counts.
    every = {one["subject"]: one for one in sorted([*chain, *cas], key=end_of)}
    needed = {max(cas, key=end_of)["subject"]} if cas and verifies else set()
    signer, path = own.get("issuer"), set()
    while signer in every and signer not in path:
        path.add(signer)
        signer = every[signer]["issuer"]
    found = [Validity(f"the certificate of {of}", end_of(own))] if own else []
    for subject, one in every.items():
        what = f'the CA "{common_name(one)}" of {of}'
        found.append(Validity(what, end_of(one), is_ca=True, is_needed=subject in needed | path))
    return found


def end_of(certificate: Certificate) -> float:
    """Return the expiry time in Unix seconds."""
    return float(ssl.cert_time_to_seconds(certificate["notAfter"]))


def common_name(certificate: Certificate) -> str:
    """Return the subject's common name, or else its first attribute."""
    attributes = dict(pair for part in certificate.get("subject", ()) for pair in part)
    return printable(str(attributes.get("commonName") or next(iter(attributes.values()), ""))[:64])


def date_of(seconds: float) -> str:
    """Format a Unix time."""
    return f"{datetime.datetime.fromtimestamp(seconds, datetime.UTC):%Y-%m-%d %H:%M} UTC"
