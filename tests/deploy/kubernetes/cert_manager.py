"""Stands in for cert-manager: defines its two kinds, and issues what they ask for."""

from __future__ import annotations

import json
import os
import time

from balsadb.certs.authority import Identity, host_names, issue, uri_names
from deploy.kubernetes.control_plane import ControlPlane


def days_until(unix_seconds: float) -> float:
    return (unix_seconds - time.time()) / 86_400


def define(plane: ControlPlane) -> None:
    """BALSADB_TEST_CRDS may name a directory with cert-manager's own definitions."""
    if directory := os.environ.get("BALSADB_TEST_CRDS"):
        plane.run(f"kubectl create -f {directory}")
    else:
        _define_without_schemas(plane)
    plane.run("kubectl wait --for=condition=established crd --all")


def _define_without_schemas(plane: ControlPlane) -> None:
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    for kind in "Issuer", "Certificate":
        definition = {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{kind.lower()}s.cert-manager.io"},
            "spec": {
                "group": "cert-manager.io",
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": f"{kind.lower()}s"},
                "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
            },
        }
        plane.run("kubectl create -f -", json.dumps(definition))


class Issuers:
    def __init__(self, plane: ControlPlane) -> None:
        self._plane = plane
        self._certificates = list(self._specs("certificates").values())
        cas = {
            one["secretName"]: issue(one["commonName"], (), 3_650, None)
            for one in self._certificates
            if "isCA" in one
        }
        issuers = self._specs("issuers")
        self._cas = {name: cas[one["ca"]["secretName"]] for name, one in issuers.items() if "ca" in one}

    def issue(self, days: int) -> None:
        """Write the Secrets of all certificates but the CAs, with new keys."""
        for one in self._certificates:
            if "isCA" not in one:
                names = [*host_names(one.get("dnsNames", ())), *uri_names(*one.get("uris", ()))]
                ca = self._cas[one["issuerRef"]["name"]]
                self._write(one["secretName"], issue(one["commonName"], names, days, ca), ca)

    def _specs(self, kind: str) -> dict[str, dict]:
        items = json.loads(self._plane.run(f"kubectl get {kind} -o json"))["items"]
        return {item["metadata"]["name"]: item["spec"] for item in items}

    def _write(self, name: str, identity: Identity, ca: Identity) -> None:
        files = {
            "ca.crt": ca.certificate_pem,
            "tls.crt": identity.certificate_pem,
            "tls.key": identity.key_pem,
        }
        secret = {"metadata": {"name": name}, "stringData": {key: pem.decode() for key, pem in files.items()}}
        assert self._plane.call("/secrets", "POST", secret) or self._plane.call(
            f"/secrets/{name}", "PUT", secret
        )
