"""Stands in for the kubelet: runs the commands, probes and hooks of pods as processes in network namespaces.

A volume is a directory, whose path replaces the mount path in commands, variables and mounted settings. An
image is a directory in PATH. Users, resource limits, services and network policies are not enforced.
"""

from __future__ import annotations

import base64
import contextlib
import os
import re
import subprocess
import threading
import time
from collections.abc import Mapping
from pathlib import Path

from deploy.kubernetes.control_plane import ControlPlane
from e2e.network import Network

DESK = "desk"
"""The machine of all pods that have no host name."""
PAUSE_SECONDS = 0.5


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

    def close(self) -> None:
        self.stopped.set()
        self._thread.join()
        for pod in self.pods.values():
            pod.join()

    def _follow(self) -> None:
        while not self.stopped.wait(PAUSE_SECONDS):
            for manifest in self.plane.call("/pods")["items"]:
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
        self._processes: list[subprocess.Popen] = []
        self.is_deleted = self.is_ready = False
        self.image = self._spec["containers"][0]["image"]

    def kill(self) -> None:
        for process in self._processes:
            process.kill()

    def run(self) -> None:
        binding = {"metadata": {"name": self.name}, "target": {"name": "machine"}}
        self._plane.call(f"/pods/{self.name}/binding", "POST", binding)
        try:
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
        host = "127.0.0.1" if self._host == DESK else self._host
        url = f"{probe['scheme'].lower()}://{host}:{ports.get(probe['port'], probe['port'])}{probe['path']}"
        line = self._kubelet.network.machines[DESK].inside("curl", "-fs", "--noproxy", "*", "-m", "2", url)
        return subprocess.run(line, capture_output=True).returncode == 0

    def _start(self, container: dict) -> subprocess.Popen:
        mounts = [mount for mount in container.get("volumeMounts", ()) if mount["mountPath"] != "/tmp"]
        volumes = {volume["name"]: volume for volume in self._spec.get("volumes", ())}
        paths = {mount["mountPath"]: self._directory_of(volumes[mount["name"]]) for mount in mounts}

        def moved(text: str) -> str:
            return re.sub("|".join(paths), lambda found: str(paths[found[0]]), text) if paths else text

        for mount in mounts:
            for name, content in self._files_of(volumes[mount["name"]]).items():
                (paths[mount["mountPath"]] / name).write_text(moved(content))
        environment = {"PATH": f"{self._kubelet.images[container['image']]}:{os.environ['PATH']}"}
        for variable in container.get("env", ()):
            value = variable.get("value") or self._field(variable["valueFrom"]["fieldRef"]["fieldPath"])
            expanded = re.sub(r"\$\((\w+)\)", lambda found: environment[found[1]], value)
            environment[variable["name"]] = moved(expanded)
        line = self._kubelet.network.machines[self._host].inside(*map(moved, container["command"]))
        with open(self._kubelet.directory / f"{self.name}.log", "ab") as log:
            self._processes.append(subprocess.Popen(line, stdout=log, stderr=log, env=environment))
        return self._processes[-1]

    def _field(self, path: str) -> str:
        label = re.fullmatch(r"metadata\.labels\['(.*)'\]", path)
        return self._metadata["labels"][label[1]] if label else self._metadata[path.removeprefix("metadata.")]

    def _directory_of(self, volume: dict) -> Path:
        name = f"{self._metadata['uid']}-{volume['name']}"
        if claim := volume.get("persistentVolumeClaim"):
            name = self._plane.call(f"/persistentvolumeclaims/{claim['claimName']}")["metadata"]["uid"]
        (self._kubelet.directory / name).mkdir(mode=0o700, exist_ok=True)
        return self._kubelet.directory / name

    def _files_of(self, volume: dict) -> dict[str, str]:
        if "configMap" in volume:
            return self._plane.call(f"/configmaps/{volume['configMap']['name']}")["data"]
        if "secret" not in volume:
            return {}
        data = self._plane.call(f"/secrets/{volume['secret']['secretName']}")["data"]
        items = volume["secret"].get("items") or [{"key": key, "path": key} for key in data]
        return {item["path"]: base64.b64decode(data[item["key"]]).decode() for item in items}
