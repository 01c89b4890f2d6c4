"""The systems that are compared: our cluster, an etcd cluster, one Redis, and Valkey with replicas.

Each can be paused (`sleep`) so that it uses no CPU while another is measured. `wake` resumes it and returns
only when it serves again, because a cluster may first have to elect a leader.
"""

from __future__ import annotations

import json
import time
import urllib.request
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from pathlib import Path
from signal import SIGCONT, SIGSTOP
from types import TracebackType
from typing import Self

import balsadb
from harness import (
    Server,
    answers,
    cpu_seconds,
    free_ports,
    pack_command,
    require_program,
    resp_calls,
    run_output,
)
from kit.waiting import wait_until
from lan import Lan, LanCluster
from restarted import RestartedCluster

START_SECONDS = 60.0
SETTLED_SECONDS = 0.5
"""A leader counts as stable once it has led for this long after all nodes were resumed."""
REST_SECONDS = 3.0
REST_SHARE_MAX = 0.15
"""The nodes count as idle when together they use less than this share of a CPU for REST_SECONDS."""
REST_SECONDS_MAX = 300.0


class System(ABC):
    """One system under test; a context manager that starts it and always ends it."""

    name: str
    version: str
    durability: str
    """The system's durability guarantee for an acknowledged write."""

    @abstractmethod
    def start(self) -> None:
        """Start the processes and wait until they serve."""

    @abstractmethod
    def close(self) -> None:
        """End every process, paused ones too."""

    @abstractmethod
    def sleep(self) -> None:
        """Pause every process with SIGSTOP."""

    @abstractmethod
    def wake(self) -> None:
        """Resume every process, and wait until the system serves."""

    @abstractmethod
    def pids(self) -> dict[str, list[int]]:
        """Return process ids by role: "leader", "follower"."""

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


class Ours(System):
    """Three restarted nodes of BalsaDB, each a process with default settings unless others are given."""

    name = "BalsaDB"
    durability = "fdatasync has returned on a majority of 3 nodes"

    def __init__(
        self,
        directory: Path,
        nodes: int = 3,
        settings: Mapping[str, object] | None = None,
        command: Sequence[str] | None = None,
        lan: Lan | None = None,
    ) -> None:
        self.version = balsadb.__version__
        if lan is None:
            self.cluster = RestartedCluster(nodes, directory=directory, settings=settings, command=command)
        else:
            self.cluster = LanCluster(lan, directory, settings=settings, command=command)

    def start(self) -> None:
        self.cluster.__enter__()
        self._settle()

    def close(self) -> None:
        self.cluster.close()

    def sleep(self) -> None:
        for node_id in self.cluster.nodes:
            self.cluster.pause(node_id)

    def wake(self) -> None:
        for node_id in self.cluster.nodes:
            self.cluster.resume(node_id)
        self._settle()

    def pids(self) -> dict[str, list[int]]:
        leader = self.leader()
        found: dict[str, list[int]] = {"leader": [], "follower": []}
        for node in self.cluster.nodes.values():
            if node.pid is not None:
                found["leader" if node.id == leader else "follower"].append(node.pid)
        return found

    def leader(self) -> int:
        """Return the id of the leader, waiting for one if need be."""
        return self.cluster.wait_leader(START_SECONDS)

    def leader_address(self) -> str:
        """Return the leader's client address."""
        return self.cluster.nodes[self.leader()].client_address

    def rest(self) -> None:
        """Wait until the nodes are idle. After many writes, RocksDB compaction continues for a while."""

        def resting() -> bool:
            pids = [pid for some in self.pids().values() for pid in some]
            before, began = sum(map(cpu_seconds, pids)), time.monotonic()
            time.sleep(REST_SECONDS)
            return sum(map(cpu_seconds, pids)) - before < REST_SHARE_MAX * (time.monotonic() - began)

        wait_until(resting, REST_SECONDS_MAX, "our nodes to have nothing left to do")

    def _settle(self) -> None:
        def settled() -> bool:
            before = self.leader()
            time.sleep(SETTLED_SECONDS)
            serving = all(answers(a, "SET", "settled", "yes") for a in self.cluster.servers)
            return serving and self.leader() == before

        wait_until(settled, START_SECONDS, "our cluster to settle on a leader")


class Etcd(System):
    """Three members of etcd with default settings."""

    name = "etcd"
    durability = "fdatasync has returned on a majority of 3 members"

    def __init__(self, directory: Path, nodes: int = 3, lan: Lan | None = None) -> None:
        program = require_program("etcd", "etcd-server")
        self.version = run_output([program, "--version"], 10.0).split()[2]
        ports = free_ports(2 * nodes)
        hosts = ["127.0.0.1"] * nodes if lan is None else lan.hosts
        self.endpoints = [f"{host}:{port}" for host, port in zip(hosts, ports[:nodes], strict=True)]
        peers = [f"http://{host}:{port}" for host, port in zip(hosts, ports[nodes:], strict=True)]
        names = [f"member{i + 1}" for i in range(nodes)]
        cluster = ",".join(f"{name}={peer}" for name, peer in zip(names, peers, strict=True))
        self.servers = []
        for number, (name, endpoint, peer) in enumerate(zip(names, self.endpoints, peers, strict=True), 1):
            command = [] if lan is None else lan.inside(number)
            command += [program, "--name", name, "--data-dir", str(directory / name / "data")]
            command += ["--listen-client-urls", f"http://{endpoint}"]
            command += ["--advertise-client-urls", f"http://{endpoint}"]
            command += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
            command += ["--initial-cluster", cluster, "--initial-cluster-state", "new"]
            self.servers.append(Server(f"etcd {name}", command, directory / name))

    def start(self) -> None:
        for server in self.servers:
            server.start()
        self.settle()

    def close(self) -> None:
        for server in self.servers:
            server.kill()

    def sleep(self) -> None:
        for server in self.servers:
            server.signal(SIGSTOP)

    def wake(self) -> None:
        for server in self.servers:
            server.signal(SIGCONT)
        self.settle()

    def pids(self) -> dict[str, list[int]]:
        leader = self.leader()
        pids = [server.pid for server in self.servers]
        return {
            "leader": [pid for i, pid in enumerate(pids) if i == leader],
            "follower": [pid for i, pid in enumerate(pids) if i != leader],
        }

    def leader(self) -> int | None:
        """Return which member leads, by its position, if all members that answer agree on it."""
        claims: set[str] = set()
        members: dict[str, int] = {}
        for position, endpoint in enumerate(self.endpoints):
            status = _status(endpoint)
            if status is None:
                continue
            members[status["member_id"]] = position
            claims.add(status["leader"])
        return members.get(claims.pop()) if len(claims) == 1 else None

    def settle(self, members: int | None = None) -> int:
        """Wait until that many members (default: all) know one leader, and still do half a second later."""
        found: list[int] = []

        def settled() -> bool:
            for server in self.servers:
                server.check()
            answering = sum(1 for endpoint in self.endpoints if _status(endpoint) is not None)
            before = self.leader()
            if before is None or answering < (members or len(self.servers)):
                return False
            time.sleep(SETTLED_SECONDS)
            found[:] = [before]
            return self.leader() == before

        wait_until(settled, START_SECONDS, "etcd to settle on a leader")
        return found[0]


def _status(endpoint: str) -> dict[str, str] | None:
    """Return an etcd member's id and that of its leader ("0" if none), or None if it does not answer."""
    request = urllib.request.Request(f"http://{endpoint}/v3/maintenance/status", b"{}")
    try:
        with urllib.request.urlopen(request, timeout=1.0) as response:
            answer = json.load(response)
    except OSError, ValueError:
        return None
    return {"member_id": answer["header"]["member_id"], "leader": answer.get("leader", "0")}


def _redis_version(program: str) -> str:
    words = run_output([program, "--version"], 10.0).split()
    return next((w.removeprefix("v=") for w in words if w.startswith("v=")), "unknown")


def _redis_server(
    program: str, directory: Path, lan: Lan | None, number: int, port: int
) -> tuple[str, Server]:
    """Return the address and the process, not yet started, of a Redis or Valkey that syncs every write."""
    host, before = ("127.0.0.1", []) if lan is None else (lan.hosts[number - 1], lan.inside(number))
    command = [*before, program, "--port", str(port), "--bind", host, "--protected-mode", "no"]
    command += ["--dir", str(directory)]
    command += ["--appendonly", "yes", "--appendfsync", "always", "--save", ""]
    # An AOF rewrite during a measurement would be counted as the cost of the writes.
    command += ["--auto-aof-rewrite-percentage", "0"]
    return f"{host}:{port}", Server(Path(program).name, command, directory)


class Redis(System):
    """A single Redis server with `appendfsync always`, and no replication."""

    name = "Redis"
    durability = "fsync has returned on the one server (appendfsync always)"

    def __init__(self, directory: Path, lan: Lan | None = None) -> None:
        program = require_program("redis-server", "redis-server")
        self.version = _redis_version(program)
        self.address, self.server = _redis_server(program, directory, lan, 1, *free_ports(1))

    def start(self) -> None:
        self.server.start()
        self._serve()

    def close(self) -> None:
        self.server.kill()

    def sleep(self) -> None:
        self.server.signal(SIGSTOP)

    def wake(self) -> None:
        self.server.signal(SIGCONT)
        self._serve()

    def pids(self) -> dict[str, list[int]]:
        return {"leader": [self.server.pid], "follower": []}

    def _serve(self) -> None:
        def serving() -> bool:
            self.server.check()
            return answers(self.address, "SET", "settled", "yes")

        wait_until(serving, START_SECONDS, "redis-server to serve")


class Valkey(System):
    """A Valkey primary with two replicas, all with `appendfsync always`.

    Clients send `WAIT 1 0` behind each write. Reads at the primary are not linearizable: it asks no other
    server whether it has been replaced, and it returns writes that no replica has yet.
    """

    name = "Valkey"
    durability = "fsync has returned on the primary, and one of its 2 replicas has the write (WAIT 1 0)"

    def __init__(self, program: str, directory: Path, lan: Lan | None = None) -> None:
        program = str(Path(require_program(program, "valkey-server")).absolute())
        self.version = _redis_version(program)
        made = [
            _redis_server(program, directory / f"server{number}", lan, number, port)
            for number, port in enumerate(free_ports(3), 1)
        ]
        self.address = made[0][0]
        self.servers = [server for _, server in made]
        for server in self.servers:
            # The servers are paused for minutes, which must not cause a full resynchronization.
            server.command += ["--repl-timeout", "86400", "--repl-diskless-sync-delay", "0"]
        for server in self.servers[1:]:
            server.command += ["--replicaof", *self.address.split(":")]

    def start(self) -> None:
        for server in self.servers:
            server.start()
        self._serve()

    def close(self) -> None:
        for server in self.servers:
            server.kill()

    def sleep(self) -> None:
        for server in self.servers:
            server.signal(SIGSTOP)

    def wake(self) -> None:
        for server in self.servers:
            server.signal(SIGCONT)
        self._serve()

    def pids(self) -> dict[str, list[int]]:
        primary, *replicas = [server.pid for server in self.servers]
        return {"leader": [primary], "follower": replicas}

    def _serve(self) -> None:
        def replicating() -> bool:
            for server in self.servers:
                server.check()
            commands = [pack_command("SET", "settled", "yes"), pack_command("WAIT", "2", "500")]
            return answers(self.address, "PING") and resp_calls(self.address, commands, START_SECONDS)[1] == 2

        wait_until(replicating, START_SECONDS, "both replicas of Valkey to follow")
