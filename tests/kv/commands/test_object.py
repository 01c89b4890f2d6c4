"""OBJECT makes up no figures about the use of a key."""

import pytest


@pytest.mark.parametrize("figure", ["IDLETIME", "FREQ"])
def test_a_figure_that_is_not_kept_is_an_error(fed, figure):
    fed.do("SET k v")
    assert "not tracked" in fed.do(f"OBJECT {figure} k")
    assert "not tracked" in fed.do(
        [b"EVAL", b"return redis.call('OBJECT', ARGV[1], 'k')", b"0", figure.encode()]
    )
    assert fed.do(f"OBJECT {figure} none") is None
