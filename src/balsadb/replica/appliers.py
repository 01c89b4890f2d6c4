"""Which processes may apply entries, and when a command that raises is skipped (rule S9).

A node answers clients as soon as it has applied an entry, without waiting for others. So a command may be
skipped only if no process can have applied it, including those that are unreachable or gone. The log keeps
track of that: the leader *admits* each process by an entry, and a process applies nothing that could still be
skipped unless it is admitted. An admission ends in one of two ways:

    the process returns it      and says how far it has got: `floor` rises to there
    it is silent or restarted   it may have applied all that was in the log: `floor` rises to the end

An entry above `floor` has not been applied anywhere when no process is admitted. If a majority has failed at
it, the leader appends the *verdict* to skip the command, and admits the processes again.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from typing import Final

import msgspec

from balsadb.errors import LocalFault
from balsadb.kv.state.faults import ALL_COMMANDS, EXPIRY
from balsadb.raft.entry import payload_of
from balsadb.raft.messages import ApplyReport
from balsadb.raft.quorum import Halves, is_quorum_of
from balsadb.raft.types import Entry, Index, NodeId

VERDICTS_MAX: Final = 8
"""Commands of one entry that are skipped one by one, with a rollback each. The next verdict skips all."""


class Admission(msgspec.Struct, frozen=True, array_like=True):
    """A process that may apply entries."""

    node: NodeId
    boot: int
    index: Index
    """Of the entry that has admitted it."""


class Appliers(msgspec.Struct, frozen=True, array_like=True):
    """The payload of a NOOP entry. The newest one that is committed is in force."""

    floor: Index
    """A process that is no longer admitted may have applied the entries up to here."""
    admitted: tuple[Admission, ...] = ()
    skipped: Index = 0
    """The entry that this one has a verdict about; 0 for none."""
    positions: tuple[int, ...] = ()
    """What of it is to be skipped (`kv.state.faults`), in addition to what earlier verdicts have said."""


_DECODER: Final = msgspec.msgpack.Decoder(Appliers)


def encode_appliers(appliers: Appliers) -> bytes:
    """Return the payload of their entry."""
    return msgspec.msgpack.encode(appliers)


def decode_appliers(payload: bytes) -> Appliers:
    """Return what `encode_appliers` has encoded. Raises LocalFault for anything else."""
    try:
        return _DECODER.decode(payload)
    except msgspec.MsgspecError as error:
        raise LocalFault(f"the log's list of the nodes that apply entries can't be read: {error}") from error


def verdicts_in(entries: Iterable[Entry]) -> dict[Index, tuple[int, ...]]:
    """Return for each entry that some of these have a verdict about what of it is to be skipped."""
    skips: dict[Index, tuple[int, ...]] = {}
    for entry in entries:
        found = decode_appliers(payload_of(entry))
        if found.skipped:
            skips[found.skipped] = skips.get(found.skipped, ()) + found.positions
    return skips


def majority_failed(reports: Mapping[NodeId, ApplyReport], halves: Halves) -> Index:
    """Return the entry at which a majority of the voters has failed, or 0."""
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
    """Return the appliers that a leader would append at `index`.

    `reports` are those of the nodes that are not `silent`, as far as they have come. `failed` is the entry at
    which a majority waits for one more verdict, or 0; with `may_force` an operator wants that whatever a
    process that is gone may have applied.
    """
    floor, admitted = current.floor, []
    # A silent process may yet come back and say that it has failed, too.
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
        return Appliers(floor, tuple(admitted))  # one more process would be one more to wait for
    known = {one.node for one in admitted}
    for node, report in reports.items():
        goes_on = not report.failed or (bool(positions) and report.failed == failed)
        if node not in known and goes_on and not report.diverged:
            admitted.append(Admission(node, report.boot, index))
    admitted.sort(key=lambda one: one.node)
    return Appliers(floor, tuple(admitted), failed if positions else 0, positions)


def _what_to_skip(waiting: list[ApplyReport]) -> tuple[int, ...]:
    """Return where most nodes have failed; after many verdicts more, and nothing when nothing has helped."""
    verdicts = waiting[0].verdicts
    if verdicts == VERDICTS_MAX:
        return (ALL_COMMANDS,)
    if verdicts > VERDICTS_MAX:
        return (EXPIRY, ALL_COMMANDS) if verdicts == VERDICTS_MAX + 1 else ()
    counts = Counter(report.position for report in waiting)
    return (max(counts, key=lambda position: (counts[position], position)),)
