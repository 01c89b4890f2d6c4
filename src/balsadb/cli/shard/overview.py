"""The status of all nodes of all shards, for `status`, `doctor` and `digest`."""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace

from balsadb.cli.diagnosis import Answer, Cluster
from balsadb.cli.shard.family import THREADS_MAX, Found, find_shards
from balsadb.cli.survey import survey
from balsadb.client.tools.contact import Contact
from balsadb.errors import NoServer, OutcomeUnknown
from balsadb.kv.protocol.shard_map import Newcomer
from balsadb.shards.reports import HOME_REPLACED_REASON


@dataclass(frozen=True)
class Group:
    """The answers of one shard, or of a cluster that has none."""

    answers: list[Answer]
    """Those of its members and of the given addresses, but not of its newcomers."""
    name: str = ""
    """Empty before the first split."""
    databases: tuple[int, ...] = ()
    newcomers: list[tuple[Newcomer, Answer]] = field(default_factory=list)
    has_map: bool = False
    """True if a learner that is not to be promoted is a newcomer, or was one."""
    taken: tuple[str, ...] = ()
    """Those of its addresses at which another cluster answers."""

    @property
    def is_home_replaced(self) -> bool:
        """Tell whether a member has stopped serving because another cluster has replaced home."""
        return any(one.facts and one.facts.get("unready") == HOME_REPLACED_REASON for one in self.answers)

    @property
    def is_silent(self) -> bool:
        """Tell whether none of its members answers."""
        return not any(answer.facts for answer in self.answers)


def survey_shards(contact: Contact, seconds: float, answers: list[Answer]) -> list[Group]:
    """Extend a `survey` of `contact` to all shards, home first. Without shards, no node is asked again."""
    knowing = [
        answer.address
        for answer in answers
        if answer.facts and (answer.facts.get("shards", 1) > 1 or answer.facts.get("newcomers"))
    ]
    try:
        shards = find_shards(replace(contact, servers=",".join(knowing)), seconds) if knowing else []
    except (NoServer, OutcomeUnknown):  # they have gone since they answered
        shards = []
    if not shards:
        return [Group(answers)]
    with ThreadPoolExecutor(THREADS_MAX) as pool:
        return list(pool.map(lambda found: _survey_one(found, shards, answers, seconds), shards))


def _survey_one(found: Found, shards: Sequence[Found], known: Sequence[Answer], seconds: float) -> Group:
    # What belongs to no shard is shown with home, where `doctor` reports it as it would without shards.
    own = [answer for answer in known if (_shard_of(answer, shards) or shards[0]) is found]
    servers = [answer.address for answer in own]
    if not any(answer.facts and _shard_of(answer, shards) for answer in own):
        servers = list(dict.fromkeys([*found.shard.servers, *found.reports, *servers]))
    answers = []
    taken = []
    for answer in survey(replace(found.contact, servers=",".join(servers)), seconds, own):
        shard = _shard_of(answer, shards) or found
        cluster_id = (answer.facts or {}).get("cluster_id", "")
        if cluster_id in found.strangers and _shard_of(answer, shards) is None:
            why = f"it belongs to another cluster, {cluster_id[:8]}"
            answers.append(Answer(answer.address, error=why, failure=NoServer(why)))
            taken += [answer.address] if answer.address in found.shard.servers else []
        elif shard is found:
            answers.append(answer)
        elif answer.address in found.shard.servers:
            why = f"it is still in the shard {shard.shard.name}"
            answers.append(Answer(answer.address, error=why, failure=NoServer(why)))
    waiting = {one.id: one for one in found.map.newcomers}
    cluster = Cluster(answers)
    # The learners that are left have gone to a new shard, and are about to be removed.
    outside = {*waiting, *cluster.facts.get("learners", ())} - set(cluster.facts.get("promote", ()))
    ids = [answer.facts["id"] if answer.facts else cluster.node_at(answer.address) for answer in answers]
    return Group(
        [answer for node, answer in zip(ids, answers, strict=True) if node not in outside],
        found.shard.name if len(shards) > 1 else "",
        found.databases,
        [(waiting[node], answer) for node, answer in zip(ids, answers, strict=True) if node in waiting],
        has_map=True,
        taken=tuple(taken),
    )


def _shard_of(answer: Answer, shards: Sequence[Found]) -> Found | None:
    for found in shards:
        if answer.facts is None:
            if answer.address in found.addresses:
                return found
        elif any(report.cluster_id == answer.facts.get("cluster_id") for report in found.reports.values()):
            return found
    return None
