"""The sliced operations on long lists beside Python's own."""

import random
from operator import itemgetter

import pytest

from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types import long_lists


@pytest.mark.parametrize(
    ("size", "run"), [(0, None), (20_000, None), pytest.param(3_000, 40, marks=pytest.mark.patches)]
)
@pytest.mark.parametrize("distinct", [1, 7, 10**9])
def test_the_sort_is_stable(size, run, distinct, monkeypatch):
    if run:  # more runs than one pass merges
        monkeypatch.setattr(long_lists, "_RUN_ITEMS", run)
        monkeypatch.setattr(long_lists, "_WINDOW_ITEMS", 3)
    chance = random.Random(1)
    items = [(chance.randrange(distinct), -number) for number in range(size)]
    assert long_lists.sort(WorkMeter(), items.copy(), itemgetter(0)) == sorted(items, key=itemgetter(0))
    assert long_lists.sort(WorkMeter(), items.copy()) == sorted(items)


def test_no_step_of_a_sort_looks_at_all_items():
    looks = [0]

    def key(_: int) -> int:
        looks[-1] += 1
        return 0

    long_lists.sort(WorkMeter(lambda: looks.append(0)), list(range(50_000)), key)
    assert max(looks) < 10_000


def test_one_duplicate_is_found_among_many():
    items = [b"%d" % number for number in range(20_000)]
    assert not long_lists.has_duplicates(WorkMeter(), items)
    assert long_lists.has_duplicates(WorkMeter(), [(item, 1) for item in [*items, b"17"]], 0)


@pytest.mark.parametrize("count", [0, 1, 2_999, 3_000, 3_001])
def test_either_end_is_removed(count):
    head, tail = list(range(3_000)), list(range(3_000))
    long_lists.release(WorkMeter(), head, count)
    long_lists.skip(WorkMeter(), tail, count)
    assert head + tail == list(range(3_000))
    assert len(head) == min(count, 3_000)
