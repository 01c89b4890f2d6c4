"""The state as it was at one moment, on which a long read runs while the node goes on (rule R6)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.kv.apply.reads import read_failed, run_read, run_read_transaction
from balsadb.kv.commands.table import lookup
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.store_view import StoreView
from balsadb.protocol.reply import Reply
from balsadb.protocol.wrappers import RUN_AS, run_as_database, unwrap_run_as, unwrap_slots
from balsadb.util.compiled import mypyc_attr

_UNBOUNDED: Final = (b"KEYS", b"DBSIZE")


@mypyc_attr(native_class=False)
class ReadIsLong(BaseException):
    """Aborts a read, so that it can run again on a read view. No handler catches it."""


def may_be_long(argv: list[bytes]) -> bool:
    """Tell whether a read may move to a view. Scans and the change feed limit their own work."""
    inner = unwrap_run_as(argv)
    command = lookup(inner[0])
    if command is None:  # an internal wrapper
        return True
    if command.name == b"RAFT.DIGESTAT":
        return False
    return not command.unlogged or unwrap_slots(inner)[0].upper() in _UNBOUNDED


class ReadView:
    """Answers reads as the keyspace `live` would have when the view was opened."""

    def __init__(self, live: Keyspace) -> None:
        self.store = StoreView(live.store)
        space = Keyspace(self.store, live.state.for_view(), live.inside, True, live.seeds)
        space.features.newest_limits = live.features.newest_limits
        space.features.set_level(live.features.level)
        space.databases = live.databases.copy()
        space.removals = live.removals.copy()
        space.index = live.index
        space.position = live.position
        space.pass_time(live.log_time_ms, live.has_overdue)
        if live.has_overdue and live.databases.has_index:
            self.store.due = live.store.deadlines.all_due(live.log_time_ms)
        space.now_ms = live.now_ms
        space.observed.want(live.observed.tracking, False)
        space.observed.uses = None if live.observed.uses is None else []
        self.space = space

    def read(self, argv: list[bytes], streamed_bytes: int = 0) -> Reply:
        """Answer a command. With `streamed_bytes`, a range that takes more memory than that is streamed."""
        space = self.space
        space.recover()
        space.streamed_bytes = streamed_bytes
        try:
            reply = run_read(space, argv)
        except Exception as error:
            return read_failed(space, argv, error)
        space.select(run_as_database(argv) if argv[0] == RUN_AS else 0)  # for the chunks of a streamed reply
        if space.observed.stopwatch is not None:
            space.observed.stopwatch.lap(argv)
        return reply

    def read_transaction(self, commands: Sequence[list[bytes]]) -> Reply:
        """Answer a read-only transaction."""
        self.space.recover()
        return run_read_transaction(self.space, commands)
