"""The estimate of a long read covers its real memory, at every point where the read can be made to wait."""

from __future__ import annotations

import tracemalloc
from itertools import chain
from types import SimpleNamespace

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.protocol.reply import ErrorReply
from balsadb.replica.reads.read_job import ReadJob
from heavy_data import LIBRARY, SCRIPT, DataSet, argv, member
from heavy_reads import HeavyRead, catalogue
from kv.conftest import Fed

pytestmark = pytest.mark.long

SLACK_BYTES = 384 * 1024
"""What a read may hold besides its estimate: one slice of a collection, or one piece of a string."""
CHECKSUM_BYTES = 512 * 1024
"""What DUMP needs for its checksum, whatever the size of the value."""
DATA = DataSet(0.03)
DATA.string_bytes = 2 << 20
DATA.lcs_bytes = 4_000
OTHER_SHAPES = (
    "XRANGE wide - +",
    "XREAD STREAMS wide 0",
    "DUMP wide",
    "DUMP large",
    "ZRANGE large 0 -1",
    "ZUNION 1 large",
    "ZRANDMEMBER large -300",
    "SORT_RO large ALPHA",
    "GET edited",
    "GETRANGE edited 0 -1",
)
READS = [
    *(
        read
        for read in catalogue(DATA)
        if not read.commands[len(read.commands) // 2][0].startswith((b"FT.", b"JSON."))
        and not read.name.endswith(":document")
        and not read.name.startswith("pipeline")
    ),
    *(HeavyRead(text, [argv(text)]) for text in OTHER_SHAPES),
]


@pytest.fixture(scope="module")
def machine() -> StateMachine:
    """A machine with an empty cache, so that a read allocates all that it uses."""
    fed = Fed()
    for command in chain(DATA.write_strings(), DATA.write_collections(), DATA.write_stream()):
        fed.do(command)
    for number in range(300):
        fed.do(argv("XADD wide *", *map(member, range(200))))
        fed.do(argv("ZADD large 0", member(number) * 500))
    fed.do("COPY string edited")
    fed.do(argv("SCRIPT LOAD", SCRIPT))
    fed.do(argv("FUNCTION LOAD", LIBRARY))
    fed.checkpoint()
    fed.do("SETBIT edited 30000000 1")
    machine = StateMachine([1, 2, 3], fed.machine.store.base, fed.checkpoint())
    machine.read(argv("GET absent"))
    return machine


@pytest.mark.parametrize("read", READS, ids=lambda read: read.name)
def test_the_estimate_covers_the_peak(machine, read):
    view = machine.open_view()
    job = SimpleNamespace(view=view)
    uncovered = 0

    def compare() -> None:
        nonlocal uncovered
        uncovered = max(uncovered, tracemalloc.get_traced_memory()[1] - ReadJob.estimate(job))

    view.space.meter.on_interval = compare
    first, *others = read.commands
    tracemalloc.start()
    try:
        reply = view.read_transaction(others[:-1]) if others else view.read(first)
        view.space.meter.end_interval()
    finally:
        tracemalloc.stop()
        view.store.close()
    assert not isinstance(reply, ErrorReply)
    assert uncovered < SLACK_BYTES + (CHECKSUM_BYTES if first[0] == b"DUMP" else 0)
