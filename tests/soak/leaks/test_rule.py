"""The rule tells a leak from what a healthy heap does."""

from __future__ import annotations

import pytest

from soak.leaks.rule import ROUNDS, Heap, left_by_each
from soak.leaks.work import EACH_COMMAND, EACH_CONNECTION

HEALTHY = {
    "flat": [0, 0, 0, 0, 0, 0, 0, 0, 0],
    "early step": [0, 0, 1, 1, 1, 1, 1, 1, 1],
    "late step": [0, 0, 0, 0, 0, 1, 1, 1, 1],
    "rising spikes": [0, 1, 1, 0, 2, 2, 0, 3, 3],
    "cache that fills": [0, 1, 2, 3, 3, 3, 3, 3, 3],
}
each_work = pytest.mark.parametrize("work", [EACH_COMMAND, EACH_CONNECTION], ids=lambda work: work.operation)
each_shape = pytest.mark.parametrize("shape", HEALTHY)


def heaps(shape: str, leak: Heap, operations: int) -> list[Heap]:
    return [
        Heap(10**4 * level + leak.objects * operations * done, 10**6 * level + leak.bytes * operations * done)
        for done, level in enumerate(HEALTHY[shape])
    ]


@each_work
@each_shape
def test_a_healthy_heap_passes(work, shape):
    assert not left_by_each(heaps(shape, Heap(0, 0), work.operations), work.operations).exceeds(work.limit)


@each_work
@each_shape
@pytest.mark.parametrize("leak", [Heap(1, 100), Heap(0, 100), Heap(1, 0)], ids=str)
def test_a_leak_is_measured_whatever_else_the_heap_does(work, shape, leak):
    left = left_by_each(heaps(shape, leak, work.operations), work.operations)
    assert left == leak
    assert left.exceeds(work.limit)


def test_too_few_rounds_are_no_pass():
    with pytest.raises(ValueError, match="rounds"):
        left_by_each([Heap(0, 0)] * (ROUNDS - 1), 1)
