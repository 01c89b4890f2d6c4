"""A process that waits in one call is stuck; one that goes from call to call is not."""

import subprocess
import sys

import pytest

# In a process of its own, since the threads of other tests would count.
SCRIPT = """
import queue, threading
from balsadb.storage.io import stalls

stalls.LOOK_SECONDS = 0.01
told, stuck = queue.Queue(), threading.Event()
with stalls.watching(lambda seconds: seconds >= 0.05 and stuck.set()):
    assert stuck.wait(60)

def tell(seconds):
    told.put(seconds)
    moved.acquire()

moved, seen = threading.Semaphore(0), []
with stalls.watching(tell):
    def step():
        moved.release()
        seen.append(told.get())
    seen.append(told.get())
    for _ in range(10):
        step()
    moved.release(1000)
assert seen == [0] * 11, seen
"""


@pytest.mark.slow
def test_only_a_call_that_does_not_return_is_a_stall():
    done = subprocess.run([sys.executable, "-c", SCRIPT], capture_output=True, text=True, timeout=100)
    assert done.returncode == 0, done.stderr
