"""`balsadb digest`: compares the states of the servers of each shard."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from balsadb.cli.answers import STALE, Cluster
from balsadb.cli.output import print_json
from balsadb.cli.shard.family import ask_all, at_once
from balsadb.cli.survey import answers_of, survey_shards, text_of
from balsadb.client.core.call import Address
from balsadb.client.tools.contact import Contact, reason
from balsadb.errors import BalsaError, ClientError, NoServer, ProtocolError
from balsadb.util.address import format_address, parse_address
from balsadb.util.printable import say

LOOK_SECONDS = 2.0
"""Timeout for discovering the members."""

Row = dict[str, Any]


@dataclass(frozen=True)
class _Comparison:
    """The digests of one Raft group at one log index."""

    first: Address
    index: int
    expected: str
    rows: list[Row]

    @property
    def differs(self) -> bool:
        return any(row.get("digest", self.expected) != self.expected for row in self.rows)

    @property
    def is_equal(self) -> bool:
        return not self.differs and (sum("digest" in row for row in self.rows) > 1 or len(self.rows) == 1)


def digest(contact: Contact, seconds: float, as_json: bool) -> bool:
    """Compare the servers' state digests at one log index, and return whether they are verified as equal.

    Raises ClientError if a shard gives no digest, after showing those of the others.
    """
    look = min(seconds, LOOK_SECONDS)
    groups = survey_shards(contact, look, answers_of(contact, look))
    if len(groups) == 1:
        only = _compare(contact, groups[0], seconds)
        print_json(_describe(only)) if as_json else _say(only)
        return only.is_equal

    def attempt(group: Cluster) -> _Comparison | BalsaError:
        try:
            return _compare(
                replace(contact, servers=",".join(a.address for a in group.answers)), group, seconds
            )
        except (ClientError, ProtocolError) as error:
            return error

    results = list(zip([group.name for group in groups], at_once(attempt, groups), strict=True))
    is_equal = all(isinstance(result, _Comparison) and result.is_equal for _, result in results)
    if as_json:
        shards = [{"name": name, **_describe(result)} for name, result in results]
        print_json({**_describe(results[0][1]), "equal": is_equal, "shards": shards})
    for name, result in () if as_json else results:
        if isinstance(result, _Comparison):
            _say(result, f"shard {name}: ")
    if failures := [f"shard {name}: {result}" for name, result in results if isinstance(result, BalsaError)]:
        raise ClientError("\n".join(failures))
    return is_equal


def _compare(contact: Contact, group: Cluster, seconds: float) -> _Comparison:
    ready = [answer for _, answer in group.newcomers if answer.facts and answer.facts.get("ready")]
    servers = [answer.address for answer in (*group.answers, *ready) if answer.error != STALE]
    addresses = [parse_address(server) for server in servers]
    first, index, expected = _first_digest(contact, addresses, seconds)
    rows: list[Row] = []
    for server, reply in ask_all(contact, servers, ["RAFT", "DIGEST", index], seconds).items():
        row: Row = {"address": server}
        if isinstance(reply, BalsaError):
            row["error"] = str(reply)
        else:
            row["digest"] = text_of(reply[1] if isinstance(reply, list) and len(reply) == 2 else reply)
        rows.append(row)
    return _Comparison(first, index, expected, rows)


def _first_digest(contact: Contact, addresses: Sequence[Address], seconds: float) -> tuple[Address, int, str]:
    errors: list[BalsaError] = []
    for address in addresses:
        try:
            reply = contact.ask(address, ["RAFT", "DIGEST"], seconds)
        except (ClientError, ProtocolError) as error:
            errors.append(error)
            continue
        if not (isinstance(reply, list) and len(reply) == 2 and isinstance(reply[0], int)):
            raise ProtocolError(f"{format_address(*address)} answered RAFT DIGEST with {reply!r}")
        return address, reply[0], text_of(reply[1])
    raise next((error for error in errors if not isinstance(error, NoServer)), contact.no_server(errors))


def _describe(result: _Comparison | BalsaError) -> Row:
    if isinstance(result, BalsaError):
        return {"index": None, "digest": None, "equal": False, "servers": [], "error": str(result)}
    return {
        "index": result.index,
        "digest": result.expected,
        "equal": result.is_equal,
        "servers": result.rows,
    }


def _say(result: _Comparison, prefix: str = "") -> None:
    first = format_address(*result.first)
    say(f"{prefix}digest of the state at log index {result.index}, from {first}: {result.expected}")
    for row in result.rows:
        say(f"  {row['address']}  {_verdict(row, result.expected)}")
    if result.differs:
        say("The servers differ. This must never happen: stop writing, keep all data directories, report it.")
    elif not result.is_equal:
        say("There was nothing to compare with: no other server answered.")


def _verdict(row: Row, expected: str) -> str:
    if "error" in row:
        return f"not compared: {reason(row['error'])}"
    return "equal" if row["digest"] == expected else f"DIFFERENT: {row['digest']}"
