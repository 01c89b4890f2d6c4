"""What a node reports about its cluster, in its replies to CLERK HELLO and CLUSTER SLOTS."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from balsadb.client.core.call import Address
from balsadb.protocol.hash_slots import SLOTS


class Origin(NamedTuple):
    """The cluster that a node belongs to."""

    family: bytes
    """The id that all shards of its cluster share; empty while the cluster is forming."""
    shard: bytes
    id: bytes = b""
    """The id of its shard, which a restore or a recovery changes."""
    ancestors: frozenset[bytes] = frozenset()
    """The ids that the shard was restored or recovered from."""
    log_start: int = 0
    """The index at which the shard's log begins. It rises when the shard is abandoned."""


class ShardRow(NamedTuple):
    """A shard, and the databases that it was born with."""

    key: bytes
    """Such as `cache@1234`, whose number is the log index of the shard's birth."""
    databases: list[int]
    addresses: list[Address]
    first_slot: int = 0
    divides: bool = False


class Quorum(NamedTuple):
    """Followers that can confirm a read of their leader (rule R10)."""

    term: bytes
    """The cluster id and the term."""
    ids: bytes
    """Separated by commas."""
    addresses: list[Address]


class Hello(NamedTuple):
    """A reply to CLERK HELLO. That of a proxy has only a tag."""

    members: list[Address]
    """The members of its shard, the leader first."""
    tag: bytes = b""
    """What precedes the node's own errors on this connection."""
    user: object = None
    """The log index at which the connection's user was created."""
    origin: Origin | None = None
    shards: Sequence[ShardRow] = ()
    quorums: Sequence[Quorum] = ()
    """What a leader offers, the best first."""


UNKNOWN_NODE: Final = Hello([])


def read_hello(reply: object) -> Hello:
    """Read a reply to CLERK HELLO. Malformed parts are left out."""
    match reply:
        case [
            bytes(tag),
            members,
            user,
            [bytes(family), bytes(shard), list(rows), *_],
            [bytes(id), list(ids), int(start), *_],
            *more,
        ]:
            origin = Origin(family, shard, id, frozenset([one for one in ids if type(one) is bytes]), start)
            return Hello(
                read_members(members), tag + b" ", user, origin, _read_rows(rows), _read_quorums(more[:1])
            )
        case [bytes(tag), members, user, *_]:
            return Hello(read_members(members), tag + b" ", user)
    return UNKNOWN_NODE


def _read_rows(rows: list[object]) -> list[ShardRow]:
    found: list[ShardRow] = []
    for row in rows:
        match row:
            case [bytes(key), list(databases), bytes(addresses), int(first), int(divides)]:
                numbers = [one for one in databases if type(one) is int]
                found.append(ShardRow(key, numbers, read_addresses(addresses), first % SLOTS, bool(divides)))
    return found


def _read_quorums(parts: list[object]) -> list[Quorum]:
    found: list[Quorum] = []
    for row in parts[0] if parts and isinstance(parts[0], list) else []:
        match row:
            case [bytes(term), bytes(ids), bytes(text)] if len(read_addresses(text)) == ids.count(b",") + 1:
                found.append(Quorum(term, ids, read_addresses(text)))
    return found


def read_addresses(text: bytes) -> list[Address]:
    """Return the valid addresses of a comma-separated list."""
    pairs = [word.rpartition(":") for word in text.decode(errors="replace").split(",")]
    ports = [(host.strip("[]"), int(port)) for host, _, port in pairs if re.fullmatch("[0-9]{1,5}", port)]
    return [(host, port) for host, port in ports if host and 0 < port < 65536]


def read_members(reply: object) -> list[Address]:
    """Return the members' addresses from a reply to CLUSTER SLOTS, the leader first.

    Any other reply gives an empty list, and so does one that describes several shards.
    """
    found: list[Address] = []
    match reply:
        case [[_, _, *nodes]]:
            for node in nodes:
                match node:
                    case [bytes(host), int(port), *_] if host and 0 < port < 65536:
                        found.append((host.decode(errors="replace"), port))
    return found
