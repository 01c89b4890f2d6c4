"""Queries the status of all servers of a cluster, including those discovered through the others."""

from __future__ import annotations

import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

from balsadb.cli.diagnosis import Answer, Cluster
from balsadb.client.core.call import Address
from balsadb.client.protocol.encoding import Word
from balsadb.client.tools.ask import pairs
from balsadb.client.tools.contact import Contact, MissingFlags, reason
from balsadb.errors import (
    ClientError,
    CommandError,
    NoServer,
    NotApplied,
    ProtocolError,
    UsageError,
)
from balsadb.util.address import format_address, parse_address
from balsadb.version import release_of

THREADS_MAX = 16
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


def ask_all(
    contact: Contact, addresses: Sequence[Address], command: Sequence[Word], seconds: float
) -> list[tuple[Address, Any]]:
    """Query all servers concurrently, so that their timeouts overlap."""

    def one(address: Address) -> Any:
        try:
            return contact.ask(address, command, seconds)
        except (ClientError, ProtocolError) as error:
            return error

    with ThreadPoolExecutor(min(THREADS_MAX, len(addresses))) as threads:
        return list(zip(addresses, threads.map(one, addresses), strict=True))


def text_of(value: Any) -> str:
    """Convert a value from a server's reply to `str`."""
    return value.decode(errors="replace") if isinstance(value, bytes) else str(value)


def _ask_each(contact: Contact, addresses: Sequence[Address], seconds: float) -> list[Answer]:
    if not addresses:
        return []
    with ThreadPoolExecutor(min(THREADS_MAX, len(addresses))) as threads:
        return list(threads.map(lambda address: _ask(contact, address, seconds), addresses))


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
    if "version" in facts:
        facts["version"] = release_of(facts["version"], is_after_0_3_0="disk_state" in facts)
    answer.facts = facts
    if "time_ms" in facts:
        answer.clock_ms = facts["time_ms"] - (clock + took / 2) * 1000
        answer.clock_doubt_ms = took * 500
    return answer


def _plain(reply: Any) -> dict[str, Any]:
    return {name: text_of(v) if isinstance(v, bytes) else v for name, v in pairs(reply).items()}
