"""Undoes what a test has changed on a shared `LocalCluster`, for the pytest fixtures.

The cluster returns to its state from before the test, not to the defaults. So what a fixture of a wider scope
has set up stays.

* Restored: `CONFIG SET` for the cluster, a node or a database; the change feed; ACL users; functions.
* Cleared, whoever left them: loaded scripts, the slow log, `LATENCY`, `ACL LOG`, the statistics of `INFO`.
* A `CLIENT PAUSE` is ended.
* A blocked command, on a connection that the test opened, returns as if it had timed out.
* A new subscriber or monitor is disconnected. The test must close it if its client reconnects, as the Clerk
  does.
* A node that is killed, stopped or paused runs again.
* After a failed login that node restarts, so that failures never add up to a lockout.
* If the test left other members, or other `settings` of the `LocalCluster`, a new, empty cluster starts at
  the same addresses.

Idle connections stay open, and sessions stay until they expire. Nothing is undone if the test gets
`balsadb_cluster` only through `request.getfixturevalue`.
"""

from __future__ import annotations

import copy
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any, Final

from balsadb.client.config.credentials import make_credentials
from balsadb.client.protocol.encoding import Word, to_python
from balsadb.client.protocol.error_classes import ErrorClass, judge
from balsadb.client.tools.ask import SyncConnection, pairs, parse_info
from balsadb.errors import ClientError, CommandError
from balsadb.kv.state.memory_limits import DATABASE_SETTINGS
from balsadb.testing import POLL_SECONDS, LocalCluster, LocalNode
from balsadb.util.address import parse_address
from balsadb.util.password_file import read_password_file

RETRY_SECONDS: Final = 60.0
"""How long a command is retried, for example during an election. It allows for a busy machine."""

type Connections = dict[tuple[str, str], bool]
"""For the id and address of each client connection, whether it subscribes or monitors."""


@contextmanager
def isolated(cluster: LocalCluster) -> Iterator[None]:
    """Undo on exit what has changed in the cluster, except its keys.

    Does nothing if the state can't be read on entry, as when a fixture has stopped a majority of the nodes.
    """
    snapshot = None
    if 2 * len(cluster.running) > len(cluster.nodes):
        with suppress(ClientError):
            snapshot = _Snapshot(cluster)
    try:
        yield
    finally:
        if snapshot is not None:
            snapshot.restore()


class _Admin:
    """A connection to one node that retries its commands. They must be idempotent."""

    def __init__(self, cluster: LocalCluster, node: LocalNode) -> None:
        password = cluster.password_file and read_password_file(str(cluster.password_file))
        self._credentials = make_credentials(None, password) if password else None
        self._node = node
        self._address, self._tls = parse_address(node.client_address), cluster.tls
        self._connection: SyncConnection | None = None

    def __call__(self, *command: Word) -> Any:
        deadline = time.monotonic() + RETRY_SECONDS
        while True:
            try:
                if self._connection is None:
                    self._connection = SyncConnection(
                        self._address, RETRY_SECONDS, self._credentials, self._tls
                    )
                return to_python(self._connection.ask(command, deadline))
            except ClientError as error:
                self.close()
                if not (_is_transient(error) and self._node.running) or time.monotonic() > deadline:
                    raise
                time.sleep(POLL_SECONDS)

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def catch_up(self) -> None:
        """Wait until the node has applied every acknowledged write, by a linearizable read."""
        self("DBSIZE")

    def settings(self) -> dict[str, bytes]:
        self.catch_up()
        return pairs(self("CONFIG", "GET", "*", *DATABASE_SETTINGS))  # `*` omits those that were never set

    def configure(self, name: str, value: bytes) -> None:
        if name == "notify-keyspace-events":
            self("CONFIG.EVENTS", value)  # CONFIG SET would leave the flag `d` on, which `A` includes
        else:
            self("CONFIG", "SET", name, value)

    def connections(self) -> Connections:
        lines = self("CLIENT", "LIST").decode(errors="replace").splitlines()
        rows = [dict(field.partition("=")[::2] for field in line.split(" ")) for line in lines]
        return {(row["id"], row["addr"]): "P" in row["flags"] or "O" in row["flags"] for row in rows}

    def users(self) -> dict[bytes, list[bytes]]:
        return {name: rules for _, name, *rules in (line.split(b" ") for line in self("ACL", "LIST"))}

    def members(self) -> set[tuple[int, bytes]]:
        return {(member["id"], member["peer_address"]) for member in map(pairs, self("RAFT", "MEMBERS"))}

    def has_failed_logins(self) -> bool:
        return parse_info(self("INFO", "stats")).get("acl_access_denied_auth", "0") != "0"


def _is_transient(error: ClientError) -> bool:
    if not isinstance(error, CommandError):
        return True
    return judge(str(error).encode()) in (ErrorClass.NOT_APPLIED, ErrorClass.OPEN)


@dataclass(frozen=True)
class _NodeState:
    settings: dict[str, bytes]
    connections: Connections


class _Snapshot:
    """The state of a cluster before a test."""

    def __init__(self, cluster: LocalCluster) -> None:
        self._cluster = cluster
        self._nodes = dict(cluster.nodes)
        self._options = copy.deepcopy(_options(cluster))
        with self._admins(cluster.running) as admins:
            self._states = {
                node: _NodeState(admin.settings(), admin.connections()) for node, admin in admins.items()
            }
            first = next(iter(admins.values()))
            self._members, self._users = first.members(), first.users()
            self._functions = first("FUNCTION", "DUMP")

    @contextmanager
    def _admins(self, nodes: list[LocalNode]) -> Iterator[dict[LocalNode, _Admin]]:
        admins = {node: _Admin(self._cluster, node) for node in nodes}
        try:
            yield admins
        finally:
            for admin in admins.values():
                admin.close()

    def restore(self) -> None:
        if not self._restore_processes():
            self._rebuild()
        with self._admins(list(self._states)) as admins:
            for node, admin in admins.items():
                _release_connections(admin, self._states[node].connections)
                admin("CLIENT", "UNPAUSE")
            # Settings go before users and functions, which a memory limit could refuse.
            for node, admin in admins.items():
                now = admin.settings()
                for name, value in self._states[node].settings.items():
                    if now[name] != value:
                        admin.configure(name, value)
            self._restore_replicated(next(iter(admins.values())))
            for admin in admins.values():
                admin.catch_up()
                for command in "SLOWLOG RESET", "LATENCY RESET", "ACL LOG RESET", "CONFIG RESETSTAT":
                    admin(*command.split())

    def _restore_processes(self) -> bool:
        """Let the nodes run that ran before. Return False if the members or their options have changed."""
        cluster = self._cluster
        if cluster.nodes != self._nodes or _options(cluster) != self._options:
            return False
        for node in self._states:
            if node.paused:
                cluster.resume(node.id)
            cluster.start(node.id)
        with self._admins(list(self._states)) as admins:
            try:
                if any(admin.members() != self._members for admin in admins.values()):
                    return False
            except ClientError:  # a node that was removed, or has lost its data, does not start
                return False
            for node, admin in admins.items():
                # A node counts wrong passwords towards a lockout, and only a restart clears that count.
                if admin.has_failed_logins():
                    cluster.stop(node.id)
                    cluster.start(node.id)
        return True

    def _rebuild(self) -> None:
        """Replace the cluster by an empty one at the same addresses."""
        cluster = self._cluster
        cluster.kill()
        for node in {*cluster.nodes.values(), *self._nodes.values()}:
            shutil.rmtree(node.data_dir, ignore_errors=True)
        cluster.nodes = dict(self._nodes)
        cluster.settings, cluster.node_settings, cluster.dial, cluster.advertise = self._options
        cluster.start()
        cluster.wait_ready()

    def _restore_replicated(self, admin: _Admin) -> None:
        users = admin.users()
        for name in users.keys() - self._users.keys():
            admin("ACL", "DELUSER", name)
        for name, rules in self._users.items():
            if users.get(name) != rules:
                admin("ACL", "SETUSER", name, "reset", *rules)
        if admin("FUNCTION", "DUMP") != self._functions:
            admin("FUNCTION", "RESTORE", self._functions, "FLUSH")
        admin("SCRIPT", "FLUSH")  # loaded scripts can't be listed


def _options(cluster: LocalCluster) -> tuple[Any, Any, Any, Any]:
    """Return what the nodes' configuration files are written from."""
    return cluster.settings, cluster.node_settings, cluster.dial, cluster.advertise


def _release_connections(admin: _Admin, before: Connections) -> None:
    """Close new subscribers and monitors, and end the blocked commands of new connections."""
    for (number, address), listens in admin.connections().items():
        if listens and not before.get((number, address)):
            admin("CLIENT", "KILL", "ID", number)
        elif (number, address) not in before:
            # Not CLIENT KILL: many clients would reconnect and block again.
            admin("CLIENT", "UNBLOCK", number)
