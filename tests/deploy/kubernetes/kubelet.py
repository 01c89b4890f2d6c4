"""Stands in for the kubelet: runs the commands, probes and hooks of pods as processes in network namespaces.

A volume is a directory, whose path replaces the mount path in commands, variables and mounted settings. An
image is a directory in PATH, with the Dockerfile's variables. Users, resource limits, services and network
policies are not enforced.
"""

from __future__ import annotations

import base64
import contextlib
import os
import re
import subprocess
import tempfile
import threading
import time
from collections.abc import Mapping
from pathlib import Path

from deploy.kubernetes.control_plane import ControlPlane
from deploy.settings import IMAGE_VARIABLES
from e2e.network import Network

DESK = "desk"
"""The machine of all pods that have no host name."""
PAUSE_SECONDS = 0.5
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"


class Kubelet:
    def __init__(
        self, plane: ControlPlane, network: Network, images: Mapping[str, Path], directory: Path
    ) -> None:
        self.plane, self.network, self.images, self.directory = plane, network, images, directory
        self.pods: dict[str, Pod] = {}
        self.stopped = threading.Event()
        self._thread = threading.Thread(target=self._follow)
        self._thread.start()

    def log(self, name: str) -> str:
        """Return the output of all pods that had this name."""
        return (self.directory / f"{name}.log").read_text()

    def live(self, name: str) -> Pod:
        """Return the pod that has this name now."""
        return next(pod for pod in reversed(list(self.pods.values())) if pod.name == name)

    def close(self) -> None:
        self.stopped.set()
        self._thread.join()
        for pod in self.pods.values():
            pod.join()

    def _publish(self, pods: set[str]) -> None:
        """Let only the names of existing pods resolve. The table is changed in place, since it is mounted."""
        lines = ["127.0.0.1 localhost\n"]
        for host, address in self.network.addresses.items():
            exists = host == DESK or host.partition(".")[0] in pods
            lines.append(f"{' ' if exists else '#'}{address} {host}\n")
        with open(self.directory / "hosts", "r+") as table:
            table.write("".join(lines))

    def _follow(self) -> None:
        while not self.stopped.wait(PAUSE_SECONDS):
            manifests = self.plane.call("/pods")["items"]
            self._publish({manifest["metadata"]["name"] for manifest in manifests})
            for manifest in manifests:
                metadata = manifest["metadata"]
                if metadata["uid"] not in self.pods:
                    self.pods[metadata["uid"]] = Pod(self, manifest)
                    self.pods[metadata["uid"]].start()
                self.pods[metadata["uid"]].is_deleted = "deletionTimestamp" in metadata


class Pod(threading.Thread):
    def __init__(self, kubelet: Kubelet, manifest: dict) -> None:
        super().__init__(name=manifest["metadata"]["name"])
        self._kubelet, self._plane = kubelet, kubelet.plane
        self._metadata, self._spec = manifest["metadata"], manifest["spec"]
        self._host = f"{self.name}.{self._spec['subdomain']}" if "subdomain" in self._spec else DESK
        self._address = kubelet.network.addresses[self._host]
        self._directories: dict[str, Path] = {}
        self._processes: list[subprocess.Popen] = []
        self._mounted: dict[Path, dict[str, str]] = {}
        self.is_deleted = self.is_ready = False
        self.image = self._spec["containers"][0]["image"]

    def kill(self) -> None:
        for process in self._processes:
            process.kill()

    def execute(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Do what `kubectl exec` does."""
        line, environment = self._prepare(self._spec["containers"][0] | {"command": words})
        return subprocess.run(line, capture_output=True, text=True, env=environment, timeout=120)

    @property
    def starts(self) -> int:
        """How many processes its containers have had."""
        return len(self._processes)

    def run(self) -> None:
        binding = {"metadata": {"name": self.name}, "target": {"name": "machine"}}
        self._plane.call(f"/pods/{self.name}/binding", "POST", binding)
        try:
            if self.image in self._kubelet.images:  # otherwise it stays pending
                self._run_containers()
        finally:
            self.kill()
            for process in self._processes:
                process.wait()
            self.is_ready = False
        while self._lives():
            pass
        only_this = {"gracePeriodSeconds": 0, "preconditions": {"uid": self._metadata["uid"]}}
        self._plane.call(f"/pods/{self.name}", "DELETE", only_this)

    def _lives(self) -> bool:
        return not self._kubelet.stopped.wait(PAUSE_SECONDS) and not self.is_deleted

    def _run_containers(self) -> None:
        for container in self._spec.get("initContainers", ()):
            process = self._start(container)
            if container.get("restartPolicy") == "Always":
                while not self._probe(container, "startup") and self._lives():
                    pass
            elif process.wait():
                return
        (container,) = self._spec["containers"]
        process = self._start(container)
        if self._spec["restartPolicy"] == "Never":
            self._report("Failed" if process.wait() else "Succeeded")
            return
        has_started = False
        while self._lives():
            self._mount(container)
            if process.poll() is not None:
                process, has_started = self._start(container), False
            has_started = has_started or self._probe(container, "startup")
            if (has_started and self._probe(container, "readiness")) != self.is_ready:
                self.is_ready = not self.is_ready
                self._report("Running")
        if self.is_deleted:
            subprocess.run(container["lifecycle"]["preStop"]["exec"]["command"], check=True)
            process.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(self._spec["terminationGracePeriodSeconds"])

    def _report(self, phase: str) -> None:
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        ready = {"type": "Ready", "status": str(self.is_ready), "lastTransitionTime": now}
        status = {"status": {"phase": phase, "conditions": [ready]}}
        self._plane.call(f"/pods/{self.name}/status", "PATCH", status)

    def _probe(self, container: dict, kind: str) -> bool:
        probe = container[f"{kind}Probe"]["httpGet"]
        ports = {port["name"]: port["containerPort"] for port in container.get("ports", ())}
        host = f"[{self._address}]" if ":" in self._address else self._address
        url = f"{probe['scheme'].lower()}://{host}:{ports.get(probe['port'], probe['port'])}{probe['path']}"
        line = self._kubelet.network.machines[DESK].inside("curl", "-fs", "--noproxy", "*", "-m", "2", url)
        return subprocess.run(line, capture_output=True).returncode == 0

    def _start(self, container: dict) -> subprocess.Popen:
        self._mount(container)
        line, environment = self._prepare(container)
        with open(self._kubelet.directory / f"{self.name}.log", "ab") as log:
            self._processes.append(subprocess.Popen(line, stdout=log, stderr=log, env=environment))
        return self._processes[-1]

    def _prepare(self, container: dict) -> tuple[list[str], dict[str, str]]:
        """Return a container's command line and environment."""
        environment = {"PATH": f"{self._kubelet.images[container['image']]}:{os.environ['PATH']}"}
        environment |= {name: self._moved(container, value) for name, value in IMAGE_VARIABLES.items()}
        for variable in container.get("env", ()):
            value = variable.get("value") or self._field(variable["valueFrom"]["fieldRef"]["fieldPath"])
            expanded = re.sub(r"\$\((\w+)\)", lambda found: environment[found[1]], value)
            environment[variable["name"]] = self._moved(container, expanded)
        words = [self._moved(container, word) for word in container["command"]]
        if "serviceAccountName" in self._spec and self._spec.get("automountServiceAccountToken", True):
            # The API server is outside the pods' network.
            account = self._account(self._spec["serviceAccountName"])
            api = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(self._plane.port)}
            return [word.replace(ACCOUNT, str(account)) for word in words], environment | api
        return self._kubelet.network.machines[self._host].inside(*words), environment

    def _account(self, name: str) -> Path:
        directory = self._directory_of({"name": "account"})
        request = self._plane.call(f"/serviceaccounts/{name}/token", "POST", {"spec": {}})
        (directory / "token").write_text(request["status"]["token"])
        (directory / "ca.crt").write_text(self._plane.ca.read_text())
        return directory

    def _field(self, path: str) -> str:
        if path == "status.podIP":
            return self._address
        label = re.fullmatch(r"metadata\.labels\['(.*)'\]", path)
        return self._metadata["labels"][label[1]] if label else self._metadata[path.removeprefix("metadata.")]

    def _volumes(self, container: dict) -> dict[str, dict]:
        """Return a container's volumes by their mount paths."""
        volumes = {volume["name"]: volume for volume in self._spec.get("volumes", ())}
        mounts = container.get("volumeMounts", ())
        return {
            mount["mountPath"]: volumes[mount["name"]] for mount in mounts if mount["mountPath"] != "/tmp"
        }

    def _moved(self, container: dict, text: str) -> str:
        volumes = self._volumes(container)
        if not volumes:
            return text
        return re.sub("|".join(volumes), lambda found: str(self._directory_of(volumes[found[0]])), text)

    def _mount(self, container: dict) -> None:
        """Write the files of ConfigMaps and Secrets, or update them as the kubelet does: by one link."""
        for volume in self._volumes(container).values():
            if not (files := self._files_of(volume)):
                continue
            directory = self._directory_of(volume)
            if files == self._mounted.get(directory):
                continue
            self._mounted[directory] = files
            version = Path(tempfile.mkdtemp(prefix="..", dir=directory))
            (source,) = (value for key, value in volume.items() if key != "name")
            for name, content in files.items():
                (version / name).write_text(self._moved(container, content))
                (version / name).chmod(source["defaultMode"])
            (directory / "..new").symlink_to(version)
            (directory / "..new").replace(directory / "..data")
            for name in files.keys() - os.listdir(directory):
                (directory / name).symlink_to(f"..data/{name}")

    def _directory_of(self, volume: dict) -> Path:
        if volume["name"] not in self._directories:
            name = f"{self._metadata['uid']}-{volume['name']}"
            if claim := volume.get("persistentVolumeClaim"):
                name = self._plane.call(f"/persistentvolumeclaims/{claim['claimName']}")["metadata"]["uid"]
            (self._kubelet.directory / name).mkdir(mode=0o700, exist_ok=True)
            self._directories[volume["name"]] = self._kubelet.directory / name
        return self._directories[volume["name"]]

    def _files_of(self, volume: dict) -> dict[str, str]:
        if "configMap" in volume:
            return self._plane.call(f"/configmaps/{volume['configMap']['name']}").get("data", {})
        files = {}
        for source in volume.get("projected", {"sources": [volume]})["sources"]:
            if secret := source.get("secret"):
                name = secret.get("name") or secret["secretName"]
                data = self._plane.call(f"/secrets/{name}").get("data", {})
                assert data or secret.get("optional"), f"the Secret {name} is missing"
                paths = {item["key"]: item["path"] for item in secret.get("items", ())}
                for key in data.keys() & (paths or data).keys():
                    files[paths.get(key, key)] = base64.b64decode(data[key]).decode()
        return files
