"""The ports of clusters that tests start beside each other."""

from __future__ import annotations

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import combinations

from balsadb import testing
from balsadb.testing import FREE_PORTS, PORT_SHARES, LocalCluster, _own_ports, free_ports


def test_no_two_workers_draw_from_the_same_ports():
    """One would take the port of another one's node that is down for a moment."""
    shares = [set(_own_ports(f"gw{number}")) for number in range(PORT_SHARES)]
    assert not any(one & other for one, other in combinations(shares, 2))
    assert min(map(len, shares)) > 1_000


def test_a_run_without_workers_has_all_ports():
    assert _own_ports("") == _own_ports("master") == FREE_PORTS


def test_a_port_that_is_not_bound_yet_is_not_picked_twice():
    ports = [port for _ in range(100) for port in free_ports(9)]
    assert len(set(ports)) == 900


def test_threads_that_begin_together_get_different_ports(monkeypatch):
    both = threading.Barrier(2, timeout=30)

    def sample(_, ports, count):
        both.wait()
        return list(ports)

    monkeypatch.setattr(random.SystemRandom, "sample", sample)
    monkeypatch.setattr(testing, "_own_ports", lambda worker: range(6))
    monkeypatch.setattr(testing, "is_free", lambda host, port: True)
    with ThreadPoolExecutor(2) as pool:
        one, other = pool.map(free_ports, [3, 3])
    assert sorted(one + other) == list(range(6))


def test_ports_are_picked_again_after_all_others(monkeypatch):
    monkeypatch.setattr(testing, "_own_ports", lambda worker: range(5))
    monkeypatch.setattr(testing, "is_free", lambda host, port: port != 3)
    first = free_ports(3) + free_ports(1)
    assert sorted(first) == [0, 1, 2, 4]
    assert free_ports(9) == first


def test_a_joining_node_takes_no_port_of_one_that_may_come_back(monkeypatch):
    monkeypatch.setattr(testing, "free_ports", lambda count, host: list(FREE_PORTS[:count]))
    monkeypatch.setattr(LocalCluster, "_start", lambda cluster, node: None)
    with closing(LocalCluster(nodes=2)) as cluster:
        nodes = [*cluster.nodes.values()]
        cluster.forget(2)
        nodes.append(cluster.join(3, through=1))
    addresses = {one for node in nodes for one in (node.client_address, node.peer_address, node.http_address)}
    assert len(addresses) == 9
