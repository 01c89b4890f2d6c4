"""Asks the other nodes of all shards for their figures once a second, while a dashboard is open on this node.

A browser may not be able to reach the other nodes, so this node asks for it: as a client of their client
ports, with its own password and certificate. The first reply on a connection brings the member's history.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
from collections import deque
from collections.abc import Iterable
from itertools import count
from ssl import SSLError
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import asdict, replace

from balsadb.daemon.event_log import event_log
from balsadb.errors import ProtocolError
from balsadb.kv.protocol.shard_map import Shard
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.raft.types import Member, NodeId
from balsadb.server.clients.commands.facts import Facts
from balsadb.server.peers import joining
from balsadb.server.peers.client_ports import ClientPorts
from balsadb.server.status.history import HOUR_MAX, SAMPLES_MAX, Sample, Samples, export
from balsadb.server.status.introspection import Introspection
from balsadb.server.status.report import Figures, Report
from balsadb.server.status.shard_health import NodeHealth, describe_shard
from balsadb.util.address import format_address, is_loopback, parse_address
from balsadb.util.tls import describe

PERIOD_SECONDS: Final = 1.0
ANSWER_SECONDS_MAX: Final = 5.0
FRESH_SECONDS: Final = 3.0
"""A node counts as silent when it has been asked in vain for this long."""
REFUSED_SECONDS: Final = 15.0
"""Pause after a refused password or certificate, which the member logs and counts against this address."""


class _Refused(Exception):
    """A member refuses this node's login or question."""


class _Target(NamedTuple):
    """A node to ask: a member of this node's shard, or else a voter of the shard with the name `shard`."""

    address: str
    member: Member | None = None
    shard: str = ""


class _Record:
    """What is known of one other node. Its samples are renumbered, and moved to this node's clock."""

    def __init__(self) -> None:
        self.report: Report | None = None
        self.heard = 0.0
        """When the report arrived, by the event loop's clock."""
        self.asked_since = 0.0
        self.dial_at = 0.0
        """The earliest time for the next connection, however often pages are opened and closed."""
        self.problem = ""
        self.dashboard = ""
        self.seconds: deque[Sample] = deque(maxlen=SAMPLES_MAX)
        self.hour: deque[Sample] = deque(maxlen=HOUR_MAX)
        self._numbers = count(1)
        self._newest = [0, 0]
        """The member's own numbers of the newest samples in `seconds` and `hour`."""

    def health(self, address: str) -> NodeHealth | None:
        """Return how the node is; None while its first answer may still come."""
        recently = asyncio.get_running_loop().time() - FRESH_SECONDS
        if self.report is not None and self.heard > recently and not self.problem:
            return NodeHealth(address, self.report.figures, self.report.samples.seconds, self.dashboard)
        if self.problem or self.asked_since < recently:
            return NodeHealth(address, problem=self.problem or f"{address} does not answer")
        return None

    def add(self, samples: Samples, shift_ms: int, whole: bool) -> None:
        """Append the samples that are new. A `whole` history replaces the period that it covers."""
        for tier, (kept, fresh) in enumerate(((self.seconds, samples.seconds), (self.hour, samples.hour))):
            if whole:
                self._newest[tier] = 0
                while kept and fresh and kept[-1].time_ms >= fresh[0].time_ms + shift_ms:
                    kept.pop()
            for one in fresh:
                if one.number > self._newest[tier]:
                    self._newest[tier] = one.number
                    kept.append(replace(one, number=next(self._numbers), time_ms=one.time_ms + shift_ms))


class _Connection:
    """One connection to a member's client port."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer

    async def ask(self, *words: bytes) -> Reply:
        """Send a command and return its reply. Raises `_Refused` for an error reply."""
        async with asyncio.timeout(ANSWER_SECONDS_MAX):
            reply = await joining.exchange(self._reader, self._writer, words)
        if isinstance(reply, ErrorReply):
            # Only the code: the text is shown without a login, and may repeat the command's arguments.
            raise _Refused(reply.text.partition(b" ")[0].decode(errors="replace")[:20])
        return reply

    async def report(self, whole: bool) -> Report:
        """Ask for the node's report."""
        reply = await self.ask(b"INFO", b"dashboard", *[b"history"] * whole)
        return msgspec.json.decode(reply.partition(b":")[2] if isinstance(reply, bytes) else b"", type=Report)


class Survey:
    """The figures and samples of the other members, and the health of all shards."""

    def __init__(self, introspection: Introspection, listen: str, ports: ClientPorts) -> None:
        """`listen` is this node's client port."""
        self._parts = introspection.parts
        self._port = parse_address(listen)[1]
        self._ports = ports
        self._records: dict[_Target, _Record] = {}
        self._tasks: dict[_Target, asyncio.Task[None]] = {}
        self.histories = 0
        """How many whole histories have arrived."""

    def follow(self) -> None:
        """Begin to ask the nodes that are not asked yet, and forget those that have left."""
        replica = self._parts.replica
        targets = {_Target(one.client_address, one) for one in replica.configuration.members}
        targets.update(*map(self._voters, replica.view.shards.map.shards))
        targets = {one for one in targets if not self._is_self(one)}
        self._cancel(self._tasks.keys() - targets)
        self._records = {one: self._records.get(one) or _Record() for one in targets}
        for target in targets - self._tasks.keys():
            self._records[target].asked_since = asyncio.get_running_loop().time()
            self._tasks[target] = asyncio.create_task(self._watch(target), name=f"survey-{target.address}")

    def _voters(self, shard: Shard) -> list[_Target]:
        replica = self._parts.replica
        if shard.key != replica.view.shards.map.own:
            return [_Target(server, shard=shard.name) for server in shard.servers]
        voters = replica.configuration.voters
        return [_Target(one.client_address, one) for one in replica.configuration.members if one.id in voters]

    def _is_self(self, target: _Target) -> bool:
        return target.member is not None and target.member.id == self._parts.replica.view.id

    def stop(self) -> None:
        """Stop asking, and close the connections. The samples are kept."""
        self._cancel(list(self._tasks))

    def _cancel(self, targets: Iterable[_Target]) -> None:
        for target in targets:
            self._tasks.pop(target).cancel()

    def _members(self) -> list[tuple[NodeId, _Record]]:
        return [(one.member.id, record) for one, record in self._records.items() if one.member is not None]

    def samples(self, whole: bool) -> dict[NodeId, Samples]:
        """Return each member's `whole` history, or its newest samples."""
        return {node: export(one.seconds, one.hour, whole) for node, one in self._members()}

    def facts(self) -> dict[NodeId, Facts]:
        """Return each member's last figures with their age, and why there are no newer ones."""
        now = asyncio.get_running_loop().time()
        found: dict[NodeId, Facts] = {}
        for node, record in self._members():
            found[node] = {"problem": record.problem, "dashboard": record.dashboard, "age_ms": None}
            if (report := record.report) is not None:
                age_ms = round((now - record.heard) * 1000)
                found[node] |= asdict(report.figures) | {"age_ms": age_ms, "silent_ms": report.silent_ms}
        return found

    def health(self, status: Facts, samples: Samples) -> dict[str, Facts]:
        """Describe the shards whose voters have all been asked, given this node's own status and samples."""

        def look(target: _Target) -> NodeHealth | None:
            if self._is_self(target):
                return NodeHealth(target.address, msgspec.convert(status, Figures), samples.seconds)
            return self._records[target].health(target.address) if target in self._records else None

        shards = self._parts.replica.view.shards.map
        found = {}
        for shard in shards.shards if len(shards.shards) > 1 else ():
            nodes = [look(target) for target in self._voters(shard)]
            if all(nodes):
                found[shard.name] = describe_shard(shard, list(filter(None, nodes)))
        return found

    def _ports_of(self, target: _Target) -> list[tuple[str, int]]:
        if target.member is None:
            return [parse_address(target.address)]
        # The password goes only to a member that has authenticated itself on the peer port. Otherwise
        # whoever may run RAFT ADD could have it sent anywhere.
        is_known = target.address and target.member.id in self._parts.peers.connected
        return client_ports(target.member, self._port) if is_known else []

    def _is_from(self, target: _Target, figures: Figures) -> bool:
        if target.member is None:
            return figures.shard == target.shard
        cluster = self._parts.replica.configuration.cluster_id.hex()
        # A cluster gets its id after its first election, and not on all nodes at the same time.
        return figures.id == target.member.id and (not cluster or figures.cluster_id in ("", cluster))

    async def _watch(self, target: _Target) -> None:
        record = self._records[target]
        loop = asyncio.get_running_loop()
        while True:
            await asyncio.sleep(record.dial_at - loop.time())
            record.dial_at = loop.time() + PERIOD_SECONDS
            pause = PERIOD_SECONDS
            problems: list[str] = []
            for host, port in self._ports_of(target):
                where = format_address(host, port)
                try:
                    await self._ask(target, record, host, port)
                except _Refused as error:
                    pause = REFUSED_SECONDS
                    problems.insert(0, f"{where} refuses this node ({error})")
                except SSLError as error:
                    pause = REFUSED_SECONDS
                    problems.insert(0, f"TLS with {where} fails ({describe(error)})")
                except ProtocolError, msgspec.MsgspecError:
                    problems.append(f"{where} does not answer as this member")
                except OSError:  # includes TimeoutError
                    problems.append(f"this node gets no answer from {where}")
                except Exception as error:
                    pause = REFUSED_SECONDS
                    event_log.unexpected(f"asking {where} for its figures failed", error)
            record.problem = problems[0] if problems else ""
            record.dial_at = loop.time() + pause

    async def _ask(self, target: _Target, record: _Record, host: str, port: int) -> None:
        """Connect to a node and ask it again and again, until that raises."""
        reader, writer = await self._ports.connect(host, port)
        is_member = target.member is not None
        tls = writer.get_extra_info("ssl_object")
        try:
            connection = _Connection(reader, writer)
            if login := self._ports.login:
                await connection.ask(*login)
            await connection.ask(b"CLIENT", b"SETNAME", b"dashboard-of-node-%d" % self._parts.replica.view.id)
            for turn in count():
                whole = is_member and not turn
                report = await connection.report(whole)
                figures = report.figures
                if not self._is_from(target, figures):
                    raise ProtocolError("another node answers")
                record.report = report
                record.heard = asyncio.get_running_loop().time()
                record.problem = ""
                record.dashboard = dashboard_url(figures.http_address, target.address, port, bool(tls))
                if is_member:  # the charts show only this node's shard
                    record.add(report.samples, self._parts.clock.wall_ms() - figures.time_ms, whole)
                    self.histories += whole
                await asyncio.sleep(PERIOD_SECONDS)
        finally:
            writer.transport.abort()  # closing TLS gracefully would wait for a member that hangs


def client_ports(member: Member, own_port: int) -> list[tuple[str, int]]:
    """Return where this node may reach a member's client port, the most likely place first."""
    client, peer = parse_address(member.client_address), parse_address(member.peer_address)
    if not is_loopback([client]) or is_loopback([peer]):
        return [client]
    # As under Docker Compose: the member advertises a port that its container publishes on the host.
    return list(dict.fromkeys([(peer[0], own_port), (peer[0], client[1]), client]))


def dashboard_url(http_address: str, client_address: str, client_port: int, has_tls: bool) -> str:
    """Return the URL of a member's dashboard; empty if it has none that its clients could reach.

    `client_port` is the port at which it was reached. If it advertises another, its HTTP port is taken to be
    published with the same offset.
    """
    if not http_address:
        return ""
    (host, port), advertised = parse_address(http_address), parse_address(client_address)
    if is_loopback([(host, port)]):  # on loopback the HTTP port needs no TLS
        return f"http://{http_address}/" if is_loopback([advertised]) else ""
    with contextlib.suppress(ValueError):
        if ipaddress.ip_address(host).is_unspecified:
            host, port = advertised[0], port + advertised[1] - client_port
    return f"{'https' if has_tls else 'http'}://{format_address(host, port)}/"
