"""A workload whose commands trigger the injected bugs of `sim.bugs`."""

from __future__ import annotations

import random

from balsadb.kv.store.records import VALUE
from balsadb.protocol.reply import ErrorReply
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.sim.bugs import DRIFTS, RAISES
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.views import WorldView
from balsadb.sim.workloads.clients import DEFINITE
from balsadb.sim.workloads.visitor import Visitor

UNDONE = b"ERR internal error"


class Prober(Visitor):
    """A client that appends unique values. Acknowledged ones must persist, and rolled-back ones must not."""

    def __init__(
        self, world: WorldView, number: int, rng: random.Random, raises: float, drifts: float
    ) -> None:
        """`raises` and `drifts` are the probabilities that a command raises or makes a server diverge."""
        super().__init__(world, number, rng)
        self._raises, self._drifts = raises, drifts
        self._serial = 0
        self.acknowledged: list[bytes] = []
        self.undone: list[bytes] = []

    def draw(self) -> Request:
        """Return a request of one or three APPENDs, which may trigger injected bugs."""
        commands = [self._draw_one() for _ in range(self._rng.choice((1, 1, 3)))]
        return Request(ConnectionOrder(self), RequestKind.WRITE, commands, [], len(commands), 1)

    def _draw_one(self) -> list[bytes]:
        rng, ids = self._rng, sorted(self._world.servers)
        key, where = RAISES, b"0"
        if rng.random() < self._raises:
            some = b".".join(b"%d" % node for node in rng.sample(ids, rng.randint(1, len(ids))))
            where = rng.choice((b"", b"", b"?", some))
        elif rng.random() < self._drifts:
            key, where = DRIFTS, b"%d" % rng.choice(ids)
        self._serial += 1
        return [b"APPEND", key, b"%d:%b," % (self._serial, where)]

    def judge(self, request: Request) -> None:
        """Record which appends were acknowledged and which were rolled back."""
        for argv, reply in zip(request.commands, request.replies or (), strict=True):
            if argv[1] != RAISES:
                continue
            if isinstance(reply, int):
                self.acknowledged.append(argv[2])
            elif (
                isinstance(reply, ErrorReply)
                and reply.text.startswith(UNDONE)
                and not argv[2].endswith(b":0,")
            ):
                self.undone.append(argv[2])
            elif not (isinstance(reply, ErrorReply) and reply.text.startswith((*DEFINITE, b"UNKNOWN"))):
                raise SafetyViolation("answers", f"{argv!r} was answered {reply!r}")

    def finish(self) -> None:
        """Check the acknowledged and the rolled-back appends against the key's final value."""
        (record,) = self._world.reference.records(0, [RAISES])
        value = b"" if record is None else record[VALUE]
        assert isinstance(value, bytes)
        kept = {part + b"," for part in value.split(b",")}
        if lost := [one for one in self.acknowledged if one not in kept]:
            raise SafetyViolation("verdicts", f"{lost[0]!r} was acknowledged and is taken back")
        if done := [one for one in self.undone if one in kept]:
            raise SafetyViolation("verdicts", f"{done[0]!r} was to be undone and has stayed")
