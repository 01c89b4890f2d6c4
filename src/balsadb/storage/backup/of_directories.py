"""One backup from the data directories of stopped shards, which undoes their splits (rule D7).

A node may not know that the last entries of its log were committed, so each chosen log is applied to its end.
The directories are only read, and the same ones give the same file in any order.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from typing import NamedTuple

from balsadb.errors import UsageError
from balsadb.storage.backup.coverage import Coverage, check_names
from balsadb.storage.backup.file import State
from balsadb.storage.backup.moment import replay_whole_log
from balsadb.storage.backup.parts import Part, is_part
from balsadb.storage.backup.stopped_nodes import Choice, check_one_family, choose_logs, nodes_in
from balsadb.storage.repair.inspect import at_rest
from balsadb.storage.state.rocksdb import StateStore


class Joined(NamedTuple):
    """The data of stopped shards."""

    state: State
    choices: list[Choice]
    doubts: list[str]
    """Why acknowledged writes of those shards may be missing; empty if none can be."""


@contextmanager
def join_directories(
    directories: Sequence[str], without: Collection[str], work: str, warn: Callable[[str], None]
) -> Iterator[Joined]:
    """Yield the state of all shards but those named in `without`. Their copies are stored in `work`.

    Raises UsageError if a node runs, a shard is missing, or the directories are of different clusters.
    """
    nodes = {os.path.realpath(node): node for directory in directories for node in nodes_in(directory)}
    with ExitStack() as stack:
        for node in nodes.values():
            if not stack.enter_context(at_rest(node)):
                raise UsageError(f"a node uses {node}; stop the nodes of all shards first")

        def replay(choice: Choice) -> Part:
            path = tempfile.mkdtemp(dir=work)
            replay_whole_log(choice.report, path)
            return Part(stack.enter_context(closing(StateStore(path, read_only=True))))

        yield _join(choose_logs(nodes.values(), warn), without, replay)


def _join(
    choices: Mapping[str, Choice], without: Collection[str], replay: Callable[[Choice], Part]
) -> Joined:
    parts = {key: replay(one) for key, one in choices.items() if one.is_born and one.name not in without}
    if not parts:
        raise UsageError("none of these directories has data to restore")
    check_one_family([(choices[key].report.directory, part.map) for key, part in parts.items()])
    while lack := (coverage := Coverage(parts.values(), dict.fromkeys(without, ""))).find_lack():
        shard = lack.shard
        if shard.key in parts or shard.key not in choices:
            raise UsageError(
                f"{lack.problem}. Add the directories of the current nodes of {shard.name}, or give its "
                f"data up with --without {shard.name}"
            )
        parts[shard.key] = replay(choices[shard.key])  # its nodes stopped before they saw the decision
    check_names(without, coverage.known)
    ordered = sorted(parts.values(), key=lambda part: part.shard.born)
    return Joined(
        coverage.merge() if is_part(ordered[0].store) else ordered[0].store,
        [choices[part.map.own] for part in ordered],
        [doubt for part in ordered if (doubt := _doubt(choices[part.map.own], part, ordered))],
    )


def _doubt(choice: Choice, part: Part, others: Sequence[Part]) -> str:
    """Return why a shard may have acknowledged more than its chosen log has; empty if it can't have."""
    judgement = choice.judgement
    own = part.shard
    if judgement.silent_majority:
        nodes = ", ".join(_describe(choice, node) for node in judgement.missing)
        return f"a majority of the shard {own.name} may have gone on without these directories: {nodes}"
    if not judgement.lossless:
        return f"{choice.report.directory} lacks entries that another node knows to be committed"
    for other in others:
        seen = other.map.find(own.key) or own
        if seen.catalog > own.catalog or seen.servers_version > own.servers_version:
            return f"{choice.report.directory} is older than what the shard {other.shard.name} knows of it"
    return ""


def _describe(choice: Choice, node: int) -> str:
    member = choice.judgement.configuration.member(node)
    return f"node {node}" if member is None else f"node {node} at {member.peer_address}"
