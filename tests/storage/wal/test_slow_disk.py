"""A disk that takes half a second for each sync: worker threads wait for it, and Python runs meanwhile."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from installed import require

pytestmark = [
    pytest.mark.alone,
    pytest.mark.needs("Linux"),
]

SYNC_MS = 500
SLOW = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <time.h>

static int slowly(const char *name, int descriptor) {
    const char *text = getenv("SYNC_MS");
    long ms = text ? atol(text) : 0;
    struct timespec rest = {ms / 1000, ms % 1000 * 1000000};
    nanosleep(&rest, 0);
    return ((int (*)(int))dlsym(RTLD_NEXT, name))(descriptor);
}
int fsync(int descriptor) { return slowly("fsync", descriptor); }
int fdatasync(int descriptor) { return slowly("fdatasync", descriptor); }
"""
PROGRAM = """
import os, sys, threading, time
from balsadb.kv.store.metadata import STATE_VERSION, StateMetadata, encode_metadata
from balsadb.storage.state.rocksdb import StateStore

path, sync_ms = sys.argv[1:]
state = StateStore(path)
state_of_1 = encode_metadata(StateMetadata(STATE_VERSION, 1, 1, 0, (1,), b"", (), ()))


def write():
    checkpoint = state.batch()
    for number in range(5000):
        checkpoint.put(b"%08d" % number, bytes(200))
    checkpoint.metadata(state_of_1)
    state.write(checkpoint)


def flush_all():
    checkpoint = state.batch()
    checkpoint.clear()
    checkpoint.metadata(state_of_1)
    state.write(checkpoint)


def copy():
    state.copy_to(path + "-copy").close()


os.environ["SYNC_MS"] = sync_ms
for work in (write, flush_all, write, copy, state.close):
    longest, last = 0.0, time.perf_counter()
    thread = threading.Thread(target=work)
    thread.start()
    while thread.is_alive():
        time.sleep(0.001)
        now = time.perf_counter()
        longest, last = max(longest, now - last), now
    print(work.__name__, round(longest * 1000))
"""


def test_the_event_loop_does_not_notice_a_slow_disk(tmp_path):
    source, library = tmp_path / "slow.c", tmp_path / "slow.so"
    source.write_text(SLOW)
    subprocess.run([require("gcc"), "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM, tmp_path / "state", str(SYNC_MS)],
        env={**os.environ, "LD_PRELOAD": str(library)},
        capture_output=True,
        text=True,
        timeout=100,
    )
    assert done.returncode == 0, done.stderr
    pauses_ms = {name: int(pause) for name, pause in map(str.split, done.stdout.splitlines())}
    assert set(pauses_ms) == {"write", "flush_all", "copy", "close"}
    assert max(pauses_ms.values()) < SYNC_MS / 2, pauses_ms
