"""The threads of an import."""

import itertools
import time
from functools import partial

import pytest

from balsadb.migration.live.pool import Pool
from interrupts import interrupt


def test_each_task_has_its_own_result_or_exception():
    pool = Pool(2)
    first, failing, last = [pool.submit(partial(int, text)) for text in ("1", "x", "3")]
    assert (last(), first()) == (3, 1)
    with pytest.raises(ValueError, match="'x'"):
        failing()
    pool.stop()
    pool.join()


@pytest.mark.timeout(60)
def test_the_threads_go_on_and_end_wherever_the_caller_is_interrupted():
    pool = Pool(1)
    for step in itertools.count(1):
        if not interrupt(step, lambda: pool.submit(partial(time.sleep, 0.001))()):
            break
        assert pool.submit(int)() == 0
    assert step > 4
    pool.stop()
    pool.join()
