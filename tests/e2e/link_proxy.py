"""Relays for the links between servers, which tests can cut like cables.

A server sends over the connection that it dialled and receives over the one that the other dialled, so a
relay carries one direction of a link: what the dialler sends.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterator

from balsadb.testing import LocalCluster
from kit.relay import Relay

Links = dict[tuple[int, int], Relay]
"""`links[a, b]` carries what node a sends to node b."""


@contextlib.contextmanager
def cluster_behind_proxies(nodes: int, **options) -> Iterator[tuple[LocalCluster, Links]]:
    """Start a cluster, made with `options`, whose every one-way link runs through a relay."""
    cluster = LocalCluster(nodes=nodes, **options)
    with contextlib.ExitStack() as stack:
        links: Links = {}
        for a, b in itertools.permutations(cluster.nodes, 2):
            links[a, b] = stack.enter_context(Relay(cluster.nodes[b].peer_address))
            cluster.dial[a][b] = links[a, b].address
        with cluster:
            yield cluster, links
