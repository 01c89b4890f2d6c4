"""A sole voter at the newest feature level, for the tests of requests that are answered in steps."""

from __future__ import annotations

from balsadb.kv.protocol.features import NEWEST
from balsadb.protocol.limits import Limits
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.sim.scaling import collected
from replica.rig import Rig


class SizesRig(Rig):
    def __init__(self, limits: Limits | None = None, level: int = NEWEST, **options) -> None:
        super().__init__(1, (1,), level, **options)
        self.machine.scale_limits(limits or Limits())
        self.lead()
        self.tick(3)

    def ask(self, *commands, kind=RequestKind.WRITE, order=None, reads=(), answers=None) -> Request:
        """Submit a request without running a turn."""
        argvs = [one.encode().split() if isinstance(one, str) else one for one in commands]
        slots = [(position, words.encode().split()) for position, words in reads]
        size = sum(len(word) for argv in argvs for word in argv)
        request = Request(
            order or ConnectionOrder(), kind, argvs, slots, answers or len(argvs) + len(slots), size
        )
        self.replica.submit(request, self.now_ms)
        return request

    def look(self, *commands, order=None) -> Request:
        return self.ask(*commands, kind=RequestKind.READ, order=order)

    def do(self, *commands, **how) -> list:
        request = self.ask(*commands, **how)
        self.turn()
        return request.replies

    def step(self) -> None:
        """Run a single turn."""
        effects = self.replica.turn(self.now_ms, self.wall_ms, True)
        self.checkpoints += effects.checkpoints
        self.finished += effects.finished
        if effects.write is not None:
            self.replica.persisted(effects.write.number)

    def settle(self) -> None:
        """Run turns and write checkpoints until there is nothing to do."""
        self.turn()
        while self.write():
            self.turn()


def received(request: Request) -> list:
    return [collected(reply) for reply in request.replies]
