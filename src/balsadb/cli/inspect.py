"""`balsadb inspect`: prints the contents of a data directory, as text or JSON."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Any, Final

import msgspec

from balsadb.cli.flaws import flaw_lines, flaws_as_json
from balsadb.cli.output import say_value
from balsadb.cli.quoting import printable_key
from balsadb.cli.shard.listing import spell, spell_slots
from balsadb.errors import DataError, UsageError
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.shard_map import Shard, ShardMap
from balsadb.kv.store.databases import keys_among
from balsadb.kv.store.metadata import StateMetadata
from balsadb.protocol.reply import ErrorReply, MapReply, Pairs, Reply, SetReply, Status
from balsadb.protocol.wrappers import RUN_AS
from balsadb.raft.types import Configuration, Index, Term
from balsadb.storage.directory.meta import Meta
from balsadb.storage.repair.entry_summary import name_position
from balsadb.storage.repair.inspect import LOOKS, UNCERTAIN, LogReport, Report, Segment, StateReport, at_rest
from balsadb.storage.repair.inspect import inspect as look
from balsadb.storage.repair.view import committed_machine
from balsadb.storage.state.rocksdb import Current
from balsadb.util.doubles import shortest

TERMS_SHOWN = 8


def inspect(directory: str, as_json: bool) -> bool:
    """Print a report on a data directory, without its keys. Return whether a node could start on it."""
    report = _look(directory)
    if as_json:
        print(json.dumps({"sound": report.sound, **_plain(report)}, indent=2))
        return report.sound
    for line in _lines(report):
        print(line)
    return report.sound


def types(directory: str, as_json: bool) -> None:
    """Print how many keys, elements and bytes there are of each type in each database."""
    with _machine(directory) as machine:
        shares = machine.count_types()
    if as_json:
        print(json.dumps(_plain(shares), indent=2))
        return
    print(f"{'database':>8}  {'type':<6}{'keys':>12}{'elements':>14}{'bytes':>18}")
    for one in shares:
        print(f"{one.database:>8}  {one.type:<6}{one.keys:>12,}{one.elements:>14,}{one.bytes:>18,}")


def check(directory: str, as_json: bool) -> bool:
    """Print what is wrong with the structure of the state. Return whether nothing is."""
    with _machine(directory) as machine:
        flaws = machine.statistics.flaws()
    if as_json:
        print(json.dumps({"sound": not flaws, "flaws": flaws_as_json(flaws)}, indent=2))
    else:
        for line in flaw_lines(flaws) or ["Every key has its own pages, and all counts agree."]:
            print(line)
    return not flaws


def keys(directory: str, prefix: str, database: int) -> None:
    """Print the keys that begin with a prefix, as of the last entry known to be committed."""
    wanted = os.fsencode(prefix)
    with _machine(directory) as machine:
        for key in machine.statistics.keys(database):
            if key.startswith(wanted):
                print(printable_key(key))


_READS: Final = {
    b"string": (b"GET",),
    b"hash": (b"HGETALL",),
    b"list": (b"LRANGE", b"0", b"-1"),
    b"set": (b"SMEMBERS",),
    b"zset": (b"ZRANGE", b"0", b"-1", b"WITHSCORES"),
    b"stream": (b"XRANGE", b"-", b"+"),
    b"ReJSON-RL": (b"JSON.GET",),
}
"""For each type, the command that reads a whole value, and its arguments after the key."""


def get(directory: str, key: str, database: int) -> bool:
    """Print a string value unchanged, or a collection one element per line. Return whether the key exists."""
    name = os.fsencode(key)

    with _machine(directory) as machine:

        def read(command: bytes, *arguments: bytes) -> Reply:
            return machine.read([RUN_AS, b"default", b"0", b"%d" % database, command, name, *arguments])

        type = read(b"TYPE")
        if not isinstance(type, Status) or type.text not in _READS:
            return False
        command, *arguments = _READS[type.text]
        value = read(command, *arguments)
    match value:
        case ErrorReply(text):
            raise UsageError(f"{key}: {text.decode()}")
        case bytes():
            say_value(value)
        case MapReply(elements) | Pairs(elements) | SetReply(elements) | list(elements):
            for element in elements:
                print("\t".join(map(printable_key, _words(element))))
    return True


def _words(element: Reply | tuple[Reply, Reply]) -> Iterator[bytes]:
    """Yield the strings and numbers in one element of a collection, such as a field and its value."""
    if isinstance(element, list | tuple):
        for part in element:
            yield from _words(part)
    elif isinstance(element, float):
        yield shortest(element)
    elif isinstance(element, bytes):
        yield element


def _look(directory: str) -> Report:
    if not os.path.isdir(directory):
        raise UsageError(f"{directory} is not a directory")
    return look(directory)


@contextmanager
def _machine(directory: str) -> Iterator[StateMachine]:
    """Yield a directory's state machine, retrying if a running node replaces files while they are read."""
    try:
        with ExitStack() as stack:
            for attempt in range(1, LOOKS + 1):
                report = _look(directory)
                try:
                    machine = stack.enter_context(committed_machine(*_where(report)))
                    break
                except DataError, FileNotFoundError:
                    if report.process is None or attempt == LOOKS:
                        raise
            yield machine
    except DataError as error:
        with at_rest(directory) as certain:
            if certain:
                raise
        raise DataError(error.path, error.offset, error.problem, UNCERTAIN) from error


def _where(report: Report) -> tuple[str, Meta, Current | None]:
    """Return a data directory's path, `META` and state directory. Raises if it is damaged or unusable."""
    for finding in report.findings:
        if finding.damage:
            raise DataError(finding.path, finding.offset, finding.problem, finding.remedy)
    if report.meta is None:
        raise UsageError(f"{report.directory} is not the data of a node")
    state = report.state
    return (
        report.group,
        report.meta,
        None if state is None else Current(state.path, state.installed),
    )


def _plain(value: Any) -> Any:
    """Convert a report to JSON types: structs become dicts, and bytes become hex strings."""
    if isinstance(value, StateMetadata):
        fields = msgspec.structs.asdict(value)
        # Omit the binary Raft configuration and shard map: the report has them in decoded form too. State
        # digests are already text, so they are not hex-encoded.
        del fields["configuration"], fields["shards"]
        fields["digests"] = {index: digest.decode() for index, digest in value.digests}
        return _plain(fields)
    if isinstance(value, msgspec.Struct):
        return _plain(msgspec.structs.asdict(value))
    if isinstance(value, dict):
        return {str(key): _plain(inner) for key, inner in value.items() if inner is not msgspec.UNSET}
    if isinstance(value, list | tuple):
        return [_plain(inner) for inner in value]
    return value.hex() if isinstance(value, bytes) else value


# ------------------------------------------------------------------------------------------- for people


def _lines(report: Report) -> Iterable[str]:
    used = "" if report.process is None else f", in use by process {report.process}"
    yield f"{report.directory}{used}"
    if report.meta is not None:
        yield from _meta_lines(report.meta)
    if report.log is not None:
        yield ""
        yield from _log_lines(report.log)
    if report.state is not None:
        yield ""
        yield from _state_lines(report.state)
    if report.state is not None and report.state.shards is not None:
        yield from _shard_lines(report.state.shards)
    if report.prepared is not None and (child := report.prepared.shards) is not None:
        yield ""
        yield f"copy for the shard {_shard(child, child.itself)}; the node does not know the split's outcome"
        yield f"  {report.prepared.path}: as of entry {child.itself.born}"
    if report.diverged:
        yield ""
        yield "states that had diverged and were replaced; the node does not need them"
        yield from (f"  {path}" for path in report.diverged)
    if report.left_over:
        yield ""
        yield "left over from work that was interrupted or is in progress"
        yield from (f"  {path}" for path in report.left_over)
    if report.findings:
        yield ""
        yield from (f"{'DAMAGE' if f.damage else 'note'}  {f}" for f in report.findings)
    yield ""
    if report.sound:
        yield "Nothing here keeps the node from starting."
    elif report.certain:
        yield "The node does not start on this."
    else:
        yield "Whether the node would start on this is certain only when it is stopped."


def _meta_lines(meta: Meta) -> Iterable[str]:
    voting = "admitted to vote" if meta.admitted else "not admitted to vote yet"
    yield f"node {meta.node_id} of cluster {meta.cluster_id.hex() or '(not named yet)'}"
    yield f"  store    {meta.store_id.hex()}, {meta.boot} start{'s' * (meta.boot != 1)}, {voting}"
    yield "  joined   its cluster later" if meta.joined else f"  began    as {meta.cluster_text}"
    if meta.restored:
        yield f"  restored from the backup {meta.restored.hex()}"
    for node, store in sorted(meta.met.items()):
        yield f"  met      node {node}, store {store.hex()}"


def _log_lines(log: LogReport) -> Iterable[str]:
    state, mark = log.hard_state, log.mark
    yield f"log      {_entries(log.first_index, log.last_index)}, {_batches(log.batch)}"
    yield f"  hard state: term {state.term}, vote {state.vote or 'none'}, commit {state.commit}"
    if mark.index:
        yield f"  begins behind entry {mark.index} of term {mark.term}"
    if log.terms:
        shown = log.terms[-TERMS_SHOWN:]
        dots = "... " if len(shown) < len(log.terms) else ""
        yield f"  terms: {dots}" + ", ".join(f"{term} from entry {first}" for first, term in shown)
    if log.configuration is not None:
        yield f"  configuration: {_configuration(log.configuration)}"
    if log.segments:
        yield from _segment_table(log.segments)
    for verdict in log.verdicts:
        positions = ",".join(map(name_position, verdict.positions))
        yield f"  verdict in entry {verdict.index}: skip position {positions} of entry {verdict.skipped}"
    if log.tail:
        yield "  behind the stored commit index, perhaps committed and applied:"
        for entry in log.tail:
            names = [name if count == 1 else f"{name} ({count})" for name, count in entry.commands.items()]
            yield f"    entry {entry.index}: {', '.join(names) or entry.kind}"
        if log.tail[-1].index < log.last_index:
            yield f"    and {_entries(log.tail[-1].index + 1, log.last_index)}"


def _segment_table(segments: Sequence[Segment]) -> Iterable[str]:
    yield f"  {'segment':<36}{'entries':>20}{'terms':>10}{'batches':>9}{'used':>12}{'of':>12}"
    for segment in segments:
        entries = _range(segment.first_index, segment.last_index) if segment.first_index else "-"
        terms = _range(segment.first_term, segment.last_term) if segment.first_index else "-"
        batches, used = str(segment.batches), f"{segment.used:,}"
        if not segment.examined:
            batches, used = "?", "?"
        yield f"  {segment.name:<36}{entries:>20}{terms:>10}{batches:>9}{used:>12}{segment.length:>12,}"


def _state_lines(state: StateReport) -> Iterable[str]:
    held = state.bookkeeping
    if held is None:
        yield f"state    {state.path}: nothing yet, everything is in the log"
        return
    when = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(held.log_time_ms / 1000))
    keys = keys_among(held.keys, held.databases)
    yield f"state    as of entry {held.index} of term {held.term}, log time {when}, {keys:,} keys"
    came = f"received or restored at entry {state.installed}" if state.installed else "grown here"
    yield f"  {state.path}: {state.files} files, {state.size:,} bytes, {came}"
    if state.configuration is not None:
        yield f"  configuration: {_configuration(state.configuration)}"
    else:
        yield f"  configuration: the initial one, members {_ids(held.members)}"
    for node, boot, last in held.origins:
        yield f"  origin {node}: boot {boot}, last payload {last}"
    if held.digests:
        yield f"  digests kept of entries {', '.join(str(index) for index, _ in held.digests)}"


def _shard_lines(shards: ShardMap) -> Iterable[str]:
    yield f"  shard: {_shard(shards, shards.itself)}"
    for other in shards.shards:
        if other.key != shards.own:
            yield f"  other shard: {_shard(shards, other)}, at {','.join(other.servers)}"
    for one in shards.newcomers:
        yield f"  node {one.id} at {one.client_address} waits to become the shard {one.shard}"
    if (fence := shards.fence) is not None:
        yield f"  the split of {fence.shard} has begun at entry {fence.index}"


def _shard(shards: ShardMap, shard: Shard) -> str:
    owned = shards.owned_by(shard)
    spread = [(number, shards.slots_of(shard, number)) for number in owned if shards.is_spread(number)]
    parts = "".join(f"; of database {number} the slots {spell_slots(slots)}" for number, slots in spread)
    return f"{shard.name}, with database{'s' * (len(owned) != 1)} {spell(owned)}{parts}"


def _configuration(configuration: Configuration) -> str:
    parts = [f"voters {_ids(configuration.voters)}"]
    for name, ids in (
        ("outgoing voters", configuration.outgoing),
        ("learners", configuration.learners),
        ("to be promoted", configuration.promote),
        ("to retire", configuration.retire),
        ("removed", configuration.removed),
    ):
        if ids:
            parts.append(f"{name} {_ids(ids)}")
    if configuration.former:
        times = f"recovered {len(configuration.former)} time{'s' * (len(configuration.former) != 1)}"
        parts.append(f"{times}, last from cluster {configuration.former[-1].hex()}")
    members = ", ".join(f"{m.id}={m.peer_address}" for m in configuration.members)
    return "; ".join(parts) + (f"; {members}" if members else "")


def _ids(ids: Iterable[int]) -> str:
    return " ".join(map(str, ids))


def _entries(first: Index, last: Index) -> str:
    return "no entries" if last < first else f"entries {_range(first, last)}"


def _range(first: Index | Term, last: Index | Term) -> str:
    return str(first) if first == last else f"{first}..{last}"


def _batches(newest: int) -> str:
    return f"newest batch {newest}" if newest else "no batch"
