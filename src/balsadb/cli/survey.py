"""Queries the status of all servers of all shards, including those discovered through the others."""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from balsadb.cli.answers import STALE, Answer, Cluster
from balsadb.cli.shard.family import Found, at_once, find_shards
from balsadb.client.core.call import Address
from balsadb.client.tools.ask import pairs
from balsadb.client.tools.contact import Contact, MissingFlags, reason
from balsadb.errors import (
    ClientError,
    CommandError,
    NoServer,
    NotApplied,
    OutcomeUnknown,
    ProtocolError,
    UsageError,
)
from balsadb.util.address import format_address, parse_address

EXPLAIN_SECONDS = 1.0
"""Timeout of the status queries that `explain` sends to find the cause of a failed call."""


def survey(contact: Contact, seconds: float, known: Sequence[Answer] = ()) -> list[Answer]:
    """Return the status of every server: the configured ones first, then the members that they report.

    The configured servers that have an answer in `known` are not asked again.
    """
    addresses, asked = contact.addresses, {parse_address(answer.address) for answer in known}
    answers = [*known, *_ask_each(contact, [one for one in addresses if one not in asked], seconds)]
    cluster = Cluster(answers)
    further = []
    for node in cluster.missing():
        with suppress(UsageError):  # the member may not have advertised a client address
            address = parse_address(cluster.address_of(node))
            if address not in addresses:
                further.append(address)
    answers += _ask_each(contact, further, seconds)
    if contact.is_default and cluster.nodes:
        # The default addresses are only guesses, so omit those that neither answer nor belong to a member.
        return [answer for answer in answers if answer.facts or cluster.node_at(answer.address)]
    return answers


def answers_of(contact: Contact, seconds: float) -> list[Answer]:
    """Like `survey`, but raise the cause if no server answers."""
    answers = survey(contact, seconds)
    if not any(answer.facts for answer in answers):
        failures = [answer.failure for answer in answers if answer.failure is not None]
        if others := [failure for failure in failures if not isinstance(failure, NotApplied)]:
            raise others[0]
        raise contact.no_server(failures)
    return answers


def explain(error: ClientError, contact: Contact) -> ClientError:
    """Return a better error for a failed call, with the cause that a survey of all servers shows."""
    answers = survey(contact, EXPLAIN_SECONDS)
    cluster = Cluster(answers)
    nothing_done = isinstance(error, NotApplied)
    failures = [answer.failure for answer in answers if answer.failure is not None]
    if len(failures) == len(answers) and all(isinstance(failure, NoServer) for failure in failures):
        cause = contact.no_server(failures)
        return cause if nothing_done or isinstance(cause, MissingFlags) else error
    if not (cluster.voters and cluster.lacks_majority):
        return error
    why = f"there is no majority: {cluster.presence}; balsadb doctor says what to do"
    return NotApplied(f"nothing was done, because {why}") if nothing_done else type(error)(f"{error}; {why}")


def survey_shards(contact: Contact, seconds: float, answers: list[Answer]) -> list[Cluster]:
    """Extend a `survey` of `contact` to all shards, home first. Without shards, no node is asked again."""
    knowing = [
        answer.address
        for answer in answers
        if answer.facts and (answer.facts.get("shards", 1) > 1 or answer.facts.get("newcomers"))
    ]
    try:
        shards = find_shards(replace(contact, servers=",".join(knowing)), seconds) if knowing else []
    except NoServer, OutcomeUnknown:  # they have gone since they answered
        shards = []
    return at_once(lambda found: _survey_one(found, shards, answers, seconds), shards) or [Cluster(answers)]


def _survey_one(found: Found, shards: Sequence[Found], known: Sequence[Answer], seconds: float) -> Cluster:
    # What belongs to no shard is shown with home, where `doctor` reports it as it would without shards.
    own = [
        _unless_stale(answer, found) for answer in known if (_shard_of(answer, shards) or shards[0]) is found
    ]
    servers = [answer.address for answer in own]
    if not any(answer.facts and _shard_of(answer, shards) for answer in own):
        servers = list(dict.fromkeys([*found.shard.servers, *found.reports, *servers]))
    answers = []
    taken = []
    for answer in survey(replace(found.contact, servers=",".join(servers)), seconds, own):
        shard = _shard_of(answer, shards) or found
        cluster_id = (answer.facts or {}).get("cluster_id", "")
        if cluster_id in found.strangers and _shard_of(answer, shards) is None:
            answers.append(_unusable(answer, f"it belongs to another cluster, {cluster_id[:8]}"))
            taken += [answer.address] if answer.address in found.shard.servers else []
        elif shard is found:
            answers.append(_unless_stale(answer, found))
        elif answer.address in found.shard.servers:
            answers.append(_unusable(answer, f"it is still in the shard {shard.shard.name}"))
    waiting = {one.id: one for one in found.map.newcomers}
    cluster = Cluster(answers)
    # The learners that are left have gone to a new shard, and are about to be removed.
    outside = {*waiting, *cluster.facts.get("learners", ())} - set(cluster.facts.get("promote", ()))
    ids = [answer.facts["id"] if answer.facts else cluster.node_at(answer.address) for answer in answers]
    return Cluster(
        [answer for node, answer in zip(ids, answers, strict=True) if node not in outside],
        found.shard.name if len(shards) > 1 else "",
        found.databases,
        [(waiting[node], answer) for node, answer in zip(ids, answers, strict=True) if node in waiting],
        has_map=True,
        taken=tuple(taken),
    )


def _unusable(answer: Answer, why: str) -> Answer:
    return Answer(answer.address, error=why, failure=NoServer(why))


def _unless_stale(answer: Answer, found: Found) -> Answer:
    return _unusable(answer, STALE) if (answer.facts or {}).get("cluster_id") in found.stale else answer


def _shard_of(answer: Answer, shards: Sequence[Found]) -> Found | None:
    for found in shards:
        if answer.facts is None:
            if answer.address in found.addresses:
                return found
        elif answer.facts.get("cluster_id") in {
            *found.stale,
            *(one.cluster_id for one in found.reports.values()),
        }:
            return found
    return None


def text_of(value: Any) -> str:
    """Convert a value from a server's reply to `str`."""
    return value.decode(errors="replace") if isinstance(value, bytes) else str(value)


def _ask_each(contact: Contact, addresses: Sequence[Address], seconds: float) -> list[Answer]:
    return at_once(lambda address: _ask(contact, address, seconds), addresses)


def _ask(contact: Contact, address: Address, seconds: float) -> Answer:
    answer = Answer(format_address(*address))
    try:
        began, clock = time.monotonic(), time.time()
        facts = _plain(contact.ask(address, ["RAFT", "STATUS"], seconds))
        took = time.monotonic() - began
        if not isinstance(facts.get("id"), int):
            raise ProtocolError("it is no BalsaDB server")
        # The user may have ACL permission for RAFT STATUS but not for RAFT MEMBERS.
        with suppress(CommandError):
            members = contact.ask(address, ["RAFT", "MEMBERS"], seconds)
            answer.members = [_plain(member) for member in members or ()]
    except (ClientError, ProtocolError) as error:
        answer.failure, answer.error = error, reason(error)
        return answer
    answer.facts = facts
    if "time_ms" in facts:
        answer.clock_ms = facts["time_ms"] - (clock + took / 2) * 1000
        answer.clock_doubt_ms = took * 500
    return answer


def _plain(reply: Any) -> dict[str, Any]:
    return {name: text_of(v) if isinstance(v, bytes) else v for name, v in pairs(reply).items()}
