"""The comparison finds the faults that the proxy once had."""

import sys
from pathlib import Path

import pytest

from mutants.planting import planted
from proxy.comparison.faults import FAULTS
from proxy.comparison.rig import Rigs
from proxy.comparison.seeds import run_seed

pytestmark = pytest.mark.patches
PATIENCE = 15
"""Some faults show as a reply that never comes."""


def test_every_fault_finds_its_place():
    for fault in FAULTS.values():
        with planted(fault.edits):
            pass


@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("name", FAULTS)
def test_a_fault_that_is_put_back_is_found(name):
    fault = FAULTS[name]
    with Rigs([sys.executable, str(Path(__file__).with_name("planted_proxy.py")), name], PATIENCE) as rigs:
        for count, seed in enumerate(fault.seeds, 1):
            if failure := run_seed(rigs, seed).failure:
                print(f"{name}: found in {count} seeds\n{failure}")
                break
        else:
            pytest.fail("all seeds have passed")
    with Rigs([sys.executable]) as rigs:
        assert run_seed(rigs, seed).failure is None, "the seed fails without the fault too"
