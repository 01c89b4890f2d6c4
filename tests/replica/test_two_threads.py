"""Nodes in two threads of one process don't disturb each other's scripts (rule S4)."""

from __future__ import annotations

import gc
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest

from balsadb.replica.applying.time_slices import TimeSlices
from kv.conftest import Fed

SCRIPT = b"""
local t = {{7}}
local function down(depth)
    if depth == 0 then for i = 1, 200000 do end else down(depth - 1) end
end
down(1500)
return t[1][1]
"""
OVERLAP_SECONDS = 0.15
"""How long the reader invites the writer into its time slice. With the lock, it waits in vain."""


def once_in_script(meter, action: Callable[[], None]) -> None:
    """Call `action` at the first interval of work at which a script is deep in its calls."""

    def on_interval() -> None:
        try:
            sys._getframe(1_000)
        except ValueError:
            return
        meter.on_interval = None
        action()

    meter.on_interval = on_interval


@pytest.mark.parametrize("suspends", [False, True], ids=["its heap is freed", "its recursion limit falls"])
def test_the_end_of_a_readers_time_slice_leaves_another_nodes_script_alone(suspends):
    reader, writer, slices = Fed(), Fed(), TimeSlices()
    view = reader.machine.open_view()
    reading, writing, has_read = Event(), Event(), Event()
    replies = []

    def in_reader() -> None:
        reading.set()
        writing.wait(OVERLAP_SECONDS)
        if suspends:
            slices.suspend()

    def in_writer() -> None:
        writing.set()
        assert has_read.wait(30)

    def write() -> None:
        assert reading.wait(30)
        TimeSlices().run(lambda: replies.append(writer.do([b"EVAL", SCRIPT, b"0"])))

    once_in_script(view.space.meter, in_reader)
    once_in_script(writer.machine.meter, in_writer)
    limit = sys.getrecursionlimit()
    with ThreadPoolExecutor(1) as thread:
        written = thread.submit(write)
        slices.run(lambda: replies.append(view.read([b"EVAL_RO", SCRIPT, b"0"])))
        has_read.set()
        written.result()
    if suspends:
        slices.resume()
    assert writing.is_set()
    assert replies == [7, 7]
    assert (sys.getrecursionlimit(), gc.isenabled()) == (limit, True)
