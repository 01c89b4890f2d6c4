"""A cluster of real server processes on this machine: for `balsadb demo`, our tests, and yours.

    with LocalCluster(nodes=3) as cluster, BlockingClerk(cluster.servers) as clerk:
        clerk.put("k", "v")
        cluster.kill(cluster.wait_leader())
        assert clerk.get("k") == b"v"

Every node is a `balsadb serve --config` process with its own ports, directory and log file, so it can be
killed, paused or given a full disk. The nodes never outlive their parent: each exits when a pipe from the
parent closes, which the kernel does even if the parent is killed with SIGKILL.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from importlib.util import find_spec
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Self

from balsadb.errors import BalsaError, UsageError
from balsadb.util.address import parse_address

if TYPE_CHECKING:
    from balsadb.client.config.tls import TlsSetting

EXIT_WITH_STDIN = "BALSADB_EXIT_WITH_STDIN"
"""Environment variable that makes `balsadb serve` exit when its standard input closes."""

KEEP_LOGS = "BALSADB_KEEP_LOGS"
"""Environment variable with a directory into which every cluster copies its nodes' logs when it is closed."""

PEER_PORT_OFFSET = 1000
HTTP_PORT_OFFSET = 2000
"""A node's HTTP port is its client port plus this: 9001 for 7001."""

NODES_MAX = 64
FREE_PORTS = range(10_000, 32_000)
"""The range in which free ports are picked.

It is below the ephemeral range, so that no outgoing connection takes the port of a node that is briefly down.
"""

PORT_SHARES = 16
"""Number of disjoint subsets into which `FREE_PORTS` is split, for tests that run in parallel."""

LOG_TAIL_BYTES = 4000
POLL_SECONDS = 0.02
ASK_SECONDS = 0.5
"""Timeout for a status query to one node."""


class ClusterError(BalsaError):
    """A node of a local cluster failed. The message ends with the tail of the node's log file."""


@dataclass(eq=False)
class LocalNode:
    """One server of a local cluster: its addresses, its files, and its process once it is started."""

    id: int
    client_address: str
    peer_address: str
    http_address: str
    data_dir: Path
    config_path: Path
    log_path: Path
    process: subprocess.Popen[bytes] | None = field(default=None, repr=False)
    paused: bool = False

    @property
    def running(self) -> bool:
        """True while the process is alive, even if it is paused."""
        return self.process is not None and self.process.poll() is None

    @property
    def pid(self) -> int | None:
        """The id of the node's current or most recent process; None if it was never started."""
        return self.process.pid if self.process else None

    @property
    def exit_text(self) -> str:
        """How the last process ended, as a phrase for error messages."""
        status = self.process.poll() if self.process else None
        if status is None:
            return "running" if self.process else "not started"
        if status < 0:
            return f"killed by {signal.Signals(-status).name}"
        return f"exited with status {status}"

    def log_tail(self) -> str:
        """Return the last lines of the node's log file."""
        try:
            with open(self.log_path, "rb") as file:
                file.seek(0, os.SEEK_END)
                file.seek(max(0, file.tell() - LOG_TAIL_BYTES))
                return file.read().decode(errors="replace").strip()
        except OSError:
            return ""


class LocalCluster:
    """Servers on this machine, each a process of its own.

    `directory` holds the data, configuration files and logs; an existing cluster in it is reused. By default
    it is a temporary directory, which `close` removes. `base_port` is the first client port, and the peer
    and HTTP ports are 1000 and 2000 above it; by default free ports are picked.

    `settings` go into every node's configuration file (`{"heartbeat-ms": 20}`), and `node_settings[a]` only
    into that of node `a`. `dial[a][b]` makes node `a` reach node `b` at another address, such as a proxy that
    cuts links. `advertise[a]` is the address that clients are given for node `a`. `dial` and `advertise` may
    be changed until the node starts.

    With `password`, clients must authenticate: `Clerk(cluster.servers, password=...)`. The password is stored
    in `password_file`, which only its owner can read. If the settings turn on TLS for the client ports, `tls`
    (as for a Clerk) tells this object how to connect to them.
    """

    def __init__(
        self,
        nodes: int = 3,
        *,
        directory: str | os.PathLike[str] | None = None,
        base_port: int | None = None,
        settings: Mapping[str, object] | None = None,
        dial: Mapping[int, Mapping[int, str]] | None = None,
        advertise: Mapping[int, str] | None = None,
        command: Sequence[str] | None = None,
        password: str | None = None,
        host: str = "127.0.0.1",
        tls: TlsSetting = False,
        node_settings: Mapping[int, Mapping[str, object]] | None = None,
    ) -> None:
        if not 1 <= nodes <= NODES_MAX:
            raise UsageError(f"a local cluster has 1 to {NODES_MAX} nodes, not {nodes}")
        self._process = os.getpid()
        self.settings = dict(settings or {})
        self._password = password
        self.dial = {a: dict((dial or {}).get(a, {})) for a in range(1, nodes + 1)}
        self._ports: set[int] = set()
        """The ports of all nodes that this cluster has ever had."""
        self._joined: dict[int, str] = {}
        """For each node added by `join`, the client address of the member that it joins through."""
        self.shards: dict[str, LocalCluster] = {}
        """The nodes of `start_shard`, by its name."""
        self.advertise = dict(advertise or {})
        self.tls = tls
        self.node_settings = {node: dict(table) for node, table in (node_settings or {}).items()}
        if command is None and find_spec("balsadb.server") is None:
            raise UsageError("only the client is installed here (balsadb-client); servers need balsadb")
        self._command = list(command or (sys.executable, "-P", "-m", "balsadb.cli.serve"))
        self._temporary = directory is None
        self.directory = Path(tempfile.mkdtemp(prefix="balsadb-") if directory is None else directory)
        try:
            self.directory.mkdir(parents=True, exist_ok=True)
            ports = self._ports_of_directory(nodes, base_port) or _choose_ports(nodes, base_port, host)
            self.nodes = {i: self._describe(i, host, *ports[i - 1]) for i in range(1, nodes + 1)}
            self._cluster_text = ",".join(f"{n.id}={n.peer_address}" for n in self.nodes.values())
            named = {
                key.replace("_", "-")
                for table in (self.settings, *self.node_settings.values())
                for key in table
            }
            if "tls-ca" in named and not named & {"peer-secret-file", "peer-tls-cert", "certs", "insecure"}:
                self.settings["peer-secret-file"] = str(
                    self._write_secret("peer-secret", os.urandom(32).hex()).resolve()
                )
            self.password_file = None if password is None else self._write_secret("password", password)
        except OSError as error:
            raise UsageError(f"{self.directory}: {error.strerror or error}") from None

    # -- what there is ------------------------------------------------------------------------------------

    @property
    def servers(self) -> list[str]:
        """Client addresses, for `Clerk(cluster.servers)`."""
        return [node.client_address for node in self.nodes.values()]

    @property
    def running(self) -> list[LocalNode]:
        """The nodes whose process is alive and not paused."""
        return [node for node in self.nodes.values() if node.running and not node.paused]

    def leader(self) -> int | None:
        """Return the id of the node that claims leadership in the highest term, or None."""
        claims = []
        # Also ask nodes without a child process: a user may have restarted one by hand.
        for node in self.nodes.values():
            facts = {} if node.paused else _raft_facts(node.client_address, self._password, self.tls)
            if facts.get("raft_role") == "leader":
                claims.append((int(facts.get("raft_term", 0)), node.id))
        return max(claims)[1] if claims else None

    # -- processes ----------------------------------------------------------------------------------------

    def start(self, node_id: int | None = None) -> None:
        """Start one node, or all that are not running. Returns at once; see `wait_ready`."""
        chosen = [n for n in self._chosen(node_id) if not n.running]
        for node in chosen:
            for address in (node.client_address, node.peer_address, node.http_address):
                if not is_free(*parse_address(address)):
                    raise UsageError(
                        f"{address} is taken, and node {node.id} needs it; choose another base port"
                    )
        for node in chosen:
            self._forget_process(node)  # close the pipe to the node's previous process, if any
            self._start(node)

    def join(self, node_id: int, through: int | None = None) -> LocalNode:
        """Start a new node that joins the cluster through a running one. Returns at once; see `wait_ready`.

        The node asks to be added as a member. `through` is the id of the running node; later restarts don't
        need that node.
        """
        if node_id in self.nodes:
            raise UsageError(f"there is a node {node_id} already")
        guide = self.nodes[through] if through is not None else self.running[0]
        host = parse_address(guide.client_address)[0]
        # The ports of a stopped or forgotten node are free too, but it may come back.
        ports = [port for port in free_ports(3 + len(self._ports), host) if port not in self._ports]
        self.nodes[node_id] = node = self._describe(node_id, host, ports[0], ports[1], ports[2])
        self._joined[node_id] = guide.client_address
        self.dial[node_id] = {}
        self._start(node)
        return node

    def start_shard(self, name: str, nodes: int = 3, *, base_port: int | None = None) -> LocalCluster:
        """Start nodes that wait for `balsadb shard split NAME`. Returns at once; see `wait_ready`.

        They are closed with this cluster. Their numbers in the result are not their ids.
        """
        host = parse_address(self.servers[0])[0]
        shard = self.shards[name] = LocalCluster(
            nodes,
            directory=self.directory / f"shard-{name}",
            base_port=base_port,
            settings={
                **self.settings,
                "shard": name,
                "join": (self.running or [*self.nodes.values()])[0].client_address,
            },
            command=self._command,
            password=self._password,
            host=host,
            tls=self.tls,
        )
        shard.start()
        return shard

    def forget(self, node_id: int) -> None:
        """Kill a node that was removed from the cluster, and drop it from `nodes`."""
        self.kill(node_id)
        del self.nodes[node_id]

    def stop(self, node_id: int | None = None, timeout: float = 15.0) -> None:
        """Stop one node, or all, gracefully with SIGTERM, and wait for them to exit."""
        chosen = [n for n in self._chosen(node_id) if n.running]
        for node in chosen:
            self._signal(node, signal.SIGTERM)
            self._signal(node, signal.SIGCONT)
        deadline = time.monotonic() + timeout
        for node in chosen:
            assert node.process is not None
            try:
                node.process.wait(max(0.0, deadline - time.monotonic()))
            except subprocess.TimeoutExpired:
                self.kill(node.id)
                raise self._error(
                    node, f"did not stop within {timeout:g} s of SIGTERM and was killed"
                ) from None
            self._forget_process(node)

    def kill(self, node_id: int | None = None) -> None:
        """Kill one node, or all, with SIGKILL, and wait until the process is gone."""
        for node in self._chosen(node_id):
            if node.running:
                assert node.process is not None
                self._signal(node, signal.SIGKILL)
                node.process.wait()
            self._forget_process(node)

    def pause(self, node_id: int) -> None:
        """Freeze a node with SIGSTOP. Its connections stay open but silent."""
        self._signal(self.nodes[node_id], signal.SIGSTOP)
        self.nodes[node_id].paused = True

    def resume(self, node_id: int) -> None:
        """Resume a paused node with SIGCONT."""
        self._signal(self.nodes[node_id], signal.SIGCONT)
        self.nodes[node_id].paused = False

    def restart(self, node_id: int) -> None:
        """Kill a node and start it again on the same data."""
        self.kill(node_id)
        self.start(node_id)

    # -- waiting ------------------------------------------------------------------------------------------

    def wait_ready(self, timeout: float = 60.0) -> None:
        """Wait until every started node serves clients. The default timeout allows for a busy machine."""
        waiting = [node for node in self.nodes.values() if node.process and not node.paused]

        def ready() -> bool:
            for node in list(waiting):
                if not node.running:
                    raise self._error(node, node.exit_text)
                if _is_ready(node.http_address):
                    waiting.remove(node)
            return not waiting

        if not _poll(ready, timeout):
            raise self._error(waiting[0], f"is not ready after {timeout:g} s")

    def wait_leader(self, timeout: float = 30.0, other_than: int | None = None) -> int:
        """Wait until a node, other than `other_than`, is the leader, and return its id."""
        found: list[int] = []

        def led() -> bool:
            leader = self.leader()
            if leader is not None and leader != other_than:
                found.append(leader)
            return bool(found)

        if not _poll(led, timeout):
            tails = "\n".join(f"--- node {n.id}: {n.exit_text}\n{n.log_tail()}" for n in self.nodes.values())
            raise ClusterError(f"no leader after {timeout:g} s\n{tails}")
        return found[0]

    # -- the whole ----------------------------------------------------------------------------------------

    def close(self) -> None:
        """Kill all nodes, and remove the directory if it is temporary. Safe to call twice.

        Does nothing in a forked child of the process that created the cluster.
        """
        if os.getpid() != self._process:
            return
        for shard in self.shards.values():
            shard.close()
        self.kill()
        if kept := os.environ.get(KEEP_LOGS):
            self._copy_logs(Path(kept, f"{self.directory.name}-{self._process}-{id(self):x}"))
        if self._temporary:
            shutil.rmtree(self.directory, ignore_errors=True)

    def __enter__(self) -> Self:
        try:
            self.start()
            self.wait_ready()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    # -- parts --------------------------------------------------------------------------------------------

    def _chosen(self, node_id: int | None) -> list[LocalNode]:
        return list(self.nodes.values()) if node_id is None else [self.nodes[node_id]]

    def _copy_logs(self, target: Path) -> None:
        for log in self.directory.glob("node-*.log"):
            with contextlib.suppress(OSError):  # the directory must be removed in any case
                target.mkdir(parents=True, exist_ok=True)
                shutil.copy(log, target)

    def _describe(self, node_id: int, host: str, client: int, peer: int, http: int) -> LocalNode:
        stem = self.directory / f"node-{node_id}"
        self._ports |= {client, peer, http}
        return LocalNode(
            id=node_id,
            client_address=f"{host}:{client}",
            peer_address=f"{host}:{peer}",
            http_address=f"{host}:{http}",
            data_dir=stem,
            config_path=stem.with_suffix(".toml"),
            log_path=stem.with_suffix(".log"),
        )

    def _ports_of_directory(self, nodes: int, base_port: int | None) -> list[tuple[int, int, int]] | None:
        """Return the ports that the directory's existing cluster must keep; None if there is no cluster."""
        files = sorted(self.directory.glob("node-*.toml"), key=lambda p: (len(p.name), p.name))
        if not files:
            return None
        # Read the nodes' configuration files with the server's parser, since a user may have edited them.
        from balsadb.server.config import read_config_file

        tables = [read_config_file(file) for file in files]
        ports = [
            tuple(parse_address(str(t.get(key)), key)[1] for key in ("listen", "peer_listen", "http_listen"))
            for t in tables
        ]
        if len(ports) != nodes:
            raise UsageError(f"{self.directory} holds a cluster of {len(ports)} nodes, not {nodes}")
        if base_port not in (None, ports[0][0]):
            raise UsageError(f"{self.directory} holds a cluster at base port {ports[0][0]}, not {base_port}")
        return [(client, peer, http) for client, peer, http in ports]

    def _write_secret(self, name: str, secret: str) -> Path:
        path = self.directory / name
        path.unlink(missing_ok=True)
        with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w", encoding="utf-8") as file:
            file.write(secret + "\n")
        return path

    def _write_config(self, node: LocalNode) -> None:
        table: dict[str, object] = {
            "id": node.id,
            "data-dir": str(node.data_dir.resolve()),
            "listen": node.client_address,
            "peer-listen": node.peer_address,
            "http-listen": node.http_address,
            "dial": [f"{peer}={address}" for peer, address in sorted(self.dial[node.id].items())],
            **({"advertise": self.advertise[node.id]} if node.id in self.advertise else {}),
            **({} if self.password_file is None else {"password-file": str(self.password_file.resolve())}),
            **self.settings,
            **self.node_settings.get(node.id, {}),
        }
        if "shard" in table:
            del table["id"]
        elif node.id in self._joined:
            table["join"] = self._joined[node.id]
        else:
            table["cluster"] = self._cluster_text
        # A JSON number, string or list of strings is also valid TOML.
        lines = [f"{key} = {json.dumps(value)}\n" for key, value in table.items()]
        node.config_path.write_text("".join(lines))

    def _start(self, node: LocalNode) -> None:
        self._write_config(node)
        # Don't pass on the caller's BALSADB_* variables, which are meant for another server or a client.
        environment = {k: v for k, v in os.environ.items() if not k.startswith("BALSADB_")}
        environment[EXIT_WITH_STDIN] = "1"
        with open(node.log_path, "ab") as log:
            node.process = subprocess.Popen(
                [*self._command, "--config", str(node.config_path)],
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                env=environment,
                # A separate process group keeps Ctrl-C from reaching the nodes; the parent stops them.
                process_group=0,
            )
        node.paused = False

    def _signal(self, node: LocalNode, number: signal.Signals) -> None:
        if node.process is not None:
            node.process.send_signal(number)

    def _forget_process(self, node: LocalNode) -> None:
        node.paused = False
        if node.process is not None and node.process.stdin is not None:
            node.process.stdin.close()

    def _error(self, node: LocalNode, what: str) -> ClusterError:
        return ClusterError(f"node {node.id} {what}; the end of its log {node.log_path}:\n{node.log_tail()}")


def _choose_ports(nodes: int, base_port: int | None, host: str) -> list[tuple[int, int, int]]:
    if base_port is None:
        free = iter(free_ports(3 * nodes, host))
        return [(next(free), next(free), next(free)) for _ in range(nodes)]
    if nodes > PEER_PORT_OFFSET or not 1 <= base_port <= 65_535 - HTTP_PORT_OFFSET - nodes:
        raise UsageError(f"base port {base_port} leaves no room for {nodes} nodes below port 65536")
    return [(p, p + PEER_PORT_OFFSET, p + HTTP_PORT_OFFSET) for p in range(base_port, base_port + nodes)]


def free_ports(count: int, host: str = "127.0.0.1") -> list[int]:
    """Return random ports that are free now.

    A port is returned again only after all others, because its first caller may not have bound it yet.
    """
    ports = _own_ports(os.environ.get("PYTEST_XDIST_WORKER", ""))
    drawn = itertools.islice(_shuffled_cycle(ports, os.getpid()), len(ports))
    return list(itertools.islice((port for port in drawn if is_free(host, port)), count))


_port_cycles: dict[tuple[range, int], Iterator[int]] = {}


def _shuffled_cycle(ports: range, pid: int) -> Iterator[int]:
    """Return the order in which a process picks ports. `pid` gives a forked process an order of its own."""
    if (ports, pid) not in _port_cycles:
        # Use SystemRandom, so that tests that seed the global generator don't pick the same ports.
        order = random.SystemRandom().sample(ports, len(ports))
        _port_cycles.setdefault((ports, pid), itertools.cycle(order))  # another thread may have been quicker
    return _port_cycles[ports, pid]


def _own_ports(worker: str) -> range:
    """Return the range of ports to pick from, which is disjoint for each pytest-xdist worker.

    Otherwise a worker could take the port of another worker's node while that node is briefly down.
    """
    number = worker.removeprefix("gw")
    return FREE_PORTS[int(number) % PORT_SHARES :: PORT_SHARES] if number.isdigit() else FREE_PORTS


def is_free(host: str, port: int) -> bool:
    """Tell whether a server could listen on this address."""
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
        # Set SO_REUSEADDR as servers do, so that old connections in TIME_WAIT don't count as use of the port.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((host, port))
        except OSError:
            return False
        return True


def _is_ready(http_address: str) -> bool:
    try:
        with socket.create_connection(parse_address(http_address), ASK_SECONDS) as connection:
            connection.settimeout(ASK_SECONDS)
            connection.sendall(b"GET /readyz HTTP/1.0\r\n\r\n")
            return b" 200 " in connection.recv(64)
    except OSError:
        return False


def _raft_facts(client_address: str, password: str | None = None, tls: TlsSetting = None) -> dict[str, str]:
    from balsadb.client.config.credentials import make_credentials
    from balsadb.client.tools.ask import ask, parse_info
    from balsadb.errors import ClientError, ProtocolError

    try:
        credentials = make_credentials(None, password)
        return parse_info(ask(parse_address(client_address), ["INFO", "raft"], ASK_SECONDS, credentials, tls))
    except ClientError, ProtocolError:
        return {}


def _poll(condition: Callable[[], bool], timeout: float) -> bool:
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() >= deadline:
            return False
        time.sleep(POLL_SECONDS)
    return True
