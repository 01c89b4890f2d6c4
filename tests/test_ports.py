"""The ports of clusters that tests start beside each other."""

from __future__ import annotations

from itertools import combinations

from balsadb.testing import FREE_PORTS, PORT_SHARES, _own_ports


def test_no_two_workers_draw_from_the_same_ports():
    """One would take the port of another one's node that is down for a moment."""
    shares = [set(_own_ports(f"gw{number}")) for number in range(PORT_SHARES)]
    assert not any(one & other for one, other in combinations(shares, 2))
    assert min(map(len, shares)) > 1_000


def test_a_run_without_workers_has_all_ports():
    assert _own_ports("") == _own_ports("master") == FREE_PORTS
