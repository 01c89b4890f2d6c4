"""Clients that follow a key prefix with CHANGES, and resume at other nodes from their last revision.

Each client applies the changes to its own copy of the keys, which must then equal the reference model's
contents at that revision.
"""

from __future__ import annotations

import random
import re
from collections.abc import Sequence
from typing import Final

from balsadb.kv.apply.acl import DEFAULT
from balsadb.kv.state.change_feed import HISTORY_BYTES_MAX
from balsadb.protocol.reply import ErrorReply, Status
from balsadb.protocol.wrappers import RUN_AS
from balsadb.raft.types import Index
from balsadb.replica.requests.request import Command, ConnectionOrder, Request, RequestKind
from balsadb.sim.failures import LivenessViolation, SafetyViolation
from balsadb.sim.views import ServerView, WorldView
from balsadb.sim.watched import WatchedMachine
from balsadb.sim.workloads.clients import DEFINITE
from balsadb.sim.workloads.feeds.book import Book, Contents
from balsadb.sim.workloads.feeds.fixtures import DATABASE, FAMILY, FOLLOWED, SCRIPT
from balsadb.sim.workloads.feeds.sleeper import Sleeper

PREFIXES: Final = (b"", b"f:", b"f:s")
TIMES_MS: Final = (0, 30, 200)
"""Choices for the timeout of CHANGES BLOCK; 0 blocks forever."""
STAYING: Final = 0.6
"""Probability that a client sends its next request to the same node."""
TOLD_MS_MAX: Final = 5_000
"""After the faults have ended, a client must learn of a change within this time."""
LATE: Final = 0.2
"""Probability that a client rewinds to a random earlier revision."""
_COMPACTED: Final = re.compile(rb"COMPACTED changes are kept from revision (\d+) on: .*")


class Watcher(Sleeper):
    """A client that follows changes to the keys with a prefix."""

    def __init__(
        self, world: WorldView, number: int, rng: random.Random, book: Book, history_bytes_max: int
    ) -> None:
        super().__init__(world, number, rng)
        self._book = book
        self._whole = history_bytes_max == HISTORY_BYTES_MAX
        """True if the nodes' CHANGES history is large enough for the whole run."""
        self._prefix = rng.choice(PREFIXES)
        self._revision: Index | None = None
        self._contents: Contents = {}
        self._start = 0
        """The server's start count when the request was sent, used to detect that it has restarted since."""
        self._refused: Index = 0
        """The oldest available revision according to the last COMPACTED error; 0 if there was none.

        The same server process must reject all earlier revisions.
        """
        self._late_ms = 0
        """When the simulator first noticed a change that this client has not received; 0 if there is none."""

    def choose(self, servers: list[ServerView]) -> ServerView:
        """Pick a server, usually the previous one; always after its COMPACTED error, to test that error."""
        own = next((s for s in servers if s.id == self.server and s.starts == self._start), None)
        if own is not None and (self._refused or self._rng.random() < STAYING):
            return own
        self._refused = 0
        return self._rng.choice(servers)

    def draw(self) -> Request:
        """Return a CHANGES request for everything after the client's revision."""
        if self._revision is not None and not self._refused and self._rng.random() < LATE:
            self._revision = self._rng.randint(min(self._revision, self._book.kept_from), self._revision)
            self._contents = self._known(self._revision)
        words = [b"CHANGES", self._prefix, b"$" if self._revision is None else b"%d" % self._revision]
        if self._revision is not None:
            words[1:1] = [b"BLOCK", b"%d" % self._rng.choice(TIMES_MS)]
        sign = [RUN_AS, DEFAULT, b"0", b"%d" % DATABASE]
        request = Request(ConnectionOrder(self), RequestKind.READ, [sign + words], (), 1, 0)
        request.waits = True
        return request

    def submit(self, server: ServerView, request: Request) -> None:
        """Send the request, and remember which process got it."""
        self._start, self._late_ms = server.starts, 0
        super().submit(server, request)

    def judge(self, request: Request) -> None:
        """Apply a CHANGES reply to the client's copy of the keys and check it, or handle COMPACTED."""
        assert request.replies is not None
        [reply] = request.replies
        if isinstance(reply, ErrorReply):
            if found := _COMPACTED.fullmatch(reply.text):
                self._start_over(int(found[1]))
            elif not reply.text.startswith(DEFINITE):
                raise self._violation(f"is answered {reply.text!r}")
            return
        assert isinstance(reply, list)
        reached, changes = reply
        assert isinstance(reached, int)
        assert isinstance(changes, list)
        if self._revision is None:
            self._contents = self._known(reached)
        elif self._revision < self._refused:
            raise self._violation(f"is answered, though changes are kept from {self._refused} on")
        else:
            self._play(reached, changes)
        self._refused = 0
        self._revision = reached

    def _play(self, reached: Index, changes: Sequence[object]) -> None:
        assert self._revision is not None
        last = self._revision + 1
        for change in changes:
            assert isinstance(change, list)
            index, key, kind, value = change
            if not last <= index <= reached:
                raise self._violation(f"hears of revision {index} between {last} and {reached}")
            last = index
            assert isinstance(kind, Status)
            if key is None:  # a nil key means that any key may have changed, so the client rereads them all
                self._contents = self._known(index)
            elif not key.startswith(self._prefix):
                raise self._violation(f"hears of {key!r}")
            elif kind.text == b"none":
                self._contents.pop(key, None)
            elif key in FOLLOWED:
                self._contents[key] = kind.text, value
        if self._contents != (expected := self._known(reached)):
            what = f"gives {self._contents} at revision {reached}, and the log says {expected}"
            raise self._violation(what)

    def _known(self, index: Index) -> Contents:
        return {key: held for key, held in self._book.at(index).items() if key.startswith(self._prefix)}

    def _start_over(self, oldest: Index) -> None:
        """Check the revision `oldest` of a COMPACTED error. Resume there, or just before to fail again."""
        replica = self._world.servers[self.server].replica
        assert replica is not None
        machine = replica.machine
        assert isinstance(machine, WatchedMachine)
        least = max(machine.restored_index, self._book.kept_from)
        if self._revision is None or oldest <= self._revision or oldest < least:
            raise self._violation(f"is refused, and changes are said to be kept from {oldest} on")
        if self._whole and oldest > least:
            raise self._violation(f"is refused up to {oldest}, and all changes behind {least} are known")
        self._refused = oldest
        self._revision = oldest - (self._rng.random() < 0.5)
        self._contents = self._known(self._revision)

    def _violation(self, what: str) -> SafetyViolation:
        told = f"what follows {self._prefix!r} from revision {self._revision} on at server {self.server}"
        return SafetyViolation("feeds", f"{told} {what}", servers=(self.server,))

    def unblocking_write(self, element: bytes) -> Command | None:
        """Return a write that unblocks this client, or None if a change is already waiting for it."""
        now_ms = self._world.scheduler.now_ms
        if self._revision is None or self._contents == self._known(self._book.newest_change):
            self._late_ms = 0
            return [b"EVAL", SCRIPT, b"3", *FAMILY, element, b"9", b""]
        self._late_ms = self._late_ms or now_ms
        if now_ms > self._late_ms + TOLD_MS_MAX:
            raise LivenessViolation(str(self._violation("is not told of a change")))
        return None
