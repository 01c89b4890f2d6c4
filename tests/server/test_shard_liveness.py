"""How often a node of a spread database probes the nodes of other shards."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from balsadb.shards.liveness import PAUSE_MS, QUIET_MS, Liveness


def spread_over(*servers):
    other = SimpleNamespace(key="other", servers=servers)
    return SimpleNamespace(spread=1, map=SimpleNamespace(own="own", ranges=lambda _: [(0, other)]))


@pytest.mark.parametrize("step_ms", [10, PAUSE_MS])
def test_many_nodes_are_probed_at_one_pace_whatever_the_timer_does(step_ms):
    asked = []
    liveness = Liveness(SimpleNamespace(ask=lambda address, *_: asked.append(address)))
    shards = spread_over(*[f"node-{number}:1" for number in range(200)])
    for number, now_ms in enumerate(range(0, QUIET_MS + 100 * PAUSE_MS, step_ms)):
        liveness.step(shards, 1_000 + now_ms - number % 2)
    assert len(set(asked)) == len(asked) == pytest.approx(100, abs=1)


def test_a_failed_node_is_forgotten_when_it_leaves_the_map():
    liveness = Liveness(SimpleNamespace())
    liveness.step(spread_over("a:1", "b:1"), 0)
    liveness.note("a:1", False, 1)
    liveness.note("a:1", False, 2)
    assert liveness.failed == ["a:1"]
    liveness.step(spread_over("b:1"), PAUSE_MS)
    assert liveness.failed == []
