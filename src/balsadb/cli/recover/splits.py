"""Finds the splits that a recovered log lacks, so that no database gets two owners (rule D3).

A split may be decided in entries that only the lost nodes had. Then its new nodes serve the database, and
only they can tell. One that knows of the split proves it. That none serves it takes an answer from all.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from balsadb.cli.answers import Answer
from balsadb.cli.shard.family import ask_all
from balsadb.cli.shard.listing import spell
from balsadb.client.tools.contact import Contact, reason
from balsadb.kv.protocol.shard_map import Newcomer, Shard, ShardMap
from balsadb.shards.reports import ASK_FOR_REPORT, read_report
from balsadb.shards.reports import Report as ShardReport
from balsadb.storage.repair.inspect import Report
from balsadb.storage.repair.survivors import Survivor
from balsadb.util.address import format_address


@dataclass(frozen=True)
class Splits:
    """What other nodes have said of the splits of a log's shard."""

    lost: ShardMap = field(default_factory=ShardMap)
    """Has only the shards that the log lacks, and that own some of its databases."""
    doubts: Sequence[str] = ()
    """The newcomers that might know of another one and did not tell, each with the reason."""
    moved: frozenset[int] = frozenset()
    """The ids of the newcomers that are members of another shard now."""
    belongs_to: str = ""
    """The shard of which the log's own node is a member without knowing it yet."""
    were_asked: bool = False
    """True if the result depends on servers that run."""
    others: Mapping[str, ShardMap] = field(default_factory=dict)
    """The maps of the servers of other shards that have answered."""

    def findings(self) -> list[str]:
        """Return the lines for the report."""
        return [
            f"The shard {shard.name} was split off after the end of that log. The recovered node leaves "
            f"{'some slots of ' * (shard.first_slot > 0)}database{'s' * (len(shard.databases) > 1)} "
            f"{spell(shard.databases)} to it."
            for shard in self.lost.shards
        ]

    def refusal(self, force: bool) -> str:
        """Return why the log must not be recovered; empty if it may."""
        if self.belongs_to:
            return (
                f"a split has made its node a member of the shard {self.belongs_to}. Start the node, so that "
                "it takes its place there"
            )
        if force or not self.doubts:
            return ""
        return (
            "a split may have been decided after the end of the log, and these new nodes don't tell: "
            f"{'; '.join(self.doubts)}. Start them, and give this command their password and certificates. "
            "If they are lost forever, --force recovers anyway; otherwise a database may get two owners"
        )


def find_splits(
    chosen: Survivor, report: Report, shards: ShardMap, contact: Contact, seconds: float
) -> Splits:
    """Ask the newcomers and the other shards in a log's map, and the servers that the operator has named."""
    copy = None if report.prepared is None else report.prepared.shards
    servers = [] if contact.is_default else [format_address(*address) for address in contact.addresses]
    servers += [server for one in shards.shards if copy or one.key != shards.own for server in one.servers]
    inquiry = _Inquiry(chosen, shards)
    while servers := inquiry.unasked(servers):
        for server, reply in ask_all(contact, servers, ASK_FOR_REPORT, seconds).items():
            inquiry.take(server, reply)
    known, newcomers = inquiry.known, inquiry.newcomers.values()
    lost = [one for one in known.shards if one.born and not shards.find(one.key) and _takes_from(shards, one)]
    return Splits(
        lost=ShardMap(known.family, shards=tuple(lost)),
        doubts=[
            f"{one.client_address} of {one.shard} ({inquiry.failures[one.client_address]})"
            for one in newcomers
            if one.client_address in inquiry.failures and not known.named(one.shard)
        ],
        moved=frozenset(one.id for one in newcomers if known.named(one.shard)),
        belongs_to=copy.itself.name if copy and known.find(copy.own) else "",
        were_asked=bool(lost or newcomers),
        others=inquiry.others,
    )


def _takes_from(shards: ShardMap, other: Shard) -> bool:
    """Tell whether a shard was born with a slot that a map gives to its own shard."""
    return any(other.first_slot in shards.slots_of(shards.itself, number) for number in other.databases)


class _Inquiry:
    """Collects the replies to RAFT SHARDS."""

    def __init__(self, chosen: Survivor, shards: ShardMap) -> None:
        self._chosen = chosen
        self._own = shards.own
        former = () if chosen.configuration is None else chosen.configuration.former
        # A family is named after home's cluster id at its first newcomer, which the log may lack.
        self._families = (
            {shards.family} if shards.shards else {id.hex() for id in (chosen.cluster_id, *former)}
        )
        self._asked: set[str] = set()
        self.known = shards
        self.others: dict[str, ShardMap] = {}
        self.failures: dict[str, str] = {}
        self.newcomers: dict[int, Newcomer] = {}
        self._note(shards.newcomers)

    def unasked(self, servers: Iterable[str]) -> list[str]:
        """Return those of `servers` and of the newcomers that are still to be asked."""
        waiting = [one.client_address for one in self.newcomers.values()]
        return [server for server in (*servers, *waiting) if server not in self._asked]

    def take(self, server: str, reply: object) -> None:
        """Learn from a server's reply, or from the error in its place."""
        self._asked.add(server)
        report = read_report(reply)
        if report is None:
            self.failures[server] = reason(reply) if isinstance(reply, Exception) else "it knows no shards"
        elif report.map.family in self._families:
            self._learn(report)
            if report.map.own != self._own:
                self.others[server] = report.map
        elif report.cluster_id != self._chosen.cluster_id.hex():
            self.failures[server] = "it belongs to another cluster"

    def _learn(self, report: ShardReport) -> None:
        self.known = self.known.merged(report.map) if self.known.shards else report.map
        if report.map.own == self._own and report.applied_index > self._chosen.last_index:
            self._note(report.map.newcomers)

    def _note(self, newcomers: Iterable[Newcomer]) -> None:
        self.newcomers |= {one.id: one for one in newcomers if one.id != self._chosen.node}


def without_children(answers: Sequence[Answer]) -> list[Answer]:
    """Leave out the members of a new shard, which its parent has not removed as learners yet."""
    told = [answer.facts for answer in answers if answer.facts]

    def has_left(facts: Mapping[str, object]) -> bool:
        others = [one for one in told if one.get("cluster_id") != facts.get("cluster_id")]
        return bool(facts.get("cluster_id")) and any(facts["id"] in one.get("learners", ()) for one in others)

    return [answer for answer in answers if not (answer.facts and has_left(answer.facts))]
