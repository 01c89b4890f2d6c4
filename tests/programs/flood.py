"""Django's cache floods database 1, which has a limit, while Celery works in database 0.

    .venv-programs/bin/python tests/programs/flood.py [--seconds 120] [--python .venv-native/bin/python]

The status is 1 if a task is lost or doubled, a call fails, or a node's files keep growing.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import sys
import tempfile
import time
from itertools import count
from pathlib import Path

import redis
from django.conf import settings
from django.core.cache import cache

from balsadb.testing import LocalCluster

FOLDER = Path(__file__).resolve().parent
sys.path.append(str(FOLDER.parent))
from kit.waiting import wait_until  # noqa: E402
from programs.vanish import Program  # noqa: E402

LIMIT = 50 * 2**20
VALUE_BYTES = 10_000
BATCH = 50
GROWTH_MAX = 1.25
"""How much larger the files may get in the last third of the run than before."""


def disk_bytes(directory: Path) -> int:
    """Return the size of the files below a directory."""
    total = 0
    for file in directory.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            total += file.stat().st_size
    return total


def flood(seconds: float, directory: Path) -> list[int]:
    """Cache values that never expire and don't compress. Return the size of `directory` after each batch."""
    sizes, numbers, end = [], count(), time.monotonic() + seconds
    while time.monotonic() < end:
        cache.set_many({f"page:{next(numbers)}": os.urandom(VALUE_BYTES) for _ in range(BATCH)}, timeout=None)
        sizes.append(disk_bytes(directory))
    return sizes


def main() -> None:
    """Run both programs, and report."""
    parser = argparse.ArgumentParser(description="Flood a bounded cache beside a task queue.")
    parser.add_argument("--seconds", type=float, default=120, help="length of the flood [%(default)s]")
    parser.add_argument("--python", default=sys.executable, help="runs the nodes")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        limits = {"maxmemory": f"db1={LIMIT}", "maxmemory_policy": "db1=allkeys-lru"}
        python = (
            [sys.executable]
            if options.python == sys.executable
            else ["env", "-u", "PYTHONPATH", options.python]
        )
        command = [*python, "-m", "balsadb", "serve"]
        cluster = stack.enter_context(LocalCluster(3, directory=folder, settings=limits, command=command))
        url = f"redis://{cluster.servers[0]}"
        environment = {"REDIS_URL": f"{url}/0", "STOP": str(folder / "stop"), "INTERVAL": "0.02"}
        celery = Program("Celery", "direct", environment, folder)
        stack.callback(celery.end)
        wait_until(celery.runs, 120)
        backend = "django.core.cache.backends.redis.RedisCache"
        settings.configure(CACHES={"default": {"BACKEND": backend, "LOCATION": f"{url}/1"}})
        sizes = flood(options.seconds, folder / "node-1")
        (folder / "stop").touch()
        wait_until(lambda: celery.is_done, 60)
        info, last_third = redis.Redis.from_url(url).info(), len(sizes) * 2 // 3
        early, late = max(sizes[:last_third]), max(sizes[last_third:])
        print(
            f"{len(sizes) * BATCH * VALUE_BYTES >> 20} MiB cached, {info['used_memory_db1'] >> 20} MiB kept"
        )
        print(f"files of a node: at most {early >> 20} MiB, and {late >> 20} MiB in the last third")
        calls, doubled = celery.calls(), sum(len(times) - 1 for times in celery.runs().values())
        errors = sum(bool(error) for *_, error in calls)
        print(f"{len(calls)} tasks: {celery.lost()} lost, {doubled} doubled, {errors} errors")
        sys.exit(bool(doubled or errors or late > GROWTH_MAX * early))


if __name__ == "__main__":
    main()
