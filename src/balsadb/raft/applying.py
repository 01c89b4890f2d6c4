"""Handing committed entries out to the state machine, each once and in order (Raft paper, 5.3).

Entries that are no longer cached, after a restart or when applying lags, are read back from the WAL (rule
B2). They are committed, so nothing can replace them during the read.
"""

from __future__ import annotations

from balsadb.errors import InvariantError
from balsadb.raft.core import Core
from balsadb.raft.log import bounded
from balsadb.raft.ready import Fetch
from balsadb.raft.roles import Leader
from balsadb.raft.types import Entry, Index


def has_work(core: Core) -> bool:
    """Tell whether `take` would return the entries that are committed, or request a WAL read for them."""
    return core.apply_fetch is None or bool(core.apply_fetched)


def take(core: Core) -> tuple[Entry, ...]:
    """Return the next committed entries to apply; empty while they are being read back from the WAL."""
    log = core.log
    first = core.handed_index + 1
    if core.apply_fetched:
        # Entries read back from the WAL may exceed `apply_bytes_max`, so hand them out in batches.
        entries = bounded(core.apply_fetched, core.options.apply_bytes_max)
        core.apply_fetched = core.apply_fetched[len(entries) :]
        if not core.apply_fetched:
            core.apply_fetch = None
    elif first >= log.cache_first:
        entries = log.cached(first, log.commit_index, core.options.apply_bytes_max)
    else:
        if core.apply_fetch is None:
            core.apply_fetch = Fetch(core.id, first, min(log.commit_index, log.cache_first - 1))
            core.fetches.append(core.apply_fetch)
        return ()
    core.handed_index = entries[-1].index
    return tuple(entries)


def fetched(core: Core, fetch: Fetch, entries: tuple[Entry, ...]) -> None:
    """Accept committed entries that the driver has read back from the WAL, to be applied next."""
    if fetch != core.apply_fetch or core.apply_fetched:
        # The fetch was abandoned because a snapshot replaced the state in the meantime.
        return
    expected = core.handed_index
    for entry in entries:
        expected += 1
        if entry.index != expected or entry.term != core.log.term_at(expected) or expected > fetch.last:
            raise InvariantError(
                f"the WAL gave entry ({entry.term}, {entry.index}) back where "
                f"({core.log.term_at(expected)}, {expected}) belongs"
            )
    if not entries:
        raise InvariantError(f"the WAL gave nothing back of entries {fetch.first}..{fetch.last}")
    core.apply_fetched = entries


def applied(core: Core, index: Index) -> None:
    """Record that the state machine has applied the entries up to `index`."""
    log = core.log
    if not log.applied_index <= index <= core.handed_index:
        raise InvariantError(
            f"applied index {index} is outside of {log.applied_index}..{core.handed_index}, "
            f"the entries that were handed out"
        )
    log.applied_index = index
    leader = core.state
    if isinstance(leader, Leader):
        leader.release(min(log.commit_index, log.durable_index, index))


def rewind(core: Core, index: Index) -> None:
    """Hand out the entries after `index` again, because the state machine was rolled back (rule S9)."""
    log = core.log
    if not log.base_index <= index <= log.applied_index:
        raise InvariantError(
            f"the state went back to {index}, outside of {log.base_index}..{log.applied_index}"
        )
    log.applied_index = core.handed_index = index
    core.apply_fetch, core.apply_fetched = None, ()
    core.log.rewinds += 1
