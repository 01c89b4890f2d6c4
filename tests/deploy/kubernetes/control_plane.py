"""A real Kubernetes control plane on loopback: etcd, the API server and the controllers of pods."""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import ssl
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

from balsadb.testing import free_ports
from installed import require
from kit.waiting import wait_until

NAMESPACE = "/api/v1/namespaces/default"


class ControlPlane:
    def __init__(self, directory: Path, stack: contextlib.ExitStack, *, ipv6: bool = False) -> None:
        self._directory, self._stack = directory, stack
        self._token = secrets.token_hex(16)
        etcd, etcd_peers, api = free_ports(3)
        self.port = api
        self._url = f"https://127.0.0.1:{api}"
        key, tokens, self.ca = directory / "key.pem", directory / "tokens", directory / "apiserver.crt"
        subprocess.run([require("openssl"), "genrsa", "-out", key, "2048"], check=True, capture_output=True)
        tokens.write_text(f"{self._token},admin,admin,system:masters\n")
        self._start(
            "etcd",
            f"--data-dir={directory}/etcd --unsafe-no-fsync --listen-peer-urls=http://127.0.0.1:{etcd_peers} "
            f"--listen-client-urls=http://127.0.0.1:{etcd} --advertise-client-urls=http://127.0.0.1:{etcd}",
        )
        host, services = ("::1", "fd96::/112") if ipv6 else ("127.0.0.1", "10.96.0.0/16")
        self._start(
            "kube-apiserver",
            f"--etcd-servers=http://127.0.0.1:{etcd} --cert-dir={directory} --token-auth-file={tokens} "
            f"--bind-address=127.0.0.1 --advertise-address={host} --secure-port={api} "
            f"--service-account-key-file={key} --service-account-signing-key-file={key} "
            f"--service-account-issuer=test --service-cluster-ip-range={services} "
            "--endpoint-reconciler-type=none --authorization-mode=RBAC "
            "--disable-admission-plugins=ServiceAccount,StorageObjectInUseProtection",
        )
        wait_until(self._answers, 180, "the API server answers")
        self._config = directory / "kubeconfig"
        cluster = {"server": self._url, "certificate-authority": str(self.ca)}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self._config.write_text(json.dumps(config))
        # The controllers give up on an API server that stays unhealthy for ten seconds.
        self.run("until kubectl get --raw /healthz; do sleep 1; done")
        self._start(
            "kube-controller-manager",
            f"--kubeconfig={self._config} --leader-elect=false --secure-port=0 "
            "--controllers=statefulset,job,garbagecollector,disruption",
        )
        self.run("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")

    def run(self, line: str, stdin: str = "") -> str:
        """Run a shell line with kubectl and helm, and return its output."""
        require("kubectl"), require("helm")
        environment = os.environ | {"KUBECONFIG": str(self._config), "HOME": str(self._directory)}
        done = subprocess.run(
            ["bash", "-ec", line], input=stdin, capture_output=True, text=True, env=environment, timeout=400
        )
        assert done.returncode == 0, f"{line}\n{done.stdout}{done.stderr}"
        return done.stdout

    def call(self, path: str, method: str = "GET", body: object = None) -> dict:
        """Send a request about an object of the default namespace. Return {} if it is gone or has changed."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        request = urllib.request.Request(
            f"{self._url}{NAMESPACE}{path}",
            None if body is None else json.dumps(body).encode(),
            {"Authorization": f"Bearer {self._token}", "Content-Type": kind},
            method=method,
        )
        trust = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.ca))
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({}), trust).open(request) as reply:
                return json.load(reply)
        except urllib.error.HTTPError as error:
            with error:
                if error.code not in (404, 409):
                    raise OSError(f"{method} {path}: {error.read()}") from None
            return {}

    def _answers(self) -> bool:
        with contextlib.suppress(OSError):
            return bool(self.call(""))
        return False

    def _start(self, program: str, flags: str) -> None:
        with open(self._directory / f"{program}.log", "wb") as log:
            process = subprocess.Popen([require(program), *flags.split()], stdout=log, stderr=log)
        self._stack.callback(process.wait)
        self._stack.callback(process.kill)
