"""Bugs injected into commands: some raise an exception, others make a server's state diverge (rules S9, S10).

They affect only the commands of `Prober`, whose arguments say which bug to trigger, and the decisions of some
splits. Other clients must notice nothing but pauses, even if their commands are in the same log entries.
"""

from __future__ import annotations

import random
from typing import Final

from balsadb.kv.apply.splitting import SHARD
from balsadb.raft.types import NodeId

RAISES: Final = b"raises"
"""An APPEND to this key raises an exception on the servers whose ids are listed in the appended value.

The value has the form `<serial>:<id>.<id>,`. An empty list means all servers, and `?` makes each server raise
with the probability FLAKY.
"""
DRIFTS: Final = b"drifts"
"""An APPEND to this key makes the state diverge on the servers whose ids are listed in the appended value."""
FLAKY: Final = 0.4
SPOILED_EVERY: Final = 8


class PlantedError(Exception):
    """The exception that an injected bug raises."""


class Bugs:
    """The injected bugs of one server."""

    def __init__(self, node: NodeId, rng: random.Random, in_splits: bool = False) -> None:
        self._in_splits = in_splits
        self._node = b"%d" % node
        self._rng = rng
        self.fixed = False
        """True once the server has been "upgraded" to a version without the bugs."""

    def raising(self, commands: list[list[bytes]], skips: tuple[int, ...]) -> int | None:
        """Return the position of the first command in a batch that raises on this attempt, or None."""
        for position, argv in enumerate(commands):
            if position not in skips and (self._strikes(argv, RAISES) or self._spoils_split(argv)):
                return position
        return None

    def drifts(self, commands: list[list[bytes]]) -> bool:
        """Return whether a command in the batch makes this server's state diverge."""
        return any(self._strikes(argv, DRIFTS) for argv in commands)

    def _spoils_split(self, argv: list[bytes]) -> bool:
        """Tell whether this is the PREPARED of one of the fences whose decision raises on all servers."""
        is_prepared = self._in_splits and not self.fixed and argv[:2] == [SHARD, b"PREPARED"]
        return is_prepared and int(argv[2]) % SPOILED_EVERY == 1

    def _strikes(self, argv: list[bytes], key: bytes) -> bool:
        if len(argv) != 3 or argv[1] != key or self.fixed:
            return False
        where = argv[2].removesuffix(b",").partition(b":")[2]
        if where == b"?":
            return self._rng.random() < FLAKY
        return not where or self._node in where.split(b".")
