"""Settles the ports of each shard's node, and records them for later starts."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from balsadb.daemon.event_log import event_log
from balsadb.errors import StorageError, UsageError
from balsadb.server.config import ServeConfig
from balsadb.server.peers.client_ports import ClientPorts
from balsadb.service import addresses, configs, ports
from balsadb.storage.directory import service as directory
from balsadb.storage.directory.service import Offsets
from balsadb.storage.io.files import OsFiles
from balsadb.testing import is_free

PAUSE_SECONDS: Final = 0.5


class Placement:
    """A node that has run before starts at once. Any other waits until home tells which ports are in use."""

    def __init__(self, service: ServeConfig, client_ports: ClientPorts) -> None:
        """Read the data directory. Raises UsageError if two of its nodes would share a port."""
        self._service = service
        self._client_ports = client_ports
        self._recorded = directory.read_offsets(service.data_dir)
        known = dict(self._recorded)
        for name in set(directory.shards_with_data(service.data_dir)) - known.keys():
            if member := addresses.stored_member(directory.shard_path(service.data_dir, name)):
                known[name] = ports.offsets_of(service, member)
        self._known = ports.with_given_ports(service, known)
        self._running = {name: one for name, one in self._known.items() if name in service.shards}
        for name in self._running:
            if clash := ports.find_clash(service, name, self._running):
                raise UsageError(f"--shards: {name} can't have its ports, because {clash}")
        self.waiting = {name: "" for name in service.shards if name not in known}
        """The shards that have no ports yet, each with the reason."""

    async def run(self, start: Callable[[ServeConfig], None]) -> None:
        """Call `start` for each shard's node, as soon as it has its ports."""
        service = self._service
        self._record()
        for name, offsets in self._running.items():
            start(configs.of_shard(service, name, offsets))
        while self.waiting:
            layout = await addresses.ask_for_layout(service, self._client_ports)
            chosen = ports.choose(service, self._known, layout)
            for name in sorted(self.waiting):
                if name not in chosen:
                    self._wait(name, f"waiting until home serves at {service.advertise}")
                elif clash := await asyncio.to_thread(self._find_clash, name, chosen[name]):
                    self._wait(name, f"{clash}; choose other ports with {name}=PORT in --shards")
                else:
                    self._known[name] = self._running[name] = chosen[name]
                    self._record()
                    del self.waiting[name]
                    start(configs.of_shard(service, name, chosen[name]))
            await asyncio.sleep(PAUSE_SECONDS)

    def _find_clash(self, name: str, offsets: Offsets) -> str | None:
        """Check a new node's ports, since it joins its cluster under them before it opens them."""
        if clash := ports.find_clash(self._service, name, self._running | {name: offsets}):
            return clash
        taken = [port for host, port in configs.listeners(self._service, offsets) if not is_free(host, port)]
        return f"port {taken[0]} is in use" if taken else None

    def _wait(self, name: str, reason: str) -> None:
        if self.waiting[name] != reason:
            self.waiting[name] = reason
            event_log.say("not-added-yet", "warning", shard=name, message=reason)

    def _record(self) -> None:
        if self._known != self._recorded:
            try:
                directory.write_offsets(self._service.data_dir, self._known, OsFiles())
                self._recorded = dict(self._known)
            except StorageError as error:
                event_log.caution(f"the next start must find the shards' ports again: {error}")
