"""What one connection learns about a lost server, for other processes."""

import multiprocessing

from balsadb.redis.shared_topology import SharedTopology


def test_a_process_learns_of_the_silence_that_its_child_has_met():
    topology, server = SharedTopology(), ("db1.invalid", 7001)
    child = multiprocessing.get_context("fork").Process(target=topology.fell_silent, args=(server, 5.0))
    child.start()
    child.join()
    assert topology.silent == {}
    topology.refresh()
    assert topology.silent_at(server, 6.0) == 5.0
