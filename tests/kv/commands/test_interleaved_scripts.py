"""Read-only scripts can be suspended and aborted anywhere, without any effect on other scripts."""

from __future__ import annotations

import gc
import random
import sys
import tracemalloc
from collections.abc import Callable
from contextlib import suppress

import pytest

from balsadb.kv.apply.reads import run_read
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.lua.memory.heap import Heap
from balsadb.lua.runtime.limits import STEPS_MAX
from balsadb.replica.applying.time_slices import TimeSlices
from kv.conftest import Fed, plain

BIG = "local function big() return ('x'):rep(5e4) end local function wait() for i = 1, 5e3 do end end "
BODIES = {
    "table": "local t = {big()} t.t = t wait() return #t.t[1]",
    "metatable": "local t = {big()} setmetatable(t, t) wait() return #t[1]",
    "closure": "local s = big() local function f(n) return n > 0 and f(n - 1) or #s end wait() return f(3)",
    "upvalue": "local s, f = big() f = function() return #s, f end wait() return (f())",
    "coroutine": "local c = coroutine.wrap(function() local s, me = big(), coroutine.running() wait() "
    "coroutine.yield(#s) end) return c()",
    "loaded": "local f = loadstring('return #s') setfenv(f, {s = big()}) wait() return f()",
    "pcall": "return {pcall(function() wait() error(tostring({})) end)}",
    "deep": "local function f(n) if n == 0 then wait() return 0 end return 1 + f(n - 1) end return f(1900)",
    "pattern": "return select(2, ('ab '):rep(500):gsub('(%a)(%a)', function(a, b) return b .. a end))",
    "census": "local t = {} for i = 1, 100 do t[i % 9] = {big() .. i} end return #t[1][1]",
    "limit": "local t = {} for i = 1, 99 do t[i] = big() .. i end",
    "commands": "local n = 0 for i = 1, 99 do n = n + #redis.call('GET', 'k') end return n",
}


def source(name: str) -> bytes:
    return f"{BIG} return {{(function() {BODIES[name]} end)(), os.clock() * 5e6}}".encode()


def prepared() -> Fed:
    fed = Fed()
    fed.batch("SET k value", "CONFIG.SET script-max-memory 1mb")
    return fed


class Job:
    """Work that is suspended at every interval of a meter."""

    def __init__(self, meter: WorkMeter, work: Callable[[], object]) -> None:
        self.meter = meter
        self.slices = TimeSlices()
        self.replies: list[object] = []
        meter.on_interval = lambda: self.slices.suspend() if self.slices.must_yield(True) else None
        self.slices.run(lambda: self.replies.append(work()))

    def finish(self) -> object:
        while not self.replies:
            self.slices.resume()
        return self.replies[0]


def long_read(fed: Fed, argv: list[bytes], before: Callable[[], object] = list) -> Job:
    view = fed.machine._space.make_reader(0)
    view.state = view.state.for_view()
    view.meter = WorkMeter()
    before()
    return Job(view.meter, lambda: plain(run_read(view, argv)))


def call(rng: random.Random, suffix: bytes) -> list[bytes]:
    name = rng.choice([*BODIES])
    return rng.choice([[b"EVAL" + suffix, source(name), b"0"], [b"FCALL" + suffix, name.encode(), b"0"]])


@pytest.fixture(autouse=True)
def _frozen_heap():
    gc.freeze()


@pytest.mark.parametrize("seed", [0, *[pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 12)]])
def test_interleaved_and_aborted_scripts_give_the_results_of_serial_ones(seed):
    rng = random.Random(seed)
    serial = prepared()
    mixed = prepared()
    form = b"#!lua name=%b\nredis.register_function{function_name='%b', flags={'no-writes'}, callback=%b}"
    for name in BODIES:
        library = form % (name.encode(), name.encode(), b"function() %b end" % source(name))
        for fed in serial, mixed:
            assert fed.do([b"FUNCTION", b"LOAD", library]) == name.encode()
    mixed.machine.state.libraries._read.clear()  # as after a restart
    limit = sys.getrecursionlimit()
    reads: dict[Job, object] = {}
    for _ in range(30):
        for argv in call(rng, b"_RO"), call(rng, b"_RO"):
            reads[long_read(mixed, argv)] = serial.read(argv)
        batch = "INCR n", call(rng, b"")
        expected = serial.batch(*batch)
        logged = Job(mixed.machine.meter, lambda batch=batch: mixed.batch(*batch))
        while not logged.replies:
            job = rng.choice([logged, *[job for job in reads if not job.replies][:5]])
            if job is not logged and rng.random() < 0.03:
                job.slices.abandon()
                del reads[job]
            else:
                job.slices.resume()
            assert sys.getrecursionlimit() == limit
        assert logged.replies == [expected]
        assert gc.isenabled()
    assert 10 < len(reads) < 60
    assert [job.finish() for job in reads] == [*reads.values()]
    assert mixed.checkpoint() == serial.checkpoint()


@pytest.mark.parametrize("slices", [1, 2, 1_000])
@pytest.mark.parametrize("name", [*BODIES][:6])
def test_cycles_are_freed_although_the_node_froze_them(name, slices):
    fed = prepared()
    argv = [b"EVAL_RO", source(name), b"0"]
    assert fed.read(argv)[0] == 50_000
    tracemalloc.start()
    try:
        job = long_read(fed, argv)
        for _ in range(slices):
            if not job.replies:
                gc.freeze()
                job.slices.resume()
        job.slices.abandon()
        assert max(trace.size for trace in tracemalloc.take_snapshot().traces) < 50_000
    finally:
        tracemalloc.stop()


@pytest.mark.slow
@pytest.mark.parametrize("name", [*BODIES][:6])
def test_cycles_that_have_outlived_a_slice_are_freed_while_the_script_runs(name):
    text = f"{BIG} local n = 0 for i = 1, 80 do n = n + (function() {BODIES[name]} end)() end return n"
    text = text.replace("5e3", "2e3").replace("5e4", "1e5")
    fed = prepared()
    tracemalloc.start()
    try:
        job = long_read(fed, [b"EVAL_RO", text.encode(), b"0"], tracemalloc.reset_peak)
        while not job.replies:
            gc.freeze()
            job.slices.resume()
        assert job.replies == [8e6]
        assert tracemalloc.get_traced_memory()[1] < 2e6
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    "body",
    [
        "local n = 7 local function dead() n = n + 1 return dead end wait() dead = nil churn() return n",
        "local n = 7 local function live() return n end; "
        "(function() local function dead() return dead, n, live end wait() end)() churn() return live()",
        "local function first(t) return t.t[1] end return first(ring(), churn())",
        "return ({ring(), churn()})[1].t[1]",
        "local _, t = xpcall(function() error(ring()) end, function(t) churn() return t end) return t.t[1]",
        "local t = {ring(), ring()} table.sort(t, function() t[1], t[2] = nil churn() end) return 7",
    ],
)
@pytest.mark.parametrize("census_is_blind", [False, True])
def test_no_value_in_use_is_freed(body, census_is_blind, monkeypatch):
    if census_is_blind:
        collect = Heap.collect
        monkeypatch.setattr(Heap, "collect", lambda heap, _: collect(heap, ()))
    ring = "local function ring() local t = {7} t.t = t wait() return t end"
    churn = "local function churn() for i = 1, 30 do big() end end"
    assert long_read(prepared(), [b"EVAL_RO", f"{BIG} {ring} {churn} {body}".encode(), b"0"]).finish() == 7


def test_a_long_read_reserves_its_memory_and_drops_its_garbage():
    text = b"for i = 1, 200 do local t = {('x'):rep(2e5)} local s = ('y'):rep(1e5) end return 1"
    fed = Fed()
    tracemalloc.start()
    try:
        job = long_read(fed, [b"EVAL_RO", text, b"0"])
        assert job.finish() == 1
        assert tracemalloc.get_traced_memory()[1] < 6e6
    finally:
        tracemalloc.stop()
    assert job.meter.reserved == pytest.approx(60e6, rel=0.01)


def test_a_view_keeps_its_scripts_and_logs_to_the_node():
    fed = Fed()
    sha = fed.do([b"SCRIPT", b"LOAD", b"redis.log(3, 'seen') return 7"])
    assert long_read(fed, [b"EVALSHA_RO", sha, b"0"], lambda: fed.do("SCRIPT FLUSH")).finish() == 7
    assert fed.machine.state.scripts.take_lines() == [(3, b"seen")]
    assert fed.machine.state.scripts.take_steps() > 0
    assert fed.do([b"EVALSHA", sha, b"0"]).startswith("-NOSCRIPT")


def test_an_attempt_that_is_aborted_leaves_nothing_behind():
    class Abort(BaseException):
        pass

    def abort() -> None:
        if fed.machine.state.scripts.lines:
            raise Abort

    fed = Fed()
    text = b"local t = {('x'):rep(1e5)} t.t = t redis.log(3, 'once') pcall(function() while 1 do end end)"
    fed.machine.meter.on_interval = abort
    with suppress(Abort):
        pytest.fail(fed.read([b"EVAL_RO", text, b"0"]))
    assert not [one for one in gc.get_objects() if issubclass(type(one), dict) and dict.get(one, b"t") is one]
    assert not fed.machine.state.scripts.lines
    assert fed.machine.state.scripts.longest(text) == STEPS_MAX
