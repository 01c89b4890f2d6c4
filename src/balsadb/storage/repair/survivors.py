"""Chooses the log from which to recover a cluster that has lost its majority, and tells what may be lost.

The choice is that of an election (Raft paper, 5.4.1): the log whose last entry has the greatest term, and of
those the longest one. If the readable logs include at least one from every quorum, the chosen log holds every
acknowledged entry, and the recovery loses nothing. If the unreadable nodes form a quorum, they may have
acknowledged entries that no other node has.

A log is trusted only if it surely holds everything that its node acknowledged. That excludes a corrupt log,
one that is shorter than its `END` file says, and that of a node which was never allowed to vote.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Final

import msgspec

from balsadb.errors import UsageError
from balsadb.raft.types import NO_NODE, Configuration, Index, Member, NodeId, Term
from balsadb.storage.directory.meta import Meta
from balsadb.storage.repair.inspect import Report, Start

NEVER_ADMITTED: Final = (
    "this directory was never admitted to vote: another one may have acknowledged under its id"
)


class Survivor(msgspec.Struct, frozen=True):
    """The log position and configuration of a surviving node of a cluster that lost its majority."""

    place: str
    """The node's data directory, or the address of its server."""
    node: NodeId = NO_NODE
    """The node's id; `NO_NODE` if it can't be read."""
    cluster_id: bytes = b""
    beginning: str = ""
    """The node's `--cluster` value, which distinguishes clusters that have no id yet."""
    term: Term = 0
    vote: NodeId = NO_NODE
    last_index: Index = 0
    last_term: Term = 0
    last_time_ms: int = 0
    """The log time of the last entry; 0 if it is unknown."""
    commit: Index = 0
    """The highest index known to be committed."""
    applied: Index = 0
    configuration: Configuration | None = None
    """The node's latest configuration, committed or not."""
    process: int | None = None
    """Pid of the process that holds the node's data directory, if any."""
    whole: bool = True
    """True if the node's log certainly holds everything that the node acknowledged."""
    unfit: str = ""
    """Why the cluster can't be recovered from this node; empty if it can."""

    @property
    def end(self) -> tuple[Term, Index]:
        """Term and index of the last entry, as elections compare them."""
        return self.last_term, self.last_index


class Judgement(msgspec.Struct, frozen=True):
    """The survivor chosen for a recovery, and what the recovery may lose."""

    survivors: list[Survivor]
    chosen: Survivor | None
    """The usable survivor with the most up-to-date log; None if no survivor is usable."""
    configuration: Configuration
    """The chosen survivor's configuration."""
    missing: list[NodeId]
    """Voters whose log was not read, or may lack entries that they acknowledged."""
    term: Term
    """The highest term that any survivor knows."""

    @property
    def majority(self) -> bool:
        """Tell whether the survivors with intact logs form a quorum that could elect a leader."""
        read = self._read
        quorum = all(_is_majority(half & read, half) for half in _halves(self.configuration))
        return quorum and self._longest

    @property
    def lossless(self) -> bool:
        """Tell whether the chosen log certainly holds every entry that was ever acknowledged."""
        return self._longest and not (self.contradicting or self.silent_majority)

    @property
    def silent_majority(self) -> bool:
        """Tell whether the voters without an intact log could have committed entries on their own."""
        # A joint configuration may never have been committed, so a majority of either its old or its new
        # voters may have been enough to commit entries.
        read = self._read
        return any(_is_majority(half - read, half) for half in _halves(self.configuration))

    @property
    def contradicting(self) -> list[Survivor]:
        """Survivors whose commit index is beyond the chosen log's end, which means that a disk lost data."""
        chosen = self.chosen
        if chosen is None:
            return []
        return [s for s in self.survivors if s.whole and s.commit > chosen.last_index]

    @property
    def unconfirmed(self) -> range:
        """Entries of the chosen log that no surviving node knows to be committed."""
        if self.chosen is None:
            return range(0)
        known = max(s.commit for s in self.survivors if s.whole or s is self.chosen)
        return range(min(known, self.chosen.last_index) + 1, self.chosen.last_index + 1)

    @property
    def longer(self) -> list[Survivor]:
        """Survivors that `balsadb recover` can't use, though their log is ahead of the chosen one."""
        chosen = self.chosen
        return [] if chosen is None else [s for s in self.survivors if s.end > chosen.end]

    @property
    def _longest(self) -> bool:
        """Tell whether no intact log is more up to date than the chosen one, even on an unfit survivor.

        A survivor that has lost its state can't be elected, yet refuses its vote to nodes with older logs.
        """
        return not any(survivor.whole for survivor in self.longer)

    @property
    def _read(self) -> set[NodeId]:
        return {survivor.node for survivor in self.survivors if survivor.whole}


def _halves(configuration: Configuration) -> list[set[NodeId]]:
    return [set(half) for half in (configuration.voters, configuration.outgoing) if half]


def _is_majority(part: Collection[NodeId], half: Collection[NodeId]) -> bool:
    return len(part) > len(half) // 2


def judge(survivors: Sequence[Survivor]) -> Judgement:
    """Choose the most up-to-date usable log. Raises UsageError if the survivors' clusters differ."""
    survivors = _without_former(survivors)
    _check_one_cluster([survivor for survivor in survivors if survivor.whole])
    fit = [survivor for survivor in survivors if not survivor.unfit]
    chosen = max(fit, key=_rank, default=None)
    configuration = Configuration(())
    if chosen is not None and chosen.configuration is not None:
        configuration = chosen.configuration
    read = {survivor.node for survivor in survivors if survivor.whole}
    voters = {*configuration.voters, *configuration.outgoing}
    return Judgement(
        survivors=survivors,
        chosen=chosen,
        configuration=configuration,
        missing=sorted(voters - read),
        term=max((survivor.term for survivor in survivors), default=0),
    )


def _rank(survivor: Survivor) -> tuple[Term, Index, bool, Index, NodeId]:
    configuration = survivor.configuration
    votes = configuration is not None and configuration.is_voter(survivor.node)
    return (*survivor.end, votes, survivor.commit, -survivor.node)


def _without_former(survivors: Iterable[Survivor]) -> list[Survivor]:
    """Mark as unusable the nodes of an old cluster that an earlier `balsadb recover` replaced (rule M4)."""
    survivors = list(survivors)
    former = {id for s in survivors if s.configuration is not None for id in s.configuration.former}
    reason = "it belongs to the cluster as it was before a recovery, and counts no more"
    return [
        msgspec.structs.replace(survivor, unfit=reason, whole=False)
        if survivor.cluster_id in former
        else survivor
        for survivor in survivors
    ]


def _check_one_cluster(survivors: Sequence[Survivor]) -> None:
    # Compare all survivors with one that has a cluster id, if there is any. One without an id could match two
    # survivors whose ids differ.
    survivors = sorted(survivors, key=lambda survivor: not survivor.cluster_id)
    for survivor in survivors[1:]:
        first = survivors[0]
        if survivor.cluster_id and first.cluster_id:
            same = survivor.cluster_id == first.cluster_id
        else:
            same = survivor.beginning == first.beginning
        if not same:
            raise UsageError(f"{first.place} and {survivor.place} belong to different clusters")
    places: dict[NodeId, str] = {}
    for survivor in survivors:
        other = places.setdefault(survivor.node, survivor.place)
        if other != survivor.place:
            raise UsageError(f"{other} and {survivor.place} are both of node {survivor.node}; name one")


# --------------------------------------------------------------------------- of a data directory


def survivor(report: Report) -> Survivor:
    """Build a `Survivor` from the inspection of a data directory."""
    meta, start = report.meta, report.start
    if meta is None or start is None or not report.sound:
        finding = next((finding for finding in report.findings if finding.damage), None)
        reason = f"a node would not start on it: {finding.problem}" if finding else "no node has started here"
        node = NO_NODE if meta is None else meta.node_id
        return Survivor(report.directory, node, process=report.process, whole=False, unfit=reason)
    configuration = start.configuration or initial(meta)
    hard_state = report.log.hard_state if report.log is not None else None
    held = report.state.bookkeeping if report.state is not None else None
    return Survivor(
        place=report.directory,
        node=meta.node_id,
        cluster_id=configuration.cluster_id or meta.cluster_id,
        beginning=meta.cluster_text,
        term=max(start.last_term, hard_state.term if hard_state else 0),
        vote=hard_state.vote if hard_state else NO_NODE,
        last_index=start.last_index,
        last_term=start.last_term,
        last_time_ms=start.last_time_ms,
        commit=start.commit,
        applied=held.index if held is not None else 0,
        configuration=configuration,
        process=report.process,
        whole=meta.admitted,
        unfit=_unfit(meta, start, configuration),
    )


def initial(meta: Meta) -> Configuration:
    """Return the configuration that precedes the log's first one: `--cluster`, or empty for a joined node."""
    if meta.joined:
        return Configuration((), cluster_id=meta.cluster_id)
    parts = [part.partition("=") for part in meta.cluster_text.split(",")]
    members = tuple(Member(int(node), address) for node, _, address in parts)
    return Configuration(
        voters=tuple(member.id for member in members), members=members, inherited=meta.inherited
    )


def _unfit(meta: Meta, start: Start, configuration: Configuration) -> str:
    if not meta.admitted:
        return NEVER_ADMITTED
    if start.stateless:
        return "the state that its log continues is lost, and only another node has it"
    if meta.node_id not in configuration.everyone():
        return "it is not a member, as far as its own log says"
    if not configuration.cluster_id:
        return "its cluster had no id yet, so it holds next to nothing: begin a new cluster"
    return ""
