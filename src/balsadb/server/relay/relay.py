"""Lets plain clients publish and subscribe at any shard of a spread database.

The channels belong to the shard of slot 0, whose log orders all messages. A node of another shard is one
client of that shard. It never sends a PUBLISH twice, and closes its subscribers when it loses the connection.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import Callable
from typing import Final

from balsadb.daemon.event_log import event_log
from balsadb.errors import BalsaError, ProtocolError
from balsadb.kv.protocol.shard_map import Shard, ShardMap
from balsadb.protocol.command_slots import CHANNELS_SLOT
from balsadb.protocol.reply import OK, ErrorReply, Reply
from balsadb.replica.requests.request import Request, RequestKind
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.net.registry import ClientRegistry
from balsadb.server.clients.services.subscriptions import WORDS, Kind
from balsadb.server.peers.client_ports import ClientPorts
from balsadb.server.relay.audience import Audience
from balsadb.server.relay.link import Link
from balsadb.shards.reports import ASK_FOR_REPORT, read_report
from balsadb.util.address import parse_address

GREETING_SECONDS: Final = 2.0
ANSWER_SECONDS: Final = 5.0
PING_SECONDS: Final = 1.0
PAUSE_SECONDS: Final = 0.1
_PING: Final = (b"PING",)
_BARRIER: Final = b"EXISTS", b""
"""A linearizable read. The empty key is in slot 0."""
_OF_COMMAND: Final = b"ERR ", b"OOM ", b"TRYAGAIN "
"""Begins an error that is no reason to go to another node."""


class Relay:
    """Connects when a client first needs it, and then works in rounds: subscriptions, then messages."""

    def __init__(self, registry: ClientRegistry, ports: ClientPorts, wake: Callable[[], None]) -> None:
        """`wake` lets the replica run a turn."""
        self._registry = registry
        self._ports = ports
        self._wake = wake
        self._requests = registry.replica.queues.shards.relayed
        self._audience = Audience(registry)
        self._turns = itertools.count(registry.replica.view.id)
        self._due = asyncio.Event()
        self._requests.on_added = self._due.set
        registry.subscriptions.on_change = self._follow

    def _follow(self, client: ClientState, kind: Kind, name: bytes, is_subscribed: bool) -> None:
        if self._audience.follow(client, kind, name, is_subscribed):
            self._due.set()

    async def run(self) -> None:
        """Relay until cancelled."""
        while True:
            while not (self._requests.waiting or self._audience.clients):
                self._due.clear()
                await self._due.wait()
            was_connected = False
            try:
                was_connected = await self._use_any_node()
            except Exception as error:
                event_log.unexpected("relaying channels failed and will be tried again", error)
            self._requests.give_up(keeps_unsent=was_connected)
            self._audience.reset()
            self._wake()
            await asyncio.sleep(PAUSE_SECONDS)

    async def _use_any_node(self) -> bool:
        """Relay through the first node that serves, until it fails. Return False if none serves."""
        shards = self._registry.replica.view.shards.map
        owner = shards.owner(shards.itself.databases[0], CHANNELS_SLOT)
        assert owner is not None
        for _ in owner.servers:
            address = owner.servers[next(self._turns) % len(owner.servers)]
            serves = False
            with contextlib.suppress(OSError, BalsaError):
                streams = await self._ports.connect(*parse_address(address))
                with contextlib.closing(Link(streams, self._audience.deliver, self._due.set)) as link:
                    serves = await self._greet(link, shards, owner)
                    while serves:
                        await self._run_round(link)
            if serves:
                return True
        return False

    async def _greet(self, link: Link, shards: ShardMap, owner: Shard) -> bool:
        """Log in, and tell whether the node belongs to the right shard and reaches its majority."""
        select = b"SELECT", b"%d" % shards.itself.databases[0]
        commands = [self._ports.login or _PING, (b"HELLO", b"3"), select, _BARRIER, ASK_FOR_REPORT]
        replies = await link.ask(commands, GREETING_SECONDS)
        report = read_report(replies[-1])
        if report is None or any(isinstance(reply, ErrorReply) for reply in replies):
            return False
        return report.is_of(shards.family) and report.map.own == owner.key

    async def _run_round(self, link: Link) -> None:
        """Subscribe before publishing, since many programs don't wait for a confirmation in between."""
        self._due.clear()
        requests = self._requests.all()
        await self._subscribe(link)
        for request in requests:
            if request.kind is not RequestKind.WRITE:
                self._answer(request, [OK])
        requests = [one for one in requests if one.replies is None]
        await self._authorize([one for one in requests if one.asker is not None and one.asker[1]])
        await self._publish(link, [one for one in requests if one.replies is None])
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(PING_SECONDS):
                await self._due.wait()

    async def _subscribe(self, link: Link) -> None:
        audience = self._audience
        newest_id = audience.newest_id
        changed = sorted(audience.changed, key=lambda key: key in audience.clients)
        audience.changed.clear()
        commands = [(WORDS[kind][(kind, name) not in audience.clients], name) for kind, name in changed]
        replies = await link.ask(commands, ANSWER_SECONDS)
        audience.disconnect(key for key, one in zip(changed, replies, strict=True) if type(one) is ErrorReply)
        if newest_id > audience.admitted_id:
            # A new client may have got the messages that are still on their way here, from another node. The
            # read makes the other node send them all, and the reply to PING follows the last of them.
            if isinstance((await link.ask([_BARRIER], ANSWER_SECONDS))[0], ErrorReply):
                raise ProtocolError("the node does not serve")
            await link.ask([_PING], ANSWER_SECONDS)
            audience.admitted_id = newest_id

    async def _authorize(self, requests: list[Request]) -> None:
        """Refuse what the newest permissions forbid (rule S7). The other shard sees only `default`."""
        if not requests:
            return
        confirmed: asyncio.Queue[ErrorReply | None] = asyncio.Queue()
        self._registry.confirm(confirmed.put_nowait)
        failure = await confirmed.get()
        for request in requests:
            assert request.asker is not None
            account = self._registry.replica.machine.state.users.find(*request.asker[:2])
            assert account is not None
            refusals = (account.refuse(argv, request.asker[2]) for argv in request.commands)
            if refusal := failure or next(filter(None, refusals), None):
                self._answer(request, [refusal] * request.answers)

    async def _publish(self, link: Link, requests: list[Request]) -> None:
        link.check_open()
        for request in requests:
            request.sent = True
        commands = [argv for one in requests for argv in one.commands]
        replies = await link.ask(commands or [_PING], ANSWER_SECONDS)  # every round notices a frozen node
        remaining = iter(replies)
        for request in requests:
            self._answer(request, list(itertools.islice(remaining, request.answers)))
        if any(isinstance(one, ErrorReply) and not one.text.startswith(_OF_COMMAND) for one in replies):
            raise ProtocolError("the node does not serve")

    def _answer(self, request: Request, replies: list[Reply]) -> None:
        self._requests.answer(request, replies)
        self._wake()
