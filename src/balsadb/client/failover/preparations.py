"""What a client of the proxy stores once for each connection, and a restored cluster may lack.

Such a client relies on the disconnect that comes with a restore of Redis.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.failover.bindings import Bindings, Entry
from balsadb.client.failover.job_formats import BINDING, changed_bindings
from balsadb.client.failover.pipeline import Pipeline
from balsadb.client.failover.replies import Pending, has_met_full_disks
from balsadb.client.failover.routes import name_of

_NAMES: Final = b"EVAL EVAL_RO EVALSHA EVALSHA_RO FT.CREATE FUNCTION SADD SCRIPT SMEMBERS SREM XGROUP"
FOLLOWED: Final = frozenset(_NAMES.split() + _NAMES.lower().split())
"""The commands that `Preparations.note_started` takes."""


class Preparations:
    """Follows one client's scripts, functions, consumer groups, indexes and bindings."""

    def __init__(self, pipeline: Pipeline, bindings: Bindings) -> None:
        self.uses_bindings = False
        self._pipeline = pipeline
        self._bindings = bindings
        self._cluster = bindings.cluster
        self._held: dict[Entry, None] = {}
        self._made_at: int | None = None
        """The cluster's `replacements` when the client first stored anything but a binding."""
        self._loads_on_demand = False

    @property
    def may_be_lost(self) -> bool:
        """Tell whether the client has to connect again to repeat them."""
        return self._made_at is not None and self._made_at != self._cluster.replacements

    def note_started(self, argv: list[bytes], is_lone: bool) -> None:
        """Record a command that was sent, or was added to a transaction."""
        if len(argv) < 2:
            return
        name = name_of(argv[0])
        if BINDING in argv[3 if name == b"EVALSHA" and len(argv) > 3 else 1]:
            self.uses_bindings = True
            if name == b"SMEMBERS" and is_lone:
                self._guard_lookup(argv)
        if self._made_at is None and name not in (b"SADD", b"SMEMBERS", b"SREM"):
            self._note_stored(name, name_of(argv[1]))

    def _note_stored(self, name: bytes, subcommand: bytes) -> None:
        if name.startswith(b"EVALSHA") or subcommand == b"EXISTS":
            self._loads_on_demand = True
        elif name.startswith(b"EVAL") or (name == b"SCRIPT" and subcommand == b"LOAD"):
            self._made_at = None if self._loads_on_demand else self._cluster.replacements
        elif name == b"FT.CREATE" or subcommand in (b"CREATE", b"LOAD"):
            self._made_at = self._cluster.replacements

    def _guard_lookup(self, argv: list[bytes]) -> None:
        """Repeat the read of an exchange's bindings if it reaches a restored cluster before they do."""
        is_early = self._bindings.is_renewing(self._pipeline.state.database, argv[1])
        replies = self._pipeline.replies
        replies.due[0].divert(partial(self._looked_up, argv, is_early, self._cluster.replacements))
        replies.keep_alone()

    def _looked_up(self, argv: list[bytes], is_early: bool, replacements: int, read: Pending) -> list[bytes]:
        if (is_early or replacements != self._cluster.replacements) and read.shows and not read.call.error:
            self._pipeline.run_next([argv])
            return []
        return read.reply()

    def note_finished(self, calls: list[Call]) -> None:
        """Record the bindings that calls have changed. On full disks, `declarations.py` may accept one."""
        state = self._pipeline.state
        for call in calls:
            if call.error is None or has_met_full_disks(call):
                for adds, key, member in changed_bindings(call.command):
                    if adds:
                        self._bindings.add((state.database, key, member), state.bare_identity(), self._held)
                    else:
                        self._bindings.remove((state.database, key, member), self._held)

    def close(self) -> None:
        """Forget the client."""
        while self._held:
            self._bindings.release(self._held.popitem()[0])
