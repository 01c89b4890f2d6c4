"""Finds the logs in the data directories of stopped nodes, and chooses the best one of each shard.

The choice and its proof are those of `balsadb recover` (`storage.repair.survivors`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from balsadb.errors import UsageError
from balsadb.kv.protocol.shard_map import ShardMap
from balsadb.storage.backup.moment import is_data_directory
from balsadb.storage.directory.datadir import SPLIT
from balsadb.storage.directory.service import shard_path, shards_with_data
from balsadb.storage.repair.inspect import Report, Start, inspect
from balsadb.storage.repair.survivors import Judgement, judge, survivor


class Choice(NamedTuple):
    """The most up-to-date log of a shard."""

    report: Report
    judgement: Judgement
    is_born: bool
    """False if there are only the copies that newcomers have prepared, so the split may have been aborted."""

    @property
    def name(self) -> str:
        """The shard's name."""
        return _map_of(self.report).itself.name


def nodes_in(directory: str) -> list[str]:
    """Return the directories with a node's data: the given one, and those of the shards of its service."""
    shards = [shard_path(directory, name) for name in shards_with_data(directory)]
    return list(filter(is_data_directory, [directory, *shards]))


def choose_logs(directories: Iterable[str], warn: Callable[[str], None]) -> dict[str, Choice]:
    """Return the choices by their shard's key. Raises UsageError for directories of different clusters."""
    inspected = [inspect(directory) for directory in directories]
    reports = list(_usable(inspected, warn))
    check_one_family([(one.directory, _map_of(one)) for one in reports if _map_of(one).shards])
    born = {_map_of(report).own for report in reports}
    reports += _usable(filter(None, map(_prepared, inspected)), warn)
    by_shard: dict[str, list[Report]] = {}
    for report in reports:
        if any(_map_of(report).is_outdated_by(_map_of(other)) for other in reports):
            warn(f"{report.directory} is not used: it is from before its shard was abandoned")
        else:
            by_shard.setdefault(_map_of(report).own, []).append(report)
    return {key: _choose(by_shard[key], key in born, warn) for key in sorted(by_shard)}


def check_one_family(maps: Sequence[tuple[str, ShardMap]]) -> None:
    """Raise UsageError unless the maps, each given with its directory, are those of one cluster's shards."""
    for directory, shards in maps:
        if shards.family != maps[0][1].family:
            older = "" if shards.family and maps[0][1].family else ", or one is older than the first split"
            raise UsageError(f"{maps[0][0]} and {directory} belong to different clusters{older}")


def _usable(reports: Iterable[Report], warn: Callable[[str], None]) -> Iterator[Report]:
    for report in reports:
        if reason := survivor(report).unfit:
            warn(f"{report.directory} is not used: {reason}")
        else:
            yield report


def _choose(reports: Sequence[Report], is_born: bool, warn: Callable[[str], None]) -> Choice:
    judgement = judge([survivor(report) for report in reports])
    assert judgement.chosen is not None
    for one in judgement.survivors:
        if one.unfit:
            warn(f"{one.place} is not used: {one.unfit}")
    return Choice(reports[judgement.survivors.index(judgement.chosen)], judgement, is_born)


def _map_of(report: Report) -> ShardMap:
    """Return the map of a node's checkpoint. Every shard but home begins with one."""
    return (None if report.state is None else report.state.shards) or ShardMap()


def _prepared(report: Report) -> Report | None:
    """Return a newcomer's directory as it would be after its split; None if it has prepared no copy."""
    state = report.prepared
    if state is None or state.bookkeeping is None:
        return None
    held = state.bookkeeping
    start = Start(held.index, held.term, held.index, state.configuration, stateless=False)
    group = f"{report.directory}/{SPLIT}"
    return replace(report, group=group, log=None, state=state, prepared=None, start=start)
