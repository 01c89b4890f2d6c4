"""Bugs that the simulator plants in commands: some raise, and some give another result (rules S9, S10).

They strike only the commands of `Prober`, which say themselves what goes wrong with them. So all other
clients, with which these share their entries, must notice nothing but pauses.
"""

from __future__ import annotations

import random
from typing import Final

from balsadb.kv.protocol.batch_types import Batch
from balsadb.raft.types import NodeId

RAISES: Final = b"raises"
"""Key of APPENDs that raise on the servers that their value names: `<number>:<id>.<id>,`. Without an id on
all, and with `?` now and then on any."""
DRIFTS: Final = b"drifts"
"""Key of APPENDs that append something else on the servers that their value names."""
FLAKY: Final = 0.4


class PlantedError(Exception):
    """What they raise."""


class Bugs:
    """Those of one server."""

    def __init__(self, node: NodeId, rng: random.Random) -> None:
        self._node = b"%d" % node
        self._rng = rng
        self.fixed = False
        """True when the server runs a version without them."""

    def raising(self, batch: Batch, skips: tuple[int, ...]) -> int | None:
        """Return the position of the first command of a batch that raises here, this time."""
        for position, argv in enumerate(batch.commands):
            if position not in skips and self._strikes(argv, RAISES):
                return position
        return None

    def drifts(self, batch: Batch) -> bool:
        """Tell whether a command of a batch has another result here."""
        return any(self._strikes(argv, DRIFTS) for argv in batch.commands)

    def _strikes(self, argv: list[bytes], key: bytes) -> bool:
        if len(argv) != 3 or argv[1] != key or self.fixed:
            return False
        where = argv[2].removesuffix(b",").partition(b":")[2]
        if where == b"?":
            return self._rng.random() < FLAKY
        return not where or self._node in where.split(b".")
