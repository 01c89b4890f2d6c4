"""Keeps the databases' sizes exact under a memory limit, and tells eviction which keys have changed."""

from __future__ import annotations

from balsadb.kv.state.observations import GONE, Observations
from balsadb.kv.store.databases import Databases
from balsadb.kv.store.interface import Records
from balsadb.kv.store.key_encoding import generation_of
from balsadb.kv.store.pages import Value
from balsadb.kv.store.usage import key_bytes
from balsadb.kv.store.work_meter import WorkMeter


class SizeLedger:
    """Counts a string's size at once. A collection changes in place, so it is counted after the command."""

    __slots__ = ("_databases", "_observed", "_records", "pending")

    def __init__(self, records: Records, databases: Databases, observed: Observations) -> None:
        self._records = records
        self._databases = databases
        self._observed = observed
        self.pending: dict[bytes, int] = {}
        """The storage keys that have changed since `settle`, each with its size before."""

    def change(
        self, database: int, name: bytes, old: Value | None, new: Value | None, deadline_ms: int
    ) -> None:
        """Count a change of a key. None stands for a key that does not exist."""
        if len(self.pending) > 0 and name in self.pending:
            return
        before = 0 if old is None else key_bytes(name, old)
        if new is not None and not isinstance(new, bytes):
            self.pending[name] = before
            return
        if self._databases.is_measured(name):
            self._databases.count_bytes(database, (0 if new is None else key_bytes(name, new)) - before)
        self._observed.wrote(name, GONE if new is None else deadline_ms)

    def settle(self, meter: WorkMeter) -> None:
        """Count the pending keys."""
        databases = self._databases
        for name, before in self.pending.items():
            meter.add(1)
            number = databases.find(generation_of(name))
            if number is not None:
                cell = self._records.peek(name)
                if databases.is_measured(name):
                    size = 0 if cell is None else key_bytes(name, cell.value)
                    databases.count_bytes(number, size - before)
                self._observed.wrote(name, GONE if cell is None else cell.deadline_ms)
        self.pending.clear()
