"""Which failures of the comparison are played again after a stall of the machine."""

from unittest.mock import Mock

import pytest

from proxy.comparison import client, seeds
from proxy.comparison.connection import CLOSED, NOTHING


@pytest.mark.parametrize(
    ("reply", "stalls", "is_replayed"),
    [
        pytest.param(b":3\r\n", 1, False, id="doubled"),
        pytest.param(b":1\r\n", 1, False, id="lost"),
        pytest.param(NOTHING, 1, False, id="unanswered"),
        pytest.param(b"-CLUSTERDOWN nothing was done\r\n", 1, False, id="refused"),
        pytest.param(CLOSED, 1, True, id="closed"),
        pytest.param(CLOSED, 0, False, id="closed without a stall"),
    ],
)
def test_only_what_a_move_explains_is_played_again(monkeypatch, reply, stalls, is_replayed):
    rig = Mock(stalls=Mock(count=0), relay=Mock(cuts=0, late_uses=0), ports=(b":2\r\n", reply))
    play = Mock(rig=rig, steps=[(None, "---")], users=[])

    def begin():
        rig.stalls.count += stalls
        client.Client(play, "counter").ask(["INCR", "count"])

    play.begin.side_effect = begin
    monkeypatch.setattr(client, "Connection", lambda answer, _: Mock(reply_to=lambda _: answer))
    monkeypatch.setattr(seeds, "Play", Mock(return_value=play))
    assert "INCR" in seeds.run_seed(Mock(get=Mock(return_value=rig)), 2).failure
    assert play.begin.call_count == (seeds.ATTEMPTS if is_replayed else 1)
