"""Bugs of the clients that show in long outages, or beside another cluster."""

from __future__ import annotations

from mutants.catalogue.mutant import OUTAGES, mutant

OBSTACLES = "client.core.cluster.lineage:Sightings.obstacles"

OUTAGE_BUGS = (
    mutant(
        "a client accepts a stranger once its own servers are silent or refuse",
        "M4",
        30,
        (OBSTACLES, "if is_descendant:", "if True:"),
        focus=OUTAGES,
    ),
    mutant(
        "a client moves to a restored copy while its own node answers",
        "M4",
        60,
        (OBSTACLES, "if is_descendant:", "if is_descendant: return []\n    if False:"),
        focus=OUTAGES,
    ),
    mutant(
        "a client follows a restore only if it has every address",
        "M4",
        60,
        (OBSTACLES, "if is_descendant:", "if False:"),
        focus=OUTAGES,
    ),
    mutant(
        "the proxy runs the resend of a write that may have run",
        "S3",
        60,
        ("proxy.policy:ClientPolicy._is_resend", "return is_resend", "return False"),
        focus=OUTAGES,
    ),
    mutant(
        "the proxy sends a write long after its client has left",
        "S3",
        60,
        ("proxy.policy:ClientPolicy.linger", "for call in calls:", "for call in []:"),
        focus=OUTAGES,
    ),
    mutant(
        "a command times out in a proxy that has no timeout",
        "S3",
        60,
        (
            "proxy.policy:ClientPolicy.__init__",
            "clients.upstreams.timeout",
            "min(clients.upstreams.timeout, 1.0)",
        ),
        focus=OUTAGES,
    ),
    mutant(
        "the proxy keeps its clients after a restore",
        "M4",
        20,
        ("proxy.client:ProxyClient.sweep", "self._follow_restore(now)", "pass"),
        focus=OUTAGES,
    ),
    mutant(
        "the proxy also disconnects the clients that came after a restore",
        "M4",
        60,
        ("proxy.client:ProxyClient.sweep", "policy.restores != self._clients", "0 != self._clients"),
        focus=OUTAGES,
    ),
)
