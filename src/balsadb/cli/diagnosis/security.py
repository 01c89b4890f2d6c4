"""Certificates and passwords."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from balsadb.cli.answers import Cluster
from balsadb.cli.diagnosis.findings import (
    Finding,
    Severity,
    spell_nodes,
)
from balsadb.util.validity import WARNING_SECONDS, Validity


def expiry(cluster: Cluster) -> Iterator[Finding]:
    """Check the nodes' certificates."""
    for node, facts in cluster.each():
        if facts.get("certificate_expiry_ms"):
            first = Validity(f"on node {node}, {facts['certificate']}", facts["certificate_expiry_ms"] / 1000)
            yield from own_expiry([first], facts["time_ms"] / 1000)


def own_expiry(validities: Sequence[Validity], now_s: float) -> Iterator[Finding]:
    """Find those of the given certificates that expire soon."""
    for one in validities:
        if one.matters(now_s) and one.until_s - now_s <= WARNING_SECONDS:
            remedy = (
                "Replace the CA" if 'the CA "' in one.what else "Run balsadb certs renew, and copy the files"
            )
            remedy += "; no restart is needed. See docs/rotation.md."
            yield Finding(Severity.WARNING, f"a renewal is due: {one.describe(now_s)}", remedy)


def weak_passwords(cluster: Cluster) -> Iterator[Finding]:
    """Find passwords that can be guessed."""
    if weak := [node for node, facts in cluster.each() if facts.get("weak_password")]:
        remedy = "Change it to one from `openssl rand -hex 32`; no restart is needed. See docs/rotation.md."
        yield Finding(
            Severity.WARNING, f"the password of default can be guessed on {spell_nodes(weak)}", remedy
        )


def rotations(cluster: Cluster) -> Iterator[Finding]:
    """Find unfinished changes of the password or to TLS."""
    if both := [node for node, facts in cluster.each() if facts.get("passwords", 0) > 1]:
        remedy = "Remove the old one from the password file once all clients have the new one."
        yield Finding(Severity.NOTE, f"two passwords are valid on {spell_nodes(both)}", remedy)
    for (who,), nodes in cluster.alike("plaintext").items():
        remedy = "Give all nodes and clients their certificates, and then drop --tls-optional."
        yield Finding(Severity.NOTE, f"{who} may still connect to {spell_nodes(nodes)} without TLS", remedy)
