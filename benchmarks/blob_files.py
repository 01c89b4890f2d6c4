"""What RocksDB writes and keeps for 10 GB of large values, with and without its blob files.

    python benchmarks/blob_files.py --scale 20

It writes values of 50 KB under random keys, overwrites as many at random, and deletes all. The data, the
checkpoints, the files and the levels are all divided by `--scale`, so the levels keep their proportions.
"""

from __future__ import annotations

import argparse
import random
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from rocksdict import Cache, Options, Rdict, WriteOptions

from balsadb.storage.state.checkpoint_batch import CheckpointBatch
from balsadb.storage.state.rocksdb import FILE_BYTES, _options
from harness import run_main
from report import print_rows

VALUE = bytes(50_000)
KEYS = 200_000
CHECKPOINT_KEYS = 640
CHECKPOINT_DELETIONS = 10_000
LEVEL_BYTES = 256 << 20
CUTOFFS = {"no blob files": None, "never collected": 0.0, "oldest 5 %": 0.05, "oldest 25 %": 0.25}
"""The share of the blob files whose live values a compaction rewrites. RocksDB's default is 25 %."""


def _scaled_options(scale: int, cutoff: float | None) -> Options:
    options = _options(Cache(1 << 20))
    options.set_ratelimiter(1 << 40, 10_000, 10)
    options.set_target_file_size_base(FILE_BYTES // scale)
    options.set_max_bytes_for_level_base(LEVEL_BYTES // scale)
    if cutoff is not None:
        options.set_enable_blob_files(True)
        options.set_min_blob_size(4_096)
        options.set_blob_file_size(FILE_BYTES // scale)
        options.set_enable_blob_gc(cutoff > 0)
        options.set_blob_gc_age_cutoff(cutoff)
    return options


def _written() -> int:
    return int(Path("/proc/self/io").read_text().split()[3])


def _checkpoint(database: Rdict, keys: list[bytes], deletes: bool) -> None:
    batch = CheckpointBatch()
    for key in sorted(keys):
        if deletes:
            batch.remove(key)
            batch.remove_value(key)
        else:
            batch.put_large(key, bytes(29), VALUE)
    how = WriteOptions()
    how.disable_wal = True  # type: ignore[assignment,method-assign]  # the stubs are wrong
    for part in batch.parts:
        database.write(part, how)
    database.flush(True)
    busy = "rocksdb.compaction-pending", "rocksdb.num-running-compactions"
    while any(database.property_int_value(name) for name in busy):
        time.sleep(0.01)


def measure(scale: int, cutoff: float | None) -> Iterator[str]:
    """Yield the bytes written in each phase, and those on disk after it, for each byte of the values."""
    rng = random.Random(1)
    keys = [rng.randbytes(8).hex().encode() for _ in range(KEYS // scale)]
    total = len(keys) * len(VALUE)
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as path:
        database = Rdict(path, _scaled_options(scale, cutoff))
        for chosen, deletes in (keys, False), (rng.choices(keys, k=len(keys)), False), (keys, True):
            before = _written()
            step = (CHECKPOINT_DELETIONS if deletes else CHECKPOINT_KEYS) // scale
            for first in range(0, len(chosen), step):
                _checkpoint(database, chosen[first : first + step], deletes)
            time.sleep(1)  # for the deletion of obsolete files
            kept = sum(file.stat().st_size for file in Path(path).iterdir())
            yield f"{(_written() - before) / total:.1f}; {kept / total:.2f}"
        database.close()


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--scale", type=int, default=20, help="divides all sizes (default 20)")
    scale = parser.parse_args().scale
    rows = [[name, *measure(scale, cutoff)] for name, cutoff in CUTOFFS.items()]
    print_rows("written; on disk", ["fill", "overwrite", "delete"], rows)


if __name__ == "__main__":
    run_main(main)
