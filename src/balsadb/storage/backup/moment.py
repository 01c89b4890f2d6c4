"""Point-in-time backups from the data directory of a stopped node.

The state on disk is that of the newest checkpoint, and the log has what came after it. So a backup can be
made for any time from that checkpoint to the last entry that the node knows to be committed. An earlier time
is possible only if the log has never been compacted. The entries are applied to a copy of the state; the
directory is only read.
"""

from __future__ import annotations

import os
import shutil
from contextlib import closing
from datetime import UTC, datetime

from balsadb.errors import DataError, StorageError, UsageError
from balsadb.kv.apply.machine import StateMachine
from balsadb.raft.types import Configuration, EntryKind, Millis, NodeId
from balsadb.replica.recovery.appliers import verdicts_in
from balsadb.storage.backup.coverage import Coverage
from balsadb.storage.backup.file import State, write_backup
from balsadb.storage.backup.parts import Part, is_part
from balsadb.storage.directory.datadir import SPLIT_WON
from balsadb.storage.repair.inspect import Report, at_rest, inspect
from balsadb.storage.repair.sole_voter import configuration_in_force
from balsadb.storage.repair.view import apply_stored, first_members, read_entries, replay_log
from balsadb.storage.state.links import link_state
from balsadb.storage.state.rocksdb import StateStore
from balsadb.storage.wal.index import LogIndex


def is_data_directory(path: str) -> bool:
    """Tell whether a path is the directory of a node."""
    return any(os.path.isdir(f"{path}/{name}") for name in ("group-0", SPLIT_WON))


def write_moment(directory: str, moment: range | None, path: str, work: str, one_shard: bool = False) -> int:
    """Write to `path` a backup as of the last committed entry before the end of `moment`.

    `moment` is a range of log time in milliseconds; None selects the last committed entry. The same directory
    and moment always give the same file. `work` is an empty directory for a copy of the state. Returns the
    number of command entries before the end of `moment` that are left out because the node does not know them
    to be committed.

    Raises UsageError if the node is running or the moment is out of range, or if the cluster had other shards
    by then and `one_shard` is false, or other voters and no moment is given. Raises DataError if the
    directory is corrupt.
    """
    with at_rest(directory) as stopped:
        if not stopped:
            raise UsageError(f"a node uses {directory}; stop it first")
        report = inspect(directory)
        for finding in report.findings:
            if finding.damage:
                raise DataError(finding.path, finding.offset, finding.problem, finding.remedy)
        if report.meta is None:
            raise UsageError(f"{directory} is not the data of a node")
        held = None if report.state is None else report.state.bookkeeping
        wal, index = f"{report.group}/wal", LogIndex()
        recovered = replay_log(wal, report.meta.store_id, index)
        after = 1 if held is None else held.index + 1
        last = max(recovered.hard_state.commit, after - 1)
        members = configuration_in_force(held, recovered, report.meta)
        if _is_alone(directory, members, report.meta.node_id, moment is None and not one_shard):
            last = max(last, recovered.last_index)  # a sole voter commits every entry that is on its disk
        # The log can be replayed from index 1 only if no snapshot was installed. Otherwise the entries before
        # the snapshot may include some that were never committed.
        grown = report.state is None or not report.state.installed
        whole = grown and recovered.first_index == 1 and recovered.last_index >= last
        times = [] if held is None or whole else [held.log_time_ms]
        times += [entry.time_ms for entry in read_entries(wal, index, 1 if whole else after, last)]
        _check(directory, moment, times)
        if held is not None and moment is not None and held.log_time_ms >= moment.stop:
            held = None  # the checkpoint is too new; replay the whole log instead
        if report.state is not None and held is not None:
            link_state(report.state.path, work, _copy)
        with closing(StateStore(work)) as state:
            machine = StateMachine(first_members(report.meta, recovered), state, held)
            skips = verdicts_in(recovered.appliers)
            for entry in read_entries(wal, index, machine.applied_index + 1, last):
                if moment is not None and entry.time_ms >= moment.stop:
                    break
                apply_stored(machine, entry, skips)
            _write_changes(machine, state)
            write_backup(path, _own_databases(directory, state, one_shard), machine.log_time_ms)
        return sum(
            entry.kind == EntryKind.COMMANDS and (moment is None or entry.time_ms < moment.stop)
            for entry in read_entries(wal, index, last + 1, recovered.last_index)
        )


def _is_alone(directory: str, members: Configuration, node: NodeId, needs_all: bool) -> bool:
    """Tell whether a node is the only voter. Raises UsageError if not, and it should have every write."""
    is_alone = members.voters == (node,) and not members.outgoing
    if needs_all and not is_alone:
        raise UsageError(
            f"{directory} is one node of several, and may lack acknowledged writes. Add the directories of "
            "others, or choose a moment with --at. If they are lost forever, --force restores what is here"
        )
    return is_alone


def replay_whole_log(report: Report, work: str) -> None:
    """Copy a stopped node's state into the empty directory `work`, and apply all of its log there."""
    assert report.meta is not None
    assert report.start is not None
    wal = f"{report.group}/wal"
    index = LogIndex()
    recovered = replay_log(wal, report.meta.store_id, index)
    if report.state is not None and report.state.bookkeeping is not None:
        link_state(report.state.path, work, _copy)
    with closing(StateStore(work)) as state:
        machine = StateMachine(first_members(report.meta, recovered), state, state.metadata)
        skips = verdicts_in(recovered.appliers)
        for entry in read_entries(wal, index, machine.applied_index + 1, report.start.last_index):
            apply_stored(machine, entry, skips)
        _write_changes(machine, state)


def _own_databases(directory: str, state: StateStore, one_shard: bool) -> State:
    """Return what is backed up of a state. Raises UsageError if that is less than the operator expects."""
    if not is_part(state):
        return state
    part = Part(state)
    if not one_shard:
        raise UsageError(
            f"{directory} has only the databases of the shard {part.shard.name}. To get all, add the other "
            "shards' directories or restore a backup. Or give --one-shard for a new cluster with only those"
        )
    others = {shard.name: "" for shard in part.map.shards if shard.name != part.shard.name}
    return Coverage([part], others).merge()


def _copy(source: str, target: str) -> None:
    """Copy an SST file instead of linking it, so that the writable copy shares no file with the node."""
    try:
        shutil.copyfile(source, target)
    except OSError as error:  # the OSError names only the source, even if the target's disk is full
        raise StorageError(f"could not copy {source} to {target}: {error.strerror or error}") from error


def _check(directory: str, moment: range | None, times: list[Millis]) -> None:
    """Raise UsageError if `moment` lies outside `times`, the log times for which a backup can be made."""
    if not times:
        raise UsageError(f"{directory} holds nothing that is known to be committed")
    earliest, latest = times[0], max(times)
    if moment is not None and (moment.stop <= earliest or moment.start > latest):
        raise UsageError(
            f"the log in {directory} does not reach that moment: the earliest possible one is "
            f"{_show(earliest)} and the latest {_show(latest)}, in UTC"
        )


def _show(time_ms: Millis) -> str:
    return f"{datetime.fromtimestamp(time_ms // 1000, UTC):%Y-%m-%dT%H:%M:%S}.{time_ms % 1000:03}"


def _write_changes(machine: StateMachine, state: StateStore) -> None:
    """Write the state machine's buffered changes to `state` as one checkpoint."""
    checkpoint = machine.freeze()
    while keys := machine.store.key_count.uncounted(checkpoint):
        machine.store.key_count.counted(checkpoint, keys, state.get_deadlines(keys))
    batch = state.batch()
    for _ in checkpoint.build(batch):
        pass
    state.write(batch)
