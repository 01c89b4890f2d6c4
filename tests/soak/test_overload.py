"""The phase with overload flags what is wrong, and the meter of stalls measures them."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections import Counter
from dataclasses import replace

import pytest

from soak.overload import ACKNOWLEDGED, LOST, UNKNOWN, Outcome, OverloadPhase
from soak.stalls import POLL_SECONDS, StallMeter, longest_stall

SOUND = Outcome(100, 80, Counter({ACKNOWLEDGED: 100, UNKNOWN: 9, "TRYAGAIN": 891}), applied=109)


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"rate": 79}, "were acknowledged"),
        ({"answers": SOUND.answers + Counter({LOST: 2})}, "unknown outcome"),
        ({"elections": 1}, "term"),
        ({"applied": 99}, "99 were applied"),
        ({"applied": 110}, "110 were applied"),
    ],
)
def test_each_broken_promise_is_a_finding(change, words):
    assert SOUND.findings() == []
    [finding] = replace(SOUND, **change).findings()
    assert words in finding


@pytest.mark.parametrize("is_freeze", [False, True])
def test_a_stall_is_measured_unless_the_process_was_frozen(tmp_path, is_freeze):
    async def stall() -> None:
        watching = asyncio.create_task(StallMeter(f"{tmp_path}/1").watch(None))
        await asyncio.sleep(0)
        until = time.thread_time() + 0.05
        while time.thread_time() < until:
            pass
        if is_freeze:
            os.kill(os.getpid(), signal.SIGCONT)
        await asyncio.sleep(2 * POLL_SECONDS)
        watching.cancel()

    handler = signal.getsignal(signal.SIGCONT)
    try:
        asyncio.run(stall())
    finally:
        signal.signal(signal.SIGCONT, handler)
    longest = longest_stall(tmp_path, [1, 2])
    assert (longest.cpu_seconds >= 0.05) is not is_freeze
    assert is_freeze or longest.seconds >= 0.05 - POLL_SECONDS


@pytest.mark.long
@pytest.mark.timeout(600)
def test_a_short_overload_is_counted_and_applies_no_refused_request(tmp_path):
    phase = OverloadPhase(5, tmp_path)
    text = phase.run()
    answers = phase.outcome.answers
    assert 0 < answers[ACKNOWLEDGED] <= phase.outcome.applied
    assert phase.outcome.applied <= answers[ACKNOWLEDGED] + answers[UNKNOWN] + answers[LOST]
    assert [line.split()[0] for line in text.split("\n\n")[1].splitlines()[1:]] == ["node"] * 3 + ["proxy"]
