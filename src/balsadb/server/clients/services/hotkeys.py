"""Counts key accesses by this node's clients, for OBJECT FREQ and `redis-cli --hotkeys`.

As in Redis, accesses are counted only while `maxmemory-policy` is an LFU policy. The counts are not
replicated: the state machine answers OBJECT FREQ with an error, and the connection replaces that error with
this node's count.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.kv.commands.table import lookup
from balsadb.protocol.errors import USES_NOT_COUNTED
from balsadb.protocol.key_specs import key_places
from balsadb.protocol.reply import Reply
from balsadb.protocol.wrappers import unwrap_once

KEYS_MAX: Final = 10_000
"""Keys in each of the two tables of access counts, a young and an old one. An access copies a key's count to
the young table. When the young table is full it replaces the old one, so idle keys lose their counts."""
_NOT_COUNTED: Final = frozenset({b"EXISTS", b"MEMORY", b"OBJECT", b"PTTL", b"TTL", b"TYPE"})
"""Commands that don't count as an access, because tools that scan the keyspace send them for every key."""


class KeyFrequency:
    """The access counts of one node. They are stored by a hash of database and key, to bound their memory."""

    def __init__(self) -> None:
        self.counting = False
        self._young: dict[int, int] = {}
        self._old: dict[int, int] = {}

    def choose(self, policies: Sequence[bytes]) -> None:
        """Forget all counts, and count from now on if any of the policies is an LFU one."""
        self.counting = any(policy.endswith(b"-lfu") for policy in policies)
        self._young, self._old = {}, {}

    def count(self, database: int, commands: Sequence[list[bytes]]) -> None:
        """Count the key accesses of a client's commands."""
        for sent in commands:
            argv = unwrap_once(sent)
            command = lookup(argv[0])
            if command is None or command.name in _NOT_COUNTED or not command.check_arity(len(argv)):
                continue
            for place in key_places(command.specs, argv):
                name = hash((database, argv[place]))
                self._young[name] = self._find(name) + 1
                if len(self._young) >= KEYS_MAX:
                    self._young, self._old = {}, self._young

    def answer(self, database: int, key: bytes, reply: Reply) -> Reply:
        """Return the access count for OBJECT FREQ, or the state machine's `reply` for a missing key."""
        return self._find(hash((database, key))) if reply is USES_NOT_COUNTED else reply

    def _find(self, name: int) -> int:
        return self._young.get(name) or self._old.get(name, 0)
