"""Diagnoses one shard: as any cluster, and then its newcomers, its fence and the other shards. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from balsadb.cli.diagnosis import Answer, Cluster, Finding, Severity, diagnose
from balsadb.cli.shard.listing import spell
from balsadb.cli.shard.overview import Group
from balsadb.shards.reports import HOME_REPLACED_ADVICE, HOME_REPLACED_REASON
from balsadb.util.validity import Validity

LASTING_MS: Final = 5_000
"""A fence, or a shard that lacks a change of the users, is reported after this long. A leader aborts
a split in half that time."""


def diagnose_shard(group: Group, own: Sequence[Validity] = (), now_s: float = 0.0) -> list[Finding]:
    """Return the findings of a shard, or of a cluster without shards. The rest is as for `diagnose`."""
    if not group.has_map:
        return diagnose(group.answers, own, now_s)
    if group.is_home_replaced:
        return [
            Finding(Severity.BROKEN, f"it serves no client: {HOME_REPLACED_REASON}", HOME_REPLACED_ADVICE)
        ]
    if group.taken and group.is_silent:
        return [*_taken(group)]
    answers = [_without_newcomers(answer) for answer in group.answers]
    cluster = Cluster(answers)
    return [
        *_taken(group),
        *diagnose(answers, own, now_s),
        *_fence(cluster),
        *_behind(cluster),
        *_newcomers(group),
    ]


def _without_newcomers(answer: Answer) -> Answer:
    if answer.facts is None:
        return answer
    return replace(answer, facts={**answer.facts, "learners": answer.facts.get("promote", [])})


def _taken(group: Group) -> Iterator[Finding]:
    if group.taken:
        yield Finding(
            Severity.BROKEN,
            f"another cluster answers in its place at {', '.join(group.taken)}",
            "If that cluster was restored to replace this one, stop the nodes of all old shards. Otherwise "
            "give it other addresses, and start this shard's nodes on their own data directories.",
        )


def _fence(cluster: Cluster) -> Iterator[Finding]:
    if (age_ms := cluster.facts.get("fence_age_ms", -1)) > LASTING_MS:
        yield Finding(
            Severity.BROKEN,
            f"database {spell(cluster.facts['fenced_databases'])} has been fenced for a split for "
            f"{age_ms // 1000} s, and serves no client",
            "Only this shard's leader can end the fence. Bring a majority of its voters back.",
        )


def _behind(cluster: Cluster) -> Iterator[Finding]:
    if (age_ms := cluster.facts.get("shards_behind_ms", -1)) > LASTING_MS:
        yield Finding(
            Severity.WARNING,
            f"the newest users and functions have not reached {cluster.facts['shards_behind']} for "
            f"{age_ms // 1000} s",
            "A revoked user may still work there. It needs a leader, and home's nodes must reach its client "
            "ports with their own password and certificate.",
        )


def _newcomers(group: Group) -> Iterator[Finding]:
    for one, answer in group.newcomers:
        who, facts = f"node {one.id} at {answer.address}", answer.facts
        if facts is None:
            yield Finding(
                Severity.WARNING,
                f"{who}, a newcomer of the shard {one.shard}, does not answer ({answer.error})",
                f"The split needs it. Start it again, or give it up: balsadb member remove {one.id}.",
            )
        elif facts.get("disk_state", "ok") != "ok":
            yield Finding(
                Severity.WARNING,
                f"{who}, a newcomer of the shard {one.shard}, is short of disk space",
                "Until the split it needs room for all data of the shard that it has joined.",
            )
        else:
            stage = "has the data" if facts.get("ready") else "copies the data"
            yield Finding(
                Severity.NOTE,
                f"{who} {stage}, and waits for the split of the shard {one.shard}",
                f"balsadb shard split {one.shard} --database N, or balsadb member remove {one.id}.",
            )
