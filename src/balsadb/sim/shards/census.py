"""A Clerk that lists and counts the keys of a database while it is spread (rules D9, D10)."""

from __future__ import annotations

import random
from typing import Any

from balsadb.client.core.call import Call
from balsadb.client.protocol import operations
from balsadb.client.protocol.encoding import Word
from balsadb.errors import CommandError
from balsadb.sim.env.client_sockets import Reachable
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.shards.mover import Mover

KEYS = tuple(b"%c-counted" % letter for letter in b"abcdefghijklmnopqrstuvwxyzABCDEF")
OTHER_KEYS_MAX = 12
"""The database never has more keys than this besides `KEYS`."""


class Census(Mover):
    """Writes `KEYS` once. From then on, every SCAN must return each, and KEYS and DBSIZE each once."""

    def __init__(self, world: Reachable, rng: random.Random) -> None:
        super().__init__(world, rng)
        self._unwritten = set(KEYS)
        self._scanned: set[bytes] = set()
        self._cursor = b"0"

    def go(self) -> None:
        """Write the keys that may be missing, or else list or count them."""
        for key in sorted(self._unwritten):
            self._ask("SET", key, "")
        if not self._unwritten:
            scan = "SCAN", self._cursor, "COUNT", self._rng.choice((4, 20))
            self._ask(*self._rng.choice((scan, scan, ("KEYS", "*-counted"), ("DBSIZE",))))

    def _ask(self, *words: Word) -> None:
        self.submit(operations.execute(*words).command, words)

    def take(self, call: Call) -> None:
        """Check a reply."""
        if isinstance(call.error, CommandError):
            raise SafetyViolation("answers", f"{call.owner} was answered {call.error}")
        if call.error is None:
            self._check(call.owner, call.reply)

    def _check(self, words: tuple[Any, ...], reply: Any) -> None:
        is_right = True
        if words[0] == "SET":
            self._unwritten.discard(words[1])
        elif words[0] == "KEYS":
            is_right = sorted(reply) == sorted(KEYS)
        elif words[0] == "DBSIZE":
            is_right = len(KEYS) <= reply <= len(KEYS) + OTHER_KEYS_MAX
        else:
            self._cursor, self._scanned = reply[0], self._scanned | set(reply[1])
            if self._cursor == b"0":
                is_right, reply, self._scanned = self._scanned >= set(KEYS), sorted(self._scanned), set()
        if not is_right:
            raise SafetyViolation("census", f"{words[0]} misses or repeats keys: {reply!r}")
