"""Which of the system's clocks a node takes for timeouts and leases."""

import runpy
import time

import pytest

from balsadb.server.runtime import clock


@pytest.mark.patches
@pytest.mark.parametrize(
    ("offered", "taken"),
    [("BOOTTIME MONOTONIC_RAW", "BOOTTIME"), ("MONOTONIC_RAW", "MONOTONIC_RAW"), ("", "MONOTONIC")],
    ids=["Linux", "macOS", "others"],
)
def test_the_clock_that_runs_during_a_suspend_and_never_steps_back(monkeypatch, offered, taken):
    ids = {"BOOTTIME": 101, "MONOTONIC_RAW": 102, "MONOTONIC": 103}
    with monkeypatch.context() as system:
        for name in ids:
            system.delattr(time, f"CLOCK_{name}", raising=False)
        for name in (*offered.split(), "MONOTONIC"):
            system.setattr(time, f"CLOCK_{name}", ids[name], raising=False)
        system.setattr(time, "clock_gettime_ns", lambda id: id * 1_000_000)
        now_ms = runpy.run_path(clock.__file__)["Clock"]().monotonic_ms()
    assert now_ms == ids[taken]
