"""What LZ4 and a larger base level in RocksDB would save and cost a real node.

    python benchmarks/compressing.py --megabytes 400 --python .venv-native/bin/python

One node is filled, twice as many values are overwritten at random, and some are read. The figures are for one
value, with the log and all background work. The node's cache is small, so that the reads reach RocksDB.
"""

from __future__ import annotations

import argparse
import random
import socket
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from balsadb.testing import LocalCluster
from harness import BenchError, pack_command, run_main, say, split_address
from page_cache import PATIENCE_SECONDS, SETTINGS, Load, disk_bytes, settled
from report import print_rows

NODE = """
from rocksdict import DBCompressionType
from balsadb.cli.main import main
from balsadb.storage.state import rocksdb

def options(cache, usual=rocksdb._options):
    made = usual(cache)
    made.set_compression_type(DBCompressionType.{}())
    made.set_max_bytes_for_level_base({} << 20)
    return made

rocksdb._options = options
main()
"""
VARIANTS = ("none", 256), ("lz4", 256), ("none", 1024)
"""The compression, and the MiB of the base level."""
KEYS_MAX = 300_000
READS = 20_000
PIPELINE_BYTES = 200_000
HEADINGS = ["written per byte", "CPU, µs", "of it on the loop", "GET, µs", "disk, MB"]


def html(rng: random.Random) -> bytes:
    """Return some megabytes of table rows."""
    words = [rng.randbytes(rng.randrange(1, 5)).hex() for _ in range(2_000)]
    row = '<tr class="row"><td><a href="/items/{}">{}</a></td><td class="note">{} {} {} {}</td></tr>\n'
    return "".join(row.format(rng.randrange(10**6), *rng.choices(words, k=5)) for _ in range(50_000)).encode()


VALUES: dict[str, tuple[int, Callable[[random.Random], bytes]]] = {
    "HTML, 20 KB": (20_000, html),
    "random, 20 KB": (20_000, lambda rng: rng.randbytes(1 << 23)),
    "HTML, 200 B": (200, html),
}


def _loop_seconds(pid: int) -> float:
    return int(Path(f"/proc/{pid}/task/{pid}/schedstat").read_text().split()[0]) / 1e9


def measure(pid: int, load: Load, values: str, directory: Path) -> Iterator[str]:
    """Yield the figures of `HEADINGS`."""
    size, make = VALUES[values]
    rng = random.Random(1)
    text = make(rng)

    def write(key: bytes) -> bytes:
        start = rng.randrange(len(text) - size)
        return pack_command("SET", key, text[start : start + size])

    def run(command: Callable[[bytes], bytes], keys: list[bytes]) -> list[float]:
        step = PIPELINE_BYTES // size
        for first in range(0, len(keys), step):
            for reply in load.ask([command(key) for key in keys[first : first + step]]):
                if not isinstance(reply, bytes):
                    raise BenchError(f"the reply is {str(reply)[:200]}")
        return [*settled(pid, load), _loop_seconds(pid)]

    count = 2 * len(load.keys)
    filled = run(write, load.keys)
    written = run(write, rng.choices(load.keys, k=count))
    read = run(lambda key: pack_command("GET", key), rng.choices(load.keys, k=READS))
    cpu, _, wrote, loop = ((new - old) / count for new, old in zip(written, filled, strict=True))
    yield from (f"{wrote / size:.2f}", f"{1e6 * cpu:.1f}", f"{1e6 * loop:.1f}")
    yield from (f"{1e6 * (read[0] - written[0]) / READS:.0f}", f"{disk_bytes(directory) / 1e6:.0f}")


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--megabytes", type=int, default=400, help="of all large values (default 400)")
    parser.add_argument("--python", default=sys.executable, help="of the environment that has the node")
    parser.add_argument("--only", nargs="+", choices=VALUES, default=VALUES, help="which values")
    options = parser.parse_args()
    settings = SETTINGS | {"cache-bytes": "16MiB"}
    rows = []
    for values in options.only:
        size = VALUES[values][0]
        for compression, base in VARIANTS:
            command = [options.python, "-c", NODE.format(compression, base), "serve"]
            with (
                tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name,
                LocalCluster(1, directory=name, command=command, settings=settings) as cluster,
                socket.create_connection(split_address(cluster.servers[0]), PATIENCE_SECONDS) as connection,
            ):
                load = Load(connection, min(KEYS_MAX, options.megabytes * 10**6 // size))
                figures = measure(cluster.nodes[1].pid or 0, load, values, Path(name))
                rows.append([f"{values}: {compression}, base level {base} MiB", *figures])
                say("  ".join(rows[-1]))
    print_rows("overwriting", HEADINGS, rows)


if __name__ == "__main__":
    run_main(main)
