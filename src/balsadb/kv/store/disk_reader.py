"""The reads that commands make on the disk. Their waits count as work, which ends a time slice (rule R5)."""

from __future__ import annotations

from balsadb.kv.store.checkpoint import Backend
from balsadb.kv.store.merge import merged_slice
from balsadb.kv.store.records import VALUE, Record
from balsadb.kv.store.stubs import is_stub
from balsadb.kv.store.work_meter import DISK_UNITS, UNIT_BYTES, WorkMeter
from balsadb.kv.store.write_buffer import WriteBuffer


class DiskReader:
    """Has no clock, and so takes every disk for slow. A server's subclass times the reads.

    No reply depends on those times, and no command is interrupted here.
    """

    def is_slow(self) -> bool:
        """Tell whether keys should be prefetched. Otherwise a command reads what it misses by itself."""
        return True

    def begin(self) -> None:
        """Note that a read begins."""

    def end(self, units: int) -> int:
        """Note the end of a read that was `units` of work, and return its wait in further units."""
        return 0

    def get(self, base: Backend, meter: WorkMeter, key: bytes, is_whole: bool) -> Record | None:
        """Read a record, and count the work and the wait."""
        self.begin()
        record = base.get(key, is_whole)
        size = 0 if record is None or is_stub(record[VALUE]) else len(record[VALUE])
        units = DISK_UNITS + size // UNIT_BYTES
        meter.left -= units + self.end(units)
        return record

    def get_many(self, base: Backend, meter: WorkMeter, keys: list[bytes]) -> list[Record | None]:
        """Read records, and count only the wait."""
        self.begin()
        records = base.get_many(keys)
        meter.left -= self.end(DISK_UNITS * len(keys))
        return records

    def slice(
        self, base: Backend, meter: WorkMeter, buffer: WriteBuffer, start: bytes, count: int
    ) -> tuple[list[tuple[bytes, int]], bytes | None]:
        """Read a range as `merged_slice` does, and count only the wait."""
        self.begin()
        found, then = merged_slice(buffer, base, start, count)
        meter.left -= self.end(DISK_UNITS + len(found))
        return found, then
