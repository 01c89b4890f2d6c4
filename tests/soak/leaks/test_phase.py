"""The phase finds planted leaks in real processes, and nothing without them."""

from __future__ import annotations

import json

import pytest

from soak.leaks import planted
from soak.leaks.phase import LeakPhase
from soak.leaks.work import EACH_COMMAND, EACH_CONNECTION

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def test_nothing_leaks(tmp_path):
    phase = LeakPhase(tmp_path)
    report = phase.run()
    assert not phase.findings, report
    assert "a command, in node 3" in report
    assert "a connection, in proxy" in report


@pytest.mark.parametrize(
    ("work", "forms"),
    [
        (EACH_COMMAND, {"node 1": "objects", "node 2": "buffer", "proxy": "objects"}),
        (EACH_CONNECTION, {"node 1": "objects", "node 2": "buffer", "proxy": "buffer"}),
    ],
    ids=["command", "connection"],
)
def test_100_bytes_are_found_in_exactly_the_processes_that_leak_them(tmp_path, monkeypatch, work, forms):
    leaks = {name: (work.operation, form) for name, form in forms.items()}
    monkeypatch.setenv(planted.VARIABLE, json.dumps(leaks))
    phase = LeakPhase(tmp_path, [work], planted.__name__)
    report = phase.run()
    assert [finding.partition(" leaks ")[0] for finding in phase.findings] == list(forms), report
    assert all("planted.py" in finding for finding in phase.findings), report
