"""Reconciles the log with the state store at startup (rules C4, W3).

The state includes the entries up to some index, and normally the log continues from there. The cases:

    the state ...                                       then
    is empty, and the log starts at index 1             the whole log is applied
    is lost, or ends before the last compacted entry    the node fetches a snapshot (rule W5)
    ends at an entry of the log, with the same term     the entries after it are applied
    is a new snapshot that the log does not match       the whole log is dropped
    otherwise ends past the log, or in another term     corruption: the log has lost synced entries
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Protocol

import msgspec

from balsadb.errors import DataError
from balsadb.kv.store.metadata import StateMetadata
from balsadb.raft.options import Recovered
from balsadb.raft.types import Index, Term
from balsadb.storage.io.files import Files
from balsadb.storage.wal.log import Wal, WalOptions
from balsadb.storage.wal.recovery import REPLACE


def open_log(
    files: Files,
    directory: str,
    store_id: bytes,
    options: WalOptions,
    state: StateMetadata | None,
    installed: Index,
) -> tuple[Wal, Recovered]:
    """Open the log that continues `state`. `installed` is the installed snapshot's index (0 for none).

    Raises DataError if the log is corrupt or contradicts the state.
    """
    wal, recovered = Wal.open(files, directory, store_id, options)
    try:
        return wal, fit(wal, recovered, directory, state, installed)
    except BaseException:
        wal.close()
        raise


class Restart(Protocol):
    """The part of the log's interface that `fit` needs: the `restart` method."""

    def restart(self, index: Index, term: Term) -> Recovered:
        """Drop the whole log, and restart it after an installed snapshot."""
        ...


def fit(
    wal: Restart, recovered: Recovered, directory: str, state: StateMetadata | None, installed: Index
) -> Recovered:
    """Reconcile the recovered log with the state, as the module docstring's table says. Raises DataError."""
    index, term, time_ms = (state.index, state.term, state.log_time_ms) if state else (0, 0, 0)
    base = recovered.first_index - 1
    if base <= index and index and _term_at(recovered, index) != term:
        if installed != index or base >= installed:
            problem = f"the state has entry {index} of term {term}, and the log has lost it"
            raise DataError(directory, None, problem, REPLACE)
        recovered = wal.restart(index, term)
    return msgspec.structs.replace(recovered, last_time_ms=max(recovered.last_time_ms, time_ms))


def _term_at(recovered: Recovered, index: Index) -> Term | None:
    runs = recovered.terms
    if not runs or not runs[0][0] <= index <= recovered.last_index:
        return None
    return runs[bisect_right(runs, index, key=lambda run: run[0]) - 1][1]
