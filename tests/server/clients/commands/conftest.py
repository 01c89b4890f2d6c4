"""A node and a connection as the commands see them, without any node or connection behind them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from balsadb.kv.state.cluster_settings import DEFAULT_SETTINGS
from balsadb.kv.state.ownership import UNSPLIT
from balsadb.protocol.reply import ErrorReply, MapReply, NullArray, Reply, SetReply, Status, Verbatim
from balsadb.raft.types import Configuration, Member
from balsadb.server.clients.commands import ClientState, NodeStatus, run
from balsadb.server.clients.commands.client import describe
from balsadb.server.clients.commands.info import _TALLIES
from balsadb.server.clients.commands.statistics import COUNTED_TALLIES
from balsadb.server.clients.context.settings import Settings
from balsadb.server.clients.net.heartbeats import Heartbeats
from balsadb.server.clients.services.acl_log import AclLog
from balsadb.server.clients.services.hotkeys import KeyFrequency
from balsadb.server.clients.services.monitors import Monitors
from balsadb.server.clients.services.pause import Pause
from balsadb.server.clients.services.slow_log import SlowLog
from balsadb.server.clients.services.subscriber_counts import SubscriberCounts
from balsadb.server.clients.services.subscriptions import Subscriptions
from balsadb.server.clients.services.tracking import Tracking
from balsadb.server.telemetry.counters import CommandCounts

CLUSTER_ID = "00112233445566778899aabbccddeeff"


class FakeSweeper:
    idle_ms_max = 0

    def close_idle(self, idle_ms_max: int) -> None:
        self.idle_ms_max = idle_ms_max


class FakeRegistry:
    """The client port, without connections."""

    def __init__(self, node: FakeNode) -> None:
        self._node = node
        self.slow_log = SlowLog(node.wall_ms, lambda stopwatch: None)
        self.monitors = Monitors(
            lambda client, data: node.pushed.append(data),
            lambda client, argv: True,
            self.may_run,
            node.wall_us,
        )
        self.subscriptions = Subscriptions(lambda client, data: node.pushed.append(data))
        self.subscribers = SubscriberCounts(self.subscriptions, 1, 1, list, lambda report: None)
        self.tracking = Tracking(
            lambda client, data, changes: node.pushed.append(data),
            self.find,
            lambda client, key, name: True,
            lambda wanted: None,
        )
        self.acl_log = AclLog(node.wall_ms, describe)
        self.key_frequency = KeyFrequency()
        self.heartbeats = Heartbeats({})
        self.counts = CommandCounts()
        self.clients_max = 50
        self.sweeper = FakeSweeper()
        self.hidden: set[bytes] = set()
        """Keys to which no client has the right."""
        self.pause = Pause(SimpleNamespace(), lambda: 0)
        self.clock = SimpleNamespace(monotonic_ms=lambda: 0)
        confirmation = SimpleNamespace(offer=lambda addresses: None, tell_term=lambda client, now_ms: 7)
        self.replica = SimpleNamespace(
            queues=SimpleNamespace(reads=SimpleNamespace(confirmation=confirmation))
        )

    def clients(self) -> Sequence[ClientState]:
        return self._node.connections

    def find(self, number: int) -> ClientState | None:
        return next((client for client in self._node.connections if client.id == number), None)

    def count_copies(self, client: int, argv: list[bytes]) -> Reply:
        return 1

    def unblock_client(self, client: int, refusal: ErrorReply | None) -> bool:
        return False

    def may_run(self, client: ClientState, argv: list[bytes]) -> bool:
        return self.hidden.isdisjoint(argv)

    def has_user(self, name: bytes) -> bool:
        return name in (b"default", b"ada")

    def kill(self, clients: Iterable[ClientState], asker: ClientState) -> None:
        self._node.killed += [client.id for client in clients]

    def resume(self) -> None:
        self.pause.end()


class FakeNode:
    """A `NodeView` whose facts a test sets. Node 1 of three, led by node 2."""

    def __init__(self) -> None:
        members = tuple(Member(id, f"10.0.0.{id}:8001", f"10.0.0.{id}:7001") for id in (1, 2, 3))
        self.now = NodeStatus(
            id=1,
            role="follower",
            term=7,
            leader=2,
            last_leader=2,
            configuration=Configuration(voters=(1, 2, 3), members=members),
            client_address="10.0.0.1:7001",
            peer_address="10.0.0.1:8001",
            commit_index=50,
            applied_index=49,
            first_index=11,
            last_index=52,
            last_term=6,
            snapshot_index=10,
            cluster_id=CLUSTER_ID,
            uptime_ms=90_061_000,
        )
        self.connections: list[ClientState] = []
        self.data: dict[bytes, bytes] = {}
        self.snapshots = 0
        self.pushed: list[bytes] = []
        self.settings = Settings()
        self.killed: list[int] = []
        self.registry = FakeRegistry(self)
        self.events = 0
        self.cluster_settings = DEFAULT_SETTINGS
        self.shards = SimpleNamespace(
            ownership=UNSPLIT,
            refusal=None,
            directory=list,
            lineage=list,
            report=bytes,
            crossings={},
            slot_traffic=SimpleNamespace(seen={}),
        )

    def becomes(self, **changes: Any) -> None:
        """Change facts of the node."""
        self.now = msgspec.structs.replace(self.now, **changes)

    def status(self) -> NodeStatus:
        return self.now

    def figures(self) -> dict[str, int | str]:
        return {"version": "1.2.3", "sync_p99_us": 1_500}

    def memory(self) -> dict[str, int]:
        return {
            "total.allocated": 100 * 2**20,
            "clients.normal": 80 * 2**20,
            "budget": 2**30,
            "budget.used": 90 * 2**20,
        }

    def tallies(self) -> dict[str, int]:
        return {
            **dict.fromkeys(
                (*_TALLIES, *COUNTED_TALLIES, "rdb_saves", "rdb_last_bgsave_time_sec", "cluster_connections"),
                3,
            ),
            "maxclients": 50,
            "long_reads_running": 2,
            "long_reads_waiting": 5,
            "aof_current_size": 9,
        }

    def silent_ms(self) -> dict[int, int | None]:
        return {2: 40, 3: None}

    waiting = 0
    waited_keys = 0, 0

    def keys(self) -> Iterable[bytes]:
        return iter(self.data)

    def take_snapshot(self) -> None:
        self.snapshots += 1

    def take_backup(self) -> bool:
        return False

    def wall_ms(self) -> int:
        return 1_700_000_123_456

    def wall_us(self) -> int:
        return 1_700_000_123_456_789


@pytest.fixture
def node() -> FakeNode:
    return FakeNode()


@pytest.fixture
def client(node: FakeNode) -> ClientState:
    state = ClientState(5, "10.9.9.9:1234", local_address="10.0.0.1:7001", created_ms=1_700_000_100_000)
    node.connections.append(state)
    return state


@pytest.fixture
def ask(client: ClientState, node: FakeNode) -> Callable[..., Any]:
    """Run one command, whose words are text or bytes. See `plain` for what comes back."""

    def ask(*words: str | bytes) -> Any:
        argv = [word.encode() if isinstance(word, str) else word for word in words]
        return plain(run(client, node, argv))

    return ask


def plain(reply: Reply) -> Any:
    """Turn a reply into something easy to compare: simple strings and errors become `+OK` and `-ERR ...`."""
    match reply:
        case Status():
            return "+" + reply.text.decode()
        case ErrorReply():
            return "-" + reply.text.decode()
        case NullArray():
            return "null array"
        case Verbatim():
            return reply.text
        case SetReply():
            return [plain(item) for item in reply.items]
        case MapReply():
            return {plain(key): plain(value) for key, value in reply.pairs}
        case list():
            return [plain(item) for item in reply]
        case _:
            return reply
