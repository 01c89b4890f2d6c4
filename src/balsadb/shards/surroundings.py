"""What a node's `Agent` needs of its process, and of its replica."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

import msgspec

from balsadb.kv.apply.splitting import SHARD
from balsadb.kv.store.metadata import StateMetadata
from balsadb.protocol.reply import Reply
from balsadb.raft.ancestry import ancestors_of
from balsadb.replica.replica import Replica
from balsadb.replica.requests.request import Request
from balsadb.shards.reports import Report, Standing

type Rewrite = Callable[[StateMetadata], StateMetadata | None]
"""Turns a parent's metadata into its child's; None if the state is not that at a fence."""


class Surroundings(Protocol):
    """A node's I/O. No method blocks, and each callback runs later, on the event loop."""

    def ask(
        self, address: str, words: Sequence[bytes], seconds: float, done: Callable[[Reply], None]
    ) -> None:
        """Send a command to a client port as the user `default`. Without an answer, `done` gets None."""

    def prepare(self, rewrite: Rewrite, done: Callable[[StateMetadata | None], None]) -> None:
        """Make a durable copy of the newest checkpoint with other metadata. `done` gets that, or None."""

    def discard(self, done: Callable[[], None]) -> None:
        """Delete that copy."""

    def adopt(self) -> None:
        """Durably choose that copy as the node's data, and start again with it."""

    def wake(self) -> None:
        """Let the replica run a turn."""

    def decided(self, shard: str, is_split: bool) -> None:
        """Log the outcome of a split."""


def make_report(
    replica: Replica, receiving: tuple[int, int] | None = None, standing: Standing | None = None
) -> bytes:
    """Return the reply to RAFT SHARDS. `receiving` is the progress of a snapshot, in bytes."""
    return msgspec.json.encode(msgspec.structs.replace(report_of(replica, receiving), standing=standing))


def report_of(replica: Replica, receiving: tuple[int, int] | None = None) -> Report:
    """Return what `make_report` encodes."""
    configuration = replica.configuration
    received, total = receiving or (0, 0)
    return Report(
        configuration.cluster_id.hex(),
        replica.view.applied_index,
        replica.view.shards.map,
        received,
        total,
        former=tuple([one.hex() for one in configuration.former]),
        ancestors=tuple([one.hex() for one in ancestors_of(configuration)]),
        is_home_replaced=replica.queues.shards.is_home_replaced,
        level=replica.view.features.level,
    )


class Proposer:
    """Proposes one RAFT.SHARD command at a time. Its owner repeats one until the state shows its effect."""

    def __init__(self, replica: Replica, surroundings: Surroundings) -> None:
        self._queues = replica.queues
        self._surroundings = surroundings
        self._request: Request | None = None

    def propose(self, *words: bytes) -> None:
        """Propose a command, unless the last one is still in flight."""
        if self._request is None or self._request.replies is not None:
            self._request = self._queues.requests.own([SHARD, *words], sum(map(len, words)))
            self._queues.proposals.add(self._request)
            self._surroundings.wake()


def lineage_of(replica: Replica) -> Reply:
    """Return the fifth part of CLERK HELLO: this shard's cluster id, ancestors and log start."""
    configuration = replica.configuration
    ancestors: list[Reply] = [one.hex().encode() for one in ancestors_of(configuration)]
    return [configuration.cluster_id.hex().encode(), ancestors, replica.view.shards.map.itself.log_start]
