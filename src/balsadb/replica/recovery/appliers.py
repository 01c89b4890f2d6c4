"""Which processes may apply entries, and when a command that raises is skipped (rule S9).

A command that raises an exception may be skipped only if no process can have applied it, not even an
unreachable or dead one: that process may already have answered the client. So the log tracks two things:

* The *admitted* processes. The leader admits a process by appending an entry that lists it. Only admitted
  processes may apply entries that could still be skipped.
* `floor`, the highest index that a formerly admitted process may have applied. If a process gives up its
  admission, `floor` rises to the last entry that it applied. If a process goes silent or restarts, it loses
  its admission and `floor` rises to the end of the log, since it may have applied everything.

So while no process is admitted, no process has applied an entry above `floor`. If such an entry has raised on
a majority, the leader appends a *verdict* that skips the command and admits the processes again.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from typing import Final

import msgspec

from balsadb.errors import LocalFault
from balsadb.kv.state.faults import ALL_COMMANDS, EXPIRY
from balsadb.raft.entry import payload_of
from balsadb.raft.quorum import Halves, is_quorum_of
from balsadb.raft.types import Entry, Index, NodeId
from balsadb.replica.messages import ApplyReport

VERDICTS_MAX: Final = 8
"""Limit on the single-command verdicts on one entry, since each failed attempt to apply the entry costs a
rollback. If the entry still raises, the next verdict skips all of its commands."""


class Admission(msgspec.Struct, frozen=True, array_like=True):
    """A process, named by node id and boot, that the log permits to apply entries."""

    node: NodeId
    boot: int
    index: Index
    """Index of the `Appliers` entry that permitted the process to apply entries."""


class Appliers(msgspec.Struct, frozen=True, array_like=True):
    """The processes that may apply entries, and possibly a verdict; the payload of a NOOP entry.

    The latest committed `Appliers` entry is in force.
    """

    floor: Index
    """Entries up to this index may have been applied by a process that is no longer in `admitted`, so no
    verdict may skip them unless an operator forces it."""
    admitted: tuple[Admission, ...] = ()
    skipped: Index = 0
    """Index of the entry whose commands this verdict skips; 0 if there is no verdict."""
    positions: tuple[int, ...] = ()
    """Positions of the commands to skip in entry `skipped`, in addition to those of earlier verdicts.
    `kv.state.faults` defines pseudo positions for active expiry and for all commands."""


_DECODER: Final = msgspec.msgpack.Decoder(Appliers)


def encode_appliers(appliers: Appliers) -> bytes:
    """Encode `appliers` as the payload of a NOOP entry."""
    return msgspec.msgpack.encode(appliers)


def decode_appliers(payload: bytes) -> Appliers:
    """Decode the output of `encode_appliers`. Raises LocalFault if it is malformed."""
    try:
        return _DECODER.decode(payload)
    except msgspec.MsgspecError as error:
        raise LocalFault(f"the log's list of the nodes that apply entries can't be read: {error}") from error


def verdicts_in(entries: Iterable[Entry]) -> dict[Index, tuple[int, ...]]:
    """Collect the verdicts in `entries`, as a map from entry index to the command positions to skip."""
    skips: dict[Index, tuple[int, ...]] = {}
    for entry in entries:
        found = decode_appliers(payload_of(entry))
        if found.skipped:
            skips[found.skipped] = skips.get(found.skipped, ()) + found.positions
    return skips


def majority_failed(reports: Mapping[NodeId, ApplyReport], halves: Halves) -> Index:
    """Return the index of the entry that has raised on a majority of the voters; 0 if there is none."""
    for index in sorted({report.failed for report in reports.values()} - {0}):
        if is_quorum_of(halves, [node for node, report in reports.items() if report.failed == index]):
            return index
    return 0


def revise(
    current: Appliers,
    index: Index,
    reports: Mapping[NodeId, ApplyReport],
    silent: Collection[NodeId],
    failed: Index,
    may_force: bool,
) -> Appliers:
    """Return the `Appliers` that a leader should append at `index`, given the nodes' reports.

    `silent` lists the nodes that have not reported lately, and `reports` has the latest report of each other
    node. `failed` is the index of the entry for which a majority awaits a verdict; 0 if there is none.
    `may_force` is True if an operator wants that entry skipped even though a dead process may have applied
    it.
    """
    floor, admitted = current.floor, []
    # While a node reports that an entry has raised, silent processes stay admitted: they may yet report that
    # the entry raised for them too.
    patient = any(report.failed > floor for report in reports.values())
    for one in current.admitted:
        report = reports.get(one.node)
        if report is not None and report.boot == one.boot and report.returned >= one.index:
            floor = max(floor, report.reached)
        elif (report is not None and report.boot > one.boot) or (one.node in silent and not patient):
            floor = index
        else:
            admitted.append(one)
    positions: tuple[int, ...] = ()
    waiting = [report for report in reports.values() if failed and report.failed == failed]
    if may_force:
        floor, admitted, positions = index, [], (EXPIRY, ALL_COMMANDS)
    elif failed > floor and not admitted:
        positions = _what_to_skip(waiting)
    elif failed > floor:
        # Admit no new process: the failed entry can get a verdict only while no process is admitted.
        return Appliers(floor, tuple(admitted))
    known = {one.node for one in admitted}
    for node, report in reports.items():
        goes_on = not report.failed or (bool(positions) and report.failed == failed)
        if node not in known and goes_on and not report.diverged:
            admitted.append(Admission(node, report.boot, index))
    admitted.sort(key=lambda one: one.node)
    return Appliers(floor, tuple(admitted), failed if positions else 0, positions)


def _what_to_skip(waiting: list[ApplyReport]) -> tuple[int, ...]:
    """Return the positions that the next verdict skips: normally the command that raised on most nodes.

    After `VERDICTS_MAX` verdicts on one entry, the next skips all its commands, and the one after that also
    active expiry. From then on the result is empty: no further verdict is given.
    """
    verdicts = waiting[0].verdicts
    if verdicts == VERDICTS_MAX:
        return (ALL_COMMANDS,)
    if verdicts > VERDICTS_MAX:
        return (EXPIRY, ALL_COMMANDS) if verdicts == VERDICTS_MAX + 1 else ()
    counts = Counter(report.position for report in waiting)
    return (max(counts, key=lambda position: (counts[position], position)),)
