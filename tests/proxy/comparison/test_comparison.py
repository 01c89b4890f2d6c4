"""A few seeds of the comparison between the proxy and a node; `make fuzz TARGET=proxy` runs more."""

import pytest

from proxy.comparison.rig import Rigs
from proxy.comparison.seeds import run_seed
from tiers import few

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def rigs():
    with Rigs() as rigs:
        yield rigs


@pytest.mark.oracle
@pytest.mark.extra
@pytest.mark.parametrize("seed", few(range(1, 7), 2))
def test_the_proxy_cannot_be_told_from_a_node(rigs, seed):
    result = run_seed(rigs, seed)
    if result.failure is not None:
        pytest.fail(result.failure, pytrace=False)
