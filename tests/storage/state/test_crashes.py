"""Real processes end at every step of a checkpoint, in every way: one whole checkpoint is left (rule C1).

SIGKILL alone would not show it: a process that ends in an orderly way closes what is open, so an uncaught
exception or a plain exit is when half a checkpoint could become durable.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.storage.state.rocksdb import StateStore
from kv.some_log import MEMBERS, SomeLog

pytestmark = pytest.mark.slow

LOG = SomeLog(120)
CHECKPOINTS = (10, 35, 36, 80)
"""Where the child makes checkpoints."""
BEFORE, LAST = 36, 80

PROGRAM = """
import os, signal, sys
from kv.some_log import MEMBERS, SomeLog
from balsadb.kv.store import checkpoint as checkpoint_module
from balsadb.kv.apply.machine import StateMachine
from balsadb.storage.state.rocksdb import StateStore

path, step, way = sys.argv[1:]
checkpoint_module.SLICE_KEYS = 3

def end():
    print("ends", flush=True)
    if way == "SIGKILL":
        os.kill(os.getpid(), signal.SIGKILL)
    elif way == "os._exit":
        os._exit(3)
    elif way == "exception":
        raise RuntimeError("on purpose")
    elif way == "close":
        store.close()
    sys.exit(4)

log, store = SomeLog(120), StateStore(path)
machine = StateMachine(MEMBERS, store, None, 500)
for index in (10, 35, 36, 80):
    checkpoint = log.apply(machine, index).freeze()
    log.apply(machine, index + 15 if index == 80 else index)  # applying goes on while a checkpoint is written
    last = index == 80
    while machine.store.key_count.count(checkpoint):
        pass
    batch = store.batch()
    slices = checkpoint.build(batch)
    if last and step == "between slices":
        for _ in range(6):
            next(slices)
        end()
    for _ in slices:
        pass
    if last and step == "built":
        end()
    store.write(batch)
    machine.store.written(checkpoint)
end()
"""


def child(program: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    tests = str(Path(__file__).parents[2])
    path = os.pathsep.join([tests, *sys.path])
    return subprocess.run(
        [sys.executable, "-c", program, *arguments],
        env={**os.environ, "PYTHONPATH": path},
        capture_output=True,
        text=True,
        timeout=60,
    )


def left_behind(path: str) -> int:
    """Check that the state is right after one entry, whole, and goes on; returns that entry's index."""
    store = StateStore(path)
    try:
        found = store.metadata
        machine = StateMachine(MEMBERS, store, found, 500)
        index = machine.applied_index
        assert machine.digest() == LOG.digest(index)
        # The entries behind it are applied again from the log, each once.
        assert LOG.apply(machine, 120).digest() == LOG.digest(120)
    finally:
        store.close()
    return index


WAYS = {"SIGKILL": -signal.SIGKILL, "os._exit": 3, "exception": 1, "exit": 4, "close": 4}


@pytest.mark.extra
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("step", ["between slices", "built", "written"])
def test_a_process_that_ends_at_any_step_leaves_exactly_one_whole_checkpoint(tmp_path, step, way):
    path = str(tmp_path / "state")
    done = child(PROGRAM, path, step, way)
    assert done.stdout == "ends\n", done.stderr
    assert done.returncode == WAYS[way], done.stderr
    assert left_behind(path) == (LAST if step == "written" else BEFORE)


UNENDING = """
import os, signal, sys, threading, time
from kv.some_log import MEMBERS, SomeLog
from balsadb.kv.apply.machine import StateMachine
from balsadb.storage.state.rocksdb import StateStore

signal.signal(signal.SIGINT, signal.default_int_handler)  # also when the tests run in the background
path, way, seconds = sys.argv[1], sys.argv[2], float(sys.argv[3])
log, store = SomeLog(120), StateStore(path)
machine = StateMachine(MEMBERS, store, None, 500)

def end():
    time.sleep(seconds)
    if way == "os._exit":
        os._exit(3)
    os.kill(os.getpid(), signal.SIGKILL if way == "SIGKILL" else signal.SIGINT)

threading.Thread(target=end, daemon=True).start()
while True:
    checkpoint = log.apply(machine, min(machine.applied_index + 1, 120)).freeze()
    while machine.store.key_count.count(checkpoint):
        pass
    batch = store.batch()
    for _ in checkpoint.build(batch):
        pass
    store.write(batch)
    machine.store.written(checkpoint)
"""


@pytest.mark.extra
@pytest.mark.parametrize("way", ["SIGKILL", "os._exit", "SIGINT"])
@pytest.mark.parametrize("seconds", ["0.0", "0.03", "0.1"])
def test_a_process_that_ends_at_any_moment_leaves_one_whole_checkpoint(tmp_path, way, seconds):
    """SIGINT raises wherever the process is, also between two calls that belong together."""
    path = str(tmp_path / "state")
    done = child(UNENDING, path, way, seconds)
    assert done.returncode in (-signal.SIGKILL, 3, -signal.SIGINT, 1, 130), done.stderr
    left_behind(path)
