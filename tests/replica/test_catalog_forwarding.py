"""Which changes of users and functions a shard passes on to its home."""

from unittest.mock import Mock

import pytest

from balsadb.kv.protocol.shard_map import Shard, ShardMap
from balsadb.shards.forwarding import Forwarding
from replica.sizes_rig import SizesRig

SHARDS = ShardMap("family", shards=(Shard("home", 0, (0,), ("home:1",)),))


@pytest.mark.parametrize("has_ended", [False, True])
def test_a_retry_whose_session_has_ended_is_not_forwarded_since_it_may_have_run(has_ended):
    rig = SizesRig()
    (session,) = rig.do([b"SESSION", b"OPEN", b"a" * 32, b"60000"])
    if has_ended:
        rig.do([b"SESSION", b"CLOSE", session])
    replica = Mock(machine=rig.machine)
    request = Mock(asker=None, commands=[[b"ONCE", session, b"1", b"1", b"FUNCTION", b"FLUSH"]])
    replica.queues.shards.for_home = [request]
    home = Mock()
    Forwarding(replica, home).step(SHARDS, 0)
    assert home.ask.called is not has_ended
