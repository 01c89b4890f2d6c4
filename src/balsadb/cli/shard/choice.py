"""Chooses the shard for a command that works with one."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from balsadb.cli.shard.family import Found, find_shards
from balsadb.client.tools.contact import Contact
from balsadb.errors import ClientError, UsageError
from balsadb.util.address import format_address

ASK_SECONDS: Final = 1.0


def demand_one_shard(contact: Contact) -> None:
    """Raise UsageError if the servers are of several shards, in which one id may mean different nodes."""
    shards = _given_shards(contact) if len(contact.addresses) > 1 else []
    if len(shards) > 1:
        parts = "; ".join(f"{found.shard.name}: {','.join(servers)}" for found, servers in shards)
        raise UsageError(f"this command works on one shard; give --servers of only one ({parts})")


def first_shard(contact: Contact) -> tuple[Contact, int]:
    """Return the given servers of the oldest shard that has any of them, and its first database."""
    for found, servers in _given_shards(contact):
        return replace(contact, servers=",".join(servers)), min(found.databases, default=0)
    return contact, 0


def owner_of(contact: Contact, database: int) -> Contact:
    """Return how to reach a database's shards; `contact` itself if no shards are known."""
    servers = [found.contact.servers or "" for found in _split_shards(contact) if database in found.databases]
    return replace(contact, servers=",".join(servers)) if servers else contact


def _given_shards(contact: Contact) -> list[tuple[Found, list[str]]]:
    given = [format_address(*address) for address in contact.addresses]
    shards = [(found, [one for one in given if one in found.addresses]) for found in _split_shards(contact)]
    return [(found, servers) for found, servers in shards if servers]


def _split_shards(contact: Contact) -> list[Found]:
    try:
        shards = find_shards(contact, ASK_SECONDS)
    except ClientError:  # the command meets the same problem and reports it, or needs other permissions
        return []
    return shards if len(shards) > 1 else []
