"""The kinds of outages. After each, the cluster that the clients must use is running."""

from __future__ import annotations

import random
from collections.abc import Sequence
from itertools import permutations

from balsadb.raft.types import NodeId
from balsadb.sim.env.client_sockets import CUT_SECONDS_MAX
from balsadb.sim.outages.cluster import Cluster
from balsadb.sim.outages.site import ADDRESSES, Site

SECONDS = (0.2, 1.2, 2.5, 5.0)
"""Typical lengths: below all timeouts, above most, above a session's, and above the nodes' own."""


class Outages:
    """Causes one outage at a time, and lets simulated time pass until it is over."""

    def __init__(self, site: Site, rng: random.Random) -> None:
        self._site = site
        self._rng = rng

    def strike(self, is_last: bool) -> None:
        """Cause a random outage. Only the last may be a recovery, which leaves a single node."""
        kinds = [self._lose_majority, self._lose_all, self._lend_addresses, self._lend_addresses]
        kinds += [self._lend_all_addresses, self._start_copy, self._restore, self._replace]
        kind = self._rng.choice(kinds + [self._recover] * is_last)
        self._site.note(f"outage: {kind.__name__.replace('_', ' ').strip()}")
        kind()

    def _some(self, *counts: int) -> list[NodeId]:
        return self._rng.sample(ADDRESSES, self._rng.choice(counts))

    def _last(self) -> None:
        self._site.wait(self._rng.choice(SECONDS) * self._rng.uniform(0.7, 1.3))

    def _stop(self, nodes: Sequence[NodeId]) -> None:
        """Make nodes of the clients' cluster silent, or let them refuse connections."""
        own = self._site.own
        frozen = self._rng.choice((0.0, 0.5, 1.0))
        for node in nodes:
            if self._rng.random() < frozen:
                self._site.note(f"server {node} freezes")
                own.servers[node].pause()
            else:
                own.kill([node], power_loss=self._rng.random() < 0.3)

    # ------------------------------------------------------------- clients must stay

    def _lose_majority(self) -> None:
        if self._rng.random() < 0.3:
            self._site.own.world.network.cut(permutations(ADDRESSES, 2))
        else:
            self._stop(self._some(2))
        self._come_back()

    def _lose_all(self) -> None:
        if self._rng.random() < 0.3:
            for server in self._site.own.servers.values():
                server.disk.full = True
        else:
            self._stop(ADDRESSES)
        self._come_back()

    def _lend_addresses(self) -> None:
        """Give some addresses to a new cluster, or to one that the clients have left."""
        site = self._site
        nodes = self._some(1, 2)
        self._stop(self._rng.choice((ADDRESSES, ADDRESSES, nodes)))
        former = site.owners[:-1]
        site.place(self._rng.choice(former) if former else site.build("foreign", tuple(sorted(nodes))), nodes)
        self._come_back()

    def _lend_all_addresses(self) -> None:
        """Let every address answer, but not for the same cluster."""
        self._stop(ADDRESSES)
        nodes = self._some(3)
        for part in nodes[:1], sorted(nodes[1:]):
            self._site.place(self._site.build("foreign", tuple(part)), part)
        self._come_back()

    def _start_copy(self) -> None:
        """Restore a backup at one address, while one or two of the clients' own nodes answer."""
        site = self._site
        site.healthy = True
        if site.own.world.plan.proxy_cuts:
            site.wait(max(CUT_SECONDS_MAX))  # a cut that is still due would look like a dead node
        nodes = self._some(1, 2)
        self._stop(nodes)
        site.place(site.build("copied", (nodes[0],), site.own.back_up()), nodes[:1])
        self._come_back()

    def _come_back(self) -> None:
        self._last()
        site = self._site
        for cluster in site.clusters:
            if cluster is not site.own:
                cluster.kill(cluster.servers)
        site.place(site.own, ADDRESSES)

    # ------------------------------------------------------------- clients must move

    def _restore(self) -> None:
        backup = self._site.own.back_up()
        if self._rng.random() < 0.3:  # by way of a cluster that no client has seen
            backup = backup._replace(lineage=(b"unseen", *backup.lineage))
        self._site.wait(self._rng.choice((0.0, 0.3)))
        self._move(self._site.build("restored", backup=backup), self._some(1, 2, 3))

    def _recover(self) -> None:
        backup = self._site.own.back_up(with_sessions=True)
        self._site.wait(self._rng.choice((0.0, 0.3)))  # the survivor may lack the last entries
        nodes = self._some(1)
        self._move(self._site.build("recovered", tuple(nodes), backup), nodes)

    def _replace(self) -> None:
        self._move(self._site.build("new"), ADDRESSES)

    def _move(self, cluster: Cluster, nodes: Sequence[NodeId]) -> None:
        self._stop(ADDRESSES)
        self._last()
        self._site.own.kill(nodes)
        self._site.owners.append(cluster)
        self._site.place(cluster, nodes)
