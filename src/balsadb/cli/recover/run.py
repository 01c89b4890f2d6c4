"""recover: report on a cluster without a majority, and make one node its sole voter (rule M4).

Nothing changes unless `--confirm` gives the confirmation word that the report prints. That word names the
node, its last log entry and the cluster id. So a command repeated from the shell history can't affect other
data, or recover the same data twice.
"""

from __future__ import annotations

import os
import re
import secrets
import shlex
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from balsadb.cli.backup.text import show_time
from balsadb.cli.diagnosis.findings import MANUAL
from balsadb.cli.output import print_json, say_columns
from balsadb.cli.recover.splits import Splits, find_splits, without_children
from balsadb.cli.recover.users import Users, find_undone, read_users
from balsadb.cli.survey import answers_of
from balsadb.client.tools.contact import Contact
from balsadb.errors import AuthenticationError, DataError, LocalFault, UsageError
from balsadb.kv.protocol.shard_map import ShardMap
from balsadb.raft.types import Configuration, NodeId
from balsadb.storage.directory.service import shard_path, shards_with_data
from balsadb.storage.io.files import OsFiles
from balsadb.storage.repair.inspect import Report, at_rest, inspect
from balsadb.storage.repair.sole_voter import make_sole_voter
from balsadb.storage.repair.survivors import NEVER_ADMITTED, Judgement, Survivor, judge, survivor
from balsadb.storage.repair.view import StoredEntryFailed, committed_machine
from balsadb.storage.state.rocksdb import Current
from balsadb.util.printable import say

ID_BYTES = 16
"""Length of a cluster id, the same as when a cluster's first leader generates one."""


def from_directories(
    directories: Sequence[str],
    contact: Contact,
    confirm: str | None,
    force: bool,
    seconds: float,
    as_json: bool,
) -> bool:
    """Report on the data directories of stopped nodes; if confirmed, recover from the most up-to-date log.

    A log is a candidate only if it certainly holds everything that its node acknowledged. Returns False if no
    directory is usable.
    """
    os.umask(0o077)
    for directory in directories:
        if not os.path.isdir(directory):
            raise UsageError(f"{directory} is not a directory")
    places = list(dict.fromkeys(os.path.normpath(directory) for directory in directories))
    reports = {place: inspect(place) for place in places}
    judgement = judge([survivor(report) for report in reports.values()])

    def try_log(chosen: Survivor) -> tuple[Splits, list[str]]:
        """Return the splits that the log lacks, and the lines that tell of those and of lost users."""
        report = reports[chosen.place]
        shards, users = _try_log(report)
        splits = find_splits(chosen, report, shards, contact, seconds)
        undone = find_undone(users, shards, splits.others, judgement.lossless, contact, seconds)
        return splits, [*_name_shard(chosen.place, shards), *splits.findings(), *undone]

    if confirm is None:
        command = shlex.join(["balsadb", "recover", *places, *(["--force"] if force else [])])
        return _report(judgement, as_json, lambda: _next_step(judgement, try_log, command, force))
    chosen = _possible(judgement, force)
    try:
        splits, findings = try_log(chosen)
        _check_confirmed(judgement, chosen, splits, confirm, force)
        cluster_id = secrets.token_bytes(ID_BYTES)
        new = make_sole_voter(OsFiles(), chosen, judgement.term + 1, cluster_id, splits.lost)
    except StoredEntryFailed as failure:
        raise LocalFault(f"nothing is recovered: {_raises(chosen, failure)}") from failure
    if as_json:
        facts = {"node": chosen.node, "cluster_id": new.cluster_id.hex(), "removed": list(new.removed)}
        print_json({"recovered": facts})
        return True
    say(
        f"{chosen.place}: node {chosen.node} is the only voter of its cluster from now on; "
        f"this is recovery {len(new.former)}."
    )
    say(f"The cluster has the id {new.cluster_id.hex()} now, and was {chosen.cluster_id.hex()}.")
    for line in findings:
        say(line)
    say(
        f"Start node {chosen.node} with the command line that it always had, and let new nodes join it: on "
        "empty directories, with their --name as before, or else under new ids (balsadb serve --join)."
    )
    if gone := set(new.removed) - splits.moved:
        say(f"Never start {_nodes(gone)} again; the data of these ids counts no more.")
    return True


def _name_shard(place: str, shards: ShardMap) -> list[str]:
    """Return the lines that say which shard a directory belongs to, and where its service has the others."""
    if len(shards.shards) < 2:
        return []
    lines = [f"This recovers only the shard {shards.itself.name}."]
    if others := [shard_path(place, name) for name in shards_with_data(place)]:
        lines.append(
            f"If another shard has lost its majority, name its directory instead: {' '.join(others)}"
        )
    return lines


def from_servers(contact: Contact, confirm: str | None, seconds: float, as_json: bool) -> bool:
    """Report on the running servers without changing them. Return False if none can be recovered from."""
    if confirm is not None:
        raise UsageError("--confirm needs the data directory: stop the node, and name its directory")
    found, stuck = [], 0
    for answer in without_children(answers_of(contact, seconds)):
        if isinstance(answer.failure, AuthenticationError):
            raise answer.failure
        if answer.facts is None:
            found.append(Survivor(answer.address, whole=False, unfit=answer.error))
        else:
            found.append(_live(answer.address, answer.facts))
            stuck = stuck or answer.facts.get("stuck_index", 0)
    judgement = judge(found)
    return _report(judgement, as_json, lambda: _live_step(judgement, stuck))


def _live(place: str, status: Mapping[str, Any]) -> Survivor:
    """Build a `Survivor` from a server's reply to RAFT STATUS."""

    def ids(name: str) -> tuple[NodeId, ...]:
        value = status.get(name)
        return tuple(value) if isinstance(value, list) else ()

    def number(name: str) -> int:
        value = status.get(name)
        return value if isinstance(value, int) else 0

    text = str(status.get("cluster_id", ""))
    cluster_id = bytes.fromhex(text) if re.fullmatch("([0-9a-f]{2})*", text) else b""
    node = number("id")
    configuration = Configuration(
        voters=ids("voters"),
        outgoing=ids("outgoing_voters"),
        learners=ids("learners"),
        removed=ids("removed"),
        cluster_id=cluster_id,
    )
    unfit = "" if node in configuration.everyone() else "it is not a member, as far as it knows"
    admitted = status.get("admitted") != 0
    if not admitted:
        unfit = NEVER_ADMITTED
    return Survivor(
        place=place,
        node=node,
        cluster_id=cluster_id,
        term=number("term"),
        last_index=number("last_index"),
        last_term=number("last_term"),
        commit=number("commit_index"),
        applied=number("applied_index"),
        configuration=configuration,
        whole=admitted,
        unfit=unfit,
    )


# ----------------------------------------------------------------------------------- may it be done?


def word_for(chosen: Survivor, splits: Splits) -> str:
    """Return the word that `--confirm` needs in order to recover from the node `chosen`."""
    cluster = chosen.cluster_id.hex()[:8]
    word = f"node-{chosen.node}-entry-{chosen.last_index}-term-{chosen.last_term}-of-{cluster}"
    return "-without-".join([word, *[shard.name for shard in splits.lost.shards]])


def _possible(judgement: Judgement, force: bool) -> Survivor:
    """Return the node to recover from. Raises UsageError if no recovery is possible or needed."""
    chosen = judgement.chosen
    if chosen is None:
        raise UsageError(f"nothing is recovered: {'; '.join(_unfit(judgement.survivors))}")
    if former := _recovered(judgement):
        raise UsageError(
            f"nothing is left to do: node {chosen.node} is the only voter since recovery {former}; start it"
        )
    if judgement.majority and not force:
        raise UsageError(f"nothing is recovered: {_needless(judgement)}")
    return chosen


def _check_confirmed(
    judgement: Judgement, chosen: Survivor, splits: Splits, confirm: str, force: bool
) -> None:
    """Raise UsageError if the recovery must not happen."""
    if refusal := splits.refusal(force):
        raise UsageError(f"nothing is recovered: {refusal}")
    if confirm != word_for(chosen, splits):
        # The error does not reveal the right confirmation word, so that the operator has to read the report.
        raise UsageError(
            f"nothing is recovered: {confirm!r} is not the word with which the report on these very data "
            "ends; read it again, without --confirm"
        )
    for one in judgement.survivors:
        with at_rest(one.place) as unused:  # only Linux names the process, and only within one container
            if one.process is not None or not unused:
                user = "a process" if one.process is None else f"process {one.process}"
                raise UsageError(
                    f"nothing is recovered: {user} uses {one.place}; stop every node of the "
                    "cluster, and never start another one than the recovered one again"
                )


def _recovered(judgement: Judgement) -> int:
    """Return how often the cluster was recovered, if the chosen node is already its only voter; else 0."""
    configuration, chosen = judgement.configuration, judgement.chosen
    # A cluster that was recovered before needs another recovery unless the chosen node is its only voter. For
    # example, another node may have become the only voter, and then been lost.
    alone = chosen is not None and {*configuration.voters, *configuration.outgoing} == {chosen.node}
    return len(configuration.former) if alone else 0


def _needless(judgement: Judgement) -> str:
    voters = _nodes({*judgement.configuration.voters, *judgement.configuration.outgoing})
    return (
        f"the voters are {voters}, and the logs of a majority are here. Start those nodes: they elect a "
        "leader, and nothing is lost. Replace the others with balsadb member replace. If the nodes stop at "
        f"one log entry, a recovery does not help: see {MANUAL}"
    )


def _try_log(report: Report) -> tuple[ShardMap, Users]:
    """Apply a node's whole log in memory; return its shard map and users. Raises StoredEntryFailed."""
    assert report.meta is not None
    current = None if report.state is None else Current(report.state.path, report.state.installed)
    try:
        with committed_machine(report.group, report.meta, current, whole_log=True) as machine:
            return machine.state.shards.map, read_users(machine.read([b"ACL.LIST"]))
    except DataError, FileNotFoundError:
        # Ignore a corrupt or missing file if the node is running: the node may have replaced its files while
        # they were being read.
        if report.process is None:
            raise
        return ShardMap(), {}


def _raises(chosen: Survivor, failure: StoredEntryFailed) -> str:
    return (
        f"{failure}\n"
        "A recovery has to apply that entry. If a majority of the nodes still has its data, none is needed: "
        f"see {MANUAL}. Otherwise run this command again with the cause removed (more memory, a fixed "
        f"version). Or give up entry {failure.fault.index} and all behind it: "
        f"{shlex.join(['balsadb', 'restore', chosen.place])} makes a new cluster of what this node is known "
        "to have applied."
    )


# ----------------------------------------------------------------------------------------- the report


def _next_step(
    judgement: Judgement, try_log: Callable[[Survivor], tuple[Splits, list[str]]], command: str, force: bool
) -> tuple[str, str]:
    """Return what an operator should do now, and the word for --confirm if there is something to confirm."""
    chosen = judgement.chosen
    if chosen is None:
        return "None of these directories can carry the cluster on. Restore the newest backup.", ""
    if former := _recovered(judgement):
        return f"Node {chosen.node} is the only voter since recovery {former}: start it.", ""
    if judgement.majority and not force:
        return f"A recovery is not needed: {_needless(judgement)}.", ""
    try:
        splits, findings = try_log(chosen)
    except StoredEntryFailed as failure:
        return f"Nothing has been changed, and this log can't be recovered: {_raises(chosen, failure)}", ""
    if refusal := splits.refusal(force):
        return f"Nothing has been changed, and this log is not recovered: {refusal}.", ""
    word = word_for(chosen, splits)
    lines = [
        *findings,
        "Nothing has been changed, and what comes now can't be undone. The newest backup may be the better "
        "choice.",
        "To go on from that log: stop every node of the cluster that still runs, make sure that no other one "
        "ever starts again, copy the directory, and give",
        f"  {command} --confirm {word}",
    ]
    if splits.were_asked:
        lines.append(
            "Leave the nodes of other shards running, and add the flags for servers and login again."
        )
    return "\n".join(lines), word


def _live_step(judgement: Judgement, stuck: int) -> tuple[str, str]:
    """Like `_next_step`, for running servers.

    `stuck` is the index of a log entry that a server has failed to apply; 0 if there is none.
    """
    chosen = judgement.chosen
    if chosen is None:
        return "None of these servers can carry the cluster on. Restore the newest backup.", ""
    if stuck and judgement.majority:
        return (
            f"A recovery does not help: a majority of the voters answers, and log entry {stuck} has failed. "
            "balsadb doctor says what to do.",
            "",
        )
    if judgement.majority:
        return (
            "A recovery is not needed: a majority of the voters answers. If there is no leader, see whether "
            "they reach each other (balsadb status, and their logs).",
            "",
        )
    failed = f"Log entry {stuck} has failed, and a recovery has to apply it too: see balsadb doctor first.\n"
    return (
        f"{failed if stuck else ''}If the others are lost forever: stop node {chosen.node} at "
        f"{chosen.place} and every other server of this cluster, and run on the machine of that node, with "
        "its --data-dir\n"
        "  balsadb recover DIR\n"
        "Nothing is ever changed over the network.",
        "",
    )


def _report(judgement: Judgement, as_json: bool, step: Callable[[], tuple[str, str]]) -> bool:
    if as_json:
        advised, word = step()
        print_json(_facts(judgement, word) | {"advice": advised})
        return judgement.chosen is not None
    say_columns(_table(judgement.survivors))
    say("")
    for line in [*_unfit(judgement.survivors), *_findings(judgement)]:
        say(line)
    say("")
    # Print the report before `step` computes the advice for the operator: `step` replays the log, and may
    # hang on an entry.
    say(step()[0])
    return judgement.chosen is not None


def _facts(judgement: Judgement, word: str) -> dict[str, Any]:
    chosen = judgement.chosen
    rows = [
        {
            "place": one.place,
            "node": one.node,
            "cluster_id": one.cluster_id.hex(),
            "term": one.term,
            "vote": one.vote,
            "last_index": one.last_index,
            "last_term": one.last_term,
            "commit_index": one.commit,
            "applied_index": one.applied,
            "voters": list(one.configuration.voters) if one.configuration is not None else [],
            "process": one.process,
            "unfit": one.unfit,
        }
        for one in judgement.survivors
    ]
    unconfirmed = judgement.unconfirmed
    return {
        "survivors": rows,
        "chosen": None if chosen is None else chosen.node,
        "majority": chosen is not None and judgement.majority,
        "lossless": chosen is not None and judgement.lossless,
        "missing": judgement.missing,
        "unconfirmed": [unconfirmed.start, unconfirmed.stop - 1] if unconfirmed else [],
        "findings": [*_unfit(judgement.survivors), *_findings(judgement)],
        "confirm": word,
    }


def _table(survivors: Sequence[Survivor]) -> list[tuple[str, ...]]:
    rows: list[tuple[str, ...]] = [
        ("node", "at", "term", "vote", "last entry", "of term", "committed", "applied", "voters")
    ]
    for one in survivors:
        if not one.node or one.configuration is None:
            rows.append((str(one.node or "?"), one.place, *["?"] * 7))
            continue
        voters = " ".join(map(str, one.configuration.voters))
        if one.configuration.outgoing:
            voters += f" (and {' '.join(map(str, one.configuration.outgoing))})"
        numbers = (one.term, one.vote or "-", one.last_index, one.last_term, one.commit, one.applied)
        rows.append((str(one.node), one.place, *map(str, numbers), voters))
    return rows


def _unfit(survivors: Iterable[Survivor]) -> list[str]:
    return [f"{one.place} can't be chosen: {one.unfit}" for one in survivors if one.unfit]


def _findings(judgement: Judgement) -> Iterable[str]:
    """Yield the report's lines on which node to recover from, and which writes may be lost."""
    chosen = judgement.chosen
    if chosen is None:
        return
    yield (
        f"The longest safe log is that of node {chosen.node} at {chosen.place}. It ends with entry "
        f"{chosen.last_index} of term {chosen.last_term}."
    )
    if chosen.last_time_ms:
        yield f"That entry is from {show_time(chosen.last_time_ms)} UTC."
    if _recovered(judgement):
        return
    if judgement.lossless:
        yield "Nothing that was acknowledged is lost: every majority has a node whose log is here."
    elif judgement.silent_majority:
        yield (
            f"ACKNOWLEDGED WRITES MAY BE LOST: {_nodes(judgement.missing)} could be a majority without the "
            "logs that are here, and may have acknowledged what lies behind that end. How much that is can't "
            "be known from here."
        )
    for one in judgement.contradicting:
        yield (
            f"{one.place} knows that entries up to {one.commit} are committed, and that log lacks them: the "
            "disk of some node has lost what it had acknowledged. Look at all of them before you choose."
        )
    for one in judgement.longer:
        yield (
            f"What {one.place} has behind that end, up to entry {one.last_index}, is lost, acknowledged or "
            "not."
        )
    if unconfirmed := judgement.unconfirmed:
        first, last = unconfirmed.start, unconfirmed.stop - 1
        which = f"entry {first}" if first == last else f"entries {first} to {last}"
        yield (
            f"No disk here says that {which} ever got committed. The recovery commits them all: a client may "
            "find a write done whose outcome it never learned."
        )


def _nodes(nodes: Iterable[NodeId]) -> str:
    ordered = [str(node) for node in sorted(nodes)]
    if len(ordered) == 1:
        return f"node {ordered[0]}"
    return f"nodes {', '.join(ordered[:-1])} and {ordered[-1]}" if ordered else "no node"
