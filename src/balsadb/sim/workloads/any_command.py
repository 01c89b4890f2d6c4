"""A workload of random commands from the command generator, in databases of its own.

It is checked against the reference model, like the workload of `types.py`. A write is often followed at once
by a blocking command on its key, at the same server, so that no other entry comes between them.
"""

from __future__ import annotations

import random
from typing import Final

from balsadb.kv.apply.acl import DEFAULT
from balsadb.kv.commands.node.config import CONFIG_SET
from balsadb.kv.commands.spec import Kind
from balsadb.kv.commands.table import COMMANDS
from balsadb.kv.state.memory_limits import LIMIT, POLICIES, POLICY, of_database
from balsadb.protocol.reply import ErrorReply
from balsadb.protocol.wrappers import RUN_AS
from balsadb.replica.requests.request import Command, ConnectionOrder, Request, RequestKind
from balsadb.resp.encode import encode_reply
from balsadb.sim.commands import CommandGenerator, is_repeatable
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.views import ServerView, WorldView
from balsadb.sim.workloads.visitor import Visitor

DATABASES: Final = (5, 6)
"""The two databases of this workload. The client selects the first; MOVE and COPY may target either."""
PAUSE_US_MAX: Final = 150_000
"""Maximum think time between requests. It is long, so that this workload takes little CPU time."""
WAIT_US_MAX: Final = 200_000
"""A blocking command is abandoned after this long."""


class AnyCommandClient(Visitor):
    """A client that sends random commands."""

    def __init__(self, world: WorldView, number: int, rng: random.Random) -> None:
        super().__init__(world, number, rng)
        self._generator = CommandGenerator(rng, DATABASES, confined=True)
        self.answers = 0

    def begin(self) -> None:
        """Schedule the next request after a random pause."""
        self._world.scheduler.after(self._rng.randrange(1, PAUSE_US_MAX), self._go)

    def draw(self) -> Request:
        """Return a random request: one command, a script that calls one, or a transaction."""
        generator, dice = self._generator, self._rng.random()
        generator.values.now_ms = self._world.reference.log_time_ms
        if remedies := generator.remedies():
            return self._request(remedies[:1])
        if dice < 0.02:
            return Request(ConnectionOrder(self), RequestKind.WRITE, [self._memory_limit()], (), 1, 0)
        if dice < 0.4:
            return self._request(generator.transaction())
        return self._request([generator.in_script(generator.call()) if dice < 0.5 else generator.call()])

    def _memory_limit(self) -> Command:
        """Return a command that sets or lifts the memory limit of one of this workload's databases."""
        database, limit = self._rng.choice(DATABASES), self._rng.choice((b"0", b"2000", b"10000"))
        policy = self._rng.choice(POLICIES)
        return [CONFIG_SET, of_database(LIMIT, database), limit, of_database(POLICY, database), policy]

    def _request(self, commands: list[Command]) -> Request:
        command = COMMANDS[commands[0][0]]
        if command.kind is Kind.READ:
            read = [RUN_AS, DEFAULT, b"0", b"%d" % DATABASES[0], *commands[0]]
            request = Request(ConnectionOrder(self), RequestKind.READ, [read], (), 1, 0)
        else:
            request = Request(ConnectionOrder(self), RequestKind.WRITE, commands, (), 1, 0)
            request.asker = DEFAULT, 0, DATABASES[0]
        request.waits = command.waits
        return request

    def submit(self, server: ServerView, request: Request) -> None:
        """Send a request. A blocking one is abandoned after WAIT_US_MAX."""
        super().submit(server, request)
        if request.waits:
            self._world.scheduler.after(WAIT_US_MAX, self._leave, server, request)

    def _leave(self, server: ServerView, request: Request) -> None:
        if self.request is request and server.replica is not None:
            request.leaving = True
            server.replica.queues.unblock(request)
            server.wake()

    def answered(self, request: Request) -> None:
        """Check the reply and schedule the next request, which after a write may be a blocking command."""
        self.request = None
        self.judge(request)
        server = self._world.servers[self.server]
        wrote = request.kind is RequestKind.WRITE and not request.waits
        if wrote and not self.stopped and self._rng.random() < 0.5:
            self._world.scheduler.after(1, self._wait_at, server)
        else:
            self.begin()

    def _wait_at(self, server: ServerView) -> None:
        if server in self.reachable():
            generator = self._generator
            argv = generator.stream_tail() if self._rng.random() < 0.5 else None
            self.submit(server, self._request([argv or generator.blocking()]))
        else:
            self.begin()

    def judge(self, request: Request) -> None:
        """Compare a read's reply with the reference model's, if the model is at the read's log index."""
        self.answers += 1
        reference, reads = self._world.reference, request.kind is RequestKind.READ
        argv, [reply] = request.commands[0][4 * reads :], request.replies or [None]
        self._generator.learn(argv, reply)
        if not reads or request.waits or reference.applied_index != request.seen_index:
            return
        if isinstance(reply, ErrorReply) or not is_repeatable(argv):
            return
        reference.tell_time(request.clock_ms)
        expected = reference.read(request.commands[0])
        if encode_reply(reply, True) != encode_reply(expected, True):
            what = f"server {self.server} answers {argv} with {reply!r}, and the log says {expected!r}"
            raise SafetyViolation("answers", what, servers=(self.server,))
