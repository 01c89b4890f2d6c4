"""What one connection learns about a lost server, for other processes and for a subscriber."""

import multiprocessing

from balsadb.redis.direct import Direct
from balsadb.redis.shared_topology import SharedTopology


def test_a_process_learns_of_the_silence_that_its_child_has_met():
    topology, server = SharedTopology(), ("db1.invalid", 7001)
    child = multiprocessing.get_context("fork").Process(target=topology.fell_silent, args=(server, 5.0))
    child.start()
    child.join()
    assert topology.silent == {}
    topology.refresh()
    assert topology.silent_at(server, 6.0) == 5.0


def test_a_gap_is_reported_once_a_subscription_that_was_never_confirmed_is():
    direct = Direct(0)
    direct.attach(lambda _: None)
    direct.send([b"SUBSCRIBE", b"old"])
    direct.take([b"subscribe", b"old", 1])
    assert not direct.has_gap
    direct.send([b"SUBSCRIBE", b"new"])
    direct.detach(0)
    direct.attach(lambda _: None)
    direct.take([b"subscribe", b"old", 1])
    assert not direct.has_gap
    direct.take([b"subscribe", b"new", 2])
    assert direct.has_gap
