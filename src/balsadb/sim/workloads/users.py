"""An ACL workload: a user with few permissions, and an operator who creates and deletes it.

In each round the operator creates a user, lets the user send commands to any server, and deletes the user
while some of them are in flight. The user then keeps sending commands. Rule S7 requires:

* A command sent after the reply to ACL SETUSER, and answered before ACL DELUSER is sent, is not denied.
* A command sent after the reply to ACL DELUSER never executes, at any server, however late it runs.

The operator retries commands with an unknown outcome. So a duplicate SETUSER may run after the DELUSER, which
creates a different user of the same name.
"""

from __future__ import annotations

import random
from enum import Enum

from balsadb.kv.apply.acl import DEFAULT
from balsadb.protocol.errors import USER_GONE
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.protocol.wrappers import RUN_AS
from balsadb.raft.types import NodeId
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.history import Operation
from balsadb.sim.views import ServerView, WorldView
from balsadb.sim.workloads.clients import DEFINITE, THINK_US_MAX

KEY = b"guest"
"""The only key that the user may use; no other client uses it."""
COMMANDS_PER_ROUND = 6
SALT = b"salt"


class Stage(Enum):
    """The stages of a round, in which one ACL user is created, used and deleted."""

    MAKING = 1
    ENTERING = 2
    """The user is looked up at a server after a linearizable read, as a login does."""
    WORKING = 3
    DELETING = 4
    GONE = 5


class AclClient:
    """Simulates both the ACL user and the operator who creates and deletes that user."""

    def __init__(self, world: WorldView, number: int, rng: random.Random) -> None:
        self.number = number
        self.history: list[Operation] = []
        """Always empty: permissions are checked on each reply, and no other client uses the key."""
        self.refused = 0
        self.stopped = False
        self._world = world
        self._rng = rng
        self._round = 1
        self._stage = Stage.MAKING
        self._born = 0
        self._left = COMMANDS_PER_ROUND
        self._requests: dict[Request, tuple[NodeId, Stage | None, int]] = {}
        """For each request in flight: its server, the stage in which the user sent it, and the round.

        The stage is None for the operator's requests.
        """
        self._thinking = False

    def begin(self) -> None:
        """Schedule the next request after a random think time."""
        if not self._thinking:
            self._thinking = True
            self._world.scheduler.after(self._rng.randrange(1, THINK_US_MAX), self._go)

    @property
    def waiting(self) -> bool:
        """Whether a request is in flight."""
        return bool(self._requests)

    @property
    def _name(self) -> bytes:
        return b"guest%d" % self._round

    # ------------------------------------------------------------------ requests

    def _go(self) -> None:
        self._thinking = False
        if self.stopped:
            return
        servers = [s for s in self._world.servers.values() if s.replica and not s.replica.outside]
        if not servers:
            self.begin()
            return
        server = self._rng.choice(servers)
        match self._stage:
            case Stage.MAKING:
                permissions = [b"on", b"+append", b"+get", b"~" + KEY]
                self._change(server, [b"ACL.SETUSER", SALT, self._name, *permissions])
            case Stage.ENTERING:
                self._send(
                    server, Request(ConnectionOrder(self), RequestKind.READ, [[b"DBSIZE"]], [], 1, 0), None
                )
            case Stage.DELETING:
                self._change(server, [b"ACL.DELUSER", self._name])
            case _:
                self._work(server)

    def _change(self, server: ServerView, words: list[bytes]) -> None:
        request = Request(ConnectionOrder(self), RequestKind.WRITE, [words], [], 1, 0)
        request.asker = DEFAULT, 0, 0
        self._send(server, request, None)

    def _work(self, server: ServerView) -> None:
        """Send one command as the user. If it is the last of its `Stage`, enter the next stage at once."""
        read = [RUN_AS, self._name, b"%d" % self._born, b"0", b"GET", KEY]
        if self._rng.random() < 0.4:
            request = Request(ConnectionOrder(self), RequestKind.READ, [read], [], 1, 0)
        else:
            request = Request(
                ConnectionOrder(self), RequestKind.WRITE, [[b"APPEND", KEY, b"x"]], [(1, read)], 2, 0
            )
            request.asker = self._name, self._born, 0
        self._left -= 1
        self._send(server, request, self._stage)
        if not self._left:
            self._left = COMMANDS_PER_ROUND
            if self._stage is Stage.WORKING:
                self._stage = Stage.DELETING
            else:
                self._stage, self._round = Stage.MAKING, self._round + 1
            self.begin()

    def _send(self, server: ServerView, request: Request, stage: Stage | None) -> None:
        assert server.replica is not None
        self._requests[request] = server.id, stage, self._round
        server.replica.submit(request)
        server.wake()

    # ------------------------------------------------------------------- answers

    def answered(self, request: Request) -> None:
        """Check a reply to the user, or advance the stage after a reply to the operator."""
        node, stage, number = self._requests.pop(request)
        assert request.replies is not None
        if stage is not None:
            at_work = number == self._round and self._stage is Stage.WORKING
            self._judge(node, stage, request, may_be_gone=not at_work)
        else:
            self._operated(node, request.replies[0])
        if not self._requests:
            self.begin()

    def disconnected(self, server: NodeId) -> None:
        """Forget the requests that were in flight at a dead server."""
        lost = [request for request, (node, *_) in self._requests.items() if node == server]
        for request in lost:
            del self._requests[request]
        if lost and not self._requests:
            self.begin()

    def finish(self) -> None:
        """Forget the requests still in flight at the end of a run."""
        self._requests.clear()

    def _operated(self, node: NodeId, reply: Reply) -> None:
        """Advance to the next stage if the operator's last command definitely succeeded."""
        if isinstance(reply, ErrorReply):
            return
        if self._stage is Stage.ENTERING:
            replica = self._world.servers[node].replica
            account = None if replica is None else replica.machine.users.get(self._name)
            if account is None:
                what = f"server {node} has confirmed its state and lacks {self._name!r}, who was made before"
                raise SafetyViolation("permissions", what, servers=(node,))
            self._born = account.user.born
        self._stage = Stage(self._stage.value + 1)

    def _judge(self, node: NodeId, called: Stage, request: Request, *, may_be_gone: bool) -> None:
        """Check the reply to a command that the user sent in the stage `called`."""
        for reply in request.replies or ():
            if isinstance(reply, ErrorReply):
                expected = reply == USER_GONE and may_be_gone
                if not expected and not reply.text.startswith((*DEFINITE, b"UNKNOWN")):
                    what = f"server {node} refused what a user has a right to: {reply.text!r}"
                    raise SafetyViolation("permissions", what, servers=(node,))
            elif called is Stage.GONE:
                what = f"server {node} did something for a user who had been deleted before: {reply!r}"
                raise SafetyViolation("permissions", what, servers=(node,))
