"""The growth rule flags leaks, and nothing else."""

from __future__ import annotations

import gc
import os
import random

import pytest

from soak.files import descriptors, file_sizes
from soak.growth import Tolerance, grows
from soak.process import allocated_objects
from soak.report import after, growing
from soak.series import Name

SAMPLES = 900


def series(value) -> list[tuple[float, float]]:
    return [(3.0 * at, value(at)) for at in range(SAMPLES)]


def noise(at: int) -> float:
    return random.Random(at).gauss(0, 3)


LEAKS = {
    "steady": lambda at: at / 100,
    "under noise": lambda at: at / 50 + noise(at),
    "under a sawtooth": lambda at: at / 10 + at % 40,
    "in steps, one for each tenth fault": lambda at: 2 * (at // 200),
    "that starts late": lambda at: max(0, at - 520) / 10,
    "that faults hide now and then": lambda at: 0 if at % 20 == 0 else at / 10,
}
HARMLESS = {
    "flat": lambda at: 7,
    "noise": noise,
    "one step": lambda at: 100 * (at > 400),
    "a late step": lambda at: 100 * (at > 700),
    "ever higher spikes": lambda at: at * (at % 20 == 0),
    "ever longer leadership": lambda at: 10 + 15 * (at // 300) * (at % 100 > 20),
    "a cache that fills": lambda at: min(at, 250),
    "shrinking": lambda at: -at,
}


@pytest.mark.parametrize("has_dips", [False, True])
@pytest.mark.parametrize("name", LEAKS)
def test_a_leak_is_flagged(name, has_dips):
    assert grows(series(LEAKS[name]), Tolerance(1, has_dips=has_dips))


@pytest.mark.parametrize("name", HARMLESS)
def test_a_bounded_series_is_not(name):
    assert not grows(series(HARMLESS[name]), Tolerance(1))


@pytest.mark.parametrize("period", [7, 40, 101, 170, 290])
def test_a_sawtooth_is_not_flagged_at_any_phase(period):
    for phase in range(0, period, 3):
        assert not grows(series(lambda at, phase=phase: (at + phase) % period), Tolerance(1)), phase


@pytest.mark.parametrize("kind", ["memory", "Python objects", "file size"])
def test_dips_that_become_rarer_are_no_growth_and_hide_no_leak(kind):
    def refilling(at):
        return min(20_000, 1_000 * (at % [50, 100, 300][at // 300]))

    name = Name(kind, "node 2")
    assert growing({name: series(refilling)}) == []
    assert growing({name: series(lambda at: refilling(at) + 10 * at)}) == [name]


def test_spikes_hide_no_leak_of_file_descriptors():
    name = Name("file descriptors", "node 1")
    assert growing({name: series(lambda at: at // 100 + 20 * (at < 50))}) == [name]


def test_growth_counts_after_the_warm_up_and_not_in_a_process_that_is_restarted():
    rising, settled = series(lambda at: at), series(lambda at: min(at, 600))
    leaks = [Name("file size", "node 3", "LOG"), Name("memory", "node 1")]
    found = {
        **dict.fromkeys(leaks, rising),
        Name("memory", "node 3"): rising,
        Name("memory", "proxy"): settled,
    }
    assert growing(after(found, 1800)) == leaks


def test_files_that_differ_only_in_numbers_are_one_series(tmp_path):
    (tmp_path / "7").mkdir()
    for name, size in {"7/000012.sst": 5, "7/000013.sst": 6, "7/LOG": 3}.items():
        (tmp_path / name).write_bytes(bytes(size))
    assert file_sizes(tmp_path) == ({"N/N.sst": 11, "N/LOG": 3}, 3)


@pytest.mark.needs("/proc")
def test_an_open_sst_file_counts_as_a_descriptor_once_it_is_deleted(tmp_path):
    table = tmp_path / "000012.sst"
    with open(table, "wb"):
        before = descriptors(os.getpid())
        table.unlink()
        assert descriptors(os.getpid()) == before + 1


def test_kept_tuples_count_as_objects_and_freed_ones_do_not():
    gc.collect()  # empties the free lists
    before = allocated_objects()
    # A tuple from a generator is resized, so it joins a free list from which it did not come.
    tuples = [tuple(None for _ in range(16)) for _ in range(1_500)]
    assert allocated_objects() - before > 1_000
    del tuples
    assert allocated_objects() - before < 500
