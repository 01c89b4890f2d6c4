"""Heavy reads get all of an idle node, and a stated share of a busy one."""

import pytest

from balsadb.replica.share import Share


@pytest.mark.parametrize(
    ("step_ms", "others_every_ms", "expected"),
    [(1, None, 1), (30, None, 1), (1, 0, 1 / 4), (1, 20, 0.98), (30, 20, 1 / 10)],
)
def test_the_share_of_heavy_reads(step_ms, others_every_ms, expected):
    share = Share()
    now = ran = served = 0.0
    while now < 6_000:
        serves = others_every_ms is not None and now - served >= others_every_ms
        served = now if serves else served
        if serves:
            share.serve()
        if share.must_rest(now / 1000, serves) or share.held_back(now / 1000):
            now += 0.1
        else:
            share.ran(now / 1000, (now + step_ms) / 1000)
            share.stepped(b"SCAN", now / 1000, (now + step_ms) / 1000)
            now += step_ms
            ran += step_ms
    assert ran / now == pytest.approx(expected, abs=0.02)
