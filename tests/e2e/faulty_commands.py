"""Runs command lines whose disk fails at a given step, each in a fork, which spares them the imports.

It reads a line of JSON for each, and prints the process's id and then its status.
"""

from __future__ import annotations

import errno
import functools
import gc
import json
import os
import signal
import stat
import sys
import time
from contextlib import suppress
from importlib import import_module

from balsadb.cli.backup import all_or_nothing
from balsadb.cli.main import main
from balsadb.storage.backup import bucket
from balsadb.storage.io import stalls

PART_BYTES = 200_000
DISK_CALLS = ("mkdir", "rename", "fsync", "fdatasync")


def spoil_disk(fault: str, step: int, log: str, written: str) -> None:
    """Note each step in the file `log`, and let the one with the number `step` go wrong."""
    steps = 0

    def spoiled(real, *arguments, **options):
        nonlocal steps
        steps += 1
        with open(log, "a") as file:
            file.write(f"{real.__name__}\n")
        if steps == step:
            if fault in ("EIO", "ENOSPC"):
                raise OSError(getattr(errno, fault), os.strerror(getattr(errno, fault)))
            if fault == "hang":
                time.sleep(60)
            elif fault == "lie":
                lose_a_bit(arguments[0], written)
            else:
                signal.raise_signal(getattr(signal, fault))
        return real(*arguments, **options)

    for name in DISK_CALLS:
        if hasattr(os, name):
            setattr(os, name, functools.partial(spoiled, getattr(os, name)))


def lose_a_bit(descriptor: object, below: str) -> None:
    """Turn a bit of the file that is being synced."""
    if not (isinstance(descriptor, int) and stat.S_ISREG((synced := os.fstat(descriptor)).st_mode)):
        return
    for path in (f"{parent}/{name}" for parent, _, names in os.walk(below) for name in names):
        if os.path.samestat(os.stat(path), synced) and synced.st_size:
            with open(path, "r+b") as file:
                at = len(file.read().rstrip(b"\0")) // 2
                os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, at)[0] ^ 1]), at)


def run(order: dict) -> None:
    said = os.open(order["output"], os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    os.dup2(said, 1)
    os.dup2(said, 2)
    os.environ.update(order["variables"])
    sys.argv = ["balsadb", *order["words"]]
    spoil_disk(*order["disk"])
    try:
        main()
    except SystemExit as ended:
        sys.stdout.flush()
        os._exit(ended.code or 0)


def serve() -> None:
    for name in ("balsadb.cli.backup.taking", "balsadb.cli.backup.restore"):
        import_module(name)
    for number in (signal.SIGTERM, signal.SIGHUP):  # whatever started the tests may ignore them
        signal.signal(number, signal.SIG_DFL)
    bucket.PART_BYTES_MIN = PART_BYTES
    all_or_nothing.STALL_SECONDS_MIN, stalls.LOOK_SECONDS = 0, 0.05
    with suppress(ImportError):
        import botocore.session
        from botocore.retries.standard import ExponentialBackoff

        ExponentialBackoff.delay_amount = lambda *_: 0.001
        botocore.session.create_loader = functools.cache(botocore.session.create_loader)
        bucket.Bucket("s3://backups")  # loads the description of the calls, and makes none
    gc.disable()  # in a fork it would copy every page
    for line in sys.stdin:
        if not (process := os.fork()):
            try:
                run(json.loads(line))
            finally:
                os._exit(99)
        print(process, flush=True)
        print(os.waitstatus_to_exitcode(os.waitpid(process, 0)[1]), flush=True)


if __name__ == "__main__":
    serve()
